//! How tasks reach the API: which node they get, and the CA that they verify it with.
//!
//! Not here: the variables that carry this to a worker (`environment.rs`).

use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

use bessemer_shim::Route;
use bessemer_tls::{Pem, Purpose, encode_certificates};
use tokio::sync::watch;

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
    /// The learned address that a dedicated runner uses while `endpoints` fail.
    fallback: Mutex<Option<Endpoint>>,
    /// How often `fallback` has changed.
    fallback_changes: AtomicUsize,
    /// As `direct_endpoints`, for `fallback`.
    direct_fallback: watch::Sender<Option<String>>,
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

    /// As `direct_endpoints`, for the fallback while there is one.
    pub fn direct_fallback(&self) -> watch::Receiver<Option<String>> {
        self.direct_fallback.subscribe()
    }

    /// Leads new and running tasks to `endpoint` before the configured ones. `None` ends that.
    pub fn fall_back(&self, endpoint: Option<Endpoint>) {
        let direct = endpoint.as_ref().filter(|endpoint| endpoint.relayed.is_none());
        self.direct_fallback.send_replace(direct.map(|it| format!("{}:{}", it.host, it.port)));
        *lock(&self.fallback) = endpoint;
        self.fallback_changes.fetch_add(1, Ordering::Relaxed);
    }

    /// Whether there has ever been a fallback.
    pub(crate) fn has_fallen_back(&self) -> bool {
        self.fallback_changes.load(Ordering::Relaxed) > 0
    }

    /// The content of a task's `BESSEMER_FALLBACK_URL_FILE`; `None` if tasks get no such file. A
    /// container that is running cannot get another relay.
    pub(crate) fn fallback_line(&self, in_container: bool) -> Option<Vec<u8>> {
        self.serving_node.get()?;
        let fallback = lock(&self.fallback).clone();
        let url = fallback.filter(|it| !in_container || it.relayed.is_none());
        let url = url.map(|it| format!("{}://{}:{}", it.scheme, it.host, it.port));
        Some(format!("{}\n", url.unwrap_or_default()).into_bytes())
    }

    /// Gives tasks the endpoint at this index: the node that sends the runner its tasks. A probe
    /// would also accept a node that is paused or partitioned. Only the first call has an effect.
    pub fn follow(&self, serving_node: Arc<AtomicUsize>) {
        self.serving_node.get_or_init(|| serving_node);
    }

    /// Identifies the endpoint for a task that starts now. With `task_api_url` it is always 0.
    pub(crate) fn current(&self) -> usize {
        match *lock(&self.fallback) {
            Some(_) => self.endpoints.len() + self.fallback_changes.load(Ordering::Relaxed),
            None => self.serving_index(),
        }
    }

    fn serving_index(&self) -> usize {
        let index = self.serving_node.get().map_or(0, |node| node.load(Ordering::Relaxed));
        index % self.endpoints.len().max(1)
    }

    /// All endpoints, starting with the current one.
    pub(crate) fn endpoints(&self) -> Vec<Endpoint> {
        let (before, rest) = self.endpoints.split_at(self.serving_index());
        lock(&self.fallback).iter().chain(rest).chain(before).cloned().collect()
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
