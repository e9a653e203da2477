//! openraft's state machine on the engine.
//!
//! Not here: what an entry does (engine), when it is written to the map (`book.rs`), when snapshots
//! are taken (`snapshot.rs`).
//! Invariants: outcomes and effects are told once their entry is applied, in order; any fault stops
//! the replica; one worker does all this.

use std::error::Error;
use std::io;
use std::sync::Arc;

use bessemer_engine::{Engine, PartTold};
use bessemer_model::Effect;
use bessemer_seam::cpu::Step;
use bessemer_seam::state_store::StateStore;
use futures_util::{Stream, StreamExt};
use openraft::storage::{ApplyResponder, EntryResponder, RaftStateMachine};
use openraft::{AsyncRuntime, EntryPayload, OptionalSend, RaftSnapshotBuilder};

use crate::applied::book::{Book, ROW_NODES_SEEN, ROW_PEERS, ROW_SNAPSHOTS};
use crate::applied::progress::Applied;
use crate::applied::staged::StagedKv;
use crate::event::lock;
use crate::fatal::whole;
use crate::net::origin::{Origin, ROW_ORIGIN};
use crate::net::peers::{ROW_ADMITTED, ROW_DIVERGED};
use crate::proposals::rate_limits;
use crate::raft::codec::log_index;
use crate::raft::types::{Entry, LogId, Snapshot, SnapshotMeta, StoredMembership, Types};
use crate::shared::Shared;
use crate::snapshots::snapshot::{Current, SnapshotData, label_of, put_records, records_with};
use crate::world::{FrozenOf, World};

/// Callers wait for the outcomes of at most this much of the log.
const TELL_BYTES_MAX: usize = 1 << 20;
const TELL_ENTRIES_MAX: usize = 256;

type SnapshotOf<W> = Snapshot<SnapshotData<W>>;

pub struct StateMachine<W: World> {
    shared: Arc<Shared<W>>,
    /// What was applied and is not told yet.
    told: Vec<PartTold>,
    effects: Vec<Effect>,
    entries: usize,
    bytes: usize,
    replacing: Replacing,
}

/// Held from before the current snapshot is replaced in the store until that is known in `Retention`, and by a builder
/// while it makes its own known.
type Replacing = Arc<futures_util::lock::Mutex<()>>;

impl<W: World> StateMachine<W> {
    /// Takes over what the state says.
    pub(crate) fn open(shared: Arc<Shared<W>>) -> io::Result<Self> {
        let (told, effects, replacing) = Default::default();
        let machine = StateMachine { shared, told, effects, entries: 0, bytes: 0, replacing };
        machine.reload()?;
        Ok(machine)
    }

    fn reload(&self) -> io::Result<()> {
        let peers = &self.shared.peers;
        let has_state = lock(&self.shared.book).applied().0 > 0;
        if has_state || self.shared.group_log.state().last.is_some() {
            peers.lineage.settle(Origin::of_row(self.meta(ROW_ORIGIN)?.as_deref())?)?;
        }
        if let Some(bytes) = self.meta(ROW_PEERS)? {
            peers.load(&bytes)?;
        }
        if let Some(bytes) = self.meta(ROW_DIVERGED)? {
            peers.load_diverged(&bytes, self.shared.options.data);
        }
        if let Some(bytes) = self.meta(ROW_ADMITTED)? {
            peers.load_admitted(&bytes, self.shared.options.data)?;
        }
        if let Some(bytes) = self.meta(ROW_NODES_SEEN)? {
            peers.load_nodes_seen(&bytes)?;
        }
        let book = lock(&self.shared.book);
        let loaded = book.engine().rows().and_then(|rows| rate_limits::load(&self.shared, rows));
        drop(book);
        loaded.map_err(io::Error::other)?;
        self.publish();
        Ok(())
    }

    fn meta(&self, key: &str) -> io::Result<Option<Vec<u8>>> {
        lock(&self.shared.book).engine().meta(key).map_err(io::Error::other)
    }

    /// Reports an error that stops the replica.
    fn fatal(&self, what: &str, error: impl Error) -> io::Error {
        let text = format!("{what}: {}", whole(&error));
        self.shared.fatal.report(&text);
        io::Error::other(text)
    }

    fn publish(&self) {
        let book = lock(&self.shared.book);
        let (engine, applied) = (book.engine(), book.engine().applied());
        let applied = Applied {
            index: applied.index,
            id: book.last_applied(),
            chain: applied.chain,
            log_time: applied.log_time,
            next_due: engine.next_due(),
            garbage_left: engine.garbage_left(),
            initialized: engine.initialized(),
            cluster: applied.cluster,
        };
        drop(book);
        self.shared.steering.set_rewound(applied.cluster.rewound);
        self.shared.progress.set(applied);
    }

