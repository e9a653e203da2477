//! The TLS side of a listener for HTTP and gRPC. Its settings can be replaced while it runs.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, PoisonError, RwLock};

use rustls::ServerConfig;
use tokio::net::TcpStream;
use tokio_rustls::TlsAcceptor;

use crate::certificate::Certificate;
use crate::handshakes::{Failure, Failures};
use crate::stream::buffered;
use crate::{Stream, provider};

/// In order of preference. HTTP/2 serves only gRPC, whose clients offer only `h2`; curl, browsers
/// and Go offer both and must get HTTP/1.1.
const API_PROTOCOLS: &[&str] = &["http/1.1", "h2", "http/1.0"];
const OPS_PROTOCOLS: &[&str] = &["http/1.1", "http/1.0"];

/// Starts without a certificate, which means clear text.
#[derive(Debug)]
pub struct Acceptor {
    protocols: &'static [&'static str],
    config: RwLock<Option<Arc<ServerConfig>>>,
    requires_tls: AtomicBool,
    failures: Arc<Failures>,
}

impl Acceptor {
    /// For `http_listen`.
    pub fn api() -> Arc<Acceptor> {
        Acceptor::new("client", API_PROTOCOLS)
    }

    /// For `ops_listen`.
    pub fn ops() -> Arc<Acceptor> {
        Acceptor::new("ops", OPS_PROTOCOLS)
    }

    fn new(listener: &'static str, protocols: &'static [&'static str]) -> Arc<Acceptor> {
        let (config, requires_tls) = Default::default();
        let failures = Arc::new(Failures::new(listener));
        Arc::new(Acceptor { protocols, config, requires_tls, failures })
    }

    /// Applies to new connections. Sessions of the previous certificate cannot be resumed.
    pub fn configure(&self, certificate: Option<&Certificate>, allow_plaintext: bool) {
        let config = certificate.map(|certificate| {
            let mut config = ServerConfig::builder_with_provider(provider())
                .with_safe_default_protocol_versions()
                .expect("ring supports the default versions")
                .with_no_client_auth()
                .with_cert_resolver(certificate.resolver());
            config.alpn_protocols = self.protocols.iter().map(|name| (*name).into()).collect();
            Arc::new(config)
        });
        let mut current = self.config.write().unwrap_or_else(PoisonError::into_inner);
        self.requires_tls.store(config.is_some() && !allow_plaintext, Ordering::Relaxed);
        *current = config;
    }

    pub fn is_enabled(&self) -> bool {
        self.config().is_some()
    }

    /// Whether clear text is refused.
    pub fn requires_tls(&self) -> bool {
        self.requires_tls.load(Ordering::Relaxed)
    }

    pub fn failures(&self) -> &Arc<Failures> {
        &self.failures
    }

    fn config(&self) -> Option<Arc<ServerConfig>> {
        self.config.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Runs the handshake, unless TLS is off. The caller bounds its duration.
    pub async fn accept(&self, socket: TcpStream) -> Result<Stream, Failure> {
        let Some(config) = self.config() else { return Ok(Stream::Clear(socket)) };
        let accepted = TlsAcceptor::from(config).accept(buffered(socket)).await;
        accepted.map(Stream::tls).map_err(|error| Failure::of(&error, "the client"))
    }
}
