//! The operator's HTTP proxy: its settings, which hosts bypass it, and `CONNECT` tunnels.
//!
//! Not here: the check of a destination's addresses (`connector.rs`).
//! Invariant: no error or debug output contains the proxy's address or credentials.

use std::fmt;
use std::net::IpAddr;

use http::{HeaderValue, StatusCode, Uri};
use ipnet::IpNet;
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;

use crate::request::{host_of, split_user};
use crate::response::{HEAD_BYTES_MAX, Reply, status_of};

const URL_INVALID: &str = "push_proxy is not a URL such as http://proxy.example:3128. It needs \
    http:// and a port, also for https:// subscribers, and no path. Percent-encode the user and \
    password in http://USER:PASSWORD@HOST:PORT";
const UNAUTHORIZED: &str =
    "the proxy requires a valid user and password (407). Ask the operator to check push_proxy";

/// A forward proxy for push requests.
#[derive(Clone)]
pub struct Proxy {
    pub(crate) host: String,
    pub(crate) port: u16,
    /// The value of `Proxy-Authorization`.
    basic: Option<String>,
    exceptions: Vec<Exception>,
    resolves_names: bool,
}

impl fmt::Debug for Proxy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Proxy").finish_non_exhaustive()
    }
}

#[derive(Clone)]
enum Exception {
    /// Includes its subdomains.
    Domain(String),
    Network(IpNet),
}

impl Exception {
    fn parse(text: &str) -> Result<Exception, String> {
        let address = || text.trim_matches(['[', ']']).parse::<IpAddr>().map(IpNet::from);
        if let Ok(network) = text.parse().or_else(|_| address()) {
            return Ok(Exception::Network(network));
        }
        let name = text.strip_prefix("*.").or_else(|| text.strip_prefix('.')).unwrap_or(text);
        domain(name).map(Exception::Domain).ok_or_else(|| {
            format!(
                "push_proxy_exceptions: {text:?} is not a domain, address or network. Write it as \
                 example.com or 10.0.0.0/8, without a scheme or port"
            )
        })
    }

    fn matches(&self, host: &str) -> bool {
        match self {
            Exception::Domain(parent) => domain(host).is_some_and(|name| is_within(&name, parent)),
            Exception::Network(network) => {
                host.parse().is_ok_and(|address: IpAddr| network.contains(&address.to_canonical()))
            }
        }
    }
}

/// `host` in lower case, without a final dot. `None` if it could spell an address, as `127.1` does.
fn domain(host: &str) -> Option<String> {
    let name = host.trim_end_matches('.').to_ascii_lowercase();
    let is_plain = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte));
    let is_name = name.rsplit('.').next()?.starts_with(|c: char| c.is_ascii_alphabetic());
    (is_plain && is_name).then_some(name)
}

fn is_within(name: &str, parent: &str) -> bool {
    name.strip_suffix(parent).is_some_and(|rest| rest.is_empty() || rest.ends_with('.'))
}

impl Proxy {
    /// Takes the values of `push_proxy`, `push_proxy_exceptions` and `push_proxy_resolves_names`.
    /// The error names the invalid setting.
    pub fn new(url: &str, exceptions: &[String], resolves_names: bool) -> Result<Proxy, String> {
        let (parsed, basic) = split_user(url.trim()).ok_or(URL_INVALID)?;
        let host = host_of(&parsed).to_owned();
        let is_bare = parsed.path() == "/" && !url.contains(['?', '#']) && !host.is_empty();
        let is_valid = is_bare && parsed.scheme_str() == Some("http");
        let port = parsed.port_u16().filter(|port| is_valid && *port > 0).ok_or(URL_INVALID)?;
        let exceptions = exceptions.iter().map(|text| Exception::parse(text));
        let exceptions = exceptions.collect::<Result<_, _>>()?;
        Ok(Proxy { host, port, basic, exceptions, resolves_names })
    }

    /// Whether requests to `url` go through the proxy.
    pub(crate) fn serves(&self, url: &Uri) -> bool {
        !self.exceptions.iter().any(|exception| exception.matches(host_of(url)))
    }

    /// Whether the lookup of `host`, and so the check of its addresses, is left to the proxy.
    pub(crate) fn resolves(&self, host: &str) -> bool {
        self.resolves_names && domain(host).is_some_and(|name| !is_within(&name, "localhost"))
    }

    pub(crate) fn authorization(&self) -> Option<HeaderValue> {
        let mut value = HeaderValue::try_from(self.basic.as_ref()?).ok()?;
        value.set_sensitive(true);
        Some(value)
    }