    fn apply_one(&mut self, entry: Entry) -> io::Result<()> {
        let _step = Step::Apply.begin();
        let index = log_index(entry.log_id.index);
        let mut book = lock(&self.shared.book);
        let applied = book.apply(&entry).and_then(|told| {
            let effects = told.as_ref().map_or(&[][..], |told| &told.effects);
            self.shared.expiries.record(effects, self.shared.runtime.elapsed());
            rate_limits::follow(&self.shared, book.engine().rows()?, effects).map(|()| told)
        });
        drop(book);
        let told = applied.map_err(|fault| self.fatal("applying an entry", fault))?;
        self.shared.commits.applied(index, told.as_ref());
        if let (EntryPayload::Normal(data), Some(told)) = (&entry.payload, told) {
            self.bytes += data.batch().len();
            self.shared.world.applied(self.shared.options.group, index, data.batch(), &told);
            self.told.extend(told.parts);
            self.effects.extend(told.effects);
        }
        self.entries += 1;
        Ok(())
    }

    /// Tells everyone what was applied, and has it written when that is due.
    async fn tell(&mut self) -> io::Result<()> {
        if lock(&self.shared.book).is_due() {
            let mut book =
                self.shared.book_when(|book| book.may_stage() || !book.must_write()).await?;
            if book.may_stage() && book.is_due() {
                self.shared.start_write(&mut book, &[])?;
            }
        }
        let _step = Step::Apply.begin();
        let applied = lock(&self.shared.book).applied();
        self.shared.retention.applied(applied, self.bytes as u64);
        self.entries = 0;
        self.bytes = 0;
        self.publish();
        self.shared.proposer.told(std::mem::take(&mut self.told), self.shared.runtime.elapsed());
        self.shared.effects.publish(&self.effects);
        self.effects.clear();
        Ok(())
    }

    /// Keeps the map as it is, for a snapshot. Runs on the worker, so between two entries.
    async fn freeze(&mut self) -> io::Result<SnapshotBuilder<W>> {
        let meta = lock(&self.shared.book).meta();
        let label = label_of(meta.last_log_id.as_ref());
        // Written first: a checkpoint that exists always holds the record that explains it.
        let records = records_with(self.meta(ROW_SNAPSHOTS)?.as_deref(), &label, &meta)?;
        let mut book = self.shared.book_when(Book::may_stage).await?;
        self.shared.start_write(&mut book, &[(ROW_SNAPSHOTS, put_records(&records))])?;
        book.is_frozen = true;
        drop(book);
        self.shared.retention.covered();
        let (shared, replacing) = (self.shared.clone(), self.replacing.clone());
        Ok(SnapshotBuilder { frost: Some(Frost(shared.clone())), shared, replacing, meta, label })
    }

    async fn replace(&mut self, data: SnapshotData<W>) -> io::Result<()> {
        // Only this worker freezes it.
        drop(self.shared.book_when(Book::may_stage).await?);
        let _replacing = self.replacing.lock().await;
        let shared = self.shared.clone();
        let installed = W::Rt::spawn_blocking(move || {
            let Shared { options, state, peers, kv, .. } = &*shared;
            let staging = match data {
                SnapshotData::Received { staging } => staging,
                SnapshotData::Held(current) => current.restage(&**state)?,
            };
            let open = |kv| {
                #[cfg(feature = "mutants")]
                if bessemer_seam::mutants::on(
                    bessemer_seam::mutants::Mutant::SnapshotWithoutKeyedOutcomes,
                ) {
                    bessemer_engine::forget_keyed_outcomes(&kv)?;
                }
                let engine =
                    Engine::open(StagedKv::new(kv), options.group, options.node, options.boot);
                Book::<W>::open(engine.map_err(io::Error::other)?)
            };
            let (book, old_kv) = peers.install(&**state, staging, kv, options.data, open)?;
            Ok::<_, io::Error>((book, old_kv, state.latest()?))
        })
        .await?;
        let (book, old_kv, latest) = installed?;
        let old_book = std::mem::replace(&mut *lock(&self.shared.book), book);
        self.reload()?;
        // Closing a large map takes its time.
        W::Rt::spawn_blocking(move || drop((old_book, old_kv))).await?;
        let records = self.meta(ROW_SNAPSHOTS)?;
        self.shared.retention.covered();
        self.shared.retention.set_current(Current::find(latest, records.as_deref())?).await
    }
}

