//! The state as verbs see it: typed rows over the overlay, the caches, and the entry's context.
//!
//! Not here: what a verb does.
//! Invariants: caches (`ready`, `sorted`, `due`) agree with the rows at all times and never decide what is
//! written; a row read into an `OpenProject` or `OpenQueue` is saved before another copy is read.

pub(crate) mod budget;
pub mod core;
pub(crate) mod counts;
pub mod decoded;
pub mod digest;
mod gaps;
pub mod key;
mod memo;
pub mod overlay;
mod project_ids;
mod sorted;
pub mod window;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bessemer_model::limits::{DEAD_LETTER_MOVES_MAX, RESERVE_BYTES_MAX, RESERVE_COUNT_MAX};
use bessemer_model::work::task_group::TaskGroupId;
use bessemer_model::work::worker::FunctionId;
use bessemer_model::{
    AttemptId, ClusterVersion, Effect, GroupId, LaneSeq, MessageId, Metadata, Millis, NodeId,
    Position, ProjectId, QueueName, Rejection, StoreId,
};
use bessemer_seam::kv::{KvRead, Table};
use bessemer_seam::mutants::{self, Mutant};

use crate::apply::told::Effects;
use crate::fault::{DecodeError, Fault, Refusal};
use crate::queue::content;
use crate::queue::expiry::{self, OpenRun};
use crate::schedule::overlap::EndedRun;
use crate::state::budget::Budget;
use crate::state::core::Core;
use crate::state::decoded::{Row, Visibility};
use crate::state::key::Key;
use crate::state::memo::Memo;
use crate::state::overlay::Overlay;
use crate::state::project_ids::ProjectIds;
use crate::state::window::{ReadyWindows, WINDOW_READ, Window, Windows};
use crate::tables::code::RevisionRow;
use crate::tables::flow::{Entry, Sorted};
use crate::tables::lane::LaneRow;
use crate::tables::message::{self, MessageRow};
use crate::tables::prefixes::index;
use crate::tables::project::{self, ProjectRow};
use crate::tables::queue::{self, QueueRow, StoreOwner};
use crate::tables::timer::{self, Timer};
use crate::tables::{number_at, read};

/// Everything the verbs work on.
pub struct State {
    pub group: GroupId,
    pub rows: Overlay,
    pub core: Core,
    pub lanes: BTreeMap<NodeId, LaneRow>,
    /// Whether outcomes are for this node and carry bodies. Never decides what is written.
    pub bodies: Bodies,
    /// The node through which the current request came; `None` for the leader's own commands.
    pub proposer: Option<NodeId>,
    /// The attempt whose token sent the current request.
    pub attempt: Option<AttemptId>,
    /// The current request is a row of an outbox, which its sender may not have written.
    pub is_outbox_row: bool,
    /// That row, if the request describes it. Its writer is a task of the request's project.
    pub outbox: Option<bessemer_model::work::outbox::OutboxRow>,
    /// The current request came through the IronMQ API.
    pub is_ironmq: bool,
    /// The log time that the current entry's stamp asks for. Ahead of `now` while timers are behind.
    pub target: Millis,
    /// Begins anew with each request.
    pub allowance: Allowance,
    /// Reset for each request, and for each evaluation of alerts.
    pub budget: Budget,
    pub effects: Effects,
    /// Tasks of schedules that ended in the entry being applied.
    pub ended_runs: Vec<EndedRun>,
    /// Sealed task groups without a pending member. Empty between entries.
    pub due_groups: BTreeSet<TaskGroupId>,
    /// Queues whose alerts have not seen their size yet. Empty between requests.
    pub resized: BTreeSet<(ProjectId, QueueName)>,
    /// Functions, each with a key or else an empty one, that have not seen a change of their shared
    /// limit yet. Empty between requests.
    pub stale_limits: BTreeSet<(bessemer_model::CodeId, Box<str>)>,
    pub lines: crate::task::lines::Changes,
    /// By their bytes. Every task reads its revision several times.
    pub revisions: Memo<Arc<RevisionRow>>,
    /// By the function's name.
    pub function_ids: Memo<FunctionId>,
    project_ids: ProjectIds,
    ready: ReadyWindows,
    sorted: Windows<(StoreId, Sorted), Entry>,
    due: Window<Key>,
    /// What a rollback goes back to, next to the overlay's mark.
    saved: Option<(Core, Effects)>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Bodies {
    Wanted,
    Unwanted,
}

/// What the request being applied may still hand out and move. All reserves of a transaction draw
/// on one, so a small request never makes a large outcome, nor much work.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Allowance {
    pub messages: u32,
    /// Bytes of bodies.
    pub bytes: u64,
    /// Moves to a dead-letter queue.
    pub moves: u32,
}