    /// Replaces an error page that is about the credentials, or repeats them. Tenants can read it.
    pub(crate) fn redact(&self, reply: &mut Reply) {
        let encoded = self.basic.as_deref().and_then(|basic| basic.strip_prefix("Basic "));
        if reply.status == StatusCode::PROXY_AUTHENTICATION_REQUIRED {
            reply.body = format!("Cannot connect: {UNAUTHORIZED}").into();
        } else if encoded.is_some_and(|it| String::from_utf8_lossy(&reply.body).contains(it)) {
            reply.body.clear();
        }
    }

    /// Asks the proxy at `socket` for a tunnel to `target`, which is `HOST:PORT`. The caller limits
    /// the time. hyper-util's `Tunnel` would not report the status of a refusal.
    pub(crate) async fn tunnel(&self, socket: &mut TcpStream, target: &str) -> Result<(), String> {
        let mut request = format!("CONNECT {target} HTTP/1.1\r\nHost: {target}\r\n");
        request.extend(self.basic.iter().map(|basic| format!("Proxy-Authorization: {basic}\r\n")));
        request.push_str("\r\n");
        socket.write_all(request.as_bytes()).await.map_err(failed)?;
        read_connect_response(socket).await
    }
}

fn failed(error: std::io::Error) -> String {
    format!("the connection to the proxy failed: {error}")
}

/// Succeeds if the proxy opened the tunnel. Reads at most `HEAD_BYTES_MAX`.
pub(crate) async fn read_connect_response(socket: impl AsyncRead + Unpin) -> Result<(), String> {
    // In TLS the client sends first, so the buffer takes nothing that belongs to the tunnel.
    let mut reader = BufReader::new(socket.take(HEAD_BYTES_MAX as u64));
    let status = loop {
        let mut head = Vec::new();
        while !head.ends_with(b"\n\r\n") && !head.ends_with(b"\n\n") {
            if reader.read_until(b'\n', &mut head).await.map_err(failed)? == 0 {
                return Err("the proxy sent no complete response".to_owned());
            }
        }
        let status = status_of(&String::from_utf8_lossy(&head));
        // Interim responses precede the final one. After a 101, no more HTTP follows.
        if !status.is_some_and(|it| it.is_informational() && it != StatusCode::SWITCHING_PROTOCOLS)
        {
            break status;
        }
    };
    match status {
        Some(status) if status.is_success() => Ok(()),
        Some(StatusCode::PROXY_AUTHENTICATION_REQUIRED) => Err(UNAUTHORIZED.to_owned()),
        Some(status) => Err(format!("the proxy responded to CONNECT with {status}")),
        None => Err("the proxy's response is not valid HTTP".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exceptions_match_domains_and_literal_addresses() {
        let exceptions = ["A.test", ".b.test", "*.c.test", "10.0.0.0/8", "::1"].map(String::from);
        let proxy = Proxy::new("http://proxy:80/", &exceptions, false).unwrap();
        let serves = |host| proxy.serves(&format!("http://{host}:1/").parse().unwrap());
        for host in ["a.test", "x.a.TEST.", "b.test", "x.y.c.test", "10.1.2.3", "[::1]"] {
            assert!(!serves(host), "{host}");
        }
        for host in ["xa.test", "a.test.example", "test", "11.0.0.1", "10.0.0.1.example"] {
            assert!(serves(host), "{host}");
        }
        for wrong in ["", "*", "a.test:80", "http://a.test", "10.0.0.0/33", "10.*"] {
            assert!(Exception::parse(wrong).is_err(), "{wrong}");
        }
    }

    #[tokio::test]
    async fn interim_responses_to_connect_are_skipped_within_the_size_limit() {
        let interim = "HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 103 Early Hints\r\nLink: <a>\r\n\r\n";
        for (count, last, expected) in [
            (1, 200, "Ok"),
            (1, 403, "with 403"),
            (1, 101, "with 101"),
            (1, 102, "no complete response"),
            (HEAD_BYTES_MAX / interim.len() + 1, 200, "no complete response"),
        ] {
            let response = format!("{}HTTP/1.1 {last} X\r\n\r\n", interim.repeat(count));
            let result = read_connect_response(response.as_bytes()).await;
            assert!(format!("{result:?}").contains(expected), "{last}: {result:?}");
        }
    }

    #[test]
    fn an_invalid_url_is_not_quoted() {
        for url in ["p:1", "https://p:1", "http://p", "http://u:1/x@p:1", "http://u:1#x@p:1"] {
            assert_eq!(Proxy::new(url, &[], false).unwrap_err(), URL_INVALID, "{url}");
        }
    }
}