impl<W: World> RaftStateMachine<Types<W::Rt>> for StateMachine<W> {
    type SnapshotData = SnapshotData<W>;
    type SnapshotBuilder = SnapshotBuilder<W>;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        let SnapshotMeta { last_log_id, last_membership } = lock(&self.shared.book).meta();
        Ok((last_log_id, last_membership))
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<Types<W::Rt>>>> + Unpin + OptionalSend,
    {
        let mut responders: Vec<ApplyResponder<Types<W::Rt>>> = Vec::new();
        while let Some(item) = entries.next().await {
            let (entry, responder) = item?;
            self.apply_one(entry)?;
            responders.extend(responder);
            if self.bytes >= TELL_BYTES_MAX || self.entries >= TELL_ENTRIES_MAX {
                self.tell().await?;
                responders.drain(..).for_each(|responder| responder.send(()));
                // This may be the node's only thread, and the whole log may be due.
                W::after_others().await;
            }
        }
        if self.entries > 0 {
            self.tell().await?;
        }
        responders.into_iter().for_each(|responder| responder.send(()));
        Ok(())
    }

    async fn try_create_snapshot_builder(&mut self, force: bool) -> Option<SnapshotBuilder<W>> {
        if lock(&self.shared.book).meta().last_log_id.is_none() && !force {
            return None;
        }
        // The error has stopped the replica already.
        self.freeze().await.ok()
    }

    async fn get_snapshot_builder(&mut self) -> SnapshotBuilder<W> {
        let builder = self.freeze().await;
        builder.expect("this openraft only calls try_create_snapshot_builder")
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        data: SnapshotData<W>,
    ) -> io::Result<()> {
        if let Err(error) = self.replace(data).await {
            return Err(self.fatal("installing a snapshot", error));
        }
        let (held, lane) = {
            let book = lock(&self.shared.book);
            (book.meta().last_log_id, book.engine().lane(self.shared.options.node))
        };
        if held != meta.last_log_id {
            let other = io::Error::other("the snapshot's state does not match its metadata");
            return Err(self.fatal("installing a snapshot", other));
        }
        self.shared.proposer.skipped_to(lane);
        self.shared.effects.skipped();
        self.shared.retention.installed();
        tracing::info!(index = %self.shared.progress.get().index, "installed a snapshot");
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<SnapshotOf<W>>> {
        let current = self.shared.retention.current();
        Ok(current.map(|current| SnapshotOf::<W> {
            meta: current.meta.clone(),
            snapshot: SnapshotData::Held(current),
        }))
    }
}

/// The map on its way to becoming the current snapshot. Entries are applied meanwhile.
pub struct SnapshotBuilder<W: World> {
    shared: Arc<Shared<W>>,
    replacing: Replacing,
    meta: SnapshotMeta,
    label: String,
    /// Taken by the one call there is.
    frost: Option<Frost<W>>,
}

/// While it lives the book is frozen: what is applied stays in memory, and whoever needs it in the map waits.
struct Frost<W: World>(Arc<Shared<W>>);

impl<W: World> Frost<W> {
    /// Blocks for a flush.
    fn freeze(self, label: &str) -> io::Result<FrozenOf<W>> {
        let kv = lock(&self.0.kv).clone();
        self.0.state.freeze(&kv, label)
    }
}

impl<W: World> Drop for Frost<W> {
    fn drop(&mut self) {
        lock(&self.0.book).is_frozen = false;
        self.0.writable.notify();
    }
}

impl<W: World> SnapshotBuilder<W> {
    async fn seal(&mut self) -> io::Result<Current<W>> {
        let shared = &self.shared;
        let frost =
            self.frost.take().ok_or_else(|| io::Error::other("the snapshot was already built"))?;
        drop(shared.book_when(|book| !book.is_writing()).await?);
        let (state, label) = (shared.state.clone(), self.label.clone());
        let frozen = W::Rt::spawn_blocking(move || frost.freeze(&label)).await??;
        let sealed = W::Rt::spawn_blocking(move || state.seal(frozen)).await??;
        let _replacing = self.replacing.lock().await;
        let (meta, label) = (self.meta.clone(), self.label.clone());
        let made = sealed.map(|checkpoint| Current { meta, label, checkpoint });
        let current = match (made, shared.retention.current()) {
            // The leader's snapshot was installed meanwhile, before the seal or after it.
            (None, Some(newer)) => return Ok(newer),
            (Some(made), Some(newer)) if newer.index() > made.index() => return Ok(newer),
            (made, _) => made.ok_or_else(|| io::Error::other("no snapshot"))?,
        };
        shared.retention.set_current(Some(current.clone())).await?;
        Ok(current)
    }
}

impl<W: World> RaftSnapshotBuilder<Types<W::Rt>> for SnapshotBuilder<W> {
    type SnapshotData = SnapshotData<W>;

    async fn build_snapshot(&mut self) -> io::Result<SnapshotOf<W>> {
        let current = self.seal().await.inspect_err(|error| {
            self.shared.fatal.report(format_args!("taking a snapshot: {error}"));
        })?;
        Ok(SnapshotOf::<W> { meta: current.meta.clone(), snapshot: SnapshotData::Held(current) })
    }
}
