//! Reads of a job's stream, and of the streams of its children.
//!
//! Invariants: events come in the order of their chunks' numbers; a cursor never passes an event
//! that its reader may see; a job's own `end` comes after all events that the view has.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::ops::ControlFlow;

use bessemer_model::limits::{STREAM_PAGE_BYTES, STREAM_PAGE_EVENTS};
use bessemer_model::work::stream::{StreamChange, StreamCursor, StreamEvent};
use bessemer_model::work::{End, TaskState};
use bessemer_model::{CodeName, Millis, ProjectId, TaskId};
use bessemer_seam::kv::{KvRead, Table};

use crate::fault::Fault;
use crate::queries::read_work::task_of;
use crate::tables::stream::{self as keys, Chunk, StreamRow};
use crate::tables::task::{self, TaskRow};
use crate::tables::{job, number_at, read};

/// The job of a task, as far as a reader of its stream needs it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StreamJob {
    /// Its first try.
    pub id: TaskId,
    pub code: CodeName,
    /// `None` while one of its tries is unfinished.
    end: Option<JobEnd>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct JobEnd {
    at: Millis,
    /// The try that ended last.
    task: TaskId,
    end: End,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StreamPage {
    pub events: Vec<StreamEvent>,
    /// Where the next page begins.
    pub next: StreamCursor,
    /// The view has nothing more after `next`.
    pub is_complete: bool,
    /// The job's `end` is the last of `events`, or the reader already had it.
    pub has_ended: bool,
}

/// Which children a read includes.
pub type SeesChild<'a> = &'a dyn Fn(&CodeName) -> bool;

/// `None` if the task is missing.
pub fn job(view: &dyn KvRead, project: &ProjectId, id: TaskId) -> Result<Option<StreamJob>, Fault> {
    let Some(row) = task_of(view, project, id)? else { return Ok(None) };
    let (first, end) = (row.stream_job(id), job_end(view, id, &row)?);
    Ok(Some(StreamJob { id: first, code: row.code_name, end }))
}

fn job_end(view: &dyn KvRead, id: TaskId, row: &TaskRow) -> Result<Option<JobEnd>, Fault> {
    let end_of = |task, row: &TaskRow| match (row.state, row.ended_at) {
        (TaskState::Ended(end), Some(at)) => Some(JobEnd { at, task, end }),
        _ => None,
    };
    let find = |id| read(view, Table::Row, &task::key(id), TaskRow::decode);
    let Some(mut last) = end_of(id, row) else { return Ok(None) };
    let tries = row.flow.job.map(|it| job::stored(view, it)).transpose()?.unwrap_or_default().tries;
    // The newest try is the likeliest to be unfinished.
    for other in tries.into_iter().rev().filter(|other| *other != id) {
        // The history also counts unique successors as tries. They have streams of their own.
        let found = find(other)?.filter(|it| it.stream_job(other) == row.stream_job(id));
        match found.map(|found| end_of(other, &found)) {
            Some(None) => return Ok(None),
            Some(Some(end)) if (end.at, end.task) > (last.at, last.task) => last = end,
            Some(Some(_)) | None => {}
        }
    }
    // Only `again` links the tries from before cluster version 6, until the upgrade has reached them.
    let mut again = find(last.task)?.and_then(|it| it.again);
    while let Some(next) = again
        && let Some(found) = find(next)?.filter(|it| it.stream_job(next) == row.stream_job(id))
    {
        let Some(end) = end_of(next, &found) else { return Ok(None) };
        (last, again) = (end, found.again);
    }
    Ok(Some(last))
}

/// The events after a cursor. With `children`, also those of the children that it accepts.
pub fn page(
    view: &dyn KvRead,
    job: &StreamJob,
    after: StreamCursor,
    children: Option<SeesChild<'_>>,
) -> Result<StreamPage, Fault> {
    let page = StreamPage { events: Vec::new(), next: after, is_complete: true, has_ended: false };
    if job.end.is_some_and(|end| Some(end.task) == after.ended) {
        return Ok(StreamPage { has_ended: true, ..page });
    }
    let own = keys::find(view, job.id)?;
    let (chunks, until) = chunks(view, (job.id, own.as_ref()), after.row, children.is_some())?;
    let mut page = StreamPage { is_complete: until.is_none(), ..page };
    let (mut streams, mut bytes) = (BTreeMap::from([(job.id, own)]), 0);
    for (number, owner) in chunks {
        if page.events.len() >= STREAM_PAGE_EVENTS || bytes >= STREAM_PAGE_BYTES {
            page.is_complete = false;
            break;
        }
        let stream = match streams.entry(owner) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => {
                let is_seen = |row: &StreamRow| children.is_some_and(|sees| sees(&row.code));
                new.insert(keys::find(view, owner)?.filter(is_seen))
            }
        };
        // The entries of a deleted child stay in the index until its timer has reached them.
        if let Some(stream) = stream
            && let Some(chunk) =
                read(view, Table::Body, &keys::chunk_key(stream.number, number), Chunk::decode)?
        {
            bytes += chunk.bytes();
            let skip = if number == after.row { after.index } else { 0 };
            page.events.extend(events(stream, owner != job.id, (number, chunk), skip));
        }
        page.next = StreamCursor { row: number + 1, index: 0, ended: None };
    }
    if let Some(JobEnd { at, task, end }) = job.end.filter(|_| page.is_complete) {
        (page.next.ended, page.has_ended) = (Some(task), true);
        page.events.push(StreamEvent {
            cursor: page.next,
            job: job.id,
            code: job.code.clone(),
            is_child: false,
            at,
            change: StreamChange::End(end),
        });
    }
    Ok(page)
}

