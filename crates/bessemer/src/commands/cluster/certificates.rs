//! Where a node's certificate comes from: a CA whose key is at hand, or the operator's files.
//!
//! Invariants: a certificate passes the checks of a starting node before it is written; of a
//! certificate file only the certificates are copied, so a CA key in it never reaches a node.

use std::path::{Path, PathBuf};
use std::time::SystemTime;

use bessemer_tls::certificate::Certificate;
use bessemer_tls::identity::node_uri;
use bessemer_tls::issue::{self, Ca, Issued, Validity};
use bessemer_tls::peer::PeerTls;
use bessemer_tls::{Pem, Purpose, encode_certificates};

use super::files::Entry;
use super::host::Host;
use super::inventory::{CA_KEY, ISSUER, Inventory, NODE_CERT, NODE_KEY, Node};
use super::usage;

/// The validity of a new CA, and the longest of a node's certificate.
pub const CA_DAYS: u16 = 3650;

/// The options that replace the CA key in the output directory.
#[derive(Debug, clap::Args)]
pub struct SourceArgs {
    /// PEM private key of your own CA, or of a generated CA that you keep elsewhere. It is not
    /// copied.
    #[arg(long, value_name = "FILE")]
    pub ca_key: Option<PathBuf>,
    /// Use the certificates HOST.pem and the keys HOST.key in this directory instead of issuing
    /// any. Each needs its host name, the URI name urn:bessemer:CLUSTER_ID:node:NODE_ID, and the
    /// usages serverAuth and clientAuth.
    #[arg(long, value_name = "DIR", conflicts_with = "ca_key")]
    pub certs: Option<PathBuf>,
}

pub enum Source {
    Ca(Box<Ca>),
    Directory(PathBuf),
}

impl SourceArgs {
    /// The source that the options name for the CA `issuer`; `None` if they name none.
    pub fn given(&self, issuer: &str) -> anyhow::Result<Option<Source>> {
        match &self.ca_key {
            Some(key) => load_ca(issuer, key).map(Some),
            None => Ok(self.certs.clone().map(Source::Directory)),
        }
    }

    /// The source for an existing output directory.
    pub fn of(&self, inventory: &Inventory) -> anyhow::Result<Source> {
        let issuer = read_certificates("the CA certificate", &inventory.root.join(ISSUER))?;
        let key = inventory.root.join(CA_KEY);
        match self.given(&issuer)? {
            Some(source) => Ok(source),
            None if key.exists() => load_ca(&issuer, &key),
            None => Err(usage(format!(
                "the CA key {} is missing. Give it with --ca-key, or give ready certificates with \
                 --certs. If it is lost, rotate the CA with `bessemer cluster renew --new-ca`",
                key.display()
            ))),
        }
    }
}

fn load_ca(issuer: &str, key: &Path) -> anyhow::Result<Source> {
    let ca = Ca::from_pem(issuer, &read_key("the CA key", key)?).map_err(|why| {
        usage(format!("cannot use the CA key {}: {why}. Check --ca-key", key.display()))
    })?;
    if ca.not_after() < SystemTime::now() {
        return Err(usage(
            "the CA has expired. Use a valid one; `bessemer cluster renew --new-ca` replaces the \
             CA of an existing cluster",
        ));
    }
    Ok(Source::Ca(Box::new(ca)))
}

pub fn new_ca(cluster_id: &str) -> anyhow::Result<Ca> {
    Ok(Ca::new(cluster_id, Validity::days(CA_DAYS))?)
}

/// A node's checked certificate and key.
pub struct NodeCertificate {
    pub entries: [Entry; 2],
    /// In Unix seconds.
    pub expires_s: i64,
}

impl NodeCertificate {
    fn new(inventory: &Inventory, node: &Node, issued: Issued, expires_s: i64) -> NodeCertificate {
        let directory = inventory.directory(node);
        let entries = [
            Entry::secret(directory.join(NODE_KEY), issued.key_pem),
            Entry::public(directory.join(NODE_CERT), issued.cert_pem),
        ];
        NodeCertificate { entries, expires_s }
    }
}

