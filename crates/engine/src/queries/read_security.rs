//! Reads of secrets, access keys, operator tokens, running attempts and the audit log.
//!
//! Not here: decryption (crate `duties`), and who may read.

use std::ops::ControlFlow;

use bessemer_model::sign_in::SignInRecord;
use bessemer_model::work::task_group::GroupLink;
use bessemer_model::{
    AccessKeyRecord, AttemptId, AuditRecord, CodeName, KeyId, MessageId, Permissions, ProjectId,
    QueueName, TokenId,
};
use bessemer_seam::kv::{KvRead, Table};

use crate::fault::{DecodeError, Fault};
use crate::paging::{Page, each};
use crate::project::lookup::number_of;
use crate::queries::read_applications::expand;
use crate::queries::read_work::{revision, task_of};
use crate::security::fence::is_current;
pub use crate::security::lookup::{active_key, operator, operators, sign_ins};
use crate::tables::audit::{self, AuditRow};
use crate::tables::prefixes::row;
use crate::tables::project::{self, ProjectRow};
use crate::tables::queue::{self, StoreOwner};
pub use crate::tables::secret::SecretRow;
use crate::tables::sign_in as sign_in_table;
use crate::tables::subscription::SubscriptionRow;
use crate::tables::{end_of, login, read, secret as secret_table};

/// The active key, and every key that a stored value is encrypted with. Scans them all.
pub fn keys_in_use(view: &dyn KvRead) -> Result<Vec<KeyId>, Fault> {
    type Ciphertext = fn(&[u8]) -> Result<Vec<u8>, DecodeError>;
    let kinds: [(&[u8], Ciphertext); 6] = [
        (row::SUBSCRIPTION.bytes(), |row| Ok(SubscriptionRow::decode(row)?.url)),
        (row::SUBSCRIPTION.bytes(), |row| Ok(SubscriptionRow::decode(row)?.heartbeat_url)),
        (row::SUBSCRIPTION.bytes(), |row| Ok(SubscriptionRow::decode(row)?.signing_secret)),
        (row::SECRET.bytes(), |row| Ok(SecretRow::decode(row)?.ciphertext)),
        (row::REGISTRY_LOGIN.bytes(), |row| Ok(login::decode(row)?.sealed)),
        (row::PROJECT_TOKEN.bytes(), |row| {
            Ok(project::decode_access_key(row)?.map(|key| key.ciphertext).unwrap_or_default())
        }),
    ];
    let (mut keys, mut result) = (Vec::from_iter(active_key(view)?), Ok(()));
    for (prefix, ciphertext) in kinds {
        view.scan_uncached(Table::Row, prefix, &end_of(prefix), &mut |_, row| {
            match ciphertext(row).map(|ciphertext| KeyId::of(&ciphertext)) {
                Ok(Some(key)) if !keys.contains(&key) => keys.push(key),
                Ok(_) => (),
                Err(error) => result = Err(error),
            }
            ControlFlow::Continue(())
        })?;
    }
    result?;
    Ok(keys)
}

/// A secret of the project numbered `project`.
pub fn secret(view: &dyn KvRead, project: u64, name: &str) -> Result<Option<SecretRow>, Fault> {
    read(view, Table::Row, &secret_table::key(project, name), SecretRow::decode)
}

/// Up to `count` secrets with names after `previous`, ascending; none if the project is missing.
pub fn secrets(
    view: &dyn KvRead,
    project: &ProjectId,
    previous: &str,
    count: usize,
) -> Result<Vec<SecretRow>, Fault> {
    let Some(project) = number_of(view, project)? else { return Ok(Vec::new()) };
    let page = Page { after: Some(previous.as_bytes().to_vec()), skip: 0, count };
    let mut rows = Vec::new();
    each(view, Table::Row, &secret_table::prefix(project), &page, &mut |_, value| {
        rows.push(SecretRow::decode(value));
    })?;
    Ok(rows.into_iter().collect::<Result<_, _>>()?)
}

/// An access key of a live project, even if it has expired.
pub fn access_key(
    view: &dyn KvRead,
    project: &ProjectId,
    id: &TokenId,
) -> Result<Option<AccessKeyRecord>, Fault> {
    let Some(number) = number_of(view, project)? else { return Ok(None) };
    let key = project::token_key(number, id);
    Ok(read(view, Table::Row, &key, project::decode_access_key)?.flatten())
}

