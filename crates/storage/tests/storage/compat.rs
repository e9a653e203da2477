//! Data directories of every released version open, and hold what they held. See
//! `tests/compat/README.md`.

use std::collections::BTreeSet;
use std::fmt::Write;
use std::fs;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::process::Command;

use bessemer_engine::{Engine, decode_batch, read};
use bessemer_log::{Log, LogOptions};
use bessemer_model::{BootCount, ClusterVersion, DataId, GroupId, NodeId, ProjectId, QueueOptions};
use bessemer_seam::kv::{Kv, KvRead, Table};
use bessemer_seam::state_store::{Checkpoint, StateStore};
use bessemer_storage::disk::FileDisk;
use bessemer_storage::{LOG_DIR, RocksStore, STATE_DIR, StorageOptions, open_boot};

const SAMPLES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/compat");
const GROUP: GroupId = GroupId(0);
const NODE: NodeId = NodeId(1);
/// What precedes the batch in a Raft entry: see `entry/batch` in `raft-records.txt`.
const ENTRY_HEADER_BYTES: usize = 26;
/// The kinds of rows since format 1 whose keys do not start with a letter. `rows.txt` has one name
/// for all of them, so they are taken from the list in `crates/engine/src/tables/prefixes.rs`.
const SYMBOL_KINDS: [(Table, &str); 2] = [
    (Table::Row, "! !c !k !p !r !u # $ % & ( ) * *s *t + - ; < = > ? @ [ ] ^ _ { } ~"),
    (Table::Index, "! % * @ [ ] } ~f ~u"),
];

fn versions() -> Vec<PathBuf> {
    let found = fs::read_dir(SAMPLES).unwrap().map(|entry| entry.unwrap().path());
    let mut found: Vec<PathBuf> = found.filter(|path| path.join("data.tar.gz").exists()).collect();
    found.sort();
    found
}

fn unpack(sample: &Path) -> tempfile::TempDir {
    let dir = tempfile::tempdir().unwrap();
    let tar = Command::new("tar")
        .arg("-xzf")
        .arg(sample.join("data.tar.gz"))
        .arg("-C")
        .arg(dir.path())
        .status()
        .unwrap();
    assert!(tar.success(), "{} cannot be unpacked", sample.display());
    dir
}

/// Everything that is in a data directory, as text.
fn describe(data: &Path) -> String {
    let mut text = String::new();
    let cluster = fs::read_to_string(data.join("node")).unwrap();
    let cluster = cluster.lines().find_map(|line| line.strip_prefix("cluster ")).unwrap();
    let boot = open_boot(data, NODE, cluster, DataId(1)).unwrap();
    assert_ne!(boot.data, DataId(1));
    writeln!(text, "boot {}", boot.count).unwrap();
    describe_log(data, &mut text);
    describe_state(data, &mut text);
    text
}

fn describe_log(data: &Path, text: &mut String) {
    let disk = FileDisk::open(&data.join(LOG_DIR)).unwrap();
    let (log, _) =
        Log::open(disk, LogOptions { segment_bytes: 16 << 20, ..LogOptions::default() }).unwrap();
    let group = log.group(GROUP);
    let state = group.state();
    let (first, last) = (state.first.unwrap(), state.last.unwrap());
    writeln!(text, "log from {first} to {last}, purged {:?}", state.purged.map(|(at, _)| at))
        .unwrap();
    writeln!(text, "vote {} bytes", state.vote.map_or(0, |vote| vote.len())).unwrap();
    let (mut sum, mut from) = (0, first);
    while from <= last {
        let entries = group.read(from, last + 1, 1 << 20).unwrap();
        assert!(!entries.is_empty());
        for (_, entry) in &entries {
            sum = crc32c::crc32c_append(sum, entry);
        }
        from += entries.len() as u64;
    }
    writeln!(text, "entries crc {sum:08x}").unwrap();
}

fn describe_state(data: &Path, text: &mut String) {
    let store = RocksStore::open(&data.join(STATE_DIR), StorageOptions::default()).unwrap();
    let kv = store.open().unwrap();
    let engine = Engine::open(kv.clone(), GROUP, NODE, BootCount(1)).unwrap();
    let applied = engine.applied();
    let chain: String = applied.chain.iter().map(|byte| format!("{byte:02x}")).collect();
    writeln!(text, "applied {} chain {chain}", applied.index).unwrap();
    let view = kv.view();
    let (label, checkpoint) = store.latest().unwrap().expect("the sample holds a snapshot");
    let files = checkpoint.files().len();
    writeln!(text, "snapshot {label}, {files} files").unwrap();
    for project in read::list_projects(&view, "", 100).unwrap() {
        describe_project(&view, &project.id, text);
    }
}

