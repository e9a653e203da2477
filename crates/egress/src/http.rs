//! One HTTP request per connection, for the echo URL, EC2 and instance metadata.
//!
//! Invariants: an `https://` server is verified against the system's roots; redirects are not
//! followed; a response is limited in size. Callers limit the time. Errors are sentence fragments,
//! and contain no part of a request.

use std::error::Error;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::LazyLock;
use std::time::Duration;

use bessemer_tls::Stream;
use bessemer_tls::web::WebTls;
use bytes::Bytes;
use http::header::{CONNECTION, HOST, USER_AGENT};
use http::request::Builder;
use http::{Method, Request, StatusCode, Uri};
use http_body_util::{BodyExt, Full, LengthLimitError, Limited};
use hyper_util::rt::TokioIo;
use tokio::net::{TcpStream, lookup_host};
use tokio::time::timeout;

/// Limits a response's status line and headers.
const HEAD_BYTES_MAX: usize = 32 << 10;
/// Limits the connect to each address of a name, so that a dead one leaves time for the next.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
const EXCERPT_CHARS_MAX: usize = 200;

static TLS: LazyLock<WebTls> =
    LazyLock::new(|| WebTls::new("SSL_CERT_FILE", None).expect("no file is read"));

/// An `http://` or `https://` URL without credentials.
#[derive(Clone, Debug)]
pub(crate) struct Url {
    is_tls: bool,
    /// The value of the `Host` header. Messages show only this, since a query may hold a token.
    pub authority: String,
    /// A name, or an address without brackets.
    pub host: String,
    port: u16,
    /// The path and the query.
    pub target: String,
}

pub(crate) struct Response {
    pub status: StatusCode,
    pub body: Bytes,
}

impl Url {
    /// An error completes a sentence that starts with the setting's name.
    pub fn parse(text: &str) -> Result<Url, String> {
        let uri: Uri = text.parse().map_err(|error| format!("is not a valid URL ({error})"))?;
        let (is_tls, default_port) = match uri.scheme_str() {
            Some("https") => (true, 443),
            Some("http") => (false, 80),
            _ => return Err("must start with http:// or https://".to_owned()),
        };
        let authority = uri.authority().filter(|authority| !authority.host().is_empty());
        let authority = authority.ok_or("has no host")?;
        if authority.as_str().contains('@') {
            return Err("must not contain a user name or password".to_owned());
        }
        let port = match authority.port_u16() {
            Some(port) if port != 0 => port,
            None if authority.as_str() == authority.host() => default_port,
            _ => return Err("must have a port from 1 to 65535".to_owned()),
        };
        let query = uri.query().map(|query| format!("?{query}")).unwrap_or_default();
        Ok(Url {
            is_tls,
            authority: authority.as_str().to_owned(),
            host: authority.host().trim_matches(['[', ']']).to_owned(),
            port,
            target: format!("{}{query}", uri.path()),
        })
    }

    pub async fn resolve(&self) -> Result<Vec<SocketAddr>, String> {
        let found = lookup_host((self.host.as_str(), self.port)).await;
        Ok(found.map_err(|error| format!("cannot resolve the name: {error}"))?.collect())
    }

    pub async fn connect(&self) -> Result<Stream, String> {
        let mut failure = "the name has no address".to_owned();
        for address in self.resolve().await? {
            match timeout(CONNECT_TIMEOUT, TcpStream::connect(address)).await {
                Ok(Ok(socket)) => return self.secure(socket).await,
                Ok(Err(error)) => failure = format!("cannot connect: {error}"),
                Err(_) => failure = "cannot connect: timed out".to_owned(),
            }
        }
        Err(failure)
    }

    /// Runs the TLS handshake, if the scheme is `https`.
    pub async fn secure(&self, socket: TcpStream) -> Result<Stream, String> {
        if self.is_tls {
            TLS.handshake(&self.host, socket).await
        } else {
            Ok(Stream::Clear(socket))
        }
    }

    /// Starts a request for `target` on this URL's server.
    pub fn request(&self, method: Method, target: &str) -> Builder {
        Request::builder()
            .method(method)
            .uri(target)
            .header(HOST, &self.authority)
            .header(USER_AGENT, concat!("bessemer/", env!("CARGO_PKG_VERSION")))
            .header(CONNECTION, "close")
    }
}

/// Sends the request, reads the whole response, and closes the connection.
pub(crate) async fn exchange(
    stream: Stream,
    request: Builder,
    body: Bytes,
    response_bytes_max: usize,
) -> Result<Response, String> {
    let request = request.body(Full::new(body));
    let request = request.map_err(|error| format!("cannot build the request: {error}"))?;
    let (mut sender, connection) = hyper::client::conn::http1::Builder::new()
        .title_case_headers(true)
        .max_buf_size(HEAD_BYTES_MAX)
        .handshake(TokioIo::new(stream))
        .await
        .map_err(|error| describe(&error))?;
    let mut response = pin!(async {
        let response = sender.send_request(request).await.map_err(|error| describe(&error))?;
        let status = response.status();
        match Limited::new(response.into_body(), response_bytes_max).collect().await {
            Ok(body) => Ok(Response { status, body: body.to_bytes() }),
            Err(error) if error.is::<LengthLimitError>() => Err(format!(
                "the response (status {status}) is larger than {response_bytes_max} bytes"
            )),
            Err(error) => Err(format!("the response is incomplete: {}", root_cause(&*error))),
        }
    });
    // The connection passes its errors on to the response.
    tokio::select! {
        result = &mut response => return result,
        _ = connection => {}
    }
    response.await
}

fn describe(error: &hyper::Error) -> String {
    if error.is_parse() {
        format!("the response is not valid HTTP: {}", root_cause(error))
    } else {
        format!("the connection ended without a response: {}", root_cause(error))
    }
}

fn root_cause(error: &(dyn Error + 'static)) -> String {
    let causes = std::iter::successors(Some(error), |error| (*error).source());
    causes.last().unwrap_or(error).to_string()
}

/// Another program's text, shortened, as one line of printable ASCII.
pub(crate) fn excerpt(text: &str) -> String {
    let line = text.split_whitespace().collect::<Vec<_>>().join(" ");
    let line = line.replace(|c: char| c != ' ' && !c.is_ascii_graphic(), "?");
    bessemer_model::text::abridged(&line, EXCERPT_CHARS_MAX).replace('…', "...")
}
