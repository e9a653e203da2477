//! Warnings about likely mistakes in a secret's value, which its owner cannot read back.
//!
//! Invariant: no warning quotes the value.

/// As in the shim, which masks task output.
const MASKED_BYTES_MIN: usize = 4;

/// Whether `value` has a complete PEM block, such as a key or a certificate.
pub fn is_pem(value: &str) -> bool {
    let mut lines = value.lines().map(str::trim_start);
    lines.any(|line| line.starts_with("-----BEGIN "))
        && lines.any(|line| line.starts_with("-----END "))
}

/// All warnings for a value that is stored as it is.
pub fn warnings(value: &str) -> Vec<String> {
    let mut warnings = white_space_warnings(value);
    if value.trim().len() < MASKED_BYTES_MIN {
        warnings.push(format!(
            "A value shorter than {MASKED_BYTES_MIN} bytes is not masked in task logs"
        ));
    }
    if let Some(problem) = pem_problem(value) {
        warnings.push(problem.to_owned());
    }
    warnings
}

/// Names white space and invisible characters at the ends of `value`. A value of several lines is a
/// file, which may end with line breaks.
pub fn white_space_warnings(value: &str) -> Vec<String> {
    let is_file = value.trim().contains('\n');
    let value = if is_file { value.trim_end_matches(['\r', '\n']) } else { value };
    let warning = |(verb, character): (&str, Option<char>)| {
        let name = invisible_name(character?)?;
        Some(format!(
            "The value {verb} with {name}, which was stored too. If that is a mistake, set the \
             value again without it"
        ))
    };
    let ends = [("starts", value.chars().next()), ("ends", value.chars().next_back())];
    ends.into_iter().filter_map(warning).collect()
}

fn invisible_name(character: char) -> Option<&'static str> {
    match character {
        ' ' => Some("a space"),
        '\t' => Some("a tab"),
        '\n' => Some("a line break"),
        '\r' => Some("a carriage return"),
        '\u{a0}' => Some("a no-break space"),
        '\u{feff}' => Some("a byte order mark"),
        '\u{200b}'..='\u{200f}' | '\u{2060}' => Some("a zero-width character"),
        other => other.is_whitespace().then_some("white space"),
    }
}

fn pem_problem(value: &str) -> Option<&'static str> {
    let is_openssh = is_pem(value) && value.starts_with("-----BEGIN OPENSSH ");
    if value.starts_with("-----BEGIN ") && !value.contains("-----END ") {
        Some("The PEM value has no END line. Set it again from the whole file")
    } else if is_openssh && value.contains('\r') {
        Some("The key has CRLF line ends, which OpenSSH may refuse. Set it again with LF")
    } else if is_openssh && !value.ends_with('\n') {
        Some("The key lacks the final line break that OpenSSH requires. Set it again with one")
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEY: &str = "-----BEGIN OPENSSH TEST-----\nhorse\n-----END OPENSSH TEST-----\n";

    #[test]
    fn each_mistake_is_named_without_the_value() {
        for (value, expected) in [
            ("correct horse ", "ends with a space"),
            ("\thorse", "starts with a tab"),
            ("horse\r\n", "ends with a line break"),
            ("horse\n\n", "ends with a line break"),
            ("horse\r", "ends with a carriage return"),
            ("horse\u{a0}", "ends with a no-break space"),
            ("horse\u{200b}", "ends with a zero-width character"),
            ("\u{feff}horse", "starts with a byte order mark"),
            ("correct\nhorse \n", "ends with a space"),
            ("abc", "not masked"),
            (KEY.trim_end(), "final line break"),
            (&KEY.replace('\n', "\r\n"), "CRLF"),
            ("-----BEGIN CERTIFICATE-----", "no END line"),
        ] {
            let found = warnings(value);
            assert!(matches!(&found[..], [one] if one.contains(expected)), "{value:?}: {found:?}");
            assert!(!found[0].contains("horse"));
        }
        assert_eq!(warnings(" horse ").len(), 2);
        for intended in ["correct horse", KEY, "{\r\n  \"a\": 1\r\n}\r\n"] {
            assert!(warnings(intended).is_empty(), "{intended:?}");
        }
    }

    #[test]
    fn a_pem_block_has_lines_of_its_own() {
        assert!(is_pem(KEY) && is_pem(&format!("Bag Attributes\r\n{KEY}{KEY}\n")));
        assert!(!is_pem(&KEY.replace('\n', "\\n")) && !is_pem("one\ntwo\n"));
    }
}
