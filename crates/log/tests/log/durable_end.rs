//! What a recorded durable end refuses, and what it must not.

use bessemer_log::memory_disk::MemoryDisk;
use bessemer_log::{DurableEnd, Log, LogError, LogOptions};

use crate::model::{GROUPS, Model, content, drain_all, empty, options};

/// A log with `entries` of 500 bytes, and its ends before and after them.
fn written(entries: u8) -> (MemoryDisk, DurableEnd, DurableEnd) {
    let disk = MemoryDisk::default();
    let (log, _) = Log::open(disk.clone(), options()).unwrap();
    let before = log.durable_end();
    let entries = (0..entries).map(|n| vec![n; 500]).collect();
    Model::new(empty()).append(&log.group(GROUPS[0]), entries);
    drain_all(&log);
    (disk, before, log.durable_end())
}

fn file_of(end: DurableEnd) -> String {
    format!("{:020}.log", end.position.segment)
}

#[test]
fn a_shortened_segment_is_refused_however_old_the_recorded_end_is() {
    for (entries, has_rolled) in [(2, false), (20, true)] {
        let (disk, before, after) = written(entries);
        assert_eq!(after.position.segment > before.position.segment, has_rolled);
        disk.truncate(&file_of(after), u64::from(after.position.offset) - 100);
        let error = Log::reopen(disk, options(), before).err();
        assert!(matches!(error, Some(LogError::Shortened { .. })), "{error:?}");
    }
}

#[test]
fn a_zeroed_tail_is_refused_once_its_end_is_recorded() {
    let (disk, before, after) = written(2);
    disk.zero(&file_of(after), u64::from(after.position.offset) - 100, 100);
    let error = Log::reopen(disk.clone(), options(), after).err();
    assert_eq!(error, Some(LogError::Lost { durable: after.position }));
    assert!(Log::reopen(disk, options(), before).is_ok(), "it looks like a torn write");
}

#[test]
fn truncated_entries_unsynced_writes_and_other_segment_sizes_are_accepted() {
    let (disk, mut known, mut state) = (MemoryDisk::default(), DurableEnd::default(), empty());
    for (round, factor) in (1..).zip([1, 4, 2, 1, 3, 1]) {
        let sized = LogOptions { segment_bytes: options().segment_bytes * factor, ..options() };
        let (log, _) = Log::reopen(disk.clone(), sized, known).unwrap();
        assert_eq!(content(&log), state);
        let (group, mut model) = (log.group(GROUPS[0]), Model::new(state));
        known = log.durable_end();
        model.append(&group, vec![vec![7; 500]; 40]);
        assert_eq!(log.durable_end(), known, "nothing is synced yet");
        drain_all(&log);
        if round % 2 == 0 {
            known = log.durable_end();
        }
        model.truncate(&group, Some(round));
        drain_all(&log);
        log.upkeep().unwrap();
        state = model.now().clone();
        disk.crash();
    }
}
