//! What pools are to do. `p` name → row. One without a row is just a name that runners and tasks have in common.

use std::collections::BTreeMap;

use bessemer_model::work::TaskLimits;
use bessemer_model::{Millis, PoolName, ProjectId};

use crate::codec::bytes::{Reader, Writer};
use crate::codec::work::{put_limits, take_limits};
use crate::fault::DecodeError;
use crate::tables::prefixes::row;

const VERSION: u8 = 1;
/// Precedes the limits, which have no tag and begin with 0 or 1.
const PROJECT_ONLY: u8 = 2;

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct PoolRow {
    /// By number of the project: whose it is, and how many slots. Never none.
    pub reserved: BTreeMap<u64, (ProjectId, u32)>,
    pub start_within: Option<Millis>,
    /// Tasks that began within that time, and that did not, since it was first set.
    pub punctual: u64,
    pub late: u64,
    pub limits: TaskLimits,
    /// By id, since the project may be in another Raft group. It outlasts the project's deletion.
    pub project_only: Option<ProjectId>,
}

pub(crate) fn key(pool: &PoolName) -> Vec<u8> {
    [row::POOL.bytes(), pool.as_str().as_bytes()].concat()
}

impl PoolRow {
    /// How soon tasks of the project are to begin.
    pub fn aim_for(&self, project: u64) -> Option<Millis> {
        let is_meant = self.reserved.is_empty() || self.reserved.contains_key(&project);
        self.start_within.filter(|_| is_meant)
    }

    pub fn encode(&self) -> Vec<u8> {
        let mut writer = Writer::default();
        writer.u8(VERSION);
        let reserved: Vec<_> = self.reserved.iter().collect();
        writer.list(&reserved, |writer, (number, (project, slots))| {
            writer.fixed(**number);
            writer.text(project.as_str());
            writer.var(u64::from(*slots));
        });
        writer.option_var(self.start_within.map(|within| within.0));
        writer.var(self.punctual);
        writer.var(self.late);
        writer.field(PROJECT_ONLY, self.project_only.as_ref().map(ProjectId::as_str), Writer::text);
        put_limits(&mut writer, self.limits);
        writer.finish()
    }

    pub fn decode(bytes: &[u8]) -> Result<PoolRow, DecodeError> {
        let mut reader = Reader::new("pool row", bytes);
        reader.version(VERSION)?;
        let reserved = reader.list(|reader| {
            let (number, project) = (reader.fixed()?, ProjectId::new(reader.text()?));
            Ok((number, (project, reader.var32()?)))
        })?;
        if !reserved.windows(2).all(|two| two[0].0 < two[1].0) {
            return Err(reader.malformed());
        }
        let row = PoolRow {
            reserved: reserved.into_iter().collect(),
            start_within: reader.option_var()?.map(Millis),
            punctual: reader.var()?,
            late: reader.var()?,
            project_only: reader.field(PROJECT_ONLY, Reader::text)?.map(ProjectId::new),
            limits: if reader.left() == 0 {
                TaskLimits::default()
            } else {
                take_limits(&mut reader)?
            },
        };
        reader.end()?;
        Ok(row)
    }
}
