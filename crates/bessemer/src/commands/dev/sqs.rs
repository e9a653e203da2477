//! The access key of a development cluster. `cluster.json` keeps it from run to run.

use bessemer_connection::cluster_file::SqsEntry;
use bessemer_connection::session::Session;
use bessemer_wire_core::v1::{CreateAccessKeyRequest, ListAccessKeysRequest, Role};

use super::ready::{Waiting, ask_until};
use crate::exit::has_code;

const KEY_NAME: &str = "dev";

/// `known` if the project of `session` still has it, or else a new key; `endpoint` is not set.
///
/// `None`, after a warning, for a cluster that cannot have access keys yet, such as one from a
/// backup without its encryption key. It still serves the other APIs.
pub async fn access_key(
    mut session: Session,
    known: Option<SqsEntry>,
    waiting: &mut Waiting,
) -> anyhow::Result<Option<SqsEntry>> {
    if let Some(known) = known {
        // At most 16 ids start like this one, and they come first.
        let mut previous = known.access_key_id.clone();
        previous.pop();
        let list = ListAccessKeysRequest { previous, per_page: 16, ..Default::default() };
        let listed = ask_until(&mut session, list, waiting).await?.access_keys;
        if listed.iter().any(|key| key.id == known.access_key_id) {
            return Ok(Some(known));
        }
    }
    let (name, role) = (KEY_NAME.into(), Role::Owner.into());
    let create = CreateAccessKeyRequest { name, role, ..Default::default() };
    let is_lasting = |error: &anyhow::Error| {
        ["EncryptionKeyMissing", "OverQuota"].iter().any(|code| has_code(error, code))
    };
    // `ask_until` would wait for some of these to pass.
    let created = match session.call(create.clone()).await {
        Err(error) if !is_lasting(&error) => ask_until(&mut session, create, waiting).await,
        result => result,
    };
    match created {
        Ok(key) => Ok(Some(SqsEntry {
            endpoint: String::new(),
            secret_access_key: key.secret().to_owned(),
            access_key_id: key.id,
        })),
        Err(error) if is_lasting(&error) => {
            tracing::warn!("no access key for SQS was created: {error:#}");
            Ok(None)
        }
        Err(error) => Err(error),
    }
}

/// Lines for the page that `bessemer dev` prints.
pub fn page(sqs: &SqsEntry) -> String {
    let SqsEntry { endpoint, access_key_id, secret_access_key } = sqs;
    format!(
        "\n  SQS          {endpoint}\n  access key   {access_key_id}\n  \
         secret key   {secret_access_key}\n"
    )
}
