//! Connects to `http://` and `https://` URLs, for the CLI, the Rust client and runners.
//!
//! Invariants: an `https://` server is always verified; a failure to connect means that no request
//! was sent.

use std::error::Error;
use std::fmt;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::sync::{Arc, LazyLock, Mutex, PoisonError};
use std::task::{Context, Poll};
use std::time::Duration;

use http::Uri;
use hyper_util::client::legacy::connect::{Connected, Connection, HttpConnector};
use hyper_util::rt::TokioIo;
use rustls::pki_types::ServerName;
use rustls::{AlertDescription, ClientConfig, RootCertStore};
use tokio::net::{TcpStream, lookup_host};
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tower_service::Service;

use crate::addresses::{Addresses, Resolved};
use crate::explain::{explain, tls_error};
use crate::stream::buffered;
use crate::{Pem, Stream, provider};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
const CA_FILE: &str = "the CA file";
/// The name of HTTP/2 in the TLS handshake (ALPN).
const HTTP2: &[u8] = b"h2";

/// Loaded on the first `https://` connection. `SSL_CERT_FILE` and `SSL_CERT_DIR` override them.
pub(crate) static SYSTEM_ROOTS: LazyLock<Arc<RootCertStore>> = LazyLock::new(|| {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    Arc::new(roots)
});

pub type ConnectError = Box<dyn Error + Send + Sync>;

/// The server was reached but TLS failed, which a retry does not fix.
#[derive(Debug)]
pub struct TlsFailed(String);

impl fmt::Display for TlsFailed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl Error for TlsFailed {}

/// The CAs that a client trusts; by default, the system's. Cheap to clone.
#[derive(Clone, Default)]
pub struct Trust(Option<Arc<Mutex<Authorities>>>);

struct Authorities {
    path: Option<PathBuf>,
    pem: Pem,
    roots: Arc<RootCertStore>,
}

impl Trust {
    /// Trusts only the CAs in a PEM file. The file is read again for each connection, so that a CA
    /// rotation needs no restart; if it has become invalid, the previous CAs stay in use.
    pub fn file(path: &Path) -> Result<Trust, String> {
        Trust::new(Some(path.to_owned()), Pem::read(CA_FILE, path))
    }

    /// Trusts only the CAs in `pem`.
    pub fn pem(pem: &[u8]) -> Result<Trust, String> {
        Trust::new(None, Pem::new("the given PEM data", pem))
    }

    fn new(path: Option<PathBuf>, pem: Pem) -> Result<Trust, String> {
        let roots = Arc::new(pem.roots()?);
        Ok(Trust(Some(Arc::new(Mutex::new(Authorities { path, pem, roots })))))
    }

    /// The current roots, and how an error names them.
    fn roots(&self) -> (Arc<RootCertStore>, String) {
        let Some(own) = &self.0 else {
            let name = "a CA that this system trusts. Give the CA certificate with --ca-file or \
                        ca_file";
            return (SYSTEM_ROOTS.clone(), name.to_owned());
        };
        let mut own = own.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(pem) = own.path.as_deref().map(|path| Pem::read(CA_FILE, path))
            && pem != own.pem
            && let Ok(roots) = pem.roots()
        {
            (own.pem, own.roots) = (pem, Arc::new(roots));
        }
        (own.roots.clone(), format!("a CA in {}. Check --ca-file or ca_file", own.pem.name()))
    }
}

/// Opens connections, with TLS if the URL's scheme is `https`.
#[derive(Clone)]
pub struct Connector {
    addresses: Addresses,
    trust: Trust,
    alpn: &'static [u8],
}

impl Connector {
    pub fn http1(trust: Trust) -> Connector {
        Connector { addresses: Addresses::default(), trust, alpn: b"http/1.1" }
    }

    pub fn http2(trust: Trust) -> Connector {
        Connector { alpn: HTTP2, ..Connector::http1(trust) }
    }

    /// Makes the next connection to `url` prefer another address of its host than the latest one.
    pub fn leave(&self, url: &Uri) {
        self.addresses.record_failure(&name_of(url));
    }