impl Source {
    /// The certificate of `node`, which peers that trust `trusted` accept.
    pub fn certificate(
        &self,
        inventory: &Inventory,
        node: &Node,
        trusted: &str,
    ) -> anyhow::Result<NodeCertificate> {
        let host = node.host.to_string();
        let (issued, cert_name, key_name) = match self {
            Source::Ca(ca) => {
                let others = inventory.names.iter().filter(|name| **name != node.host);
                let names: Vec<_> = [&node.host].into_iter().chain(others).collect();
                let names: Vec<String> = names.iter().map(ToString::to_string).collect();
                let mut validity = Validity::days(inventory.days);
                validity.not_after = validity.not_after.min(ca.not_after());
                let uri = node_uri(&inventory.cluster_id, node.id);
                let issued = ca.issue(&names, Some(&uri), validity);
                let issued = issued.map_err(|why| usage(why.to_string()))?;
                (issued, format!("the new certificate of {host}"), "its key".to_owned())
            }
            Source::Directory(directory) => {
                let [pem, crt, key] =
                    ["pem", "crt", "key"].map(|end| directory.join(format!("{host}.{end}")));
                let cert = if crt.exists() && !pem.exists() { crt } else { pem };
                let cert_pem = read_certificates("the certificate", &cert)?;
                let issued = Issued { cert_pem, key_pem: read_key("the key", &key)? };
                (issued, cert.display().to_string(), key.display().to_string())
            }
        };
        let chain = Pem::new(&cert_name, issued.cert_pem.as_bytes());
        let key = Pem::new(&key_name, issued.key_pem.as_bytes());
        let expires_s = check(inventory, node, [&chain, &key], trusted).map_err(usage)?;
        if !issue::is_for_host(&chain, &key, &host) {
            let remedy = "Issue one with that subject alternative name";
            return Err(usage(format!("{cert_name} is not valid for {host}. {remedy}")));
        }
        Ok(NodeCertificate::new(inventory, node, issued, expires_s))
    }
}

/// The certificate that `node` has in `directory`, if it is still valid, also for `names`.
pub fn existing(
    directory: &Path,
    inventory: &Inventory,
    node: &Node,
    names: &[Host],
    trusted: &str,
) -> Option<NodeCertificate> {
    let cert_pem = read_certificates("the certificate", &directory.join(NODE_CERT)).ok()?;
    let key_pem = read_key("the key", &directory.join(NODE_KEY)).ok()?;
    let chain = Pem::new("the certificate", cert_pem.as_bytes());
    let key = Pem::new("the key", key_pem.as_bytes());
    let expires_s = check(inventory, node, [&chain, &key], trusted).ok()?;
    let is_named = |host: &Host| issue::is_for_host(&chain, &key, &host.to_string());
    (is_named(&node.host) && names.iter().all(is_named))
        .then(|| NodeCertificate::new(inventory, node, Issued { cert_pem, key_pem }, expires_s))
}

/// Checks a chain and its key as `node` would. Returns their expiry in Unix seconds.
pub fn check(
    inventory: &Inventory,
    node: &Node,
    [chain, key]: [&Pem; 2],
    trusted: &str,
) -> Result<i64, String> {
    let certificate = Certificate::load(chain, key)?;
    let trusted = Pem::new("the cluster's CA file", trusted.as_bytes());
    PeerTls::new(&inventory.cluster_id, node.id, &certificate, &trusted)?;
    Ok(certificate.first_expiry(Some(&trusted)).0)
}

/// The certificates in a PEM file, without anything else that it contains.
pub fn read_certificates(what: &str, path: &Path) -> anyhow::Result<String> {
    Ok(encode_certificates(&Pem::read(what, path).authorities(Purpose::Peers).map_err(usage)?))
}

/// The text of a PEM file with a private key. An error names any other format.
fn read_key(what: &str, path: &Path) -> anyhow::Result<String> {
    // A pipe cannot be read twice.
    if path.is_file() {
        Pem::read(what, path).private_key().map_err(usage)?;
    }
    read_secret(what, path)
}

pub fn read_secret(what: &str, path: &Path) -> anyhow::Result<String> {
    crate::text::read_file(path)
        .map_err(|error| usage(format!("cannot read {what} {}: {error}", path.display())))
}
