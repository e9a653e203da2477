//! Versions of workers. Table `Row`: `A` project number, `v`, version id → row.
//!
//! Invariant: a project has at most `WORKER_VERSIONS_KEPT` rows, which are deleted with it.

use bessemer_model::Millis;
use bessemer_model::work::worker_version::VersionId;

use crate::codec::bytes::{Reader, Writer};
use crate::fault::DecodeError;
use crate::tables::bytes_key;
use crate::tables::deployment::TaskCounts;
use crate::tables::prefixes::row;

const VERSION: u8 = 1;

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct VersionRow {
    /// As its first worker reported it; empty if that had none.
    pub git_commit: Box<str>,
    /// Log time of its first worker's first join.
    pub started_at: Millis,
    /// While this is set, the rows of its workers are `drained`.
    pub paused: bool,
    /// False until the application's history has been checked for an entry with this version.
    pub(crate) is_in_history: bool,
    /// The tasks that ended on its workers.
    pub tasks: TaskCounts,
    /// When the last of `tasks.failed` ended.
    pub last_failure_at: Option<Millis>,
}

pub(crate) fn prefix(project: u64) -> Vec<u8> {
    bytes_key(row::APPLICATION, project, b"v")
}

pub(crate) fn key(project: u64, id: &VersionId) -> Vec<u8> {
    let mut key = prefix(project);
    key.extend_from_slice(id.as_str().as_bytes());
    key
}

impl VersionRow {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut writer = Writer::with_capacity(80);
        writer.u8(VERSION);
        writer.text(&self.git_commit);
        writer.var(self.started_at.0);
        writer.u8(self.paused.into());
        writer.u8(self.is_in_history.into());
        writer.var(self.tasks.completed);
        writer.var(self.tasks.failed);
        writer.option_var(self.last_failure_at.map(|at| at.0));
        writer.finish()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<VersionRow, DecodeError> {
        let mut reader = Reader::new("worker version row", bytes);
        reader.version(VERSION)?;
        let row = VersionRow {
            git_commit: reader.text()?.into(),
            started_at: Millis(reader.var()?),
            paused: reader.flag()?,
            is_in_history: reader.flag()?,
            tasks: TaskCounts { completed: reader.var()?, failed: reader.var()? },
            last_failure_at: reader.option_var()?.map(Millis),
        };
        reader.end()?;
        Ok(row)
    }
}
