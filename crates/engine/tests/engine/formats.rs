//! Frozen samples of each format version: see `tests/compat/README.md`.
//!
//! `entries.txt` holds logs, separated by empty lines: one entry per line, followed by the start of
//! the hash chain after it. The chain covers every row that an entry wrote, so an equal chain proves
//! that this engine and the one that wrote the sample can be replicas of each other.
//! `rows.txt` holds rows of each kind that those logs write.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Once;

use bessemer_engine::{Engine, decode_batch};
use bessemer_model::{ClusterVersion, Command, GroupId, LogIndex};
use bessemer_seam::kv_memory::MemoryKv;

use crate::compat::{SAMPLES, bytes_of, hex};
use crate::decoder::encode;
use crate::transcripts::stories;
use crate::world::{BOOT, ME, World};

/// Transcripts that test size limits make large logs and add no new kind of command.
const LOG_BYTES_MAX: usize = 8 << 10;
/// Rows of different lengths that are kept of each kind.
const ROWS_PER_KIND_MAX: usize = 6;

pub type Log = Vec<Vec<u8>>;

/// The log of every story in the transcripts.
fn record() -> Vec<Log> {
    let mut logs = Vec::new();
    for path in stories() {
        for story in fs::read_to_string(path).unwrap().split("\n\n") {
            let lines = story.lines().filter(|line| !line.starts_with('#'));
            let lines: Vec<&str> = lines.map(|line| line.split("->").next().unwrap()).collect();
            let start = lines.iter().position(|line| line.trim() == "empty");
            let setup: &[&str] = if start.is_some() { &[] } else { &["init", "project"] };
            let mut world = World::empty();
            world.recorded = Some(Vec::new());
            for line in setup.iter().chain(&lines[start.map_or(0, |at| at + 1)..]) {
                world.say(line);
            }
            logs.extend(world.recorded);
        }
    }
    logs.retain(|log| log.iter().map(Vec::len).sum::<usize>() <= LOG_BYTES_MAX);
    logs
}

/// Applies a log, reopening the engine before each entry so that it reads stored rows.
/// Returns the log's lines, and adds every row that it stored to `rows`.
fn replay(log: &Log, rows: &mut BTreeSet<String>) -> String {
    let kv = MemoryKv::new();
    let mut lines = String::new();
    for (index, entry) in (1..).zip(log) {
        let mut engine = Engine::open(kv.clone(), GroupId(0), ME, BOOT).unwrap();
        engine.apply(LogIndex(index), entry).unwrap();
        engine.commit(&[]).unwrap();
        lines += &format!("{} {}\n", hex(entry), hex(&engine.applied().chain[..8]));
        for (table, key, value) in kv.dump() {
            let tag = if key[0].is_ascii_alphabetic() { char::from(key[0]) } else { '_' };
            // The ninth byte after the tag of a timer is its kind.
            let timer = if tag == 'T' { key[9].to_string() } else { String::new() };
            rows.insert(format!("{table:?}/{tag}{timer} {} ={}\n", hex(&key), hex(&value)));
        }
    }
    lines
}

fn write_samples(directory: &Path) {
    let mut rows = BTreeSet::new();
    let logs: Vec<String> = record().iter().map(|log| replay(log, &mut rows)).collect();
    let mut kinds: BTreeMap<&str, BTreeMap<usize, &str>> = BTreeMap::new();
    for row in &rows {
        kinds.entry(row.split(' ').next().unwrap()).or_default().insert(row.len(), row);
    }
    let kept = kinds
        .values()
        .flat_map(|rows| rows.values().copied().step_by(rows.len().div_ceil(ROWS_PER_KIND_MAX)));
    fs::create_dir_all(directory).unwrap();
    fs::write(directory.join("entries.txt"), logs.join("\n")).unwrap();
    fs::write(directory.join("rows.txt"), kept.collect::<String>()).unwrap();
}

fn directory(version: u32) -> PathBuf {
    Path::new(SAMPLES).join(format!("format-{version}"))
}

fn read_log(lines: &str) -> Log {
    lines.lines().map(|line| bytes_of(line.split(' ').next().unwrap())).collect()
}

pub fn read_logs(version: u32) -> Vec<Log> {
    let text = fs::read_to_string(directory(version).join("entries.txt")).unwrap();
    text.split("\n\n").map(read_log).collect()
}

/// The names of the commands in `logs`.
fn commands(logs: &[Log]) -> BTreeSet<String> {
    let parts = logs.iter().flatten().flat_map(|entry| decode_batch(entry).unwrap().parts);
    let name = |command: Command| {
        let text = format!("{command:?}");
        text.split([' ', ')']).next().unwrap().to_owned()
    };
    parts.flat_map(|part| part.requests).map(|request| name(request.command)).collect()
}

/// Every released version, and the unreleased one once it has samples. Writes those on request.
fn versions() -> impl Iterator<Item = u32> {
    static WRITE: Once = Once::new();
    let (released, newest) = (ClusterVersion::RELEASED.0, ClusterVersion::NEWEST.0);
    if let Ok(name) = std::env::var("BESSEMER_COMPAT_WRITE") {
        assert!(newest > released && name == format!("format-{newest}"), "{name} is frozen");
        WRITE.call_once(|| write_samples(&directory(newest)));
    }
    (1..=newest).filter(move |version| *version <= released || directory(*version).exists())
}

#[test]
fn compat_logs_of_every_format_write_the_same_rows() {
    for version in versions() {
        let mut rows = BTreeSet::new();
        let text = fs::read_to_string(directory(version).join("entries.txt")).unwrap();
        for frozen in text.split("\n\n") {
            let today = replay(&read_log(frozen), &mut rows);
            for (frozen, today) in frozen.lines().zip(today.lines()) {
                let entry = decode_batch(&read_log(frozen)[0]);
                assert_eq!(frozen, today, "format {version}: {entry:?}");
            }
        }
        let frozen = fs::read_to_string(directory(version).join("rows.txt")).unwrap();
        assert!(frozen.lines().count() > 100);
        for row in frozen.split_inclusive('\n') {
            assert!(rows.contains(row), "format {version}: this row is not written: {row}");
        }
    }
}

/// The hash of a keyed request covers its encoding, so a retry after an upgrade depends on this.
#[test]
fn compat_requests_of_every_format_keep_their_encoding() {
    for entry in versions().flat_map(read_logs).flatten() {
        let batch = decode_batch(&entry).unwrap();
        assert_eq!(hex(&encode(&batch)), hex(&entry), "{batch:?}");
    }
}

#[test]
fn compat_every_command_has_a_sample() {
    // Format 1 has 19 commands, and 23 for tasks.
    let first = commands(&read_logs(1));
    assert_eq!(first.len(), 19 + 23, "{first:?}");
    let frozen = commands(&read_logs(versions().last().unwrap()));
    let missing: Vec<String> = commands(&record()).difference(&frozen).cloned().collect();
    assert!(missing.is_empty(), "no sample of {missing:?}; see tests/compat/README.md");
}
