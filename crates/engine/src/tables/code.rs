//! Codes and their revisions.
//!
//! Not here: tasks. Table `Row`: `C` project number, name → id; `c` id → row; `V` id, revision → what
//! it says; `v` id, revision → how many tasks without an end are of it; `i` id, revision → its image by digest, once a
//! runner has found that out. Table `Index`: `A` id: a task of
//! the code may begin; `S` id: it is not deleted, and its newest revision has a `warm_min`.
//! Invariants: `C` names a code that is not deleted; `A` is there exactly when `may_begin`.

use bessemer_model::work::CodeSettings;
use bessemer_model::{CodeId, CodeName, Millis, ProjectId};
use bessemer_seam::mutants::{self, Mutant};

use crate::codec::bytes::{Reader, Writer};
use crate::codec::work::{put_settings, take_settings};
use crate::codec::work_fields::{put_settings_fields, take_settings_fields};
use crate::fault::{DecodeError, Fault};
use crate::tables::ahead::RunTime;
use crate::tables::batch::BatchWindow;
use crate::tables::closed::Closed;
use crate::tables::code_flow::CodeFlow;
use crate::tables::code_move::Move;
use crate::tables::code_policy::CodePolicy;
use crate::tables::prefixes::{index, row};
use crate::tables::refill::Recent;
use crate::tables::{bytes_key, number_key, short_key};

const VERSION: u8 = 1;
/// Tag of a field that format 2 added. Those of the settings come first, and differ from it.
const PROJECT: u8 = 64;
/// Tag of the field that format 3 added to a code's row.
const FLOW: u8 = 1;
/// Added by format 4.
const ON_WORKERS: u8 = 30;
const RECENT: u8 = 40;
const MOVED: u8 = 80;
/// Added by format 5.
const UNKNOWN: u8 = 130;
const ADOPTING: u8 = 131;
const POLICY: u8 = 150;
/// Added by format 6.
const WINDOW: u8 = 245;
const FOLLOWERS: u8 = 246;
const RUN_TIME: u8 = 212;

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CodeRow {
    /// Number of its project.
    pub project: u64,
    pub name: CodeName,
    /// The newest revision, and the oldest that is kept.
    pub revision: u32,
    pub oldest: u32,
    pub created_at: Millis,
    pub changed_at: Millis,
    pub paused: bool,
    /// It lives on for its tasks alone.
    pub deleted: bool,
    pub concurrency_max: Option<u32>,
    /// Tasks without an end, by state.
    pub delayed: u64,
    pub waiting: u64,
    pub running: u64,
    /// While it is paused, or at its limit.
    pub closed: Closed,
    pub flow: CodeFlow,
    /// As in the newest revision. It decides for the waiting tasks of all revisions.
    pub on_workers: bool,
    /// Empty below cluster version 4.
    pub recent: Recent,
    /// The last move of its waiting tasks.
    pub moved: Option<Move>,
    pub registration: Registration,
    pub policy: CodePolicy,
    /// Set if the newest revision takes batches.
    pub window: Option<BatchWindow>,
    /// Those of `running` that follow another task in a batch.
    pub followers: u64,
    /// Of its recent tasks on workers.
    pub run_time: RunTime,
}

/// Whether tasks were submitted before the code package existed (`code/unknown.rs`).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Registration {
    /// The row is a placeholder, and counts as deleted.
    Unknown,
    /// Some waiting tasks may still lack the registered settings.
    Adopting,
    Done,
}

/// What a revision says, and since when.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct RevisionRow {
    pub created_at: Millis,
    pub settings: CodeSettings,
    /// Set if the settings name a destination or a timeout: tasks know only their project's number.
    pub project: Option<ProjectId>,
}

pub(crate) fn name_key(project: u64, name: &CodeName) -> Vec<u8> {
    bytes_key(row::CODE_NAME, project, name.as_str().as_bytes())
}

pub(crate) fn names(project: u64) -> Vec<u8> {
    number_key(row::CODE_NAME, project)
}

