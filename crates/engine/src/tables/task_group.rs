//! Rows of task groups, added by format 3.
//!
//! Table `Row`: `Og` id → group · `On` project, name → id · `Om` id, index → member ·
//! `Oi` id, identity → index · `Oc` id, digest → `Occurrences` · `Ou` project → usage.
//! Table `Index`: `gl` project, state, id from the newest · `gm` id, member state, index ·
//! `gr` project, time, id: idle groups.
//! Table `Body`: id → the callback's payload · id, index → a member's result.

use bessemer_model::push::Destination;
use bessemer_model::work::task_group::{
    CallbackOptions, GroupState, MemberCounts, MemberState, TaskGroupId,
};
use bessemer_model::{AttemptId, CodeName, Millis, ProjectId, TaskId, TraceContext};

use crate::codec::bytes::{Reader, Writer};
use crate::codec::push::{put_destination, take_destination};
use crate::codec::tagged::Field;
use crate::codec::task_group::{put_callback_options, take_callback_options};
use crate::codec::trace::{put_trace, take_trace};
use crate::codec::work::take_one;
use crate::fault::DecodeError;
use crate::tables::bytes_key;
use crate::tables::journal::Waiter;
use crate::tables::prefixes::{index, row};
use crate::tables::supersede::Revoked;
use crate::tables::task::{HandedTo, put_handed_to, take_handed_to};
use crate::tables::task_group_retry::GroupRetry;

const VERSION: u8 = 1;
/// Tag of the field that format 4 added to a member.
const SUCCEEDED_AS: u8 = 158;
const MANUAL_RETRY: u8 = 90;
/// Tag of the field that format 4 added.
const CALLBACK_ON_SUCCESS: u8 = 1;
const STARTED_BY: u8 = 105;
const WAITER: u8 = 110;
const FAMILY: u8 = 182;
const REVOKED: u8 = 183;
/// Added by format 7.
const MEMBERS_KEY: u8 = 190;

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct GroupRow {
    pub id: TaskGroupId,
    pub(crate) project: u64,
    pub(crate) project_id: ProjectId,
    pub name: Box<str>,
    pub state: GroupState,
    /// Why it failed.
    pub message: Box<str>,
    pub counts: MemberCounts,
    pub results_dropped: u32,
    /// Size of the callback's payload and the kept results.
    pub bytes: u64,
    /// Of its members, in the order of their first use. At most `TASK_GROUP_CODES_MAX`.
    pub codes: Vec<CodeName>,
    pub then: Option<Destination>,
    pub callback_on_success: bool,
    pub(crate) trace: Option<TraceContext>,
    /// A message, or the latest try of a task.
    pub callback: Option<HandedTo>,
    /// `callback` is a task that has not ended.
    pub(crate) is_callback_pending: bool,
    pub created_at: Millis,
    pub seal_by: Millis,
    pub ended_at: Option<Millis>,
    /// Since when the group, its members and its callback have all ended.
    pub(crate) idle_since: Option<Millis>,
    /// The next step of its cancellation, its deletion, or `retry.progress`.
    pub(crate) step: Option<Step>,
    /// Only its timer still finds it.
    pub(crate) is_deleted: bool,
    pub retry: GroupRetry,
    /// The task whose token created it.
    pub started_by: Option<TaskId>,
    pub waiter: Option<Waiter>,
    pub(crate) callback_options: CallbackOptions,
    /// The family of the task that has started it, which its callback joins.
    pub(crate) family: Option<TaskId>,
    /// It was cancelled with a revoked task, so its pending members are revoked too.
    pub(crate) revoked: Option<Revoked>,
    /// The key that all of its members have, which its callback inherits; empty for none.
    pub(crate) members_key: Box<str>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Step {
    pub due: Millis,
    /// The members before this index are done.
    pub from: u32,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MemberRow {
    pub name: Box<str>,
    pub code: CodeName,
    /// Its latest try, which is the only one that counts.
    pub task: TaskId,
    pub state: MemberState,
    /// Why it did not complete.
    pub message: Box<str>,
    /// Set if it has a row under `result_key`.
    pub(crate) result_bytes: Option<u32>,
    pub is_result_dropped: bool,
    pub(crate) identity: Option<Identity>,
    /// Its newest manual retry since the group ended. Only a retry of the group counts it.
    pub(crate) manual_retry: Option<TaskId>,
    /// Such a retry that has completed. The stored result is then that of this task.
    pub(crate) succeeded_as: Option<TaskId>,
}

pub(crate) type Digest = [u8; 16];

/// How a member is recognized when it is added again.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Identity {
    pub digest: Digest,
    /// Distinguishes members with equal content, from 0.
    pub occurrence: u32,
}

/// How many members with one digest an attempt has added.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Occurrences {
    pub attempt: AttemptId,
    pub count: u32,
}

/// The sum of some groups.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct GroupLoad {
    pub groups: u64,
    pub members: u64,
    pub bytes: u64,
}

/// The groups of a project.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct GroupUsage {
    pub active: GroupLoad,
    pub idle: GroupLoad,
    /// Groups that ever ended in each state.
    pub complete: u64,
    pub failed: u64,
    pub cancelled: u64,
}

