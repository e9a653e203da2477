//! How tasks reach the API: which node they get, and the CA that they verify it with.
//!
//! Not here: the variables that carry this to a worker (`environment.rs`).

use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use bessemer_shim::Route;
use bessemer_tls::{Pem, Purpose, encode_certificates};
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::files::blocking;

/// How long a node that accepted a connection is given to tasks without another check.
const CHECK_PERIOD: Duration = Duration::from_secs(1);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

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
    /// The index of the endpoint in use, and when that was last checked.
    current: Mutex<(usize, Option<Instant>)>,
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

    /// The endpoint in use if it accepts connections, else the next that does. If none does, the
    /// one in use.
    pub(crate) async fn endpoint(&self) -> Option<&Endpoint> {
        let (first, checked) = *lock(&self.current);
        let count = self.endpoints.len();
        if count < 2 || checked.is_some_and(|checked| checked.elapsed() < CHECK_PERIOD) {
            return self.endpoints.get(first);
        }
        let mut chosen = first;
        for index in (first..count).chain(0..first) {
            let Endpoint { host, port, .. } = &self.endpoints[index];
            let connect = TcpStream::connect(format!("{host}:{port}"));
            if let Ok(Ok(_)) = timeout(CONNECT_TIMEOUT, connect).await {
                chosen = index;
                break;
            }
        }
        *lock(&self.current) = (chosen, Some(Instant::now()));
        self.endpoints.get(chosen)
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
