//! Parses the API addresses that tasks get, and decides how containers reach them.
//!
//! A container has its own loopback and its own `/etc/hosts`. So an address on the machine's
//! loopback is relayed, and a name from the machine's `/etc/hosts` is copied to the container's.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use bessemer_runner::process::Endpoint;
use bessemer_shim::Route;
use hyper::Uri;

const LOOPBACK: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);

/// Parses `http[s]://HOST[:PORT][/PREFIX]`. `hosts` is the text of `/etc/hosts`. `listener` is
/// given if the URL is that of this node.
pub fn parse(url: &str, hosts: &str, listener: Option<SocketAddr>) -> Option<Endpoint> {
    let uri: Uri = url.parse().ok().filter(|_| !url.contains(['@', '?', '#']))?;
    let (scheme, default_port) = match uri.scheme_str()? {
        "http" => ("http", 80),
        "https" => ("https", 443),
        _ => return None,
    };
    let host = uri.host().filter(|host| !host.is_empty())?.to_owned();
    let has_port = uri.authority()?.as_str().len() > host.len();
    let port = if has_port { uri.port_u16()? } else { default_port };
    let local = literal(&host).or_else(|| look_up(&host, hosts)).filter(IpAddr::is_loopback);
    let target = listener.map(connectable).or(local.map(|ip| SocketAddr::new(ip, port)));
    let relayed = match (scheme, local) {
        ("http", _) => {
            target.map(|target| (LOOPBACK.to_string(), Route { listen: LOOPBACK, target }))
        }
        // The host must stay the one in the certificate.
        (_, Some(listen)) => target.map(|target| (host.clone(), Route { listen, target })),
        (_, None) => None,
    };
    let path = uri.path().trim_end_matches('/').to_owned();
    Some(Endpoint { scheme, host, port, path, relayed })
}

/// The `NAME:ADDRESS` that containers need in their hosts file to resolve `endpoint`.
pub fn extra_host(endpoint: &Endpoint, hosts: &str) -> Option<String> {
    let host = endpoint.relayed.as_ref().map_or(&endpoint.host, |(host, _)| host);
    let address = look_up(host, hosts).filter(|_| !host.eq_ignore_ascii_case("localhost"))?;
    Some(format!("{host}:{address}"))
}

fn literal(host: &str) -> Option<IpAddr> {
    host.trim_matches(['[', ']']).parse().ok()
}

/// The address of `name` without asking DNS; IPv4 if it has both kinds.
fn look_up(name: &str, hosts: &str) -> Option<IpAddr> {
    let name = name.to_ascii_lowercase();
    if name == "localhost" || name.ends_with(".localhost") {
        return Some(LOOPBACK);
    }
    let addresses = hosts.lines().filter_map(|line| {
        let mut words = line.split('#').next()?.split_whitespace();
        let address: IpAddr = words.next()?.parse().ok()?;
        words.any(|word| word.eq_ignore_ascii_case(&name)).then_some(address)
    });
    addresses.min_by_key(IpAddr::is_ipv6)
}

fn connectable(mut listener: SocketAddr) -> SocketAddr {
    if listener.ip().is_unspecified() {
        listener.set_ip(if listener.is_ipv4() { LOOPBACK } else { Ipv6Addr::LOCALHOST.into() });
    }
    listener
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn containers_get_a_relay_or_a_hosts_entry_where_they_need_one() {
        let hosts = "::1 own\n127.0.1.1 Own # node2\n10.0.0.2 node2.test node2\n";
        let own = Some("0.0.0.0:81".parse().unwrap());
        for (url, listener, expected) in [
            ("http://10.0.0.1:80", own, "127.0.0.1 127.0.0.1>127.0.0.1:81 -"),
            ("http://[::1]:82", None, "127.0.0.1 127.0.0.1>[::1]:82 -"),
            ("https://127.0.0.2", None, "127.0.0.2 127.0.0.2>127.0.0.2:443 -"),
            ("https://localhost:82", None, "localhost 127.0.0.1>127.0.0.1:82 -"),
            ("https://own:80", own, "own 127.0.1.1>127.0.0.1:81 own:127.0.1.1"),
            ("https://node2:80", own, "direct node2:10.0.0.2"),
            ("http://lb.test/api/", None, "direct -"),
        ] {
            let endpoint = parse(url, hosts, listener).unwrap();
            let way = endpoint.relayed.as_ref().map_or("direct".to_owned(), |(host, route)| {
                format!("{host} {}>{}", route.listen, route.target)
            });
            let entry = extra_host(&endpoint, hosts).unwrap_or("-".to_owned());
            assert_eq!(format!("{way} {entry}"), expected, "{url}");
        }
    }

    #[test]
    fn malformed_urls_are_refused() {
        for url in ["a:80", "ftp://a", "http://", "http://a:99999", "http://u:p@a", "http://a/?b"] {
            assert_eq!(parse(url, "", None), None, "{url}");
        }
    }
}
