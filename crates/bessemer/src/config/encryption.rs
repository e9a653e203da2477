//! The file with the keys that encrypt secrets.

use std::path::Path;

use bessemer_duties::EncryptionKey;

use super::NodeConfig;
use super::syntax::keys;
use crate::exit::{Exit, ended};

/// The keys in `file`, in order; none if the path is empty. Refuses with `Exit::Usage`.
pub fn encryption_keys(file: &Path) -> anyhow::Result<Vec<EncryptionKey>> {
    if file.as_os_str().is_empty() {
        return Ok(Vec::new());
    }
    let text = crate::text::read_file(file).map_err(|error| error.to_string());
    text.and_then(|text| keys(&text)).map_err(|why| {
        ended(Exit::Usage, format!("cannot read encryption_key_file {}: {why}", file.display()))
    })
}

pub fn warning(config: &NodeConfig) -> Option<String> {
    config.encryption_key_file.as_os_str().is_empty().then(|| {
        "secrets and access keys cannot be stored, and registry passwords depend on admin_token. \
         Set encryption_key_file to a file with the output of `openssl rand -hex 32`, the same on \
         every node"
            .to_owned()
    })
}
