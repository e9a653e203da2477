//! Invariants of streams.

use bessemer_model::TaskId;
use bessemer_model::work::stream::StreamChange;
use bessemer_seam::kv::Table;

use super::Rule;
use super::checker::Checker;
use super::projects::Projects;
use crate::fault::Fault;
use crate::stream::life::decode_deletion;
use crate::tables::prefixes::row;
use crate::tables::stream::{self, Chunk, StreamRow};
use crate::tables::task::{self, TaskRow};
use crate::tables::timer::Timer;
use crate::tables::{number_at, usage};

pub(super) fn count_task(checker: &mut Checker<'_>, id: TaskId, row: &TaskRow) {
    if let Some(bytes) = row.flow.stream_bytes {
        checker.count(&stream::key(row.stream_job(id)), &[("tries", 1), ("charged", bytes)]);
    }
}

pub(super) fn check(checker: &mut Checker<'_>, projects: &Projects) {
    checker.each(Table::Row, row::STREAM.bytes(), |checker, key, value| {
        let row = StreamRow::decode(value)?;
        checker.ensure(row.tries > 0, Rule::Streams, key, "has no try");
        checker.stored(key, &[("charged", row.charged_bytes)]);
        if projects.is_live(checker, row.project, Rule::Streams, key) {
            checker.count(&usage::key(row.project), &[("stream_bytes", row.active_bytes())]);
        }
        let writer = checker.row(&task::key(row.writer.0)).map(TaskRow::decode).transpose()?;
        let is_kept =
            writer.is_some_and(|it| it.ended_at.is_none() && it.flow.stream_bytes.is_some());
        checker.ensure(is_kept || !row.is_active, Rule::Streams, key, "has lost its writer");
        check_chunks(checker, key, &row)
    });
    checker.each(Table::Index, b"T", |checker, key, value| {
        if let Ok(timer @ Timer::Stream { number, .. }) = Timer::decode(key) {
            checker.require_timer(&timer);
            let (parent, from) = decode_deletion(value)?;
            let chunks = claim_chunks(checker, number, parent);
            let holds = chunks.first().is_none_or(|(first, _)| *first >= from);
            checker.ensure(holds, Rule::Streams, key, "has passed a chunk");
        }
        Ok(())
    });
}

fn check_chunks(checker: &mut Checker<'_>, key: &[u8], row: &StreamRow) -> Result<(), Fault> {
    let chunks = claim_chunks(checker, row.number, row.parent);
    let (mut valid_steps, mut has_loose_item) = (Vec::new(), false);
    let (mut newest, mut last_progress) = (0, 0);
    for (number, chunk) in chunks {
        newest = number;
        checker.count(key, &[("bytes", chunk.bytes())]);
        for change in &chunk.changes {
            match change {
                StreamChange::Item(item) if item.step.is_empty() => has_loose_item = true,
                StreamChange::Item(item) if !valid_steps.contains(&item.step) => {
                    valid_steps.push(item.step.clone());
                }
                StreamChange::Restart { keep_steps } => {
                    valid_steps.retain(|step| keep_steps.contains(step));
                    has_loose_item = false;
                }
                StreamChange::Progress { .. } => {
                    last_progress = number;
                    checker.count(key, &[("progress_bytes", chunk.bytes()), ("progress_count", 1)]);
                }
                StreamChange::Item(_) | StreamChange::Gap { .. } | StreamChange::End(_) => {}
            }
        }
    }
    checker.count(key, &[("newest", newest), ("last_progress", last_progress)]);
    let stored = [
        ("tries", row.tries),
        ("bytes", row.bytes),
        ("progress_bytes", row.progress_bytes),
        ("progress_count", row.progress_count.into()),
        ("newest", row.newest),
        ("last_progress", row.last_progress),
    ];
    checker.stored(key, &stored);
    let steps = checker.allow(Table::Row, &stream::steps_key(row.number));
    let steps = steps.map(stream::decode_steps).transpose()?.unwrap_or_default();
    checker.ensure(steps == valid_steps, Rule::Streams, key, "lists other steps than its items");
    let holds = row.needs_restart || !has_loose_item;
    checker.ensure(holds, Rule::Streams, key, "would not announce that items are replaced");
    Ok(())
}

fn claim_chunks(
    checker: &mut Checker<'_>,
    stream: u64,
    parent: Option<TaskId>,
) -> Vec<(u64, Chunk)> {
    let mut chunks = Vec::new();
    checker.each(Table::Body, &stream.to_be_bytes(), |checker, key, value| {
        let number = number_at(key, 8)?;
        checker.allow(Table::Body, key);
        if let Some(parent) = parent {
            checker.require(Rule::Streams, Table::Index, &stream::family_key(parent, number));
        }
        chunks.push((number, Chunk::decode(value)?));
        Ok(())
    });
    chunks
}
