//! Keyed requests: the same key within `RETRY_KEY_LIFE` gets the same outcome, and happens once.
//!
//! Not here: how the request's hash is made (the use cases).
//! Invariants: only what was done is remembered, so a rejected request may be tried again; a key
//! is forgotten early only if its outbox releases it; over quota, known keys go on, and a new one is refused only if its
//! command adds work. Any other command passes, and its key is short-lived, as generated keys are.
//! At cluster version 1 no key is short-lived, and every new key is refused over quota.
//! A deleted project forgets its keys with everything else; so its creation and its deletion are
//! kept by the group, apart from the keys of the project: their retries find them all the same.

use bessemer_model::limits::{
    PROJECT_ID_BYTES_MAX, PROJECT_RETRY_KEYS_MAX, RETRY_KEY_BYTES_MAX, RETRY_KEY_LIFE,
    SHORT_KEY_LIFE, SHORT_KEYS_MAX,
};
use bessemer_model::rejection::{Named, Quotum};
use bessemer_model::work::outbox;
use bessemer_model::{
    ClusterVersion, Command, Outcome, ProjectId, QueueCommand, QueueName, QueueSettings, Rejection,
    ReservedMessage, RetryKey, SecurityCommand, StoreId,
};
use bessemer_seam::kv::{KvRead, Table};
use bessemer_seam::mutants::{self, Mutant};

use crate::fault::{Fault, Refusal};
use crate::queue::{check_length, content};
use crate::state::{Bodies, State};
use crate::tables::retry::{self, RetryRow};
use crate::tables::timer::Timer;
use crate::tables::{message, read};

/// Who keeps the outcome.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Keeper {
    Project,
    Group,
}

impl Keeper {
    pub fn of(command: &Command) -> Keeper {
        let has_no_project = matches!(
            command,
            Command::CreateProject { .. }
                | Command::DeleteProject
                | Command::Security(
                    SecurityCommand::CreateOperator { .. } | SecurityCommand::RevokeOperator { .. }
                )
        );
        if has_no_project { Keeper::Group } else { Keeper::Project }
    }
}

/// What is stored under an idempotency key.
#[derive(PartialEq, Debug)]
pub enum Key {
    /// The outcome of an earlier request.
    Known(Outcome),
    New(Retention),
}

/// How long the outcome of a new key is kept.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Retention {
    /// `RETRY_KEY_LIFE`.
    Long,
    /// `SHORT_KEY_LIFE`.
    Short,
    /// `RETRY_KEY_LIFE`, or until its outbox reports that the row is deleted.
    Outbox,
    /// Not at all: there is no room, and the command must pass.
    None,
}

/// Finds the outcome of an earlier request, or decides how long that of a new one is kept.
pub fn check(
    state: &State,
    keeper: Keeper,
    project: &ProjectId,
    retry: &RetryKey,
    adds_work: bool,
) -> Result<Key, Refusal> {
    check_length(Named::RetryKey, &retry.key, RETRY_KEY_BYTES_MAX)?;
    let mut outbox_keys = None;
    let (key, kept, limit, has_short_room) = match keeper {
        // The verb refuses it.
        Keeper::Group if project.as_str().len() > PROJECT_ID_BYTES_MAX => {
            return Ok(Key::New(Retention::Long));
        }
        Keeper::Group => {
            let key = retry::group_key(project, &retry.key);
            let key = retry::key(retry::OF_GROUP, &key);
            // The group counts both kinds of keys together.
            let kept = state.core.retry_keys;
            (key, kept, PROJECT_RETRY_KEYS_MAX, kept < PROJECT_RETRY_KEYS_MAX)
        }
        Keeper::Project => {
            // A project that is not there has no keys; the verb refuses it.
            let Some(project) = state.find_project(project)? else {
                return Ok(Key::New(Retention::Long));
            };
            let (key, usage) = (retry::key(project.row.number, &retry.key), project.row.usage);
            let limit = project.row.quota.retry_keys_max;
            let is_outbox = retry.is_of_outbox() && state.is_at_least(ClusterVersion::V5);
            outbox_keys = is_outbox.then_some(usage.outbox_keys);
            (key, usage.retry_keys, limit, usage.short_keys < SHORT_KEYS_MAX)
        }
    };
    if let Some(row) = read(&state.rows, Table::Row, &key, RetryRow::decode)?
        && !mutants::on(Mutant::RabbitmqDuplicateOnRetry)
    {
        if row.request_hash != retry.request_hash {
            return Err(Rejection::RetryKeyMismatch.into());
        }
        return Ok(Key::Known(row.outcome));
    }
    match outbox_keys {
        Some(kept) if kept < outbox::KEYS_MAX => return Ok(Key::New(Retention::Outbox)),
        Some(_) => {
            let (what, limit) = (Quotum::OutboxKeys, outbox::KEYS_MAX);
            return Err(Rejection::OverQuota { what, limit }.into());
        }
        None => {}
    }
    let has_short_keys = state.is_at_least(ClusterVersion::V2);
    let is_generated = has_short_keys && retry.is_generated();
    if !is_generated && kept < limit {
        return Ok(Key::New(Retention::Long));
    }
    if !is_generated && (adds_work || !has_short_keys) {
        return Err(Rejection::OverQuota { what: Quotum::RetryKeys, limit }.into());
    }
    match (has_short_room, adds_work) {
        (true, _) => Ok(Key::New(Retention::Short)),
        (false, false) => Ok(Key::New(Retention::None)),
        (false, true) => {
            Err(Rejection::OverQuota { what: Quotum::ShortKeys, limit: SHORT_KEYS_MAX }.into())
        }
    }
}