fn describe_project(view: &dyn KvRead, project: &ProjectId, text: &mut String) {
    writeln!(text, "project {project}").unwrap();
    for queue in read::list_queues(view, project, "", "", 100).unwrap() {
        let info = read::queue_info(view, project, &queue).unwrap().unwrap();
        let size = format!("size {}", info.size);
        // Without settings that came later and that it does not have.
        let task = info.settings.worker.as_ref().map(|worker| &worker.task);
        let mut info =
            format!("{info:?}").replace(", worker: None", "").replace(", batch: None", "");
        if let Some(task) = task.filter(|task| !task.has_options()) {
            let (code, pool, timeout) = (&task.code, &task.pool, task.timeout);
            let fields = format!("code: {code:?}, pool: {pool:?}, timeout: {timeout:?}");
            info = info.replace(&format!("task: {task:?}"), &fields);
        }
        let info = info.replace(", push: None, alerts: []", "");
        let info = info.replace(&format!(", options: {:?}", QueueOptions::default()), "");
        let info = info.replace(", buried: 0, urgent: 0, acked: 0, pauses: 0", "");
        // From version 2 on, only `api.json` has the settings: this text changes with their types.
        let info = if read::group(view).unwrap().cluster_version == 1 { info } else { size };
        writeln!(text, "queue {queue} {info}").unwrap();
        for message in read::peek(view, project, &queue, 100).unwrap().unwrap() {
            writeln!(text, "message {} {}", message.id, String::from_utf8_lossy(&message.body))
                .unwrap();
        }
    }
}

#[test]
fn compat_data_directories_of_all_versions_open() {
    for version in versions() {
        let dir = unpack(&version);
        let found = describe(&dir.path().join("data"));
        let expected = version.join("data.txt");
        let name = version.file_name().unwrap().to_str().unwrap();
        if std::env::var("BESSEMER_COMPAT_WRITE").is_ok_and(|writing| writing == name) {
            fs::write(&expected, &found).unwrap();
        }
        assert_eq!(fs::read_to_string(&expected).unwrap(), found, "{name}");
    }
}

fn format_directory(version: u32) -> PathBuf {
    Path::new(SAMPLES).join(format!("format-{version}"))
}

/// The newest version with frozen data. That is frozen for a release, before `RELEASED` is raised.
fn last_frozen() -> u32 {
    let (released, newest) = (ClusterVersion::RELEASED.0, ClusterVersion::NEWEST.0);
    if format_directory(newest).join("data.tar.gz").exists() { newest } else { released }
}

fn released() -> PathBuf {
    format_directory(last_frozen())
}

#[test]
fn compat_released_samples_are_unchanged() {
    let formats = (1..=last_frozen()).map(|version| format!("format-{version}"));
    let mut files = BTreeSet::new();
    let others =
        ["backup-1", "backup-2", "format-1-backup", "outbox-1", "v0.1.0", "version-2-settings"];
    for directory in formats.chain(others.map(String::from)) {
        let entries = fs::read_dir(Path::new(SAMPLES).join(&directory)).unwrap();
        files.extend(entries.map(|entry| Path::new(&directory).join(entry.unwrap().file_name())));
    }
    let sums = Command::new("sha256sum").args(files).current_dir(SAMPLES).output().unwrap();
    let found = String::from_utf8(sums.stdout).unwrap();
    let frozen = fs::read_to_string(Path::new(SAMPLES).join("SHA256SUMS")).unwrap();
    let [found, frozen] = [&found, &frozen].map(|text| text.lines().collect::<BTreeSet<_>>());
    let changed: Vec<_> = found.symmetric_difference(&frozen).collect();
    assert!(changed.is_empty(), "released samples never change; restore these: {changed:#?}");
}

