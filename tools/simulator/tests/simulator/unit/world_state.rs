//! Unit tests of `src/world/state.rs`.

use std::io;
use std::ops::ControlFlow;

use bessemer_model::NodeId;
use bessemer_seam::kv::{Kv, KvRead, Table, WriteBatch};
use bessemer_seam::state_store::{Checkpoint, Staging, StateStore};
use bessemer_simulator::runtime::{Clock, SimRuntime};
use bessemer_simulator::trace::TraceTo;
use bessemer_simulator::world::disk::Disk;
use bessemer_simulator::world::state::{SimKv, SimStateStore, StateDirectory};

fn store() -> (Disk, StateDirectory, SimStateStore) {
    let sim = SimRuntime::with_seed(1, TraceTo::Hash).sim();
    let (disk, directory) = (Disk::new(&sim, NodeId(1), 1 << 20), StateDirectory::new(&sim));
    let life = sim.begin_life(NodeId(1), Clock::exact());
    let store = directory.open_on(disk.open_for(life));
    (disk, directory, store)
}

fn put(kv: &SimKv, key: &str, value: &str) {
    let mut batch = WriteBatch::default();
    batch.put(Table::Row, key, value);
    batch.put(Table::Body, key, "body");
    kv.write(batch).unwrap();
}

#[test]
fn the_map_keeps_the_contract() {
    bessemer_seam::kv_suite::check(|| store().2.open().unwrap());
}

#[test]
fn a_crash_falls_back_to_the_flush_or_to_the_newer_checkpoint() {
    let (_disk, directory, store) = store();
    let kv = store.open().unwrap();
    put(&kv, "a", "1");
    kv.flush().unwrap();
    put(&kv, "b", "2");
    directory.crash();
    let kv = store.open().unwrap();
    assert_eq!(kv.get(Table::Row, b"a").unwrap().as_deref(), Some(&b"1"[..]));
    assert_eq!(kv.get(Table::Row, b"b").unwrap(), None);
    put(&kv, "b", "2");
    store.checkpoint(&kv, "two").unwrap();
    directory.crash();
    assert_eq!(store.open().unwrap().map.dump().len(), 4);
    assert_eq!(store.latest().unwrap().unwrap().0, "two");
}

#[test]
fn a_snapshot_travels_resumes_and_is_installed() {
    let (_disk, _directory, store) = store();
    let kv = store.open().unwrap();
    put(&kv, "a", "1");
    let checkpoint = store.checkpoint(&kv, "one").unwrap();
    put(&kv, "b", "2");
    let (_disk, directory, target) = self::store();
    for crash in [true, false] {
        let mut staging = target.stage("one", checkpoint.files()).unwrap();
        for file in checkpoint.files() {
            let held = staging.held(&file.name);
            let mut rest = vec![0; (file.bytes - held) as usize];
            checkpoint.read_at(&file.name, held, &mut rest).unwrap();
            staging.write(&file.name, held, &rest).unwrap();
        }
        if crash {
            directory.crash();
        } else {
            let installed = target.install(staging, &|_| Ok(())).unwrap();
            assert_eq!(installed.map.dump().len(), 2);
        }
    }
    assert_eq!(target.latest().unwrap().unwrap().0, "one");
    assert_eq!(target.open().unwrap().map.dump().len(), 2);
}

#[test]
fn a_damaged_snapshot_is_refused_and_the_state_stays() {
    let (_disk, _directory, store) = store();
    let kv = store.open().unwrap();
    put(&kv, "a", "1");
    let checkpoint = store.checkpoint(&kv, "one").unwrap();
    let mut staging = store.stage("one", checkpoint.files()).unwrap();
    for file in checkpoint.files() {
        staging.write(&file.name, 0, &vec![7; file.bytes as usize]).unwrap();
    }
    let error = store.install(staging, &|_| Ok(())).err().unwrap();
    assert_eq!(error.kind(), io::ErrorKind::InvalidData);
    assert_eq!(store.open().unwrap().map.dump().len(), 2);
}

#[test]
fn a_damaged_row_is_read_by_nobody_and_travels_nowhere() {
    let (_disk, directory, store) = store();
    let kv = store.open().unwrap();
    put(&kv, "a", "1");
    store.checkpoint(&kv, "one").unwrap().check().unwrap();
    directory.rot();
    let read = |table| kv.scan(table, b"", b"~", &mut |_, _| ControlFlow::Continue(()));
    assert_eq!(
        [read(Table::Row), read(Table::Body)].iter().filter(|read| read.is_err()).count(),
        1
    );
    // The one that was there was damaged with it; one that is made now has sums that agree.
    let (_, older) = store.latest().unwrap().unwrap();
    let newer = store.checkpoint(&kv, "two").unwrap();
    for checkpoint in [older, newer] {
        assert_eq!(checkpoint.check().unwrap_err().kind(), io::ErrorKind::InvalidData);
    }
}

#[test]
fn a_full_or_failing_device_is_the_state_s_as_well() {
    for full in [true, false] {
        let (disk, directory, store) = store();
        let kv = store.open().unwrap();
        put(&kv, "a", "1");
        if full {
            disk.leave_free(Some(0))
        } else {
            disk.fail_syncs()
        }
        put(&kv, "b", "2");
        assert!(!disk.struck(), "nothing was to be durable");
        let error = kv.flush().unwrap_err();
        assert_eq!(error.kind() == io::ErrorKind::StorageFull, full);
        assert!(disk.struck() && store.open().is_err() && store.stage("one", &[]).is_err());
        disk.leave_free(None);
        disk.works_again();
        assert!(kv.flush().is_err(), "a map that failed once writes no more");
        disk.kill();
        directory.crash();
        assert!(store.open().unwrap().map.dump().is_empty());
    }
}
