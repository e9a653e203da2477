//! The client, its options, and calls of any operation by its request type.

use std::path::PathBuf;
use std::time::Duration;

use bytes::Bytes;

use crate::convert::transcode;
use crate::latest::{PutCodeRequest, PutCodeResponse};
use crate::{Error, Queue, Responses, ServerStreaming, Unary};

/// A client of a cluster. Cheap to clone; clones share connections.
///
/// A node accepts 250 concurrent calls per connection, and each producer and consumer uses one for
/// its lifetime. Further calls wait. Create several clients if you need more.
#[derive(Clone)]
pub struct Client(pub(crate) bessemer_client_core::Client);

impl Client {
    /// Creates a client that authenticates with `token` and fails over between `endpoints`, the
    /// nodes' client addresses as `https://host:port` or `http://host:port`. It trusts the system's
    /// CAs; see [`Client::builder`] for others. Connects on first use. Must be called inside a
    /// tokio runtime.
    ///
    /// Fails if `endpoints` is empty or has an invalid address, or if `token` is not printable
    /// ASCII.
    pub fn new<E: Into<String>>(
        endpoints: impl IntoIterator<Item = E>,
        token: &str,
    ) -> Result<Client, Error> {
        Client::builder(endpoints, token).build()
    }

    /// Like [`Client::new`], with `patience` as the timeout: how long a call is retried before its
    /// last error is returned. The default is 30 s.
    pub fn with_patience<E: Into<String>>(
        endpoints: impl IntoIterator<Item = E>,
        token: &str,
        patience: Duration,
    ) -> Result<Client, Error> {
        Client::builder(endpoints, token).timeout(patience).build()
    }

    /// Like [`Client::new`], with options.
    pub fn builder<E: Into<String>>(
        endpoints: impl IntoIterator<Item = E>,
        token: &str,
    ) -> ClientBuilder {
        ClientBuilder(bessemer_client_core::Client::builder(endpoints, token))
    }

    /// Returns a handle to a queue. The queue does not have to exist.
    pub fn queue(&self, project: impl Into<String>, name: impl Into<String>) -> Queue {
        Queue(self.0.queue(project, name))
    }

    /// Sends any request of [`latest`](crate::latest) that has one response, with failover and
    /// retries.
    ///
    /// A write gets an idempotency key if it accepts one and has none. The few that accept none,
    /// such as pool and membership changes, are not retried after an unknown outcome. A request's
    /// own `wait_ms` counts towards the client's timeout.
    pub async fn call<O: Unary>(&self, request: O) -> Result<O::Response, Error> {
        self.0.call(request).await
    }

    /// Opens a stream of responses, such as a log or a package. It may last longer than the
    /// client's timeout.
    pub async fn stream<O: ServerStreaming>(
        &self,
        request: O,
    ) -> Result<Responses<O::Response>, Error> {
        self.0.stream(request).await
    }

    /// `PutCode` with a package of any size that the project's quota allows. The upload must finish
    /// within the client's timeout: see [`Client::with_patience`].
    pub async fn upload_code(
        &self,
        put: PutCodeRequest,
        package: Bytes,
    ) -> Result<PutCodeResponse, Error> {
        Ok(transcode(&self.0.upload_code(transcode(&put), package).await?))
    }
}

/// Configures a [`Client`]. `https://` endpoints are always verified: against the system's CAs,
/// unless others are given here.
pub struct ClientBuilder(bessemer_client_core::ClientBuilder);

impl ClientBuilder {
    /// How long a call is retried before its last error is returned. The default is 30 s.
    pub fn timeout(self, timeout: Duration) -> ClientBuilder {
        ClientBuilder(self.0.timeout(timeout))
    }

    /// Trusts only the CAs in a PEM file. The file is read again for each new connection, so a CA
    /// rotation needs no restart.
    pub fn ca_file(self, path: impl Into<PathBuf>) -> ClientBuilder {
        ClientBuilder(self.0.ca_file(path))
    }

    /// Trusts only the CAs in `pem`.
    pub fn ca_pem(self, pem: impl AsRef<[u8]>) -> ClientBuilder {
        ClientBuilder(self.0.ca_pem(pem))
    }

    /// Connects on first use. Must be called inside a tokio runtime.
    ///
    /// Fails as [`Client::new`] does, and with the code `CaInvalid` if the CAs could not be read.
    pub fn build(self) -> Result<Client, Error> {
        self.0.build().map(Client)
    }
}