fn with_number(mut prefix: Vec<u8>, number: u64) -> Vec<u8> {
    prefix.extend(number.to_be_bytes());
    prefix
}

pub(crate) fn key(group: TaskGroupId) -> Vec<u8> {
    bytes_key(row::GROUP, group.0, &[])
}

pub(crate) fn name_key(project: u64, name: &str) -> Vec<u8> {
    bytes_key(row::GROUP_NAME, project, name.as_bytes())
}

pub(crate) fn member_key(group: TaskGroupId, index: u32) -> Vec<u8> {
    bytes_key(row::GROUP_MEMBER, group.0, &index.to_be_bytes())
}

pub(crate) fn identity_key(group: TaskGroupId, identity: Identity) -> Vec<u8> {
    let mut key = bytes_key(row::GROUP_IDENTITY, group.0, &identity.digest);
    key.extend(identity.occurrence.to_be_bytes());
    key
}

pub(crate) fn occurrences_key(group: TaskGroupId, digest: &Digest) -> Vec<u8> {
    bytes_key(row::GROUP_OCCURRENCES, group.0, digest)
}

pub fn usage_key(project: u64) -> Vec<u8> {
    bytes_key(row::GROUP_USAGE, project, &[])
}

pub(crate) fn groups_in(project: u64, state: GroupState) -> Vec<u8> {
    bytes_key(index::GROUP_BY_STATE, project, &[state as u8])
}

pub(crate) fn listed_key(project: u64, state: GroupState, group: TaskGroupId) -> Vec<u8> {
    with_number(groups_in(project, state), !group.0)
}

pub(crate) fn members_in(group: TaskGroupId, state: MemberState) -> Vec<u8> {
    bytes_key(index::GROUP_MEMBER_BY_STATE, group.0, &[state as u8])
}

pub(crate) fn member_state_key(group: TaskGroupId, state: MemberState, index: u32) -> Vec<u8> {
    with_number(members_in(group, state), index.into())
}

pub(crate) fn idle_groups(project: u64) -> Vec<u8> {
    bytes_key(index::IDLE_GROUP, project, &[])
}

pub(crate) fn idle_key(project: u64, since: Millis, group: TaskGroupId) -> Vec<u8> {
    with_number(with_number(idle_groups(project), since.0), group.0)
}

/// Groups and tasks take their ids from one sequence.
pub(crate) fn payload_key(group: TaskGroupId) -> Vec<u8> {
    group.0.to_be_bytes().to_vec()
}

pub(crate) fn result_key(group: TaskGroupId, index: u32) -> Vec<u8> {
    with_number(payload_key(group), index.into())
}

impl GroupRow {
    /// Whether only the creation of its callback is left.
    pub(crate) fn is_due(&self) -> bool {
        self.state == GroupState::Sealed
            && self.counts.pending == 0
            && self.retry.progress.is_none()
    }

