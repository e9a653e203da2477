//! TLS for connections to users' servers: the system's roots, and optionally more.
//!
//! Invariant: the server is always verified.

use std::path::Path;
use std::sync::{Arc, OnceLock};

use rustls::pki_types::ServerName;
use rustls::{ClientConfig, RootCertStore};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use crate::client::SYSTEM_ROOTS;
use crate::explain::{explain, tls_error};
use crate::stream::buffered;
use crate::{Pem, Stream, provider};

pub struct WebTls {
    /// The option that names the file with `extra_roots`.
    key: &'static str,
    extra_roots: RootCertStore,
    /// Built for the first connection, since loading the system's roots takes time.
    connector: OnceLock<TlsConnector>,
}

impl WebTls {
    /// Reads `ca_file`, which the option `key` names.
    pub fn new(key: &'static str, ca_file: Option<&Path>) -> Result<WebTls, String> {
        let extra_roots = ca_file.map(|path| Pem::read(key, path).roots()).transpose()?;
        let extra_roots = extra_roots.unwrap_or_else(RootCertStore::empty);
        Ok(WebTls { key, extra_roots, connector: OnceLock::new() })
    }

    fn connector(&self) -> &TlsConnector {
        self.connector.get_or_init(|| {
            let mut roots = self.extra_roots.clone();
            roots.extend(SYSTEM_ROOTS.roots.iter().cloned());
            let mut config = ClientConfig::builder_with_provider(provider())
                .with_safe_default_protocol_versions()
                .expect("the provider supports the default versions")
                .with_root_certificates(roots)
                .with_no_client_auth();
            config.alpn_protocols = vec![b"http/1.1".to_vec()];
            TlsConnector::from(Arc::new(config))
        })
    }

    /// `host` is a name, or an address without brackets. The caller limits the time.
    pub async fn handshake(&self, host: &str, socket: TcpStream) -> Result<Stream, String> {
        let name = ServerName::try_from(host.to_owned())
            .map_err(|_| "the host name is not valid for TLS".to_owned())?;
        let result = self.connector().connect(name, buffered(socket)).await;
        result.map(Stream::tls).map_err(|error| match tls_error(&error) {
            Some(rustls::Error::InvalidMessage(_)) => "the server does not use TLS".to_owned(),
            Some(error) => {
                let trusted = format!("a trusted CA. The operator can add one in {}", self.key);
                explain(error, "the server", &trusted)
            }
            None => format!("the connection closed during the TLS handshake: {error}"),
        })
    }
}
