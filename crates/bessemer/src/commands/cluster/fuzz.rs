//! A property that holds for any host. `tests/fuzz` compiles this file with `host.rs` alone.

use super::host::Host;

/// Returns 0 for a host. Panics unless it is shown as text that reads the same.
pub fn host(bytes: &[u8]) -> Option<u8> {
    let host: Host = str::from_utf8(bytes).ok()?.parse().ok()?;
    assert!(host.with_port(80).parse::<Host>().is_err(), "a port is refused");
    assert_eq!(host.to_string().parse::<Host>(), Ok(host));
    Some(0)
}

#[cfg(test)]
mod tests {
    use bessemer_corpus::check;

    #[test]
    fn a_host_is_shown_as_text_that_reads_the_same() {
        check("config_text", [0], 1000, super::host);
    }
}
