//! State, checkpoints and stagings in memory; they survive a stop, and a power cut as of the last
//! flush.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Condvar, Mutex};
use std::time::Duration;

use bessemer_seam::kv::{EachPair, Kv, KvRead, Table, WriteBatch};
use bessemer_seam::kv_memory::MemoryKv;
use bessemer_seam::state_store::{Checkpoint, Prepare, SnapshotFile, Staging, StateStore};

const HELD_MAX: Duration = Duration::from_secs(60);

type Files = BTreeMap<String, Vec<u8>>;
type OnChunk = Box<dyn FnMut(u64) + Send>;

#[derive(Default)]
struct Inner {
    kv: Option<MemoryKv>,
    latest: Option<(String, MemoryCheckpoint)>,
    staging: Option<(String, Vec<SnapshotFile>, Files)>,
    installs: usize,
    resumed_bytes: u64,
    on_chunk: Option<OnChunk>,
    /// A snapshot goes no further until this is taken back.
    holds_at: Option<Moment>,
    is_held: bool,
}

/// Before any write, or in the making of a snapshot.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Moment {
    BeforeWrite,
    BeforeFreeze,
    BeforeSeal,
    AfterSeal,
}

/// One node's state directory. Clones share it.
#[derive(Clone, Default)]
pub struct MemoryState {
    inner: Arc<Mutex<Inner>>,
    let_go: Arc<Condvar>,
}

#[derive(Clone)]
pub struct MemoryCheckpoint {
    list: Vec<SnapshotFile>,
    files: Arc<Files>,
}

pub struct MemoryFrozen {
    /// Installs before it.
    installs: usize,
    label: String,
    checkpoint: MemoryCheckpoint,
}

pub struct MemoryStaging {
    inner: Arc<Mutex<Inner>>,
    label: String,
}

fn sum(content: &[u8]) -> u32 {
    content.iter().map(|byte| u32::from(*byte)).sum()
}

/// Splits the dump into a few files, so that transfers have something to resume.
fn files_of(kv: &MemoryKv) -> Files {
    let mut files = Files::new();
    for (number, (table, key, value)) in kv.dump().into_iter().enumerate() {
        let file = files.entry(format!("part-{}", number % 4)).or_default();
        let table = Table::ALL.iter().position(|other| *other == table).unwrap() as u8;
        file.push(table);
        for bytes in [key, value] {
            file.extend_from_slice(&(bytes.len() as u32).to_be_bytes());
            file.extend_from_slice(&bytes);
        }
    }
    files
}

fn kv_of(files: &Files) -> MemoryKv {
    let mut pairs = Vec::new();
    for mut rest in files.values().map(Vec::as_slice) {
        let block = |rest: &mut &[u8]| {
            let bytes = u32::from_be_bytes(rest[..4].try_into().unwrap()) as usize;
            let block = rest[4..4 + bytes].to_vec();
            *rest = &rest[4 + bytes..];
            block
        };
        while !rest.is_empty() {
            let table = Table::ALL[rest[0] as usize];
            rest = &rest[1..];
            let key = block(&mut rest);
            pairs.push((table, key, block(&mut rest)));
        }
    }
    MemoryKv::load(pairs)
}

impl MemoryState {
    /// What is left after a power cut.
    pub fn crash(&self) -> MemoryState {
        let inner = self.inner.lock().unwrap();
        let inner = Inner {
            kv: inner.kv.as_ref().map(MemoryKv::crash),
            latest: inner.latest.clone(),
            staging: inner.staging.clone(),
            ..Inner::default()
        };
        MemoryState { inner: Arc::new(Mutex::new(inner)), ..MemoryState::default() }
    }

    /// As a slow device does; for `HELD_MAX` at most, so that a test that fails ends.
    pub fn hold_at(&self, moment: Option<Moment>) {
        let mut inner = self.inner.lock().unwrap();
        (inner.holds_at, inner.is_held) = (moment, false);
        self.let_go.notify_all();
    }

    /// Whether a snapshot waits there now.
    pub fn is_held(&self) -> bool {
        self.inner.lock().unwrap().is_held
    }

    fn pass(&self, moment: Moment) {
        let holds = |inner: &mut Inner| {
            let holds = inner.holds_at == Some(moment);
            inner.is_held |= holds;
            holds
        };
        let waited = self.let_go.wait_timeout_while(self.inner.lock().unwrap(), HELD_MAX, holds);
        let (mut inner, wait) = waited.unwrap();
        if wait.timed_out() {
            (inner.holds_at, inner.is_held) = (None, false);
        }
    }

    pub fn installs(&self) -> usize {
        self.inner.lock().unwrap().installs
    }

    /// Calls `hook` after each received chunk of a snapshot, with the bytes staged so far. The
    /// state is locked meanwhile.
    pub fn on_chunk(&self, hook: impl FnMut(u64) + Send + 'static) {
        self.inner.lock().unwrap().on_chunk = Some(Box::new(hook));
    }

    /// Bytes that were held already when a staging was resumed.
    pub fn resumed_bytes(&self) -> u64 {
        self.inner.lock().unwrap().resumed_bytes
    }
}

/// The map of a `MemoryState`, whose writes can be held.
#[derive(Clone)]
pub struct StallingKv {
    map: MemoryKv,
    state: MemoryState,
}

impl KvRead for StallingKv {
    fn get(&self, table: Table, key: &[u8]) -> io::Result<Option<Vec<u8>>> {
        self.map.get(table, key)
    }

    fn scan(&self, table: Table, from: &[u8], to: &[u8], each: EachPair<'_>) -> io::Result<()> {
        self.map.scan(table, from, to, each)
    }
}

