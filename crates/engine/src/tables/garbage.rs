//! What has ended but still has rows, for `Sweep`.
//!
//! Not here: the sweeping. `G` store → position it was swept up to; `X` project number → the
//! queue name and the token and retry key it was swept up to; `x` the same → the task.

use bessemer_model::{Position, StoreId};

use crate::codec::bytes::{Reader, Writer};
use crate::fault::DecodeError;
use crate::tables::number_key;
use crate::tables::prefixes::row;

const VERSION: u8 = 1;
/// Tag of a field that format 2 added.
const IS_PUSH: u8 = 1;
/// Added by format 3.
const RINGS: u8 = 2;

/// How far an ended store was swept.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct StoreGarbage {
    pub cursor: Position,
    /// It may have deliveries, channels and statuses.
    pub is_push: bool,
    /// `QueueRings::id` if its queue was deleted; otherwise 0.
    pub rings: u64,
}

/// How far an ended project was swept: every key of its rows below these is gone.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct ProjectGarbage {
    pub project: Box<str>,
    pub queues_from: Vec<u8>,
    pub tokens_from: Vec<u8>,
    pub retries_from: Vec<u8>,
}

pub(crate) fn store_key(store: StoreId) -> Vec<u8> {
    number_key(row::DELETED_STORE, store.0)
}

/// Up to where the list of an ended project's tasks was swept.
pub(crate) fn tasks_key(project: u64) -> Vec<u8> {
    number_key(row::DELETED_PROJECT_CURSOR, project)
}

pub(crate) fn project_key(number: u64) -> Vec<u8> {
    number_key(row::DELETED_PROJECT, number)
}

impl StoreGarbage {
    pub fn encode(&self) -> Vec<u8> {
        let mut writer = Writer::default();
        writer.u8(VERSION);
        writer.var(self.cursor.0);
        writer.flag_field(IS_PUSH, self.is_push);
        writer.number_field(RINGS, self.rings, 0);
        writer.finish()
    }

    pub fn decode(bytes: &[u8]) -> Result<StoreGarbage, DecodeError> {
        let mut reader = Reader::new("ended store row", bytes);
        reader.version(VERSION)?;
        let row = StoreGarbage {
            cursor: Position(reader.var()?),
            is_push: reader.flag_field(IS_PUSH)?,
            rings: reader.number_field(RINGS, 0)?,
        };
        reader.end()?;
        Ok(row)
    }
}

impl ProjectGarbage {
    pub fn encode(&self) -> Vec<u8> {
        let mut writer = Writer::default();
        writer.u8(VERSION);
        writer.text(&self.project);
        for from in [&self.queues_from, &self.tokens_from, &self.retries_from] {
            writer.slice(from);
        }
        writer.finish()
    }

    pub fn decode(bytes: &[u8]) -> Result<ProjectGarbage, DecodeError> {
        let mut reader = Reader::new("ended project row", bytes);
        reader.version(VERSION)?;
        let row = ProjectGarbage {
            project: reader.text()?.into(),
            queues_from: reader.slice()?.to_vec(),
            tokens_from: reader.slice()?.to_vec(),
            retries_from: reader.slice()?.to_vec(),
        };
        reader.end()?;
        Ok(row)
    }
}
