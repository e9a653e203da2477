//! Properties that hold for any file or argument. Each function panics on a violation.

use super::requirements::{leading_name, logical_lines, name_of, option};
use super::url::host_port;
use super::{attribute, egress_rule, env_file};
use crate::text::{lines, tokens, whole_number};

/// Returns 0 for a `.env` file, 1 for requirements that include a file, and 2 for a number. Any
/// input is also read as lines and as a token file.
pub fn file(bytes: &[u8]) -> Option<u8> {
    if let Ok(mut lines) = lines(bytes) {
        assert!(lines.all(|line| line.is_ok_and(|line| !line.contains(&b'\n'))));
    }
    let text = str::from_utf8(bytes).ok()?;
    for token in tokens(text) {
        assert_eq!(tokens(token), [token]);
    }
    let read = [variables(text), requirements(text), number(text)];
    (0..).zip(read).find_map(|(kind, read)| read.then_some(kind))
}

/// Values read the same in quotes, and no error quotes the file.
fn variables(text: &str) -> bool {
    const SECRET: &str = "hunter2";
    if let Err((line, why)) = env_file::parse(&text.replace('x', SECRET)) {
        assert!((1..=text.split(['\n', '\r']).count()).contains(&line) && !why.contains(SECRET));
    }
    let Ok(env_file::EnvFile { values, .. }) = env_file::parse(text) else { return false };
    let mut written = String::new();
    for (name, value) in &values {
        let value = value.replace('\\', r"\\").replace('"', "\\\"").replace('\r', r"\r");
        written.push_str(&format!("{name}=\"{value}\"\n"));
    }
    assert_eq!(env_file::parse(&written).map(|file| file.values).as_ref(), Ok(&values));
    !values.is_empty()
}

/// Lines are trimmed and do not depend on a complete line before them. Names are normalized.
fn requirements(text: &str) -> bool {
    let lines = logical_lines(text);
    let mut expected = vec![(1, "first".to_owned())];
    for (number, line) in &lines {
        assert!(!line.is_empty() && line.trim() == line.as_str() && !line.contains(['\n', '\r']));
        let name = name_of(line);
        assert_eq!(leading_name(&name), name);
        expected.push((number + 1, line.clone()));
    }
    assert_eq!(logical_lines(&format!("first\n{text}")), expected);
    lines.iter().any(|(_, line)| option(line, "-r", "--requirement").is_some())
}

/// No fraction is dropped.
fn number(text: &str) -> bool {
    let Ok(number) = whole_number(text) else { return false };
    assert_eq!(text.parse::<f64>(), Ok(number as f64));
    true
}

/// Input: one argument per line. Returns 0 if one is a destination rule.
///
/// A node's address and a rule with a numeric network read back as written.
pub fn arguments(bytes: &[u8]) -> Option<u8> {
    let mut kind = None;
    for text in str::from_utf8(bytes).ok()?.lines() {
        if let Ok(address) = host_port(text) {
            assert_eq!(host_port(&address).as_ref(), Ok(&address));
        }
        let Ok(rule) = egress_rule::parse(text) else { continue };
        assert!(rule.first_port.iter().chain(&rule.last_port).all(|it| (1..=65_535).contains(it)));
        let is_numeric = rule.network.split(['.', '/']).all(|part| part.parse::<u8>().is_ok());
        // `/32` is not written.
        if is_numeric && !rule.network.ends_with("/32") {
            assert_eq!(egress_rule::parse(&egress_rule::written(&rule)), Ok(rule));
            kind = Some(0);
        }
    }
    kind
}

/// Input: one `--attribute` per line. Returns 0 if one is binary.
///
/// An attribute is shown as it was given, but for the default type, and reads back the same.
pub fn attributes(bytes: &[u8]) -> Option<u8> {
    let mut kind = None;
    for text in str::from_utf8(bytes).ok()?.lines() {
        let Ok((name, value)) = attribute::parse(text) else { continue };
        let shown = attribute::shown((&name, &value));
        assert!(shown == text || shown.replacen('=', ":String=", 1) == text, "{shown:?}");
        kind = kind.or(str::from_utf8(&value.value).is_err().then_some(0));
        assert_eq!(attribute::parse(&shown), Ok((name, value)));
    }
    kind
}

#[cfg(test)]
mod tests {
    use bessemer_corpus::{Heap, check};

    #[global_allocator]
    static HEAP: Heap = Heap;

    #[test]
    fn files_keep_their_meaning_and_errors_quote_no_secret() {
        check("config_text", 0..=2, 1000, super::file);
    }

    #[test]
    fn arguments_read_back_as_written() {
        check("config_text", [0], 500, super::arguments);
        check("config_text", [0], 500, super::attributes);
    }
}
