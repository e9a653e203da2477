//! Properties that hold for any argument. Each function panics on a violation.

use super::{attribute, egress_rule};

/// Input: one argument per line. Returns 0 if one is a destination rule.
///
/// A rule with a numeric network reads back as written.
pub fn arguments(bytes: &[u8]) -> Option<u8> {
    let mut kind = None;
    for text in str::from_utf8(bytes).ok()?.lines() {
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
    fn arguments_read_back_as_written() {
        check("config_text", [0], 500, super::arguments);
        check("config_text", [0], 500, super::attributes);
    }
}