impl Allowance {
    pub const FULL: Allowance = Allowance {
        messages: RESERVE_COUNT_MAX,
        bytes: RESERVE_BYTES_MAX,
        moves: DEAD_LETTER_MOVES_MAX,
    };
}

/// A project's row, on loan.
#[derive(Clone, Debug)]
pub struct OpenProject {
    pub id: ProjectId,
    pub row: Box<ProjectRow>,
}

/// A queue's row, on loan.
#[derive(Clone, Debug)]
pub struct OpenQueue {
    pub name: QueueName,
    /// Boxed, because it is large and a command moves it many times.
    pub row: Box<QueueRow>,
    /// The run of expiring messages that was changed last: written with the queue.
    pub run: Option<OpenRun>,
}

/// A queue with its project, on loan.
#[derive(Clone, Debug)]
pub struct Place {
    pub project: OpenProject,
    pub queue: OpenQueue,
}

impl State {
    pub fn new(
        group: GroupId,
        rows: Overlay,
        core: Core,
        lanes: BTreeMap<NodeId, LaneRow>,
    ) -> State {
        State {
            group,
            rows,
            core,
            lanes,
            bodies: Bodies::Unwanted,
            proposer: None,
            attempt: None,
            is_outbox_row: false,
            outbox: None,
            is_ironmq: false,
            target: core.log_time,
            allowance: Allowance::FULL,
            budget: Budget::default(),
            effects: Effects::default(),
            ended_runs: Vec::new(),
            due_groups: BTreeSet::new(),
            resized: BTreeSet::new(),
            stale_limits: BTreeSet::new(),
            lines: Default::default(),
            revisions: Memo::default(),
            function_ids: Memo::default(),
            project_ids: ProjectIds::default(),
            ready: ReadyWindows::default(),
            sorted: Windows::default(),
            due: timers_from(core.log_time),
            saved: None,
        }
    }

    /// Log time of the entry being applied.
    pub fn now(&self) -> Millis {
        self.core.log_time
    }

    /// Whether the rules and fields of `version` apply.
    pub fn is_at_least(&self, version: ClusterVersion) -> bool {
        self.core.cluster.version >= version
    }

    /// Forgets all caches; they fill again as needed.
    pub fn clear_caches(&mut self) {
        self.ready.clear();
        self.sorted.clear();
        self.due = timers_from(self.now());
    }

    // Transactions.

    pub fn mark(&mut self) {
        self.rows.mark();
        self.ready.mark();
        self.sorted.mark();
        self.saved = Some((self.core, std::mem::take(&mut self.effects)));
    }

    pub fn keep(&mut self) {
        self.rows.keep();
        self.ready.keep();
        self.sorted.keep();
        let (_, mut effects) = self.saved.take().expect("a mark is set");
        effects.append(std::mem::take(&mut self.effects));
        self.effects = effects;
    }

    pub fn rollback(&mut self) {
        self.rows.rollback();
        self.ready.rollback();
        self.sorted.rollback();
        let (core, effects) = self.saved.take().expect("a mark is set");
        self.core = core;
        self.effects = effects;
        self.due = timers_from(self.now());
    }

    // Decoded rows.

    /// Writes a row of `Table::Row`. From cluster version 5, the row stays decoded until the entry
    /// ends, and every read sees it. The hash chain of earlier versions covers each write of it.
    pub fn save_row(&mut self, key: impl AsRef<[u8]>, row: impl Row) {
        match self.visibility() {
            Visibility::All => self.rows.save(key.as_ref(), row, Visibility::All),
            Visibility::Typed => self.rows.put(Table::Row, key, row.to_bytes()),
        }
    }

    /// Changes a row of `Table::Row` as a read and `save_row` would, but without a copy if it is
    /// decoded already. Returns `None` if the row is missing.
    pub fn update_row<R: Row + Clone, T>(
        &mut self,
        key: &[u8],
        decode: fn(&[u8]) -> Result<R, DecodeError>,
        change: impl FnOnce(&mut R) -> T,
    ) -> Result<Option<T>, Fault> {
        if let Some(row) = self.rows.saved_mut(key) {
            return Ok(Some(change(row)));
        }
        let Some(mut row) = read(&self.rows, Table::Row, key, decode)? else { return Ok(None) };
        let outcome = change(&mut row);
        self.save_row(key, row);
        Ok(Some(outcome))
    }