/// The first chunks from the number `from` on, each with its job. If there are more, it also
/// returns the number of the first one that is left out.
fn chunks(
    view: &dyn KvRead,
    (job, own): (TaskId, Option<&StreamRow>),
    from: u64,
    has_children: bool,
) -> Result<(BTreeMap<u64, TaskId>, Option<u64>), Fault> {
    let mut ranges = Vec::new();
    if let Some(own) = own.filter(|own| own.newest >= from) {
        ranges.push((Table::Body, keys::chunk_key(own.number, from), keys::chunks_end(own.number)));
    }
    if has_children {
        ranges.push((Table::Index, keys::family_key(job, from), keys::family_end(job)));
    }
    let (mut chunks, mut until) = (BTreeMap::new(), None::<u64>);
    for (table, start, end) in ranges {
        let (mut found, mut bytes, mut is_cut) = (Vec::new(), 0, false);
        view.scan(table, &start, &end, &mut |key, value| {
            is_cut = found.len() >= STREAM_PAGE_EVENTS || bytes >= STREAM_PAGE_BYTES;
            let owner = if table == Table::Body { Ok(job.0) } else { number_at(value, 0) };
            found.push((number_at(key, start.len() - size_of::<u64>()), owner));
            bytes += value.len() as u64;
            if is_cut { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        })?;
        if let Some((number, _)) = found.pop_if(|_| is_cut) {
            until = until.into_iter().chain([number?]).min();
        }
        for (number, owner) in found {
            chunks.insert(number?, TaskId(owner?));
        }
    }
    chunks.retain(|number, _| until.is_none_or(|until| *number < until));
    Ok((chunks, until))
}

/// The events of a chunk, without the first `skip`.
fn events(
    stream: &StreamRow,
    is_child: bool,
    (number, Chunk { at, changes }): (u64, Chunk),
    skip: u32,
) -> impl Iterator<Item = StreamEvent> {
    let count = changes.len() as u32;
    // A manual retry may follow a stored end, so it must not end the read of the job itself.
    let is_shown = move |change: &StreamChange| is_child || !matches!(change, StreamChange::End(_));
    let changes = (1..).zip(changes).skip(skip as usize);
    changes.filter(move |(_, change)| is_shown(change)).map(move |(index, change)| {
        let (row, index) = if index == count { (number + 1, 0) } else { (number, index) };
        let cursor = StreamCursor { row, index, ended: None };
        StreamEvent { cursor, job: stream.job, code: stream.code.clone(), is_child, at, change }
    })
}