/// Like `name_key`, for a placeholder.
pub(crate) fn unknown_key(project: u64, name: &CodeName) -> Vec<u8> {
    bytes_key(row::UNKNOWN_CODE, project, name.as_str().as_bytes())
}

pub(crate) fn unknown_names(project: u64) -> Vec<u8> {
    number_key(row::UNKNOWN_CODE, project)
}

pub(crate) fn key(code: CodeId) -> [u8; 9] {
    short_key(row::CODE, code.0)
}

pub(crate) fn pinned_key(code: CodeId, revision: u32) -> Vec<u8> {
    bytes_key(row::DEDUPLICATION_OR_IMAGE, code.0, &revision.to_be_bytes())
}

pub(crate) fn revision_key(code: CodeId, revision: u32) -> Vec<u8> {
    bytes_key(row::REVISION, code.0, &revision.to_be_bytes())
}

/// Whose key it is.
pub(crate) fn revision_at(key: &[u8]) -> Result<u32, Fault> {
    let number = key.last_chunk().filter(|_| key.len() == 13);
    let number = number.ok_or_else(|| Fault::corrupt("the key of a revision is malformed", key))?;
    Ok(u32::from_be_bytes(*number))
}

/// The prefix of every `needed_key` of the code.
pub(crate) fn needed(code: CodeId) -> Vec<u8> {
    number_key(row::REVISION_USERS, code.0)
}

pub(crate) fn needed_key(code: CodeId, revision: u32) -> Vec<u8> {
    bytes_key(row::REVISION_USERS, code.0, &revision.to_be_bytes())
}

pub(crate) fn startable_key(code: CodeId) -> Vec<u8> {
    number_key(index::STARTABLE_CODE, code.0)
}

pub(crate) fn standby_key(code: CodeId) -> Vec<u8> {
    number_key(index::STANDBY_CODE, code.0)
}

impl CodeRow {
    /// Whether a waiting task may begin, as far as the code says.
    pub fn may_begin(&self) -> bool {
        self.waiting > 0 && self.has_room()
    }

    /// Whether one more task may begin, wherever it comes from.
    pub fn has_room(&self) -> bool {
        !self.paused && self.registration == Registration::Done && self.room() != Some(0)
    }

    /// Tasks that may begin beside those that run; `None` for any number.
    /// With a rate limit it is a lower bound, which is 0 only if none may.
    pub fn room(&self) -> Option<u64> {
        if self.policy.links.iter().any(|link| link.is_closed) { Some(0) } else { self.own_room() }
    }

    /// Whether only shared limits keep a waiting task from beginning, as far as the code says.
    pub fn waits_for_shared_limits(&self) -> bool {
        self.waiting > self.flow.limited
            && !self.paused
            && self.own_room() != Some(0)
            && self.policy.links.iter().any(|link| link.is_closed)
    }

    /// `room` without its shared limits.
    fn own_room(&self) -> Option<u64> {
        if self.flow.throttled_until.is_some() {
            return Some(0);
        }
        let more = u64::from(mutants::on(Mutant::LimitOffByOne));
        let free = |max| (u64::from(max) + more).saturating_sub(self.permits_used());
        self.concurrency_max.map(free).into_iter().chain(self.flow.starts_min()).min()
    }

    /// What its concurrency limit counts: the calls under all of its names.
    pub fn permits_used(&self) -> u64 {
        self.calls() + self.policy.alias_calls
    }

    /// Its running tasks, of which a batch counts as one.
    pub fn calls(&self) -> u64 {
        self.running.saturating_sub(self.followers)
    }

    /// Until when its tasks without a key wait for their batch to fill.
    pub fn fills_until(&self) -> Option<Millis> {
        self.window?.fills_until
    }

    /// The same row, as it is saved at `now`.
    pub fn saved_at(&self, now: Millis) -> CodeRow {
        CodeRow { closed: self.closed.turn(!self.has_room(), now), ..self.clone() }
    }

