//! `bessemer secret`: write-only values for the environment of tasks.

use std::io::{self, IsTerminal};
use std::time::Duration;

use bessemer_model::secret_value;
use bessemer_model::security::check_secret_name;
use bessemer_wire::v1::{
    DeleteSecretRequest, ListSecretsRequest, PutSecretRequest, RotateEncryptionKeyRequest,
};

use super::output::{moment, row, show, table};
use super::what::warn;
use crate::cli::examples;
use crate::client::access::Access;
use crate::exit::{Exit, ended};

/// A rotation commits once per value.
const ROTATION_WAIT: Duration = Duration::from_secs(600);

#[derive(Debug, clap::Subcommand)]
pub enum SecretCommand {
    /// Create a secret or replace its value. Prompts for the value, or reads it from standard input
    /// without the final line break. A PEM value keeps that line break.
    #[command(after_help = examples(&["secret set DB_PASSWORD < password.txt"]))]
    Set {
        /// Name of the secret, and of its environment variable.
        name: String,
        /// Refused here, so that clap's error does not print a value.
        #[arg(hide = true, allow_hyphen_values = false)]
        value: Vec<String>,
    },
    /// List the project's secrets, without their values.
    List,
    /// Delete a secret. Tasks of code packages that still use it fail.
    #[command(after_help = examples(&["secret delete DB_PASSWORD"]))]
    Delete {
        /// Name of the secret.
        name: String,
    },
    /// Re-encrypt all secrets, access keys and registry passwords with the first key in
    /// encryption_key_file.
    /// Put that key on every node first. Requires an operator token.
    Rotate {
        /// Switch even if some values cannot be decrypted, because their key is lost.
        #[arg(long)]
        force: bool,
    },
}

pub async fn run(command: SecretCommand, access: &Access) -> anyhow::Result<()> {
    let (target, json) = (access.target()?, access.json);
    match command {
        SecretCommand::Set { name: secret, value } => {
            if !value.is_empty() || secret.contains('=') {
                let why = "give the value on standard input; other users can see arguments";
                return Err(ended(Exit::Usage, why));
            }
            check_secret_name(&secret).map_err(|why| ended(Exit::Usage, why.to_string()))?;
            let mut session = target.session()?;
            let request = PutSecretRequest { secret, value: read_value()?, ..Default::default() };
            // Not taken from the response, because a node of 0.2.0 returns none.
            let warnings = secret_value::warnings(&request.value);
            show(json, &session.call(request).await?, "stored");
            warnings.iter().for_each(|warning| warn(warning));
        }
        SecretCommand::List => {
            let all = target.session()?.call(ListSecretsRequest::default()).await?;
            let rows = all.secrets.iter();
            let rows = rows.map(|one| row![one.name, moment(Some(one.changed_at_ms)), one.key_id]);
            show(json, &all, table(["name", "changed", "key_id"], rows));
        }
        SecretCommand::Delete { name: secret } => {
            let mut session = target.session()?;
            target.confirm(&format!("Delete secret {secret:?}"))?;
            let request = DeleteSecretRequest { secret, ..Default::default() };
            show(json, &session.call(request).await?, "deleted");
        }
        SecretCommand::Rotate { force } => {
            let mut session = target.admin_session()?;
            session.wait_longer(ROTATION_WAIT);
            let done = session.call(RotateEncryptionKeyRequest { force }).await?;
            if done.unreadable > 0 {
                warn(&format!("{} values could not be decrypted; set them again", done.unreadable));
            }
            let (key, count) = (&done.key_id, done.reencrypted);
            let mut text = format!("key {key} is active; {count} values re-encrypted");
            if done.was_active && count == 0 {
                text = format!("nothing changed: key {key} was already active");
                warn(
                    "the first key in encryption_key_file is in use, so do not remove it. To \
                     switch to a new key, put that one on the first line",
                );
            }
            show(json, &done, text);
        }
    }
    Ok(())
}

fn read_value() -> anyhow::Result<String> {
    let text = match io::stdin().is_terminal() {
        true => rpassword::prompt_password("Value: ")?,
        false => crate::text::read_stdin().map_err(|error| {
            let why = format!("cannot read the value: {error}. Store binary data in base64");
            ended(Exit::Usage, why)
        })?,
    };
    // OpenSSH refuses a key without its final line break.
    if secret_value::is_pem(&text) {
        return Ok(text);
    }
    let value = text.strip_suffix("\r\n").or_else(|| text.strip_suffix('\n')).unwrap_or(&text);
    if value.is_empty() {
        return Err(ended(Exit::Usage, "the value is empty; give it on standard input"));
    }
    Ok(value.to_owned())
}
