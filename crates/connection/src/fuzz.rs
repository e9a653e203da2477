//! Properties that hold for any input text. Each function panics on a violation. `tests/fuzz`
//! compiles this file with `text.rs` and `url.rs` alone.

use super::text::{lines, tokens, whole_number};
use super::url::host_port;

/// Returns 0 for a number. Any input is also read as lines, as a token file and as addresses.
pub fn input(bytes: &[u8]) -> Option<u8> {
    if let Ok(mut lines) = lines(bytes) {
        assert!(lines.all(|line| line.is_ok_and(|line| !line.contains(&b'\n'))));
    }
    let text = str::from_utf8(bytes).ok()?;
    for token in tokens(text) {
        assert_eq!(tokens(token), [token]);
    }
    for address in text.lines().filter_map(|line| host_port(line).ok()) {
        assert_eq!(host_port(&address).as_ref(), Ok(&address));
    }
    number(text).then_some(0)
}

/// No fraction is dropped.
fn number(text: &str) -> bool {
    let Ok(number) = whole_number(text) else { return false };
    assert_eq!(text.parse::<f64>(), Ok(number as f64));
    true
}

#[cfg(test)]
mod tests {
    use bessemer_corpus::{Heap, check};

    #[global_allocator]
    static HEAP: Heap = Heap;

    #[test]
    fn tokens_addresses_and_numbers_read_back_as_written() {
        check("config_text", [0], 1000, super::input);
    }
}