    /// Tasks without an end.
    pub fn tasks(&self) -> u64 {
        self.delayed + self.waiting + self.running
    }

    pub fn encode(&self) -> Vec<u8> {
        let mut writer = Writer::with_capacity(64 + self.name.as_str().len());
        writer.u8(VERSION);
        writer.fixed(self.project);
        writer.text(self.name.as_str());
        writer.var(u64::from(self.revision));
        writer.var(u64::from(self.oldest));
        writer.var(self.created_at.0);
        writer.var(self.changed_at.0);
        writer.u8(u8::from(self.paused));
        writer.u8(u8::from(self.deleted));
        writer.option_var(self.concurrency_max.map(u64::from));
        for count in [self.delayed, self.waiting, self.running] {
            writer.var(count);
        }
        self.closed.put(&mut writer);
        writer.flag_field(ON_WORKERS, self.on_workers);
        self.flow.put_field(&mut writer, FLOW);
        self.recent.put_field(&mut writer, RECENT);
        writer.field(MOVED, self.moved.as_ref(), Move::put);
        writer.flag_field(UNKNOWN, self.registration == Registration::Unknown);
        writer.flag_field(ADOPTING, self.registration == Registration::Adopting);
        self.policy.put_field(&mut writer, POLICY);
        writer.field(WINDOW, self.window, BatchWindow::put);
        writer.number_field(FOLLOWERS, self.followers, 0);
        writer.number_field(RUN_TIME, self.run_time.0.into(), 0);
        writer.finish()
    }

    pub fn decode(bytes: &[u8]) -> Result<CodeRow, DecodeError> {
        let mut reader = Reader::new("code row", bytes);
        reader.version(VERSION)?;
        let row = CodeRow {
            project: reader.fixed()?,
            name: CodeName::new(reader.text()?),
            revision: reader.var32()?,
            oldest: reader.var32()?,
            created_at: Millis(reader.var()?),
            changed_at: Millis(reader.var()?),
            paused: reader.flag()?,
            deleted: reader.flag()?,
            concurrency_max: reader.option_var32()?,
            delayed: reader.var()?,
            waiting: reader.var()?,
            running: reader.var()?,
            closed: Closed::take(&mut reader)?,
            on_workers: reader.flag_field(ON_WORKERS)?,
            flow: CodeFlow::take_field(&mut reader, FLOW)?,
            recent: Recent::take_field(&mut reader, RECENT)?,
            moved: reader.field(MOVED, Move::take)?,
            registration: match reader.flag_field(UNKNOWN)? {
                true => Registration::Unknown,
                false if reader.flag_field(ADOPTING)? => Registration::Adopting,
                false => Registration::Done,
            },
            policy: CodePolicy::take_field(&mut reader, POLICY)?,
            window: reader.field(WINDOW, BatchWindow::take)?,
            followers: reader.number_field(FOLLOWERS, 0)?,
            run_time: u32::try_from(reader.number_field(RUN_TIME, 0)?)
                .map(RunTime)
                .map_err(|_| reader.malformed())?,
        };
        reader.end()?;
        Ok(row)
    }
}

impl RevisionRow {
    pub fn encode(&self) -> Vec<u8> {
        let mut writer = Writer::default();
        writer.u8(VERSION);
        writer.var(self.created_at.0);
        put_settings(&mut writer, &self.settings);
        put_settings_fields(&mut writer, &self.settings);
        writer.field(PROJECT, self.project.as_ref().map(ProjectId::as_str), Writer::text);
        writer.finish()
    }

    pub fn decode(bytes: &[u8]) -> Result<RevisionRow, DecodeError> {
        let mut reader = Reader::new("revision row", bytes);
        reader.version(VERSION)?;
        let created_at = Millis(reader.var()?);
        let mut row =
            RevisionRow { created_at, settings: take_settings(&mut reader)?, project: None };
        take_settings_fields(&mut reader, &mut row.settings)?;
        row.project = reader.field(PROJECT, Reader::text)?.map(ProjectId::new);
        reader.end()?;
        Ok(row)
    }
}
