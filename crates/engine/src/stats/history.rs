//! The rings behind the charts of projects and queues.
//!
//! The first change in a step stores the totals and the backlog from before that change. A step's
//! counts are then the difference to the next sample, or to the present totals, and a step without
//! a sample had no change. So an idle one costs nothing, and no timer is needed.

use std::collections::BTreeMap;

use bessemer_model::Millis;
use bessemer_model::stats::StatsRange;
use bessemer_seam::kv::{KvRead, Table};

use crate::fault::Fault;
use crate::paging::{Page, each};
use crate::state::State;
use crate::tables::stats::{Reading, Sample, Series, ring_prefix, sample_key};

const STEP_MS: u64 = StatsRange::Hour.step().0;

/// The step that the counters of a project or queue remember.
pub(super) fn step_of(now: Millis) -> u64 {
    now.0 / STEP_MS
}

/// Stores `start` for the steps that have begun since `last_step`.
pub(super) fn begin_step(
    state: &mut State,
    owner: u64,
    series: Series,
    last_step: u64,
    start: Reading,
) {
    for range in [StatsRange::Hour, StatsRange::Day] {
        let length = range.step().0;
        let (step, last) = (state.now().0 / length, last_step / (length / STEP_MS));
        // After a clock rewind, samples of the future would be read once their time comes again.
        for future in (step + 1..=last).take(range.step_count() as usize) {
            state.rows.delete(Table::Row, sample_key(owner, series, range, future));
        }
        if step != last {
            let key = sample_key(owner, series, range, step);
            state.rows.put(Table::Row, key, Sample { step, start }.encode());
        }
    }
}

/// For each step of the range up to that of `now`, oldest first: what was counted in it, and the
/// backlog at its end.
pub(crate) fn read_steps(
    view: &dyn KvRead,
    (owner, series): (u64, Series),
    range: StatsRange,
    now: Millis,
    present: Reading,
) -> Result<Vec<Reading>, Fault> {
    let (prefix, mut samples) = (ring_prefix(owner, series, range), Vec::new());
    each(view, Table::Row, &prefix, &Page::first(usize::MAX), &mut |_, value| {
        samples.push(Sample::decode(value));
    })?;
    let samples = samples.into_iter().collect::<Result<Vec<_>, _>>()?;
    let mut starts: BTreeMap<u64, Reading> =
        samples.into_iter().map(|sample| (sample.step, sample.start)).collect();
    // New counters are at step 0 already, so it never gets a sample.
    starts.entry(0).or_default();
    let (newest, mut end, mut steps) = (now.0 / range.step().0, present, Vec::new());
    for step in (0..=newest).rev().take(range.step_count() as usize) {
        let start = starts.get(&step).copied().unwrap_or(end);
        let totals = std::array::from_fn(|at| end.totals[at].saturating_sub(start.totals[at]));
        steps.push(Reading { totals, level: end.level });
        end = start;
    }
    steps.reverse();
    Ok(steps)
}
