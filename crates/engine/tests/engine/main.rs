//! Tests of the engine from outside: stories, tables, a reference model, caches, damage, cost.
//!
//! `BESSEMER_TESTS=full` runs the random and the large ones at full size (in the release profile).

mod activity;
mod ahead;
mod alias_limits;
mod applications;
mod budget;
mod busy_upgrades;
mod caches;
mod compat;
mod costs;
mod decoder;
mod default_words;
mod demand;
mod deployments;
mod egress;
mod egress_words;
mod failed_pushes;
mod formats;
mod grace_words;
mod group_words;
mod interplay;
mod invariants;
mod job_changes;
mod job_history;
mod leftovers;
mod lifecycle;
mod limit_words;
mod lineage;
mod lines;
mod long_delays;
mod maintenance;
mod mixed_operations;
mod model;
mod moved_tasks;
mod notify_words;
mod operations;
mod option_words;
mod outbox_words;
mod planned_stops;
mod policy_words;
mod priorities;
mod push;
mod push_ids;
mod push_retention;
mod push_words;
mod queue_workers;
mod references;
mod refill;
mod rejections;
mod requested_retries;
mod result_words;
mod scale;
mod schedule_words;
mod security;
mod security_words;
mod setting_words;
mod shared_limits;
mod shared_packages;
mod shared_slots;
mod state_words;
mod stats;
mod stats_words;
mod steps;
mod streams;
mod task_cost;
mod task_groups;
mod task_history;
mod task_limits;
mod transcripts;
mod unique;
mod unit;
mod ways_in;
mod words;
mod work;
mod work_words;
mod worker_versions;
mod workers;
mod world;

/// A number of rounds: `quick` by default, `full` when asked for.
fn rounds(quick: u64, full: u64) -> u64 {
    if std::env::var_os("BESSEMER_TESTS").is_some_and(|size| size == "full") { full } else { quick }
}