/// Up to `count` access keys with ids after `previous`, ascending; none if the project is missing.
pub fn access_keys(
    view: &dyn KvRead,
    project: &ProjectId,
    previous: &str,
    count: usize,
) -> Result<Vec<AccessKeyRecord>, Fault> {
    let Some(number) = number_of(view, project)? else { return Ok(Vec::new()) };
    let page = Page { after: Some(previous.as_bytes().to_vec()), skip: 0, count };
    let mut rows = Vec::new();
    each(view, Table::Row, &project::access_keys_prefix(number), &page, &mut |_, value| {
        rows.extend(project::decode_access_key(value).transpose());
    })?;
    Ok(rows.into_iter().collect::<Result<_, _>>()?)
}

/// Expired sign-ins are returned too.
pub fn sign_in(view: &dyn KvRead, id: &TokenId) -> Result<Option<SignInRecord>, Fault> {
    read(view, Table::Row, &sign_in_table::key(id), sign_in_table::decode)
}

/// The id of the live project numbered `number`. Scans the projects; the result never changes.
pub fn project_id(view: &dyn KvRead, number: u64) -> Result<Option<ProjectId>, Fault> {
    let mut found = Ok(None);
    view.scan(
        Table::Row,
        row::PROJECT.bytes(),
        &end_of(row::PROJECT.bytes()),
        &mut |key, value| {
            found = match ProjectRow::decode(value) {
                Ok(row) if row.number != number => return ControlFlow::Continue(()),
                Ok(_) => Ok(Some(ProjectId::new(String::from_utf8_lossy(&key[1..])))),
                Err(error) => Err(error.into()),
            };
            ControlFlow::Break(())
        },
    )?;
    found
}

/// The number of the project that a task belongs to.
pub fn project_of(view: &dyn KvRead, attempt: AttemptId) -> Result<Option<u64>, Fault> {
    use crate::tables::task::{TaskRow, key};
    Ok(read(view, Table::Row, &key(attempt.task), TaskRow::decode)?.map(|row| row.project))
}

/// What the token of a running attempt stands for.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RunningAttempt {
    pub id: AttemptId,
    pub code: CodeName,
    /// Of the task's revision, with those that its application permissions stand for.
    pub allow: Permissions,
    /// The messages that the task was created from.
    pub messages: Option<(QueueName, Vec<MessageId>)>,
    pub group: Option<Box<GroupLink>>,
}

/// `None` unless `id` is the current attempt of a task of this live project.
pub fn running_attempt(
    view: &dyn KvRead,
    project: &ProjectId,
    id: AttemptId,
) -> Result<Option<RunningAttempt>, Fault> {
    let row = task_of(view, project, id.task)?.filter(|row| is_current(row, id.number));
    let Some(row) = row else { return Ok(None) };
    let Some(revision) = revision(view, row.code, row.revision)? else { return Ok(None) };
    let mut messages = None;
    if let Some(source) = row.source {
        let owner = read(view, Table::Row, &queue::store_key(source.store), StoreOwner::decode)?;
        let ids = row.sources().iter().map(|source| source.message);
        messages = owner.map(|owner| (owner.queue, ids.collect()));
    }
    let (allow, group) =
        (expand(view, row.project, revision.settings.program.allow)?, row.flow.group);
    Ok(Some(RunningAttempt { id, code: row.code_name, allow, messages, group }))
}

/// Up to `count` audit records with numbers below `before`, newest first. With a project, only
/// those since it was created.
pub fn audit(
    view: &dyn KvRead,
    project: Option<&ProjectId>,
    before: u64,
    count: usize,
) -> Result<Vec<AuditRecord>, Fault> {
    let wanted = project.map(|project| number_of(view, project)).transpose()?;
    if wanted == Some(None) || before == 0 || count == 0 {
        return Ok(Vec::new());
    }
    let mut rows = Vec::new();
    view.scan(
        Table::Row,
        &audit::key(before - 1),
        &end_of(row::AUDIT.bytes()),
        &mut |_, value| {
            match AuditRow::decode(value) {
                Ok(row) if wanted.is_some_and(|number| number != row.project_number) => {}
                row => rows.push(row.map(|row| row.record)),
            }
            if rows.len() < count { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        },
    )?;
    Ok(rows.into_iter().collect::<Result<_, _>>()?)
}
