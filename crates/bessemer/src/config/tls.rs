//! The TLS keys of a node: their relations, their files, and the warnings about clear text.

use std::net::IpAddr;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::sync::Arc;

use bessemer_tls::certificate::{Certificate, now_s};
use bessemer_tls::client::Trust;
use bessemer_tls::peer::PeerTls;
use bessemer_tls::{Pem, Purpose};
use bessemer_transport::security::Policy;

use super::{NodeConfig, PeerTlsMode, RunnerConfig};

const DAY_S: i64 = 86_400;
const EXPIRY_WARNING_S: i64 = 30 * DAY_S;
const UNKNOWN_CA: &str = "no CA in tls_ca_file signed tls_cert_file, so tasks cannot verify this \
    node. Add that CA to tls_ca_file, and any intermediate certificates to tls_cert_file";

fn is_set(path: &Path) -> bool {
    !path.as_os_str().is_empty()
}

fn read(key: &str, path: &Path) -> Option<Pem> {
    is_set(path).then(|| Pem::read(key, path))
}

impl NodeConfig {
    /// The keys that name a file with a secret, and their values.
    pub fn private_files(&self) -> [(&'static str, &Path); 6] {
        [
            ("tls_key_file", &self.tls_key_file),
            ("peer_tls_key_file", &self.peer_tls_key_file),
            ("admin_token_file", &self.admin_token_file),
            ("runner_tokens_file", &self.runner_tokens_file),
            ("encryption_key_file", &self.encryption_key_file),
            ("oidc_client_secret_file", &self.oidc_client_secret_file),
        ]
    }

    /// Whether all peer traffic uses mutual TLS.
    pub fn requires_peer_tls(&self) -> bool {
        is_set(&self.peer_tls_cert_file) && self.peer_tls_mode == PeerTlsMode::Require
    }
}

/// The first key that is set without another one that it needs. Reads no files.
pub fn check_keys(config: &NodeConfig) -> Result<(), String> {
    let cert = ("tls_cert_file", is_set(&config.tls_cert_file));
    let key = ("tls_key_file", is_set(&config.tls_key_file));
    let peer_cert = ("peer_tls_cert_file", is_set(&config.peer_tls_cert_file));
    let peer_key = ("peer_tls_key_file", is_set(&config.peer_tls_key_file));
    let peer_ca = ("peer_tls_ca_file", is_set(&config.peer_tls_ca_file));
    for ((given, is_given), (needed, is_present)) in [
        (cert, key),
        (key, cert),
        (("ops_tls", config.ops_tls), cert),
        (("beanstalkd_tls", config.beanstalkd_tls), cert),
        (peer_cert, peer_key),
        (peer_cert, peer_ca),
        (peer_key, peer_cert),
        (peer_ca, peer_cert),
    ] {
        if is_given && !is_present {
            return Err(format!("{needed} is missing; it is required with {given}"));
        }
    }
    Ok(())
}

/// When a certificate in use expires.
#[derive(Clone, Debug)]
pub struct Expiry {
    /// The metric's label.
    pub certificate: &'static str,
    /// Its key and path, and its subject if it is a CA in the chain.
    pub file: String,
    pub unix_s: i64,
}

impl Expiry {
    fn new(certificate: &'static str, file: &Pem, unix_s: i64) -> Expiry {
        Expiry { certificate, file: file.name().to_owned(), unix_s }
    }

    fn of_chain(certificate: &'static str, own: &Certificate, ca: Option<&Pem>) -> Expiry {
        let (unix_s, file) = own.first_expiry(ca);
        Expiry { certificate, file, unix_s }
    }