impl Kv for StallingKv {
    type View = <MemoryKv as Kv>::View;

    fn view(&self) -> Self::View {
        self.map.view()
    }

    fn write(&self, batch: WriteBatch) -> io::Result<()> {
        self.state.pass(Moment::BeforeWrite);
        self.map.write(batch)
    }

    fn flush(&self) -> io::Result<()> {
        self.map.flush()
    }
}

impl StateStore for MemoryState {
    type Kv = StallingKv;
    type Frozen = MemoryFrozen;
    type Checkpoint = MemoryCheckpoint;
    type Staging = MemoryStaging;

    fn open(&self) -> io::Result<StallingKv> {
        let map = self.inner.lock().unwrap().kv.get_or_insert_with(MemoryKv::new).clone();
        Ok(StallingKv { map, state: self.clone() })
    }

    fn freeze(&self, kv: &StallingKv, label: &str) -> io::Result<MemoryFrozen> {
        self.pass(Moment::BeforeFreeze);
        kv.flush()?;
        let files = files_of(&kv.map);
        let file = |(name, content): (&String, &Vec<u8>)| SnapshotFile {
            name: name.clone(),
            bytes: content.len() as u64,
            crc: sum(content),
        };
        let list = files.iter().map(file).collect();
        let checkpoint = MemoryCheckpoint { list, files: Arc::new(files) };
        let installs = self.inner.lock().unwrap().installs;
        Ok(MemoryFrozen { installs, label: label.to_owned(), checkpoint })
    }

    fn seal(&self, frozen: MemoryFrozen) -> io::Result<Option<MemoryCheckpoint>> {
        self.pass(Moment::BeforeSeal);
        let mut inner = self.inner.lock().unwrap();
        if inner.installs != frozen.installs {
            return Ok(None);
        }
        inner.latest = Some((frozen.label, frozen.checkpoint.clone()));
        drop(inner);
        self.pass(Moment::AfterSeal);
        Ok(Some(frozen.checkpoint))
    }

    fn latest(&self) -> io::Result<Option<(String, MemoryCheckpoint)>> {
        Ok(self.inner.lock().unwrap().latest.clone())
    }

    fn stage(&self, label: &str, files: &[SnapshotFile]) -> io::Result<MemoryStaging> {
        let mut inner = self.inner.lock().unwrap();
        let resumed = match &inner.staging {
            Some((other, list, held)) if other == label && list == files => {
                held.values().map(|content| content.len() as u64).sum()
            }
            _ => {
                inner.staging = Some((label.to_owned(), files.to_vec(), Files::new()));
                0
            }
        };
        inner.resumed_bytes += resumed;
        Ok(MemoryStaging { inner: self.inner.clone(), label: label.to_owned() })
    }

    fn install(
        &self,
        staging: MemoryStaging,
        prepare: Prepare<'_, StallingKv>,
    ) -> io::Result<StallingKv> {
        let mut inner = self.inner.lock().unwrap();
        let (label, list, files) = inner.staging.take().expect("a staging was begun");
        assert_eq!(label, staging.label);
        for file in &list {
            let held = files.get(&file.name).map_or(&[][..], Vec::as_slice);
            if held.len() as u64 != file.bytes {
                return Err(io::Error::other("the staging is not complete"));
            }
        }
        let map = kv_of(&files);
        // Not this state, whose lock is held here.
        prepare(&StallingKv { map: map.clone(), state: MemoryState::default() })?;
        let checkpoint = MemoryCheckpoint { list, files: Arc::new(files) };
        inner.kv = Some(map.clone());
        inner.latest = Some((label, checkpoint));
        inner.installs += 1;
        Ok(StallingKv { map, state: self.clone() })
    }
}

impl Checkpoint for MemoryCheckpoint {
    fn files(&self) -> &[SnapshotFile] {
        &self.list
    }

    fn read_at(&self, file: &str, offset: u64, into: &mut [u8]) -> io::Result<()> {
        let offset = offset as usize;
        into.copy_from_slice(&self.files[file][offset..offset + into.len()]);
        Ok(())
    }

    /// Memory does not change what it holds.
    fn check(&self) -> io::Result<()> {
        Ok(())
    }
}

impl Staging for MemoryStaging {
    fn held(&self, file: &str) -> u64 {
        let inner = self.inner.lock().unwrap();
        let (_, _, files) = inner.staging.as_ref().expect("a staging was begun");
        files.get(file).map_or(0, |content| content.len() as u64)
    }

    fn write(&mut self, file: &str, offset: u64, data: &[u8]) -> io::Result<()> {
        let mut inner = self.inner.lock().unwrap();
        let (_, _, files) = inner.staging.as_mut().expect("a staging was begun");
        let content = files.entry(file.to_owned()).or_default();
        assert_eq!(content.len() as u64, offset);
        content.extend_from_slice(data);
        let staged_bytes: u64 = files.values().map(|content| content.len() as u64).sum();
        if let Some(hook) = &mut inner.on_chunk {
            hook(staged_bytes);
        }
        Ok(())
    }

    fn verify(&mut self) -> io::Result<()> {
        let mut inner = self.inner.lock().unwrap();
        let (_, list, files) = inner.staging.as_mut().expect("a staging was begun");
        let damaged: Vec<String> = list
            .iter()
            .filter(|file| sum(files.get(&file.name).map_or(&[], Vec::as_slice)) != file.crc)
            .map(|file| file.name.clone())
            .collect();
        damaged.iter().for_each(|name| drop(files.remove(name)));
        if damaged.is_empty() { Ok(()) } else { Err(io::ErrorKind::InvalidData.into()) }
    }
}
