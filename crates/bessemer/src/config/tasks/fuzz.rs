//! Properties of any `task_api_url` and `task_user`. `tests/fuzz` compiles this directory alone.

use super::endpoint::parse;
use super::user::{find_line, resolve_with};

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

/// Input: a line with `task_user`, then accounts and groups. Returns 0 for a valid user.
///
/// Panics if a task would stay root, or if the ids read differently as numbers.
pub fn user(bytes: &[u8]) -> Option<u8> {
    let (text, database) = str::from_utf8(bytes).ok()?.split_once('\n')?;
    let resolve = |text: &str| resolve_with(text, |_, key| find_line(database, key));
    let (uid, gid) = resolve(text).ok()?;
    assert!([uid, gid].iter().all(|id| (1..u32::MAX).contains(id)));
    assert_eq!(resolve(&format!("{uid}:{gid}")), Ok((uid, gid)));
    Some(0)
}

#[cfg(test)]
mod tests {
    use bessemer_corpus::check;

    #[test]
    fn only_loopback_addresses_are_relayed() {
        check("config_text", [0], 1000, super::endpoint);
    }

    #[test]
    fn the_task_user_is_never_root() {
        check("config_text", [0], 500, super::user);
    }
}