    fn visibility(&self) -> Visibility {
        if self.is_at_least(ClusterVersion::V5) { Visibility::All } else { Visibility::Typed }
    }

    /// Encodes the rows that were saved. Call it at the end of an entry. Up to cluster version 4,
    /// also call it before projects or queues are read as bytes.
    pub fn finish(&mut self) {
        self.rows.encode_rows();
    }

    /// Reads a project or a queue, which every cluster version keeps decoded.
    fn find_saved<R: Row + Clone>(
        &self,
        key: &[u8],
        decode: fn(&[u8]) -> Result<R, DecodeError>,
    ) -> Result<Option<Box<R>>, Fault> {
        match self.rows.saved::<R>(key) {
            Some(row) => Ok(Some(Box::new(row.clone()))),
            None => read(&self.rows, Table::Row, key, |bytes| decode(bytes).map(Box::new)),
        }
    }

    // Projects and queues.

    pub fn find_project(&self, id: &ProjectId) -> Result<Option<OpenProject>, Fault> {
        let row = self.find_saved(&project::key(id), ProjectRow::decode)?;
        Ok(row.map(|row| OpenProject { id: id.clone(), row }))
    }

    /// The project, or `ProjectMissing`.
    pub fn project(&self, id: &ProjectId) -> Result<OpenProject, Refusal> {
        match self.find_project(id)? {
            Some(project) => Ok(project),
            None => Err(Rejection::ProjectMissing { project: id.clone() }.into()),
        }
    }

    pub fn save_project(&mut self, project: &OpenProject) {
        self.rows.save(&project::key(&project.id), (*project.row).clone(), self.visibility());
    }

    /// Deletes the row of a project, which leaves the rows of its queues behind.
    pub fn delete_project(&mut self, project: &OpenProject) {
        self.finish();
        self.rows.delete(Table::Row, project::key(&project.id));
    }

    pub fn find_queue(
        &self,
        project: &OpenProject,
        name: &QueueName,
    ) -> Result<Option<OpenQueue>, Fault> {
        let row = self.find_saved(&queue::key(project.row.number, name), QueueRow::decode)?;
        Ok(row.map(|row| OpenQueue { name: name.clone(), row, run: None }))
    }

    /// The queue of a project that is there, or `QueueMissing`.
    pub fn queue(&self, project: OpenProject, name: &QueueName) -> Result<Place, Refusal> {
        match self.find_queue(&project, name)? {
            Some(queue) => Ok(Place { project, queue }),
            None => Err(Rejection::QueueMissing { queue: name.clone() }.into()),
        }
    }

    pub fn save_queue(&mut self, project: &OpenProject, queue: &mut OpenQueue) {
        expiry::close(self, queue);
        let row = &queue.row;
        let unavailable = row.reserved + row.delayed + row.flow.buried.count;
        assert!(unavailable <= row.size, "size counts reserved, delayed and buried");
        assert!(row.size <= row.total, "what is there once came in");
        if !row.settings.alerts.is_empty() && row.size != row.alerted_size {
            self.resized.insert((project.id.clone(), queue.name.clone()));
        }
        let key = queue::key(project.row.number, &queue.name);
        self.rows.save(&key, (**row).clone(), self.visibility());
    }

    /// Deletes the row of a queue.
    pub fn delete_queue(&mut self, project: &OpenProject, name: &QueueName) {
        self.rows.delete_saved(queue::key(project.row.number, name));
    }

    pub fn save(&mut self, place: &mut Place) {
        self.save_queue(&place.project, &mut place.queue);
        self.save_project(&place.project);
    }

    /// The live queue whose store this is; `None` when the store has ended.
    pub fn place_of(&self, store: StoreId) -> Result<Option<Place>, Fault> {
        let key = queue::store_key(store);
        let Some(owner) = read(&self.rows, Table::Row, &key, StoreOwner::decode)? else {
            return Ok(None);
        };
        let project = match self.find_project(&owner.project)? {
            Some(project) if project.row.number == owner.number => project,
            // The project has ended; its queues follow with the next sweeps.
            Some(_) | None => return Ok(None),
        };
        match self.find_queue(&project, &owner.queue)? {
            Some(queue) if queue.row.store == store => Ok(Some(Place { project, queue })),
            Some(_) | None => Err(Fault::corrupt("a live store has no queue", key)),
        }
    }

    // Messages.

