//! `bessemer dev --tls`: a CA that the directory keeps, and new node certificates at each start.

use std::path::{Path, PathBuf};
use std::time::SystemTime;

use anyhow::Context;
use bessemer_connection::cluster_file::write_private;
use bessemer_tls::identity::node_uri;
use bessemer_tls::issue::{Ca, Validity};

use super::layout::{DevDir, HOST};
use crate::config::NodeConfig;

const CA_DAYS: u16 = 3650;
const NODE_DAYS: u16 = 365;
const NODE_CERT: &str = "node.pem";
const NODE_KEY: &str = "node.key";

/// Issues the nodes' certificates, and returns the path of the CA's.
pub fn issue(dir: &DevDir) -> anyhow::Result<PathBuf> {
    let (cert, key) = (dir.root().join("ca.pem"), dir.root().join("ca.key"));
    let ca = match existing_ca(&cert, &key)? {
        Some(ca) => ca,
        None => {
            let ca = Ca::new(&dir.plan.cluster_id, Validity::days(CA_DAYS))?;
            write_private(&key, ca.key_pem().as_bytes())?;
            write_private(&cert, ca.cert_pem().as_bytes())?;
            ca
        }
    };
    for node in &dir.plan.nodes {
        let uri = node_uri(&dir.plan.cluster_id, node.id);
        let issued = ca.issue(&[HOST, "localhost"], Some(&uri), Validity::days(NODE_DAYS))?;
        write_private(&dir.node_dir(node.id).join(NODE_KEY), issued.key_pem.as_bytes())?;
        write_private(&dir.node_dir(node.id).join(NODE_CERT), issued.cert_pem.as_bytes())?;
    }
    Ok(cert)
}

/// `None` if there is no CA yet, or it has expired.
fn existing_ca(cert: &Path, key: &Path) -> anyhow::Result<Option<Ca>> {
    if !cert.exists() {
        return Ok(None);
    }
    let load = || -> anyhow::Result<Ca> {
        Ok(Ca::from_pem(&crate::text::read_file(cert)?, &crate::text::read_file(key)?)?)
    };
    let ca = load().with_context(|| {
        format!(
            "cannot load {} and {} (delete both to get a new CA)",
            cert.display(),
            key.display()
        )
    })?;
    Ok(Some(ca).filter(|ca| ca.not_after() > SystemTime::now()))
}

/// Enables TLS for clients and peers, with the files that `issue` wrote to `node_dir`.
pub fn configure(config: &mut NodeConfig, node_dir: &Path, ca_file: &Path) {
    config.tls_cert_file = node_dir.join(NODE_CERT);
    config.tls_key_file = node_dir.join(NODE_KEY);
    config.tls_ca_file = ca_file.to_owned();
    config.peer_tls_cert_file = node_dir.join(NODE_CERT);
    config.peer_tls_key_file = node_dir.join(NODE_KEY);
    config.peer_tls_ca_file = ca_file.to_owned();
}
