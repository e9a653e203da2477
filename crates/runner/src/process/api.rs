//! How tasks reach the API: which node they get, and the CA that they verify it with.
//!
//! Not here: the variables that carry this to a worker (`environment.rs`).

use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

use bessemer_shim::Route;
use bessemer_tls::{Pem, Purpose, encode_certificates};

use super::files::blocking;

/// One address of the API.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Endpoint {
    /// `http` or `https`.
    pub scheme: &'static str,
    /// As in a URL: an IPv6 address is in brackets.
    pub host: String,
    pub port: u16,
    /// Empty, or a prefix such as `/bessemer`.
    pub path: String,
    /// If containers cannot reach it directly: the host in their URL, and the relay.
    pub relayed: Option<(String, Route)>,
}

/// The API as the tasks of one machine see it.
#[derive(Debug, Default)]
pub struct Api {
    endpoints: Vec<Endpoint>,
    ca_file: Option<PathBuf>,
    /// Unset on a node, which has one endpoint.
    serving_node: OnceLock<Arc<AtomicUsize>>,
    /// The last good content of `ca_file`, which may be in the middle of a rotation.
    certificates: Mutex<Option<String>>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Api {
    /// `endpoints` are in order of preference. An empty `ca_file` stands for the system's roots.
    pub fn new(endpoints: Vec<Endpoint>, ca_file: &Path) -> Api {
        let ca_file = (!ca_file.as_os_str().is_empty()).then(|| ca_file.to_owned());
        Api { endpoints, ca_file, ..Api::default() }
    }

    /// `HOST:PORT` of the endpoints that containers connect to without a relay.
    pub fn direct_endpoints(&self) -> Vec<String> {
        let direct = self.endpoints.iter().filter(|endpoint| endpoint.relayed.is_none());
        direct.map(|Endpoint { host, port, .. }| format!("{host}:{port}")).collect()
    }

    /// Gives tasks the endpoint at this index: the node that sends the runner its tasks. A probe
    /// would also accept a node that is paused or partitioned. Only the first call has an effect.
    pub fn follow(&self, serving_node: Arc<AtomicUsize>) {
        self.serving_node.get_or_init(|| serving_node);
    }

    /// The index of the endpoint for a task that starts now. With `task_api_url` it is always 0.
    pub(crate) fn current(&self) -> usize {
        let index = self.serving_node.get().map_or(0, |node| node.load(Ordering::Relaxed));
        index % self.endpoints.len().max(1)
    }

    /// All endpoints, starting with the current one.
    pub(crate) fn endpoints(&self) -> impl Iterator<Item = &Endpoint> {
        let (before, rest) = self.endpoints.split_at(self.current());
        rest.iter().chain(before)
    }

    /// The certificates that are in the CA file now, as PEM; `None` without a private CA.
    pub(crate) async fn certificates(&self) -> io::Result<Option<String>> {
        let Some(file) = self.ca_file.clone() else { return Ok(None) };
        let read = blocking(move || certificates_in(&Pem::read("the CA file", &file)));
        match read.await {
            Ok(pem) => Ok(Some(lock(&self.certificates).insert(pem).clone())),
            Err(error) => lock(&self.certificates).clone().map(Some).ok_or(error),
        }
    }
}

/// Only the certificates of a PEM file, which may also hold a private key.
fn certificates_in(file: &Pem) -> io::Result<String> {
    Ok(encode_certificates(&file.authorities(Purpose::Servers).map_err(io::Error::other)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_private_key_in_the_ca_file_is_not_copied() {
        let block = |kind, body| format!("-----BEGIN {kind}-----\n{body}\n-----END {kind}-----\n");
        let (certificate, key) = (block("CERTIFICATE", "MAEA"), block("PRIVATE KEY", "CCCC"));
        let text = format!("\u{feff}{certificate}{key}{}.", block("TRUSTED CERTIFICATE", "MA\nEA"));
        let file = Pem::new("file", text.replace('\n', "\r\n").as_bytes());
        assert_eq!(certificates_in(&file).unwrap(), certificate.repeat(2));
    }
}
