//! `--identity`: the private keys of encrypted backups.

use std::path::Path;

use bessemer_backup::Identities;
use bessemer_connection::terminal::escaped;

use crate::exit::{Exit, ended};

/// Reads the file once, so that it can be a pipe.
pub fn read(path: Option<&Path>) -> anyhow::Result<Option<Identities>> {
    let Some(path) = path else { return Ok(None) };
    let text = bessemer_connection::text::read_file(path).map_err(|error| error.to_string());
    text.and_then(|text| Identities::parse(&text)).map(Some).map_err(|why| {
        let path = path.display().to_string();
        // The key itself may have been given in place of its file.
        let path = if path.contains("AGE-SECRET-KEY-") { "(a private key)" } else { &path };
        let message = format!(
            "cannot use --identity {path}: {why}. Name a file that age-keygen wrote; if it has a \
             passphrase, use --identity <(age --decrypt FILE)"
        );
        ended(Exit::Usage, escaped(&message))
    })
}