    pub fn message(&self, store: StoreId, position: Position) -> Result<MessageRow, Fault> {
        let key = message::key(store, position);
        read(&self.rows, Table::Row, &key, MessageRow::decode)?
            .ok_or_else(|| Fault::corrupt("an index names a missing message", key))
    }

    /// Where the message stands in the store, if it is there.
    pub fn find_message(
        &self,
        store: StoreId,
        id: MessageId,
    ) -> Result<Option<(Position, MessageRow)>, Fault> {
        find_message(&self.rows, store, id)
    }

    /// `find_message` for one that the present command has just seen.
    pub fn known_message(
        &self,
        store: StoreId,
        id: MessageId,
    ) -> Result<(Position, MessageRow), Fault> {
        let found = self.find_message(store, id)?;
        found.ok_or_else(|| Fault::corrupt("a reserved message is missing", id.0.to_be_bytes()))
    }

    pub fn save_message(&mut self, store: StoreId, position: Position, row: &MessageRow) {
        self.rows.put(Table::Row, message::key(store, position), row.encode());
    }

    /// The body and the metadata, where outcomes carry them.
    pub fn wanted_content(&self, row: &MessageRow) -> Result<(Option<Vec<u8>>, Metadata), Fault> {
        Ok(match self.bodies {
            Bodies::Wanted => {
                (Some(body(&self.rows, row.id)?), content::metadata(&self.rows, row)?)
            }
            Bodies::Unwanted => Default::default(),
        })
    }

    // The ready index of the default priority. `queue/placement.rs` merges it with the others.

    /// Puts a message into the ready index and tells whoever waits.
    pub fn put_ready(&mut self, project: &ProjectId, queue: &mut OpenQueue, position: Position) {
        self.insert_ready(queue.row.store, position);
        if !mutants::on(Mutant::ReadyFromTooHigh) {
            queue.row.ready_from = queue.row.ready_from.min(position);
        }
        self.tell_ready(project, queue);
    }

    /// Adds a position to the ready index of a store or of a push channel.
    pub fn insert_ready(&mut self, store: StoreId, position: Position) {
        self.rows.insert(Table::Index, message::ready_key(store, position), Vec::new());
        self.ready.with(store, |window| window.put(position));
        self.ready.shrink(store);
    }

    pub fn tell_ready(&mut self, project: &ProjectId, queue: &OpenQueue) {
        if queue.row.is_paused() {
            return; // The end of the pause announces it.
        }
        if queue.row.settings.push.is_some() {
            let (project, queue) = (project.clone(), queue.name.clone());
            return self.effects.add(Effect::PushReady { project, queue });
        }
        if queue.row.settings.worker.is_some() {
            self.effects.add(Effect::TasksWaiting);
        }
        self.effects.add_ready(project, &queue.name, queue.row.store);
    }

    pub fn remove_ready(&mut self, store: StoreId, position: Position) {
        self.rows.delete(Table::Index, message::ready_key(store, position));
        self.ready.with(store, |window| window.remove(&position));
    }

    /// Whether the front of the store's ready index is cached.
    pub fn has_window(&self, store: StoreId) -> bool {
        self.ready.has(store)
    }

    /// Position of the oldest ready message with the default priority.
    pub fn first_ready(&mut self, queue: &OpenQueue) -> Result<Option<Position>, Fault> {
        self.first_of(queue.row.store, queue.row.ready_from)
    }

    /// The first position in the queue's ready index from `from` on.
    pub fn next_ready(
        &mut self,
        queue: &OpenQueue,
        from: Position,
    ) -> Result<Option<Position>, Fault> {
        // Fills the window, which spares a scan over the messages that have left.
        self.first_ready(queue)?;
        let store = queue.row.store;
        let from = match self.ready.open(store, queue.row.ready_from).first_from(&from) {
            Ok(next) => return Ok(next),
            Err(from) => message::ready_key(store, from),
        };
        let next = self.rows.list(
            Table::Index,
            &from,
            &message::store_end(index::READY_MESSAGE, store),
            1,
        )?;
        next.first().map(|(key, _)| number_at(key, 9).map(Position)).transpose()
    }

    /// The first position in a ready index that has none before `ready_from`.
    pub fn first_of(
        &mut self,
        store: StoreId,
        ready_from: Position,
    ) -> Result<Option<Position>, Fault> {
        loop {
            let horizon = match self.ready.open(store, ready_from).first() {
                Ok(first) => return Ok(first.copied()),
                Err(horizon) => *horizon,
            };
            let from = message::ready_key(store, horizon);
            let to = message::store_end(index::READY_MESSAGE, store);
            let pairs = self.rows.list(Table::Index, &from, &to, WINDOW_READ)?;
            let positions = pairs
                .iter()
                .map(|(key, _)| number_at(key, 9).map(Position))
                .collect::<Result<Vec<_>, _>>()?;
            let next = match positions.last() {
                Some(last) if positions.len() == WINDOW_READ => Some(Position(last.0 + 1)),
                Some(_) | None => None,
            };
            self.ready.with(store, |window| window.extend(positions, next));
            self.ready.shrink(store);
        }
    }

