//! Unit tests of `src/stats.rs`.

use bessemer_engine::read_stats::QueueStats;
use bessemer_model::QueueName;
use bessemer_model::stats::Activity;
use bessemer_simulator::stats::agrees;

#[test]
fn a_count_that_is_off_by_one_is_found() {
    let queue = |posted, acked, redelivered| QueueStats {
        name: QueueName::new("q"),
        settings: Default::default(),
        ready: 1,
        reserved: 1,
        delayed: 0,
        buried: 0,
        failed: 0,
        total: 5,
        oldest_age: None,
        activity: Activity { posted, acked, redelivered, ..Activity::default() },
        deduplicated: 0,
        posted_per_minute: 0,
        acked_per_minute: 0,
    };
    assert!(agrees(&queue(5, 3, 2), 5, 2));
    for wrong in [queue(6, 3, 2), queue(5, 4, 2), queue(5, 2, 2), queue(5, 3, 3)] {
        assert!(!agrees(&wrong, 5, 2), "{wrong:?}");
    }
}
