//! The fields of runners' and code packages' rows by which tasks are assigned ahead. Format 6 added
//! them. Unused, they write nothing.

use std::collections::BTreeSet;

use bessemer_model::Millis;

use crate::codec::bytes::{Reader, Writer};
use crate::fault::DecodeError;

/// A worker is given about this much work ahead, and a function whose tasks take longer gets none.
/// It is half of `AHEAD_WAIT_MAX`, so that the usual variation causes no return.
const AHEAD_US: u32 = 10_000;
/// What a worker's tasks are assumed to take until about 25 have shown otherwise.
const UNKNOWN_US: u32 = 4 * AHEAD_US;
/// A longer run counts as this long, so that about 30 short ones outweigh it.
const RUN_MAX: Millis = Millis::from_secs(1);
/// The newest run has this part in the mean.
const WEIGHT: u32 = 16;

/// The moving mean of the run times of a function or a worker, in microseconds; 0 before the first.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct RunTime(pub u32);

impl RunTime {
    /// A function that has not run yet is assumed to be like the other tasks of its worker.
    pub fn or(self, of_worker: RunTime) -> RunTime {
        if self.0 == 0 { of_worker } else { self }
    }

    pub fn note(&mut self, run: Millis) {
        let RunTime(mean) = self.or(RunTime(UNKNOWN_US));
        self.0 = mean - mean / WEIGHT + run.min(RUN_MAX).0 as u32 * 1_000 / WEIGHT;
    }

    /// How many such tasks may wait for each place: 0 to about 10.
    pub fn depth(self) -> u32 {
        if (1..=AHEAD_US).contains(&self.0) { AHEAD_US.div_ceil(self.0.max(1_000)) } else { 0 }
    }
}

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Lookahead {
    /// The newest `Ahead::number`.
    pub count: u64,
    /// Of all its tasks. A task that is assigned ahead waits for those, whatever its own function.
    pub run_time: RunTime,
    /// The lanes that have returned a task, and have not had a free place since.
    pub stalled: BTreeSet<Option<u32>>,
}

impl Lookahead {
    pub fn put_field(&self, writer: &mut Writer, tag: u8) {
        writer.field(tag, (*self != Lookahead::default()).then_some(()), |writer, ()| {
            writer.var(self.count);
            writer.var(self.run_time.0.into());
            writer.list(&Vec::from_iter(&self.stalled), |writer, lane| {
                writer.option_var(lane.map(u64::from));
            });
        });
    }

    pub fn take_field(reader: &mut Reader<'_>, tag: u8) -> Result<Lookahead, DecodeError> {
        let found = reader.field(tag, |reader| {
            let (count, run_time) = (reader.var()?, RunTime(reader.var32()?));
            let lanes = reader.list(Reader::option_var32)?;
            let is_sorted = lanes.is_sorted_by(|a, b| a < b);
            let found = Lookahead { count, run_time, stalled: lanes.into_iter().collect() };
            let is_canonical = is_sorted && found != Lookahead::default();
            if is_canonical { Ok(found) } else { Err(reader.malformed()) }
        })?;
        Ok(found.unwrap_or_default())
    }
}
