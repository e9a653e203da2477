//! The options of a client: its timeout and the CAs that it trusts.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bessemer_tls::client::Trust;

use crate::client::{Client, PATIENCE, Shared, bearer};
use crate::endpoints::Endpoints;
use crate::error::{Error, Outcome};
use crate::fallback_file::FallbackFile;

/// Configures a [`Client`]. `https://` endpoints are always verified: against the system's CAs,
/// unless others are given here.
pub struct ClientBuilder {
    endpoints: Vec<String>,
    token: String,
    timeout: Duration,
    trust: Result<Trust, String>,
}

impl Client {
    /// Like [`Client::new`], with options.
    pub fn builder<E: Into<String>>(
        endpoints: impl IntoIterator<Item = E>,
        token: &str,
    ) -> ClientBuilder {
        let endpoints = endpoints.into_iter().map(Into::into).collect();
        let trust = Ok(Trust::default());
        ClientBuilder { endpoints, token: token.to_owned(), timeout: PATIENCE, trust }
    }
}

impl ClientBuilder {
    /// How long a call is retried before its last error is returned. The default is 30 s.
    pub fn timeout(self, timeout: Duration) -> ClientBuilder {
        ClientBuilder { timeout, ..self }
    }

    /// Trusts only the CAs in a PEM file. The file is read again for each new connection, so a CA
    /// rotation needs no restart.
    pub fn ca_file(self, path: impl Into<PathBuf>) -> ClientBuilder {
        ClientBuilder { trust: Trust::file(&path.into()), ..self }
    }

    /// Trusts only the CAs in `pem`.
    pub fn ca_pem(self, pem: impl AsRef<[u8]>) -> ClientBuilder {
        ClientBuilder { trust: Trust::pem(pem.as_ref()), ..self }
    }

    /// Connects on first use. Must be called inside a tokio runtime.
    ///
    /// Fails as [`Client::new`] does, and with the code `CaInvalid` if the CAs could not be read.
    pub fn build(self) -> Result<Client, Error> {
        let trust = self.trust.map_err(|why| Error::new("CaInvalid", &why, Outcome::Refused))?;
        let fallback_file = FallbackFile::from_env(&self.endpoints);
        let endpoints = Arc::new(Endpoints::new(self.endpoints, trust, fallback_file)?);
        let bearer = bearer(&self.token)?;
        Ok(Client { shared: Arc::new(Shared { endpoints, bearer, patience: self.timeout }) })
    }
}
