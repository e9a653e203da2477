//! What a project has of work, and may have: `w` project number → counts. Invariant: they are what its live
//! rows add up to.
//! `n` → the newest number that a code, a task, a schedule or a package was given.

use bessemer_model::work::Share;
use bessemer_seam::mutants::{self, Mutant};

use crate::codec::bytes::{Reader, Writer};
use crate::codec::work::{put_share, take_share};
use crate::fault::DecodeError;
use crate::tables::closed::Closed;
use crate::tables::history::Retention;
use crate::tables::number_key;
use crate::tables::stats::{Embedded, TaskCounters};

const VERSION: u8 = 1;
/// Tag of a field that format 2 added.
const COUNTERS: u8 = 1;
/// Tags of the fields that format 3 added.
const RETENTION: u8 = 2;
const RETRIED: u8 = 3;
const DEDUPLICATED: u8 = 4;
pub(crate) const LAST_NUMBER: &[u8] = b"n";

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct WorkUsage {
    pub codes: u64,
    /// Tasks without an end, those of them that a runner has, and tasks with one.
    pub tasks: u64,
    pub running: u64,
    /// Of those without an end.
    pub payload_bytes: u64,
    pub ended: u64,
    /// Of what the latter were given and wrote, as far as that is kept.
    pub ended_bytes: u64,
    /// Schedules with a next slot.
    pub schedules: u64,
    /// Of packages, with those that are to go.
    pub package_bytes: u64,
    pub share: Share,
    /// While as many tasks run as may.
    pub closed: Closed,
    pub counters: TaskCounters,
    pub retention: Retention,
    /// Automatic retries since cluster version 3.
    pub retried: u64,
    /// Submits that found an unfinished task of their unique value.
    pub deduplicated: u64,
}

pub(crate) fn key(project: u64) -> Vec<u8> {
    number_key(b'w', project)
}

impl WorkUsage {
    /// Tasks that may begin beside those that run; `None` for any number.
    pub fn room(&self) -> Option<u64> {
        let more = u64::from(mutants::on(Mutant::ProjectLimitOffByOne));
        Some((u64::from(self.share.running_max?) + more).saturating_sub(self.running))
    }

    /// Tasks that wait for a runner.
    pub fn waiting(&self) -> u64 {
        self.tasks.saturating_sub(self.running + self.counters.delayed)
    }

    pub fn has_room(&self) -> bool {
        self.room() != Some(0)
    }

    pub fn encode(&self) -> Vec<u8> {
        let mut writer = Writer::default();
        writer.u8(VERSION);
        let WorkUsage { codes, tasks, running, ended, ended_bytes, schedules, .. } = *self;
        for count in [codes, tasks, running, ended, ended_bytes, schedules, self.package_bytes] {
            writer.var(count);
        }
        put_share(&mut writer, &self.share);
        self.closed.put(&mut writer);
        writer.var(self.payload_bytes);
        self.counters.put_field(&mut writer, COUNTERS);
        self.retention.put_field(&mut writer, RETENTION);
        writer.number_field(RETRIED, self.retried, 0);
        writer.number_field(DEDUPLICATED, self.deduplicated, 0);
        writer.finish()
    }

    pub fn decode(bytes: &[u8]) -> Result<WorkUsage, DecodeError> {
        let mut reader = Reader::new("usage of work", bytes);
        reader.version(VERSION)?;
        let usage = WorkUsage {
            codes: reader.var()?,
            tasks: reader.var()?,
            running: reader.var()?,
            ended: reader.var()?,
            ended_bytes: reader.var()?,
            schedules: reader.var()?,
            package_bytes: reader.var()?,
            share: take_share(&mut reader)?,
            closed: Closed::take(&mut reader)?,
            payload_bytes: reader.var()?,
            counters: TaskCounters::take_field(&mut reader, COUNTERS)?,
            retention: Retention::take_field(&mut reader, RETENTION)?,
            retried: reader.number_field(RETRIED, 0)?,
            deduplicated: reader.number_field(DEDUPLICATED, 0)?,
        };
        reader.end()?;
        Ok(usage)
    }
}
