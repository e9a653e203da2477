//! Saving to a directory, choosing its newest backup, and retention.

use std::fs;

use bessemer_backup::{Error, Location, Manifest, Reader, Saved, ScheduleTarget, list, save};
use futures_util::{StreamExt, stream};
use tempfile::{TempDir, tempdir};

use crate::{encode, manifest, rows};

fn folder(directory: &TempDir) -> Location {
    Location::Path(directory.path().into())
}

fn names(directory: &TempDir) -> Vec<String> {
    let entries = fs::read_dir(directory).unwrap();
    let mut names: Vec<_> =
        entries.map(|e| e.unwrap().file_name().into_string().unwrap()).collect();
    names.sort();
    names
}

async fn save_bytes(target: &Location, bytes: &[u8]) -> Result<Saved, Error> {
    save(target, stream::iter(bytes.chunks(50).map(|piece| Ok(piece.to_vec().into())))).await
}

async fn scheduled(directory: &TempDir, second: u64) -> Saved {
    let manifest = Manifest { scheduled: true, created_at_ms: second * 1000, ..manifest() };
    save_bytes(&folder(directory), &encode(&manifest, &rows())).await.unwrap()
}

#[tokio::test]
async fn a_short_or_damaged_stream_leaves_no_file() {
    let (directory, mut bytes) = (tempdir().unwrap(), encode(&manifest(), &rows()));
    let last = bytes.len() - 1;
    assert!(matches!(save_bytes(&folder(&directory), &bytes[..last]).await, Err(Error::Source(_))));
    bytes[last] ^= 1;
    assert!(matches!(save_bytes(&folder(&directory), &bytes).await, Err(Error::Damaged { .. })));
    assert_eq!(names(&directory), [""; 0]);
}

#[tokio::test]
async fn a_file_that_appears_during_the_backup_is_kept() {
    let (directory, bytes) = (tempdir().unwrap(), encode(&manifest(), &rows()));
    let path = directory.path().join("taken");
    let pieces = bytes.chunks(bytes.len() - 1).map(|piece| {
        if piece.len() == 1 {
            fs::write(&path, "keep").unwrap();
        }
        Ok(piece.to_vec().into())
    });
    let saved = save(&Location::Path(path.clone()), stream::iter(pieces)).await;
    assert!(matches!(saved, Err(Error::Exists(_))), "{saved:?}");
    assert_eq!(fs::read(&path).unwrap(), b"keep");
    assert_eq!(names(&directory), ["taken"]);
}

#[tokio::test]
async fn a_directory_stands_for_its_newest_backup_unless_that_is_unusable() {
    let directory = tempdir().unwrap();
    assert!(matches!(Reader::open(&folder(&directory)).await, Err(Error::Missing(_))));
    let newest = scheduled(&directory, 20).await;
    scheduled(&directory, 10).await;
    let mut reader = Reader::open(&folder(&directory)).await.unwrap();
    assert_eq!(reader.location(), &newest.location);
    assert_eq!(reader.finish().await.unwrap(), newest.summary);

    fs::write(directory.path().join("later.backup"), "BSMBAKUP").unwrap();
    let error = Reader::open(&folder(&directory)).await.err().unwrap();
    assert!(error.to_string().contains("later.backup, is unusable"), "{error}");
}

#[tokio::test]
async fn a_backup_dated_in_the_future_is_not_taken_for_the_newest() {
    let directory = tempdir().unwrap();
    // In the year 2286.
    let ahead = scheduled(&directory, 10_000_000_000).await;
    assert_eq!(Reader::open(&folder(&directory)).await.unwrap().location(), &ahead.location);
    scheduled(&directory, 10).await;
    let error = Reader::open(&folder(&directory)).await.err().unwrap();
    assert!(error.to_string().contains("is dated in the future"), "{error}");
    assert_eq!(Reader::open(&ahead.location).await.unwrap().location(), &ahead.location);
}

#[tokio::test]
async fn damaged_and_future_backups_are_neither_counted_nor_deleted() {
    let directory = tempdir().unwrap();
    let mut all = Vec::new();
    for second in [10, 20, 30, 40, 9_000] {
        all.push(scheduled(&directory, second).await);
    }
    fs::write(all[2].location.to_string(), "BSMBAKUP").unwrap();
    let fingerprint = manifest().cluster_fingerprint;
    let mut target = ScheduleTarget::open(&folder(&directory), &fingerprint).await.unwrap();
    for (until_ms, newest_ms) in [(100_000, Some(40_000)), (35_000, Some(20_000)), (5_000, None)] {
        assert_eq!(target.newest(until_ms).await.unwrap().map(|one| one.created_at_ms), newest_ms);
    }
    assert_eq!(target.prune(&all[3], 0).await.unwrap().deleted, []);
    let pruned = target.prune(&all[3], 2).await.unwrap();
    assert_eq!(pruned.deleted, [all[0].location.clone()]);
    let [error] = &pruned.errors[..] else { panic!("{pruned:?}") };
    assert!(error.to_string().contains(&all[2].location.to_string()), "{error}");
    assert_eq!(names(&directory).len(), 4);
}

