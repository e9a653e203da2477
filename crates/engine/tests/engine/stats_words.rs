//! Transcript words for statistics. Counts of 0 are left out, and so are steps without a change.
//!
//! ```text
//! stats q   totals   chart hour|day   code-stats   daily   missed s1   outcomes [DAYS]   recent-runs s1
//! ```

use std::ops::ControlFlow;

use bessemer_engine::read_stats::{self, Point};
use bessemer_engine::{read_outcomes, read_work};
use bessemer_model::stats::{Activity, EndCounts, StatsRange, TaskTotals};
use bessemer_model::{QueueName, ScheduleId};
use bessemer_seam::kv::Kv;

use crate::world::World;

pub fn look(world: &World, words: &[&str]) -> Option<String> {
    let (view, project) = (world.engine.kv().view(), &world.project);
    let now = world.now().0.saturating_sub(world.engine.applied().cluster.rewound.0);
    let now = bessemer_model::Millis(now);
    let parts: Vec<String> = match words {
        ["stats", queue] => {
            let found = read_stats::queue(&view, project, &QueueName::new(*queue), now);
            let found = found.unwrap().expect("the queue exists");
            vec![
                counts([("ready", found.ready), ("reserved", found.reserved)]),
                counts([("delayed", found.delayed)]),
                found.oldest_age.map(|age| format!("age {age}")).unwrap_or_default(),
                activity(found.activity),
                counts([("in/min", found.posted_per_minute), ("out/min", found.acked_per_minute)]),
            ]
        }
        ["totals"] => {
            let found = read_stats::project(&view, project).unwrap().expect("the project exists");
            vec![
                activity(found.activity),
                ended(found.tasks_ended),
                counts([
                    ("missed", found.missed_runs),
                    ("delayed", found.tasks_delayed),
                    ("waiting", found.tasks_waiting),
                    ("running", found.tasks_running),
                ]),
            ]
        }
        ["chart", range] => {
            let range = if *range == "day" { StatsRange::Day } else { StatsRange::Hour };
            chart(&read_stats::points(&view, project, range, now).unwrap())
        }
        ["code-stats"] => {
            let codes = read_stats::codes(&view, project, "", 100, now).unwrap();
            let codes = codes.iter().map(|code| {
                let (hour, row) = (code.failed_last_hour, code.failures_in_a_row);
                let failures = counts([("failed/h", hour), ("in a row", row)]);
                format!("{}: {} {failures}", code.name, tasks(&code.totals)).trim_end().to_owned()
            });
            codes.collect()
        }
        ["daily"] => {
            let mut rows = Vec::new();
            let scanned = read_stats::scan_usage(&view, project, 0..=9_999, None, &mut |row| {
                rows.push(format!("day {} {}: {}", row.day, row.code, tasks(&row.totals)));
                ControlFlow::Continue(())
            });
            scanned.unwrap();
            rows
        }
        ["missed", schedule] => {
            let found = read_stats::missed_runs(&view, ScheduleId(world.number_of(schedule)));
            found.unwrap().iter().map(|it| format!("{} by {}", it.count, it.last_at)).collect()
        }
        ["outcomes", days @ ..] => {
            let days = days.first().map_or(0, |days| days.parse().unwrap());
            let found = read_outcomes::code_sums(&view, project, days, now).unwrap();
            let codes = found.codes.iter().map(|(code, sums)| {
                let newest = read_outcomes::newest_unresolved(&view, project, code, now).unwrap();
                let newest = newest.and_then(|task| task.ended_at).map(|at| format!("by {at}"));
                let counted = counts([
                    ("complete", sums.complete),
                    ("failed", sums.failed),
                    ("final", sums.final_failures),
                    ("run-ms", sums.run_ms),
                    ("unresolved", code.unresolved_failures),
                ]);
                join([counted, newest.unwrap_or_default()], " ")
            });
            codes.collect()
        }
        ["recent-runs", schedule] => {
            let found = read_work::schedule(&view, project, ScheduleId(world.number_of(schedule)));
            let recent = found.unwrap().expect("the schedule exists").recent;
            let success = recent.last_success.map(|(at, _)| format!("succeeded at {at}"));
            vec![counts([("skipped", recent.skipped.count)]), success.unwrap_or_default()]
        }
        _ => return None,
    };
    let text = join(parts, ", ");
    Some(if text.is_empty() { "none".into() } else { text })
}

fn chart(points: &[Point]) -> Vec<String> {
    let mut levels = (0, 0);
    let steps = points.iter().filter_map(|point| {
        let tasks = counts([("complete", point.tasks_complete), ("failed", point.tasks_failed)]);
        let counted = join([activity(point.activity), tasks], " ");
        let before = std::mem::replace(&mut levels, (point.messages, point.tasks_waiting));
        let (at, backlog) = (format!("{}s:", point.at.0 / 1000), format!("{levels:?}"));
        (before != levels || !counted.is_empty()).then(|| join([at, counted, backlog], " "))
    });
    steps.collect()
}

fn join(parts: impl IntoIterator<Item = String>, separator: &str) -> String {
    parts.into_iter().filter(|part| !part.is_empty()).collect::<Vec<_>>().join(separator)
}

fn counts<const N: usize>(named: [(&str, u64); N]) -> String {
    let counted = named.into_iter().filter(|(_, count)| *count > 0);
    join(counted.map(|(name, count)| format!("{count} {name}")), " ")
}

fn activity(of: Activity) -> String {
    counts([
        ("posted", of.posted),
        ("acked", of.acked),
        ("redelivered", of.redelivered),
        ("expired", of.expired),
        ("dead", of.dead_lettered),
        ("pushed", of.push_delivered),
        ("push-failed", of.push_failed),
    ])
}

fn ended(of: EndCounts) -> String {
    let EndCounts { complete, error, timed_out, cancelled } = of;
    counts([
        ("complete", complete),
        ("error", error),
        ("timed-out", timed_out),
        ("cancelled", cancelled),
    ])
}

fn tasks(of: &TaskTotals) -> String {
    let (started, wait, run) = (of.run.count(), of.wait.sum_ms, of.run.sum_ms);
    join([ended(of.ended), counts([("started", started), ("wait-ms", wait), ("run-ms", run)])], " ")
}