    /// Tries each address of the host. Fails with [`TlsFailed`] if the server's certificate is
    /// refused or it does not use TLS, and no other address works.
    pub async fn connect(self, url: Uri) -> Result<Stream, ConnectError> {
        let is_tls = match url.scheme_str() {
            Some("https") => true,
            Some("http") => false,
            _ => return Err("the URL must start with http:// or https://".into()),
        };
        let name = name_of(&url);
        let mut untried = Vec::from_iter(lookup_host(name.clone()).await?);
        self.addresses.order(&name, &mut untried);
        let mut failure = None;
        loop {
            let socket = match open(&url, untried.clone()).await {
                Ok(socket) => socket,
                Err(error) => return Err(failure.unwrap_or(error)),
            };
            let address = socket.peer_addr()?;
            self.addresses.record_connection(&name, address);
            if !is_tls {
                return Ok(Stream::Clear(socket));
            }
            let error = match self.handshake(&name.0, socket).await {
                Ok(stream) => return Ok(stream),
                Err(error) => error,
            };
            self.addresses.record_failure(&name);
            let count = untried.len();
            untried.retain(|other| *other != address);
            if untried.is_empty() || untried.len() == count {
                return Err(error);
            }
            failure = Some(error);
        }
    }

    async fn handshake(&self, host: &str, socket: TcpStream) -> Result<Stream, ConnectError> {
        let name = ServerName::try_from(host.to_owned())
            .map_err(|_| TlsFailed(format!("{host} is not a valid host name for TLS")))?;
        let (roots, trusted) = self.trust.roots();
        let mut config = ClientConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()?
            .with_root_certificates(roots)
            .with_no_client_auth();
        config.alpn_protocols = vec![self.alpn.to_vec()];
        config.resumption = rustls::client::Resumption::disabled();
        let handshake = TlsConnector::from(Arc::new(config)).connect(name, buffered(socket));
        let result = timeout(HANDSHAKE_TIMEOUT, handshake).await;
        let result = result.map_err(|_| "the TLS handshake timed out")?;
        result.map(Stream::tls).map_err(|error| match tls_error(&error) {
            Some(rustls::Error::InvalidMessage(_)) => {
                let why = "the server does not use TLS. Use http://, or set its tls_cert_file";
                TlsFailed(why.to_owned()).into()
            }
            Some(rustls::Error::AlertReceived(AlertDescription::NoApplicationProtocol))
                if self.alpn == HTTP2 =>
            {
                let why = "the server does not accept HTTP/2. If it is a load balancer, it must \
                           forward gRPC over HTTP/2";
                TlsFailed(why.to_owned()).into()
            }
            Some(error) => TlsFailed(explain(error, "the server", &trusted)).into(),
            None => format!("the connection closed during the TLS handshake: {error}").into(),
        })
    }
}

/// The host, without the brackets of an IPv6 address, and the port.
fn name_of(url: &Uri) -> (String, u16) {
    let host = url.host().unwrap_or_default().trim_matches(['[', ']']);
    let default_port = if url.scheme_str() == Some("https") { 443 } else { 80 };
    (host.to_owned(), url.port_u16().unwrap_or(default_port))
}

/// Connects to the first of `addresses` that accepts. They share `CONNECT_TIMEOUT`.
async fn open(url: &Uri, addresses: Vec<SocketAddr>) -> Result<TcpStream, ConnectError> {
    let mut tcp = HttpConnector::new_with_resolver(Resolved(addresses));
    tcp.set_connect_timeout(Some(CONNECT_TIMEOUT));
    tcp.set_nodelay(true);
    tcp.enforce_http(false);
    Ok(tcp.call(url.clone()).await?.into_inner())
}

impl Service<Uri> for Connector {
    type Response = TokioIo<Stream>;
    type Error = ConnectError;
    type Future = Pin<Box<dyn Future<Output = Result<TokioIo<Stream>, ConnectError>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), ConnectError>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, url: Uri) -> Self::Future {
        let connecting = self.clone().connect(url);
        Box::pin(async move { connecting.await.map(TokioIo::new) })
    }
}

impl Connection for Stream {
    fn connected(&self) -> Connected {
        Connected::new()
    }
}