/// Remembers what a request brought about.
pub(crate) fn change(
    state: &mut State,
    keeper: Keeper,
    project: &ProjectId,
    retry: &RetryKey,
    retention: Retention,
    outcome: &Outcome,
) -> Result<(), Fault> {
    let (short_lived, life) = match retention {
        Retention::Long | Retention::Outbox => (false, RETRY_KEY_LIFE),
        Retention::Short => (true, SHORT_KEY_LIFE),
        Retention::None => return Ok(()),
    };
    let expires_at = state.now().after(life);
    let row = RetryRow {
        request_hash: retry.request_hash,
        expires_at,
        project: project.clone(),
        outcome: without_push_settings(outcome.clone()),
        short_lived,
        of_outbox: retention == Retention::Outbox,
    };
    let (number, key) = match keeper {
        Keeper::Group => {
            state.core.retry_keys += 1;
            (retry::OF_GROUP, retry::group_key(project, &retry.key))
        }
        Keeper::Project => {
            let Some(mut project) = state.find_project(project)? else { return Ok(()) };
            *row.counter(&mut project.row.usage) += 1;
            state.save_project(&project);
            (project.row.number, retry.key.clone())
        }
    };
    state.rows.insert(Table::Row, retry::key(number, &key), row.encode());
    state.insert_timer(&Timer::Retry { due: expires_at, number, key }, Vec::new());
    Ok(())
}

/// The mutant `SnapshotWithoutKeyedOutcomes`: deletes every kept outcome from a map.
#[cfg(feature = "mutants")]
pub fn forget_keyed_outcomes(kv: &impl bessemer_seam::kv::Kv) -> std::io::Result<()> {
    let mut batch = bessemer_seam::kv::WriteBatch::default();
    let all = crate::tables::prefixes::row::IDEMPOTENCY_KEY;
    kv.view().scan(Table::Row, &all, &crate::tables::end_of(&all), &mut |key, _| {
        batch.delete(Table::Row, key);
        std::ops::ControlFlow::Continue(())
    })?;
    kv.write(batch)
}

/// They can be large, and no quota counts the bytes of kept outcomes.
fn without_push_settings(outcome: Outcome) -> Outcome {
    match outcome {
        Outcome::QueuePut { settings, created } => {
            Outcome::QueuePut { settings: QueueSettings { push: None, ..settings }, created }
        }
        Outcome::Transacted { outcomes } => Outcome::Transacted {
            outcomes: outcomes.into_iter().map(without_push_settings).collect(),
        },
        other => other,
    }
}

/// Adds to the kept outcome of `command` what is not kept, as it is now: the bodies and metadata of
/// messages that still live, and a queue's push settings.
pub(crate) fn fill_content(
    state: &State,
    project: &ProjectId,
    command: &Command,
    outcome: &mut Outcome,
) -> Result<(), Fault> {
    if state.bodies == Bodies::Unwanted {
        return Ok(());
    }
    let find = |queue: &QueueName| -> Result<_, Fault> {
        let project = state.find_project(project)?;
        Ok(project.map(|project| state.find_queue(&project, queue)).transpose()?.flatten())
    };
    match (outcome, command) {
        (Outcome::QueuePut { settings, .. }, Command::PutQueue { queue, .. }) => {
            settings.push = find(queue)?.and_then(|queue| queue.row.settings.push);
        }
        (
            Outcome::Reserved { messages },
            Command::ReserveMessages { queue, .. }
            | Command::Queue(QueueCommand::Receive { queue, .. }),
        ) => {
            let store = find(queue)?.map(|queue| queue.row.store);
            let with_place = matches!(command, Command::Queue(_));
            for message in messages {
                fill_message(state, store, with_place, message)?;
            }
        }
        (Outcome::ReservedOne(one), _) => {
            let queue = one.queue.clone();
            let store = find(&queue)?.map(|queue| queue.row.store);
            fill_message(state, store, false, &mut one.message)?;
        }
        (Outcome::Transacted { outcomes }, Command::Transaction { commands }) => {
            for (outcome, command) in outcomes.iter_mut().zip(commands) {
                fill_content(state, project, command, outcome)?;
            }
        }
        _ => {} // All others are kept whole.
    }
    Ok(())
}

fn fill_message(
    state: &State,
    store: Option<StoreId>,
    with_place: bool,
    message: &mut ReservedMessage,
) -> Result<(), Fault> {
    let ReservedMessage { id, body, metadata, .. } = message;
    *body = state.rows.get(Table::Body, &message::body_key(*id))?;
    match store.map(|store| state.find_message(store, *id)).transpose()?.flatten() {
        Some((position, row)) => {
            *metadata = content::metadata(&state.rows, &row)?;
            metadata.place = content::place(position, &row).filter(|_| with_place);
        }
        // It may have moved to another queue.
        None => metadata.extras = content::find_extras(&state.rows, *id)?,
    }
    Ok(())
}