    /// A warning in the last 30 days. Its text changes once a day.
    pub fn warning(&self) -> Option<String> {
        let (left_s, file) = (self.unix_s.saturating_sub(now_s()), &self.file);
        (left_s < EXPIRY_WARNING_S).then(|| match left_s {
            ..0 => format!("the certificate in {file} has expired. Renew it"),
            0..DAY_S => format!("the certificate in {file} expires within a day. Renew it"),
            _ => format!(
                "the certificate in {file} expires within {} days. Renew it",
                left_s / DAY_S + 1
            ),
        })
    }
}

/// Checked TLS settings.
pub struct Checked<T> {
    pub settings: T,
    pub expiries: Vec<Expiry>,
    /// About the contents of the files, other than their expiry.
    pub warnings: Vec<String>,
}

impl Checked<Option<Certificate>> {
    /// For `config check` and reloads. A starting node only warns, since it may be behind a load
    /// balancer that does not verify certificates.
    pub fn check_usage(&self) -> Result<(), String> {
        self.settings.iter().try_for_each(Certificate::check_server_usage)
    }
}

/// Everything that determines TLS on `http_listen` and `ops_listen`, as read at one moment.
#[derive(Clone, PartialEq, Eq)]
pub struct ClientFiles {
    pair: Option<(Pem, Pem)>,
    ca: Option<Pem>,
    pub allow_plaintext: bool,
    pub ops_tls: bool,
}

impl ClientFiles {
    pub fn read(config: &NodeConfig) -> ClientFiles {
        ClientFiles {
            pair: read("tls_cert_file", &config.tls_cert_file)
                .zip(read("tls_key_file", &config.tls_key_file)),
            ca: read("tls_ca_file", &config.tls_ca_file),
            allow_plaintext: config.tls_allow_plaintext,
            ops_tls: config.ops_tls,
        }
    }

    pub fn check(&self) -> Result<Checked<Option<Certificate>>, String> {
        self.ca.as_ref().map(Pem::roots).transpose()?;
        let mut warnings =
            Vec::from_iter(self.ca.as_ref().and_then(|ca| ca.skipped(Purpose::Servers)));
        let Some((chain, key)) = &self.pair else {
            return Ok(Checked { settings: None, expiries: Vec::new(), warnings });
        };
        let certificate = Certificate::load(chain, key)?;
        let problem = certificate.server_problem(self.ca.as_ref());
        warnings.extend(problem.map(|why| format!("Bessemer's clients refuse this node: {why}")));
        let mut expiries = vec![Expiry::of_chain("client", &certificate, self.ca.as_ref())];
        if let Some(ca) = &self.ca {
            let unix_s = certificate.ca_expires_s(ca)?;
            expiries.extend(unix_s.map(|unix_s| Expiry::new("client_ca", ca, unix_s)));
            warnings.extend(unix_s.is_none().then(|| UNKNOWN_CA.to_owned()));
        }
        Ok(Checked { settings: Some(certificate), expiries, warnings })
    }
}

/// Everything that determines TLS between nodes, as read at one moment.
#[derive(Clone, PartialEq, Eq)]
pub struct PeerFiles {
    /// Chain, key and CAs.
    files: Option<((Pem, Pem), Pem)>,
    mode: PeerTlsMode,
    cluster_id: String,
    node_id: u64,
}

impl PeerFiles {
    pub fn read(config: &NodeConfig) -> PeerFiles {
        PeerFiles {
            files: read("peer_tls_cert_file", &config.peer_tls_cert_file)
                .zip(read("peer_tls_key_file", &config.peer_tls_key_file))
                .zip(read("peer_tls_ca_file", &config.peer_tls_ca_file)),
            mode: config.peer_tls_mode,
            cluster_id: config.cluster_id.clone(),
            node_id: config.node_id,
        }
    }

