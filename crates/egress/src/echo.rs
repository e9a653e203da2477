//! The client of the echo URL, a server that reports the source address of a connection.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, SocketAddrV4};
use std::time::Duration;

use bessemer_model::encoding::without_mark;
use bytes::Bytes;
use http::Method;
use http::header::{ACCEPT, CACHE_CONTROL};
use serde_json::Value;
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::http::{Url, excerpt, exchange};

/// Limits the name lookup and the request, each.
const TIMEOUT: Duration = Duration::from_secs(5);
const RESPONSE_BYTES_MAX: usize = 16 << 10;

/// The value of `egress_echo_url`.
#[derive(Clone, Debug)]
pub struct Echo {
    url: Url,
    /// As it was configured.
    pub(crate) text: String,
}

impl Echo {
    /// Accepts an `http://` or `https://` URL whose host is a name or an IPv4 address.
    pub fn parse(url: &str) -> Result<Echo, String> {
        let text = url.to_owned();
        let url = Url::parse(url).map_err(|why| format!("egress_echo_url {why}"))?;
        if url.host.parse::<Ipv6Addr>().is_ok() {
            return Err("egress_echo_url has an IPv6 address, but egress addresses are IPv4. Use \
                        a host name or an IPv4 address"
                .to_owned());
        }
        Ok(Echo { url, text })
    }

    /// The server's first IPv4 address, from the system's resolver. Takes at most 5 s.
    pub async fn resolve(&self) -> Result<SocketAddrV4, String> {
        let found = timeout(TIMEOUT, self.url.resolve()).await;
        let found = found.unwrap_or_else(|_| Err("the name lookup timed out".to_owned()));
        let first = found.map_err(|why| self.failed(&why))?.into_iter().find_map(|at| match at {
            SocketAddr::V4(address) => Some(address),
            SocketAddr::V6(_) => None,
        });
        first.ok_or_else(|| self.failed("the name has no IPv4 address"))
    }

    /// The source address that the server reports for `stream`, which the caller has connected to
    /// the result of [`Echo::resolve`]. Takes at most 5 s, and reads at most 16 KiB of body.
    pub async fn ask(&self, stream: TcpStream) -> Result<Ipv4Addr, String> {
        let result = timeout(TIMEOUT, self.request(stream)).await;
        let result =
            result.unwrap_or_else(|_| Err(format!("no response within {} s", TIMEOUT.as_secs())));
        result.map_err(|why| self.failed(&why))
    }

    async fn request(&self, socket: TcpStream) -> Result<Ipv4Addr, String> {
        let stream = self.url.secure(socket).await?;
        let request = (self.url.request(Method::GET, &self.url.target))
            .header(ACCEPT, "text/plain, application/json")
            .header(CACHE_CONTROL, "no-cache");
        let response = exchange(stream, request, Bytes::new(), RESPONSE_BYTES_MAX).await?;
        match response.status {
            status if status.is_success() => reported_address(&response.body),
            status if status.is_redirection() => {
                Err(format!("the status is {status}, and redirects are not followed"))
            }
            status => Err(format!("the status is {status}")),
        }
    }

    fn failed(&self, why: &str) -> String {
        format!("The echo server {} failed: {why}. Check egress_echo_url", self.url.authority)
    }
}

/// Reads an address as text, or in the field `ip` or `origin` of a JSON object.
pub(crate) fn reported_address(body: &[u8]) -> Result<Ipv4Addr, String> {
    let body = String::from_utf8_lossy(without_mark(body));
    let body = body.trim();
    let json: Value = serde_json::from_str(body).unwrap_or_default();
    let text = json["ip"].as_str().or(json["origin"].as_str()).unwrap_or(body);
    // Behind proxies, some servers list every hop. Only a list of one address is conclusive.
    let mut hops = text.split(',').map(|hop| hop.trim().parse().map(|a: IpAddr| a.to_canonical()));
    match hops.next() {
        Some(Ok(first)) if hops.all(|hop| hop == Ok(first)) => match first {
            IpAddr::V4(address) => Ok(address),
            IpAddr::V6(address) => Err(format!("it reports the IPv6 address {address}")),
        },
        _ => Err(format!(
            "the response \"{}\" is neither one address nor JSON with one in \"ip\" or \"origin\"",
            excerpt(body)
        )),
    }
}
