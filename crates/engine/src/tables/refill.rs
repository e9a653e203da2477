//! State for `runner/refill.rs`. `!` → the unavailable nodes; the row exists once refill is enabled.
//! `Recent` is part of a code package's row.

use bessemer_model::{Millis, NodeId, RunnerId};

use crate::codec::bytes::{Reader, Writer};
use crate::fault::DecodeError;

const VERSION: u8 = 1;

/// How long a runner keeps an idle instance by default.
const RECENT_AGE: Millis = Millis::from_secs(300);
/// A further runner replaces the least recent one.
const RECENT_MAX: usize = 32;

pub(crate) fn put_nodes(writer: &mut Writer, nodes: &[NodeId]) {
    writer.list(nodes, |writer, node| writer.var(node.0));
}

pub(crate) fn take_nodes(reader: &mut Reader<'_>) -> Result<Vec<NodeId>, DecodeError> {
    reader.list(|reader| reader.var().map(NodeId))
}

pub(crate) fn encode(unavailable: &[NodeId]) -> Vec<u8> {
    let mut writer = Writer::default();
    writer.u8(VERSION);
    put_nodes(&mut writer, unavailable);
    writer.finish()
}

pub(crate) fn decode(bytes: &[u8]) -> Result<Vec<NodeId>, DecodeError> {
    let mut reader = Reader::new("refill row", bytes);
    reader.version(VERSION)?;
    let unavailable = take_nodes(&mut reader)?;
    reader.end()?;
    Ok(unavailable)
}

/// The runners that recently got tasks of a code package, and so may have a warm instance.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Recent(Vec<Use>);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Use {
    /// A checksum of its name. A collision costs a cold start.
    runner: u32,
    revision: u32,
    until: Millis,
}

fn checksum(runner: &RunnerId) -> u32 {
    crc32c::crc32c(runner.as_str().as_bytes())
}

impl Recent {
    pub fn note(&mut self, runner: &RunnerId, revision: u32, now: Millis) {
        let runner = checksum(runner);
        self.0.retain(|it| it.runner != runner && now < it.until);
        if self.0.len() >= RECENT_MAX {
            self.0.remove(0);
        }
        self.0.push(Use { runner, revision, until: now.after(RECENT_AGE) });
    }

    pub fn has(&self, runner: &RunnerId, revision: u32, now: Millis) -> bool {
        let runner = checksum(runner);
        self.0.iter().any(|it| (it.runner, it.revision) == (runner, revision) && now < it.until)
    }

    pub fn put_field(&self, writer: &mut Writer, tag: u8) {
        writer.field(tag, (!self.0.is_empty()).then_some(()), |writer, ()| {
            writer.list(&self.0, |writer, it| {
                writer.var(it.runner.into());
                writer.var(it.revision.into());
                writer.var(it.until.0);
            });
        });
    }

    pub fn take_field(reader: &mut Reader<'_>, tag: u8) -> Result<Recent, DecodeError> {
        let found = reader.field(tag, |reader| {
            reader.list(|reader| {
                let (runner, revision) = (reader.var32()?, reader.var32()?);
                Ok(Use { runner, revision, until: Millis(reader.var()?) })
            })
        })?;
        match found {
            Some(uses) if uses.is_empty() => Err(reader.malformed()),
            uses => Ok(Recent(uses.unwrap_or_default())),
        }
    }
}
