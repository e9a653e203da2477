//! A snapshot's stream: its content, its rate, and how long it holds the views.

use std::sync::Arc;
use std::time::Duration;

use bessemer_backup::{Manifest, STALL_MAX, Snapshot, stream};
use bessemer_seam::kv::{Kv, KvRead, Table, WriteBatch};
use bessemer_seam::kv_memory::MemoryKv;
use futures_util::{StreamExt, TryStreamExt};
use tokio::time::{Instant, sleep};

use crate::{Row, decode, manifest, rows};

#[derive(Clone)]
pub struct Views {
    pub views: Vec<Arc<dyn KvRead>>,
    pub bytes_per_s_max: u64,
    pub recipients: Vec<String>,
}

impl Views {
    pub fn of(rows: &[Row]) -> Views {
        let view = |group| {
            let (kv, mut batch) = (MemoryKv::default(), WriteBatch::default());
            for (_, table, key, value) in rows.iter().filter(|row| row.0 == group) {
                batch.put(*table, key.clone(), value.clone());
            }
            kv.write(batch).unwrap();
            Arc::new(kv.view()) as Arc<dyn KvRead>
        };
        Views { views: vec![view(0), view(1)], bytes_per_s_max: 0, recipients: Vec::new() }
    }
}

impl Snapshot for Views {
    fn manifest(&self) -> Result<Manifest, String> {
        Ok(Manifest { recipients: self.recipients.clone(), ..manifest() })
    }

    fn views(&self) -> &[Arc<dyn KvRead>] {
        &self.views
    }

    fn check(&self) -> Result<(), String> {
        Ok(())
    }

    fn bytes_per_s_max(&self) -> u64 {
        self.bytes_per_s_max
    }
}

/// About 8 MiB: one row is larger than a part, and keys are prefixes of each other.
fn large(bytes_per_s_max: u64) -> (Views, Vec<Row>) {
    let mut rows = rows();
    rows.extend((1..=60).map(|length| (1, Table::Body, vec![0; length], vec![7; 100 << 10])));
    rows.push((0, Table::Body, b"large".into(), vec![8; 2 << 20]));
    rows.sort();
    (Views { bytes_per_s_max, ..Views::of(&rows) }, rows)
}

#[tokio::test(start_paused = true)]
async fn every_row_comes_once_in_bounded_parts_at_the_rate() {
    let ((views, rows), started) = (large(1 << 20), Instant::now());
    let parts: Vec<_> = stream(views).try_collect().await.unwrap();
    assert!(parts.iter().all(|part| part.len() <= 1 << 20));
    assert!(decode(&parts.concat()).unwrap() == (manifest(), rows));
    assert!((7..=8).contains(&started.elapsed().as_secs()), "{:?}", started.elapsed());
}

#[tokio::test(start_paused = true)]
async fn a_stalled_reader_loses_the_views_and_gets_an_error() {
    let (views, _) = large(0);
    let mut parts = stream(views.clone());
    parts.next().await.unwrap().unwrap();
    sleep(STALL_MAX - Duration::from_secs(1)).await;
    assert_eq!(Arc::strong_count(&views.views[0]), 2);
    sleep(Duration::from_secs(2)).await;
    assert_eq!(Arc::strong_count(&views.views[0]), 1);
    let error = parts.try_collect::<Vec<_>>().await.unwrap_err();
    assert!(error.to_string().contains("too slowly"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn a_dropped_stream_releases_the_views() {
    let (views, _) = large(0);
    drop(stream(views.clone()));
    sleep(Duration::from_secs(1)).await;
    assert_eq!(Arc::strong_count(&views.views[0]), 1);
}
