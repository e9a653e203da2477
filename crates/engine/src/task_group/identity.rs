//! Recognizes groups and members that a repeated request, or a task that runs again, has created.
//!
//! An unnamed member is identified by its content and not by its position, so that a parent that
//! submits in another order loses nothing. Equal members are numbered, so that each of them runs.
//! The digests are stored, and so are part of the format.

use std::collections::BTreeMap;

use bessemer_model::work::task_group::{NewGroup, NewMember, TaskGroupId};
use bessemer_model::{AttemptId, TaskId};
use bessemer_seam::kv::Table;

use crate::codec::bytes::Writer;
use crate::codec::push::put_destination;
use crate::fault::Fault;
use crate::state::State;
use crate::tables::read;
use crate::tables::task::TaskRow;
use crate::tables::task_group::{self as keys, Digest, Identity, Occurrences};

/// The same for every try of a run, and for every delivery of a queue worker's message.
pub(crate) fn original_id(id: TaskId, row: &TaskRow) -> String {
    match row.only_source() {
        Some(source) => source.message.to_string(),
        None => row.run(id).to_string(),
    }
}

/// The task that sent the current request.
pub(super) struct Parent {
    pub attempt: AttemptId,
    pub row: TaskRow,
    original_id: String,
}

impl Parent {
    pub fn of_request(state: &State) -> Result<Option<Parent>, Fault> {
        let Some(attempt) = state.attempt else { return Ok(None) };
        let row = state.find_task(attempt.task)?;
        Ok(row.map(|row| Parent { attempt, original_id: original_id(attempt.task, &row), row }))
    }

    /// The name of an unnamed group. It does not depend on the order of the members.
    pub fn name_for(&self, group: &NewGroup, identities: &[Option<Identity>]) -> Box<str> {
        let mut digests: Vec<Digest> = identities.iter().flatten().map(|it| it.digest).collect();
        digests.sort_unstable();
        let mut then = Writer::default();
        then.option(group.then.as_ref(), put_destination);
        then.flag_field(1, group.callback_on_success);
        let (original, payload) = (self.original_id.as_bytes(), group.payload.as_bytes());
        let digest = digest_of(&[original, &then.finish(), payload, digests.as_flattened()]);
        format!("@{:032x}", u128::from_be_bytes(digest)).into()
    }
}

fn digest_of(parts: &[&[u8]]) -> Digest {
    let mut hasher = blake3::Hasher::new();
    for part in parts {
        hasher.update(&(part.len() as u64).to_be_bytes()).update(part);
    }
    *hasher.finalize().as_bytes().first_chunk().expect("a hash has 32 bytes")
}

/// Within what unnamed members are numbered.
#[derive(Clone, Copy)]
pub(super) enum Scope<'a> {
    /// The request that creates the group, whoever sends it.
    Creation,
    /// All requests of one attempt.
    Attempt(&'a Parent, TaskGroupId),
    /// They have no identity.
    Client,
}

pub(super) struct Identities {
    /// In the order of the members.
    pub each: Vec<Option<Identity>>,
    /// To be stored for the attempt's next request.
    pub occurrences: Vec<(Digest, Occurrences)>,
}

pub(super) fn identify(
    state: &State,
    scope: Scope<'_>,
    members: &[NewMember],
) -> Result<Identities, Fault> {
    let (mut each, mut counts) = (Vec::with_capacity(members.len()), BTreeMap::new());
    let sender = match scope {
        Scope::Creation => Some(""),
        Scope::Attempt(parent, _) => Some(parent.original_id.as_str()),
        Scope::Client => None,
    };
    for NewMember { name, task } in members {
        each.push(if !name.is_empty() {
            Some(Identity { digest: digest_of(&[name.as_bytes()]), occurrence: 0 })
        } else if let Some(sender) = sender {
            let digest = digest_of(&[
                sender.as_bytes(),
                task.code.as_str().as_bytes(),
                task.pool.as_str().as_bytes(),
                task.label.as_bytes(),
                task.options.key.as_bytes(),
                &task.payload,
            ]);
            let occurrence = match counts.get(&digest) {
                Some(count) => *count,
                None => added_before(state, scope, &digest)?,
            };
            counts.insert(digest, occurrence + 1);
            Some(Identity { digest, occurrence })
        } else {
            None
        });
    }
    let occurrences = match scope {
        Scope::Attempt(&Parent { attempt, .. }, _) => counts
            .into_iter()
            .map(|(digest, count)| (digest, Occurrences { attempt, count }))
            .collect(),
        Scope::Creation | Scope::Client => Vec::new(),
    };
    Ok(Identities { each, occurrences })
}

fn added_before(state: &State, scope: Scope<'_>, digest: &Digest) -> Result<u32, Fault> {
    let Scope::Attempt(parent, group) = scope else { return Ok(0) };
    let key = keys::occurrences_key(group, digest);
    let known = read(&state.rows, Table::Row, &key, Occurrences::decode)?;
    Ok(known.filter(|known| known.attempt == parent.attempt).map_or(0, |known| known.count))
}
