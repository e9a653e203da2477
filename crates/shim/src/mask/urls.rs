//! Finds the password of any URL in output, also of one that no variable has.
//!
//! Invariant: a verdict depends only on the `USERINFO_BYTES_MAX` bytes after `://`, so it is the same
//! however the output is split, and no more than that is held back.

const MARK: &[u8] = b"://";
/// Some registries and databases take a token of 2 KiB as the password.
const USERINFO_BYTES_MAX: usize = 4096;

/// Start and end of each password, and the offset from which more text could change the result.
/// With `is_last`, no more text follows.
pub(super) fn find(text: &[u8], is_last: bool) -> (Vec<(usize, usize)>, usize) {
    let mut spans = Vec::new();
    for at in (0..text.len()).filter(|at| text[*at] == b':') {
        let Some(rest) = text[at..].strip_prefix(MARK) else {
            if !is_last && MARK.starts_with(&text[at..]) {
                return (spans, at);
            }
            continue;
        };
        let rest = &rest[..rest.len().min(USERINFO_BYTES_MAX)];
        let end = (0..rest.len()).find(|end| ends_url(&rest[*end..]));
        let url = &rest[..end.unwrap_or(rest.len())];
        let user_bytes = url.iter().position(|byte| b":/?#[,;".contains(byte));
        if user_bytes.is_some_and(|bytes| url[bytes] != b':') {
            continue;
        }
        if !is_last && end.is_none() && rest.len() < USERINFO_BYTES_MAX {
            return (spans, at);
        }
        if let Some(user_bytes) = user_bytes
            && let Some(bytes) = password_bytes(&url[..user_bytes], &url[user_bytes + 1..])
        {
            let start = at + MARK.len() + user_bytes + 1;
            spans.push((start, start + bytes));
        }
    }
    (spans, text.len())
}

fn ends_url(rest: &[u8]) -> bool {
    rest[0] <= b' ' || b"\"'`<>\\".contains(&rest[0]) || rest.starts_with(MARK)
}

/// The length of the password that `rest` starts with. It may have unescaped delimiters, because
/// such a URL is the one that an error quotes.
fn password_bytes(user: &[u8], rest: &[u8]) -> Option<usize> {
    let is_delimiter = |byte: &u8| b"/?#,;|)".contains(byte);
    let first = rest.iter().position(|byte| *byte == b'@')?;
    if let Some(delimiter) = rest[..first].iter().position(is_delimiter) {
        // As in `http://host:80/a@b` and `ssh://git@host:team/repository@main`.
        let is_port = delimiter > 0 && rest[..delimiter].iter().all(u8::is_ascii_digit);
        if is_port || user.contains(&b'@') {
            return None;
        }
    }
    let host_bytes = rest[first..].iter().take_while(|byte| !is_delimiter(byte)).count();
    rest[..first + host_bytes].iter().rposition(|byte| *byte == b'@').filter(|bytes| *bytes > 0)
}