    /// Whether no task and no retry needs it any longer.
    pub(crate) fn is_idle(&self) -> bool {
        let has_tasks = self.counts.pending > 0 || self.is_callback_pending;
        let is_in_retry = self.retry.progress.is_some() || self.retry.is_being_copied;
        self.state.has_ended() && !has_tasks && !is_in_retry
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut writer = Writer::with_capacity(160);
        writer.u8(VERSION);
        writer.var(self.id.0);
        writer.var(self.project);
        writer.text(self.project_id.as_str());
        writer.text(&self.name);
        writer.u8(self.state as u8);
        writer.text(&self.message);
        let MemberCounts { pending, complete, failed, cancelled } = self.counts;
        for count in [pending, complete, failed, cancelled, self.results_dropped] {
            writer.var(count.into());
        }
        writer.var(self.bytes);
        writer.list(&self.codes, |writer, code| writer.text(code.as_str()));
        writer.option(self.then.as_ref(), put_destination);
        writer.option(self.trace.as_ref(), put_trace);
        writer.option(self.callback.as_ref(), put_handed_to);
        writer.u8(self.is_callback_pending.into());
        writer.var(self.created_at.0);
        writer.var(self.seal_by.0);
        writer.option_var(self.ended_at.map(|at| at.0));
        writer.option_var(self.idle_since.map(|at| at.0));
        writer.option(self.step, |writer, step| {
            writer.var(step.due.0);
            writer.var(step.from.into());
        });
        writer.u8(self.is_deleted.into());
        writer.flag_field(CALLBACK_ON_SUCCESS, self.callback_on_success);
        self.retry.put_fields(&mut writer);
        writer.field(STARTED_BY, self.started_by.map(|task| task.0), Writer::var);
        writer.field(WAITER, self.waiter, Waiter::put);
        put_callback_options(&mut writer, &self.callback_options);
        writer.field(FAMILY, self.family.map(|task| task.0), Writer::var);
        writer.field(REVOKED, self.revoked, Revoked::put);
        self.members_key.put_field(&mut writer, MEMBERS_KEY);
        writer.finish()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<GroupRow, DecodeError> {
        let mut reader = Reader::new("task group row", bytes);
        reader.version(VERSION)?;
        let row = GroupRow {
            id: TaskGroupId(reader.var()?),
            project: reader.var()?,
            project_id: ProjectId::new(reader.text()?),
            name: reader.text()?.into(),
            state: take_one(&mut reader, &GroupState::ALL)?,
            message: reader.text()?.into(),
            counts: MemberCounts {
                pending: reader.var32()?,
                complete: reader.var32()?,
                failed: reader.var32()?,
                cancelled: reader.var32()?,
            },
            results_dropped: reader.var32()?,
            bytes: reader.var()?,
            codes: reader.list(|reader| reader.text().map(CodeName::new))?,
            then: reader.option(take_destination)?,
            trace: reader.option(take_trace)?,
            callback: reader.option(take_handed_to)?,
            is_callback_pending: reader.flag()?,
            created_at: Millis(reader.var()?),
            seal_by: Millis(reader.var()?),
            ended_at: reader.option_var()?.map(Millis),
            idle_since: reader.option_var()?.map(Millis),
            step: reader
                .option(|reader| Ok(Step { due: Millis(reader.var()?), from: reader.var32()? }))?,
            is_deleted: reader.flag()?,
            callback_on_success: reader.flag_field(CALLBACK_ON_SUCCESS)?,
            retry: GroupRetry::take_fields(&mut reader)?,
            started_by: reader.field(STARTED_BY, Reader::var)?.map(TaskId),
            waiter: reader.field(WAITER, Waiter::take)?,
            callback_options: take_callback_options(&mut reader)?,
            family: reader.field(FAMILY, Reader::var)?.map(TaskId),
            revoked: reader.field(REVOKED, Revoked::take)?,
            members_key: Field::take_field(&mut reader, MEMBERS_KEY)?,
        };
        reader.end()?;
        Ok(row)
    }
}

impl MemberRow {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut writer = Writer::with_capacity(64);
        writer.u8(VERSION);
        writer.text(&self.name);
        writer.text(self.code.as_str());
        writer.var(self.task.0);
        writer.u8(self.state as u8);
        writer.text(&self.message);
        writer.option_var(self.result_bytes.map(u64::from));
        writer.u8(self.is_result_dropped.into());
        writer.option(self.identity, |writer, identity| {
            writer.raw(&identity.digest);
            writer.var(identity.occurrence.into());
        });
        writer.field(MANUAL_RETRY, self.manual_retry.map(|task| task.0), Writer::var);
        writer.field(SUCCEEDED_AS, self.succeeded_as.map(|task| task.0), Writer::var);
        writer.finish()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<MemberRow, DecodeError> {
        let mut reader = Reader::new("task group member row", bytes);
        reader.version(VERSION)?;
        let row = MemberRow {
            name: reader.text()?.into(),
            code: CodeName::new(reader.text()?),
            task: TaskId(reader.var()?),
            state: take_one(&mut reader, &MemberState::ALL)?,
            message: reader.text()?.into(),
            result_bytes: reader.option_var32()?,
            is_result_dropped: reader.flag()?,
            identity: reader.option(|reader| {
                Ok(Identity { digest: reader.array()?, occurrence: reader.var32()? })
            })?,
            manual_retry: reader.field(MANUAL_RETRY, Reader::var)?.map(TaskId),
            succeeded_as: reader.field(SUCCEEDED_AS, Reader::var)?.map(TaskId),
        };
        reader.end()?;
        Ok(row)
    }
}

impl Occurrences {
    pub fn encode(&self) -> Vec<u8> {
        let mut writer = Writer::default();
        writer.u8(VERSION);
        writer.var(self.attempt.task.0);
        writer.var(self.attempt.number.into());
        writer.var(self.count.into());
        writer.finish()
    }

    pub fn decode(bytes: &[u8]) -> Result<Occurrences, DecodeError> {
        let mut reader = Reader::new("task group occurrences", bytes);
        reader.version(VERSION)?;
        let attempt = AttemptId { task: TaskId(reader.var()?), number: reader.var32()? };
        let row = Occurrences { attempt, count: reader.var32()? };
        reader.end()?;
        Ok(row)
    }
}

impl GroupUsage {
    pub fn encode(&self) -> Vec<u8> {
        let mut writer = Writer::default();
        writer.u8(VERSION);
        let loads = [self.active, self.idle].map(|load| [load.groups, load.members, load.bytes]);
        for count in loads.into_iter().flatten().chain([self.complete, self.failed, self.cancelled])
        {
            writer.var(count);
        }
        writer.finish()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<GroupUsage, DecodeError> {
        let mut reader = Reader::new("usage of task groups", bytes);
        reader.version(VERSION)?;
        let row = GroupUsage {
            active: take_load(&mut reader)?,
            idle: take_load(&mut reader)?,
            complete: reader.var()?,
            failed: reader.var()?,
            cancelled: reader.var()?,
        };
        reader.end()?;
        Ok(row)
    }
}

fn take_load(reader: &mut Reader<'_>) -> Result<GroupLoad, DecodeError> {
    Ok(GroupLoad { groups: reader.var()?, members: reader.var()?, bytes: reader.var()? })
}