const HOUR_MS: u64 = 3_600_000;

/// Takes a backup at `hour` and prunes. The default schedule decides its kind if `is_default`.
async fn run_schedule(directory: &TempDir, hour: u64, keep: usize, is_default: bool) {
    let (location, now_ms) = (folder(directory), hour * HOUR_MS);
    let mut target =
        ScheduleTarget::open(&location, &manifest().cluster_fingerprint).await.unwrap();
    let hourly = is_default && !target.is_daily_due(now_ms, now_ms).await.unwrap();
    let manifest = Manifest { scheduled: true, hourly, created_at_ms: now_ms, ..manifest() };
    let saved = save_bytes(&location, &encode(&manifest, &[])).await.unwrap();
    assert!(target.prune(&saved, keep).await.unwrap().errors.is_empty());
    assert_eq!(target.newest(now_ms).await.unwrap().unwrap().created_at_ms, now_ms);
}

/// The hours of the backups whose names contain `kind`.
async fn hours(directory: &TempDir, kind: &str) -> Vec<u64> {
    let entries = list(&folder(directory)).await.unwrap().into_iter();
    entries.filter(|one| one.name.contains(kind)).map(|one| one.time_ms() / HOUR_MS).collect()
}

#[tokio::test]
async fn hourly_backups_never_displace_those_of_a_daily_schedule() {
    for keep in [1, 7] {
        let (upgraded, daily) = (tempdir().unwrap(), tempdir().unwrap());
        for hour in 0..=220 {
            if hour % 24 == 0 {
                run_schedule(&daily, hour, keep, false).await;
            }
            if hour % 24 == 0 || hour >= 170 {
                run_schedule(&upgraded, hour, keep, hour >= 170).await;
                // The hourly series does not change which regular backups are kept.
                assert_eq!(hours(&upgraded, ".scheduled-").await, hours(&daily, "").await);
            }
        }
        assert_eq!(hours(&upgraded, ".scheduled-").await.len(), keep);
        let recent: Vec<u64> = (196..=220).filter(|hour| hour % 24 != 0).collect();
        assert_eq!(hours(&upgraded, ".hourly-").await, recent);

        for day in 1..=keep as u64 + 1 {
            run_schedule(&upgraded, 220 + 24 * day, keep, false).await;
        }
        assert_eq!(names(&upgraded).len(), keep, "an explicit interval ends the hourly ones");
    }
}

#[tokio::test]
async fn a_directory_stands_for_the_cluster_that_took_over_from_the_others() {
    // Each backup is its cluster and that cluster's original, oldest first.
    let (old, restored, again) = (("a", None), ("b", Some("a")), ("c", Some("a")));
    for (backups, is_clear) in [
        (vec![old, restored], true),
        (vec![old, old, restored, again, again], true),
        (vec![old, ("started-empty", None)], false),
        (vec![("other", None), old, restored], false),
        (vec![old, restored, old], false),
        (vec![old, restored, old, restored], false),
    ] {
        let (directory, mut last) = (tempdir().unwrap(), None);
        for (hour, (own, original)) in (0..).zip(&backups) {
            let manifest = Manifest {
                cluster_fingerprint: (*own).to_owned(),
                original_fingerprint: original.map(str::to_owned),
                created_at_ms: hour * HOUR_MS,
                ..manifest()
            };
            let saved = save_bytes(&folder(&directory), &encode(&manifest, &[])).await.unwrap();
            last = Some(saved.location);
        }
        let found = Reader::open(&folder(&directory)).await.map(|it| it.location().clone());
        assert_eq!(found.ok(), last.filter(|_| is_clear), "{backups:?}");
    }
}

#[tokio::test]
async fn a_partial_file_is_kept_while_it_is_written() {
    let (directory, manifest) = (tempdir().unwrap(), Manifest { scheduled: true, ..manifest() });
    let (location, bytes) = (folder(&directory), encode(&manifest, &rows()));
    let target = &ScheduleTarget::open(&location, &manifest.cluster_fingerprint).await.unwrap();
    let pieces = stream::iter(bytes.chunks(bytes.len() - 1)).then(|piece| async move {
        assert_eq!(target.clear_partial_files().await.unwrap(), piece.len() == 1);
        Ok(piece.to_vec().into())
    });
    save(&location, Box::pin(pieces)).await.unwrap();
    assert_eq!(names(&directory), [manifest.file_name()]);
}