    pub fn forget_store(&mut self, store: StoreId) {
        self.ready.forget(store);
        for index in Sorted::ALL {
            self.sorted.forget((store, index));
        }
    }

    // Timers.

    /// Changes the value of a timer that is there.
    pub fn put_timer(&mut self, timer: &Timer, value: Vec<u8>) {
        assert!(timer.due() >= self.now(), "log time never passes a timer");
        self.rows.put(Table::Index, timer.key(), value);
    }

    /// Puts a timer that is not there now.
    pub fn insert_timer(&mut self, timer: &Timer, value: Vec<u8>) {
        assert!(timer.due() > self.now(), "a new timer is due later");
        let key = timer.key();
        self.due.put(Key::new(&key));
        self.rows.insert(Table::Index, key, value);
    }

    pub fn remove_timer(&mut self, timer: &Timer) {
        let key = timer.key();
        self.due.remove(&Key::new(&key));
        self.rows.delete(Table::Index, key);
    }

    /// Moves, creates or removes the timer whose deadline a row keeps in `stored`.
    pub fn move_timer(
        &mut self,
        stored: &mut Option<Millis>,
        due: Option<Millis>,
        timer: impl Fn(Millis) -> Timer,
    ) {
        if *stored == due {
            return;
        }
        if let Some(old) = std::mem::replace(stored, due) {
            self.remove_timer(&timer(old));
        }
        if let Some(due) = due {
            self.insert_timer(&timer(due), Vec::new());
        }
    }

    /// The timer that is due first.
    pub fn first_timer(&mut self) -> Result<Option<Timer>, Fault> {
        loop {
            let horizon = match self.due.first() {
                Ok(None) => return Ok(None),
                Ok(Some(key)) => return Ok(Some(Timer::decode(key.bytes())?)),
                Err(horizon) => horizon.clone(),
            };
            let pairs =
                self.rows.list(Table::Index, horizon.bytes(), &timer::end(), WINDOW_READ)?;
            let next = match pairs.last() {
                Some((last, _)) if pairs.len() == WINDOW_READ => {
                    Some(Key::new(&[last, &[0][..]].concat()))
                }
                Some(_) | None => None,
            };
            self.due.extend(pairs.iter().map(|(key, _)| Key::new(key)), next);
        }
    }

    // Lanes.

    pub fn save_lane(&mut self, lane: LaneSeq) {
        let row = LaneRow { boot: lane.boot, last: lane.seq };
        self.lanes.insert(lane.node, row);
        self.rows.put(Table::Row, crate::tables::lane::key(lane.node), row.encode());
    }
}

/// An empty window over the timers, none of which is due before `now`.
fn timers_from(now: Millis) -> Window<Key> {
    Window::new(Key::new(&timer::from(now)))
}

/// Where a message stands in a store: at its id's sequence unless it was moved there.
pub(crate) fn find_message(
    rows: &dyn KvRead,
    store: StoreId,
    id: MessageId,
) -> Result<Option<(Position, MessageRow)>, Fault> {
    let Some(sequence) = id.sequence() else { return Ok(None) };
    let posted = Position(sequence);
    let key = message::key(store, posted);
    if let Some(row) = read(rows, Table::Row, &key, MessageRow::decode)?
        && row.id == id
    {
        return Ok(Some((posted, row)));
    }
    let key = message::moved_key(store, id);
    let Some(bytes) = rows.get(Table::Row, &key)? else { return Ok(None) };
    let moved = Position(number_at(&bytes, 0)?);
    match read(rows, Table::Row, &message::key(store, moved), MessageRow::decode)? {
        Some(row) if row.id == id => Ok(Some((moved, row))),
        Some(_) | None => Err(Fault::corrupt("a moved message is not where it was moved", key)),
    }
}

/// The body of a message that is there.
pub(crate) fn body(rows: &dyn KvRead, id: MessageId) -> Result<Vec<u8>, Fault> {
    let key = message::body_key(id);
    rows.get(Table::Body, &key)?.ok_or_else(|| Fault::corrupt("a message has no body", key))
}