    pub fn check(&self) -> Result<Checked<Policy>, String> {
        let Some(((chain, key), ca)) = &self.files else {
            return Ok(Checked {
                settings: Policy::Clear,
                expiries: Vec::new(),
                warnings: Vec::new(),
            });
        };
        let certificate = Certificate::load(chain, key)?;
        let tls = Arc::new(PeerTls::new(&self.cluster_id, self.node_id, &certificate, ca)?);
        let mut expiries = vec![Expiry::of_chain("peer", &certificate, Some(ca))];
        let unix_s = certificate.ca_expires_s(ca)?;
        expiries.extend(unix_s.map(|unix_s| Expiry::new("peer_ca", ca, unix_s)));
        let settings = match self.mode {
            PeerTlsMode::Accept => Policy::Accept(tls),
            PeerTlsMode::Prefer => Policy::Prefer(tls),
            PeerTlsMode::Require => Policy::Require(tls),
        };
        Ok(Checked { settings, expiries, warnings: Vec::from_iter(ca.skipped(Purpose::Peers)) })
    }
}

/// Checks the files. Returns the warnings, or the first error.
pub fn check_node(config: &NodeConfig) -> Result<Vec<String>, String> {
    let (client, peer) = (ClientFiles::read(config).check()?, PeerFiles::read(config).check()?);
    let (has_tls, has_peer_tls) = (!client.expiries.is_empty(), !peer.expiries.is_empty());
    let found = [
        (
            !has_tls && !config.http_listen.ip().is_loopback(),
            "tls_allow_plaintext lets tokens and messages cross the network in clear text. Set \
             tls_cert_file and tls_key_file",
        ),
        (
            has_tls && config.tls_allow_plaintext,
            "tls_allow_plaintext lets clients send tokens in clear text. Remove it once all \
             clients use https://",
        ),
        (
            config.insecure_peers && !has_peer_tls,
            "insecure_peers allows clear text between nodes. Set peer_tls_cert_file, \
             peer_tls_key_file and peer_tls_ca_file; docs/security/tls.md describes the move",
        ),
        (
            config.insecure_peers && config.requires_peer_tls(),
            "insecure_peers has no effect while peer_tls_mode is require. Remove it",
        ),
        (
            has_peer_tls && !config.requires_peer_tls(),
            "peer_tls_mode still allows clear text between nodes. Once all nodes have the same \
             mode, go to the next one: accept, prefer, require",
        ),
    ];
    let found = found.into_iter().filter(|(applies, _)| *applies).map(|(_, text)| text.to_owned());
    let private = config.private_files();
    let exposed = private.into_iter().filter_map(|(key, path)| readable_by_others(key, path));
    let expiring = client.expiries.iter().chain(&peer.expiries).filter_map(Expiry::warning);
    let found = found.chain(client.warnings).chain(peer.warnings).chain(expiring);
    let found = found.chain(skipped_cas("push_ca_file", &config.push_ca_file));
    let found = found.chain(skipped_cas("oidc_ca_file", &config.oidc_ca_file));
    Ok(found.chain(skipped_cas("otlp_ca_file", &config.otlp_ca_file)).chain(exposed).collect())
}

fn skipped_cas(key: &str, path: &Path) -> Option<String> {
    read(key, path)?.skipped(Purpose::Servers)
}

/// Checks `ca_file`. Returns the warnings, or the first error.
pub fn check_runner(config: &RunnerConfig) -> Result<Vec<String>, String> {
    if is_set(&config.ca_file) {
        Trust::file(&config.ca_file).map_err(|why| format!("ca_file: {why}"))?;
    }
    let clear = config.nodes.0.iter().filter(|node| is_remote_clear_text(node));
    let clear = clear.map(String::as_str).collect::<Vec<_>>().join(", ");
    let clear = (!clear.is_empty()).then(|| {
        format!(
            "the runner's token and its tasks' secrets cross the network in clear text to {clear}. \
             Enable TLS on the nodes, and list them in nodes as https://host:port"
        )
    });
    let found = clear.into_iter().chain(skipped_cas("ca_file", &config.ca_file));
    Ok(found.chain(readable_by_others("token_file", &config.token_file)).collect())
}

fn is_remote_clear_text(node: &str) -> bool {
    let address = node.trim_start_matches("http://");
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host).trim_matches(['[', ']']);
    let is_local = host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
    !node.starts_with("https://") && !is_local
}

/// A warning if the group or other users can read a file that holds a secret.
pub fn readable_by_others(name: &str, path: &Path) -> Option<String> {
    let (mode, path) = (std::fs::metadata(path).ok()?.permissions().mode(), path.display());
    (mode & 0o044 != 0).then(|| {
        format!(
            "{name} {path} holds a secret and is readable by other users. Run `chmod 600 {path}`"
        )
    })
}