/// The names of the commands in an encoded batch, such as `Work(PutCode`.
fn commands(batch: &[u8]) -> Vec<String> {
    let parts = decode_batch(batch).into_iter().flat_map(|batch| batch.parts);
    let texts = parts.flat_map(|part| part.requests).map(|one| format!("{:?}", one.command));
    texts.map(|text| text.split([' ', ')']).next().unwrap().to_owned()).collect()
}

/// What `of_line` finds in a sample of the last release, and not in that of format 1.
fn added(file: &str, of_line: impl Fn(&str) -> Vec<String>) -> BTreeSet<String> {
    let [first, last] = [Path::new(SAMPLES).join("format-1"), released()].map(|directory| {
        let text = fs::read_to_string(directory.join(file)).unwrap();
        let words = text.lines().filter_map(|line| line.split_whitespace().next());
        words.flat_map(&of_line).collect::<BTreeSet<String>>()
    });
    assert!(last.len() > first.len());
    &last - &first
}

#[test]
fn compat_the_released_data_has_every_command_since_format_1() {
    let mut missing = added("entries.txt", |hex| {
        let byte = |at: usize| u8::from_str_radix(&hex[at..at + 2], 16).unwrap();
        commands(&(0..hex.len()).step_by(2).map(byte).collect::<Vec<u8>>())
    });
    let dir = unpack(&released());
    let disk = FileDisk::open(&dir.path().join("data").join(LOG_DIR)).unwrap();
    let (log, _) =
        Log::open(disk, LogOptions { segment_bytes: 16 << 20, ..LogOptions::default() }).unwrap();
    let group = log.group(GROUP);
    for index in group.state().first.unwrap()..=group.state().last.unwrap() {
        let (_, entry) = &group.read(index, index + 1, 1 << 20).unwrap()[0];
        let found = commands(entry.get(ENTRY_HEADER_BYTES..).unwrap_or_default());
        missing.retain(|name| !found.contains(name));
    }
    let exceptions = [
        // The sample's cluster was created at its version.
        "Cluster(Upgrade",
        // No machine holds the sample's egress addresses.
        "Egress(SetMoves(AddressMoves",
        // A single node proposes it only when its runner first joins, and that part of the log is
        // purged after the snapshot. The state has the row that it wrote, `Row/!`.
        "Work(EnableRefill",
        // It needs a nearly full disk, and a project with more than 16 MiB of finished jobs.
        "Work(TrimHistory",
    ];
    assert_eq!(Vec::from_iter(missing), exceptions);
}

#[test]
fn compat_the_released_data_has_every_kind_of_row_since_format_1() {
    let mut missing = added("rows.txt", |kind| vec![kind.to_owned()]);
    missing.retain(|kind| !kind.ends_with('_'));
    for (table, tags) in SYMBOL_KINDS {
        missing.extend(tags.split(' ').map(|tag| format!("{table:?}/{tag}")));
    }
    let dir = unpack(&released());
    let state = dir.path().join("data").join(STATE_DIR);
    let store = RocksStore::open(&state, StorageOptions::default()).unwrap();
    let kv = store.open().unwrap();
    for (table, tags) in SYMBOL_KINDS {
        let mut note = |key: &[u8], _: &[u8]| {
            let timer = if key[0] == b'T' { key[9].to_string() } else { String::new() };
            let long = tags.split(' ').find(|tag| tag.len() > 1 && key.starts_with(tag.as_bytes()));
            let tag = long.map_or_else(|| char::from(key[0]).to_string(), String::from);
            missing.remove(&format!("{table:?}/{tag}{timer}"));
            ControlFlow::Continue(())
        };
        kv.view().scan(table, b"!", b"\x7f", &mut note).unwrap();
    }
    // These timers last only milliseconds. In this order, they follow the deletion of a journal,
    // the deletion of key settings, an upgrade, a change of limits, the registration of a function
    // with many waiting tasks, the deletion of a reference with parts, the deletion of a stream,
    // and a job that supersedes another.
    let transient = [110, 154, 22, 32, 34, 41, 170, 176].map(|timer| format!("Index/T{timer}"));
    // Only the tasks that ended at cluster versions 3 to 5 have the first three, as in those
    // versions' data. The last exists only during the upgrade to version 6.
    let superseded = ["Index/G", "Index/T151", "Index/}", "Row/!u"].map(String::from);
    assert_eq!(missing, BTreeSet::from_iter(transient.into_iter().chain(superseded)));
}
