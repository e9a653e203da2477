//! `bessemer secret`: write-only values for the environment of tasks.

use std::io::{self, IsTerminal};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context;
use bessemer_connection::access::Access;
use bessemer_connection::exit::{Exit, ended};
use bessemer_connection::session::Session;
use bessemer_connection::terminal::warn;
use bessemer_deploy::env_file;
use bessemer_model::secret_value;
use bessemer_model::security::check_secret_name;
use bessemer_model::work::Sensitive;
use bessemer_wire_core::v1::{
    DeleteSecretRequest, ListSecretsRequest, PutSecretRequest, RotateEncryptionKeyRequest,
};

use super::output::{moment, print, row, show, table};
use crate::cli::examples;

/// A rotation commits once per value.
const ROTATION_WAIT: Duration = Duration::from_secs(600);

#[derive(Debug, clap::Subcommand)]
pub enum SecretCommand {
    /// Create a secret or replace its value. Prompts for the value, or reads it from standard input
    /// without the final line break. A PEM value keeps that line break.
    #[command(after_help = examples(&["secret set DB_PASSWORD < password.txt", "secret set --env-file .env"]))]
    Set {
        /// Name of the secret, and of its environment variable.
        #[arg(required_unless_present = "env_file")]
        name: Option<String>,
        /// Set a secret for each NAME=VALUE in this file, or only for the given name. `-` reads
        /// standard input.
        #[arg(long, value_name = "FILE")]
        env_file: Option<PathBuf>,
        /// Refused here, so that clap's error does not print a value.
        #[arg(hide = true, allow_hyphen_values = false)]
        value: Vec<String>,
    },
    /// List the project's secrets, without their values.
    List,
    /// Delete a secret. Tasks of functions that still use it fail.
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
        SecretCommand::Set { name, value, env_file } => {
            if !value.is_empty() || name.as_ref().is_some_and(|name| name.contains('=')) {
                let why = "give the value on standard input; other users can see arguments";
                return Err(ended(Exit::Usage, why));
            }
            if let Some(file) = env_file {
                return set_from_file(target.session()?, &file, name, json).await;
            }
            let secret = name.unwrap_or_default();
            check_secret_name(&secret).map_err(|why| ended(Exit::Usage, why.to_string()))?;
            let mut session = target.session()?;
            let request = PutSecretRequest { secret, value: read_value()?, ..Default::default() };
            let stored = session.call(request).await?;
            show(json, &stored, "stored");
            stored.warnings.iter().for_each(|warning| warn(warning));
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

/// Validates the whole file before it stores anything.
async fn set_from_file(
    mut session: Session,
    file: &Path,
    only: Option<String>,
    json: bool,
) -> anyhow::Result<()> {
    let values = env_file::values(file, |name| only.as_ref().is_none_or(|only| only == name))?;
    if values.values().all(String::is_empty) {
        let what = only.map_or("values".to_owned(), |name| format!("value for {name:?}"));
        return Err(ended(Exit::Usage, format!("{} has no {what}", file.display())));
    }
    if values.values().any(String::is_empty) {
        let existing = session.call(ListSecretsRequest::default()).await?.secrets;
        let is_emptied = |name: &&String| values.get(*name).is_some_and(String::is_empty);
        if let Some(name) = existing.iter().map(|secret| &secret.name).find(is_emptied) {
            let why = format!(
                "{name} is empty in {}, but the secret has a value. Remove the line to keep it, \
                 or run `bessemer secret delete {name}`",
                file.display()
            );
            return Err(ended(Exit::Usage, why));
        }
    }
    let mut stored = Vec::new();
    for (name, value) in values {
        if value.is_empty() {
            if !json {
                print(format!("skipped {name}, which is empty"));
            }
            continue;
        }
        let request = PutSecretRequest { secret: name.clone(), value, ..Default::default() };
        let warnings =
            session.call(request).await.with_context(|| format!("cannot store {name}"))?.warnings;
        if !json {
            print(format!("stored {name}"));
        }
        warnings.iter().for_each(|warning| warn(&format!("{name}: {warning}")));
        stored.push(name);
    }
    if json {
        print(serde_json::json!({ "stored": stored }));
    }
    Ok(())
}

/// The secrets of a task that runs without a cluster.
#[derive(Debug, clap::Args)]
pub struct LocalSecrets {
    /// Give the task this environment variable as a secret, masked in its output. Repeatable.
    #[arg(long, value_name = "NAME")]
    secret: Vec<String>,
    /// Give the task each NAME=VALUE in this file as a secret. With --secret, only those names.
    #[arg(long, value_name = "FILE")]
    env_file: Option<PathBuf>,
}

impl LocalSecrets {
    /// By ascending name. The file takes precedence over the environment.
    pub fn read(&self) -> anyhow::Result<Vec<(Box<str>, Sensitive)>> {
        let wanted = |name: &String| self.secret.is_empty() || self.secret.contains(name);
        let values = self.env_file.as_deref().map(|file| env_file::values(file, wanted));
        let mut values = values.transpose()?.unwrap_or_default();
        values.retain(|_, value| !value.is_empty());
        for name in &self.secret {
            check_secret_name(name).map_err(|why| ended(Exit::Usage, why.to_string()))?;
            let value = values.remove(name).or_else(|| std::env::var(name).ok());
            let value = value.filter(|value| !value.is_empty()).ok_or_else(|| {
                let why =
                    format!("the secret {name} has no value; export it, or put it in --env-file");
                ended(Exit::Usage, why)
            })?;
            values.insert(name.clone(), value);
        }
        Ok(values.into_iter().map(|(name, value)| (name.into(), Sensitive(value.into()))).collect())
    }
}

fn read_value() -> anyhow::Result<String> {
    let text = match io::stdin().is_terminal() {
        true => rpassword::prompt_password("Value: ")?,
        false => bessemer_connection::text::read_stdin().map_err(|error| {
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
