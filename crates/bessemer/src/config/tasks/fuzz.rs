//! A property of any `task_api_url`. `tests/fuzz` compiles this file with `endpoint.rs` alone.

use super::endpoint::parse;

/// Input: a line with a URL, then a hosts file. Returns 0 for an endpoint that is relayed.
///
/// Panics if a relay leaves the loopback interface, or changes the port or a certificate's host.
pub fn endpoint(bytes: &[u8]) -> Option<u8> {
    let (url, hosts) = str::from_utf8(bytes).ok()?.split_once('\n')?;
    let endpoint = parse(url, hosts, None)?;
    let (host, route) = endpoint.relayed.as_ref()?;
    assert!(route.listen.is_loopback() && route.target.ip().is_loopback());
    assert_eq!(route.target.port(), endpoint.port);
    assert!(endpoint.scheme == "http" || *host == endpoint.host);
    Some(0)
}

#[cfg(test)]
mod tests {
    use bessemer_corpus::check;

    #[test]
    fn only_loopback_addresses_are_relayed() {
        check("config_text", [0], 1000, super::endpoint);
    }
}
