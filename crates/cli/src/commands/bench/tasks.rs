//! `bessemer bench tasks`: how long a task waits for its first instruction, how many that do nothing a cluster
//! runs, and how well the limit of a code is used.
//!
//! The clocks of the runners and of this machine are compared: run it on one of the nodes of a cluster on one
//! machine, or trust the clocks.

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use anyhow::Context;
use bessemer_connection::access::Access;
use bessemer_connection::exit::{Exit, ended};
use bessemer_connection::random::random_hex;
use bessemer_connection::session::Session;
use bessemer_package::pack;
use bessemer_wire_core::v1::{
    CancelTasksRequest, CodeSettings, DeleteCodeRequest, ListTasksRequest, NewTask, PutCodeRequest,
    SubmitTasksRequest, Task, TaskState,
};
use serde::Serialize;

use crate::commands::output;

/// Between two tasks that are timed: each finds an idle runner.
const PAUSE: Duration = Duration::from_millis(20);
const LOOK_PERIOD: Duration = Duration::from_millis(20);
/// Tasks in one request.
const SUBMIT_COUNT_MAX: usize = 1000;
/// Tasks of a code that may run `LIMIT` at once.
const LIMITED_COUNT: usize = 200;
const LIMIT: usize = 3;

#[derive(Clone, Debug, clap::Args)]
pub struct TasksArgs {
    /// Number of sequential tasks whose start latency is measured.
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    pub timed: u32,
    /// Number of empty tasks that are submitted at once to measure throughput.
    #[arg(long, default_value_t = 1000, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    pub empty: u32,
    /// Backlog of waiting tasks of another function during the measurement.
    #[arg(long, default_value_t = 0, value_parser = clap::value_parser!(u32).range(..=500_000))]
    pub waiting: u32,
    /// Package size of the timed tasks in KiB.
    #[arg(long, value_name = "KIB", default_value_t = 0, value_parser = clap::value_parser!(u32).range(..=32_768))]
    pub package_kib: u32,
}

#[derive(Debug, Serialize)]
struct Report {
    timed: usize,
    package_kib: u32,
    first_instruction_p50_ms: f64,
    first_instruction_p99_ms: f64,
    empty: usize,
    empty_tasks_per_min: f64,
    waiting: usize,
    limit: usize,
    /// As the workers saw it.
    limited_running_max: usize,
    free_place_p50_ms: f64,
    free_place_p99_ms: f64,
}

pub async fn run(args: &TasksArgs, access: &Access) -> anyhow::Result<()> {
    let mut tasks = access.target()?.session()?;
    let name = format!("bench-{}", random_hex::<4>());
    let waits = format!("{name}-waits");
    tasks.call(put(&waits, "sleep 1", Some(1))).await?;
    submit(&mut tasks, &waits, args.waiting as usize).await?;
    let package = package(args.package_kib)?;
    tasks.upload(put(&name, "date +%s%N", None), package).await?;
    let mut waits_ms = Vec::new();
    for _ in 0..args.timed {
        waits_ms.push(wait_ms(&mut tasks, &name).await?);
        tokio::time::sleep(PAUSE).await;
    }
    tasks.call(put(&name, "true", None)).await?;
    let per_s = empty_per_s(&mut tasks, &name, args.empty as usize).await?;
    tasks.call(put(&name, "date +%s%N; sleep 0.05; date +%s%N", Some(LIMIT as u32))).await?;
    let (limited_running_max, free_ms) = places(&limited_runs(&mut tasks, &name).await?);
    // Else they would run on for hours, and nobody could name them.
    tasks.call(CancelTasksRequest { code: waits.clone(), ..Default::default() }).await?;
    for code in [name, waits] {
        tasks.call(DeleteCodeRequest { code, ..Default::default() }).await?;
    }
    let report = Report {
        timed: waits_ms.len(),
        package_kib: args.package_kib,
        first_instruction_p50_ms: share(&waits_ms, 0.5),
        first_instruction_p99_ms: share(&waits_ms, 0.99),
        empty: args.empty as usize,
        empty_tasks_per_min: (per_s * 60.0).round(),
        waiting: args.waiting as usize,
        limit: LIMIT,
        limited_running_max,
        free_place_p50_ms: share(&free_ms, 0.5),
        free_place_p99_ms: share(&free_ms, 0.99),
    };
    output::print(if access.json { serde_json::to_string(&report)? } else { text(&report) });
    Ok(())
}

fn put(code: &str, command: &str, concurrency_max: Option<u32>) -> PutCodeRequest {
    let settings = CodeSettings { command: command.into(), concurrency_max, ..Default::default() };
    PutCodeRequest { code: code.into(), settings: Some(settings), ..Default::default() }
}

/// A package with a file of so many KiB that packing makes no smaller; `None` for 0.
fn package(kib: u32) -> anyhow::Result<Option<std::fs::File>> {
    if kib == 0 {
        return Ok(None);
    }
    let mut bytes = vec![0; kib as usize * 1024];
    blake3::Hasher::new().finalize_xof().fill(&mut bytes);
    let (file, zip) = (tempfile::NamedTempFile::new()?, tempfile::tempfile()?);
    std::fs::write(&file, bytes)?;
    pack(&[file.path().to_owned()], &zip)?;
    Ok(Some(zip))
}

/// What a `part` of the numbers, 1 at least, does not exceed.
fn share(numbers: &[f64], part: f64) -> f64 {
    let mut sorted = numbers.to_vec();
    sorted.sort_by(f64::total_cmp);
    sorted[((sorted.len() - 1) as f64 * part).round() as usize]
}

fn text(report: &Report) -> String {
    format!(
        "submit to first instruction: p50 {:.1} ms, p99 {:.1} ms ({} tasks, with a package of {} KiB)\n\
         tasks that do nothing: {:.0} a minute ({} at once)\n\
         a code that may run {} at once: {} at most, and a free place for p50 {:.1} ms, p99 {:.1} ms\n\
         other tasks that waited meanwhile: {}",
        report.first_instruction_p50_ms,
        report.first_instruction_p99_ms,
        report.timed,
        report.package_kib,
        report.empty_tasks_per_min,
        report.empty,
        report.limit,
        report.limited_running_max,
        report.free_place_p50_ms,
        report.free_place_p99_ms,
        report.waiting,
    )
}

/// From the request to the time that the worker writes down.
async fn wait_ms(tasks: &mut Session, code: &str) -> anyhow::Result<f64> {
    let sent = SystemTime::now().duration_since(UNIX_EPOCH)?;
    let id = submit(tasks, code, 1).await?.remove(0);
    complete(&tasks.ended(&id).await?)?;
    let [began_ns] = moments(tasks, &id).await?;
    Ok((began_ns as f64 - sent.as_nanos() as f64) / 1e6)
}

/// What `date +%s%N` wrote into the log of a task that has ended.
async fn moments<const N: usize>(tasks: &mut Session, id: &str) -> anyhow::Result<[u64; N]> {
    let log = tasks.log(id).await?.bytes;
    let text = String::from_utf8_lossy(&log);
    let moments: Vec<u64> = text.lines().filter_map(|line| line.parse().ok()).collect();
    moments.try_into().ok().with_context(|| format!("the workers' `date` wrote {text:?}"))
}

async fn submit(tasks: &mut Session, code: &str, count: usize) -> anyhow::Result<Vec<String>> {
    let mut ids = Vec::new();
    while ids.len() < count {
        let some = (count - ids.len()).min(SUBMIT_COUNT_MAX);
        let task = NewTask { code: code.into(), ..Default::default() };
        let request = SubmitTasksRequest { tasks: vec![task; some], ..Default::default() };
        ids.extend(tasks.call(request).await?.ids);
    }
    Ok(ids)
}

/// Runs them all, and waits for the last.
async fn empty_per_s(tasks: &mut Session, code: &str, count: usize) -> anyhow::Result<f64> {
    let began = Instant::now();
    let ids = submit(tasks, code, count).await?;
    let states = [TaskState::Delayed, TaskState::Waiting, TaskState::Preparing, TaskState::Running];
    let (code, states) = (code.to_owned(), states.map(i32::from).into());
    let unfinished = ListTasksRequest { code, states, per_page: 1, ..Default::default() };
    while !tasks.call(unfinished.clone()).await?.tasks.is_empty() {
        tokio::time::sleep(LOOK_PERIOD).await;
    }
    let took = began.elapsed();
    for id in [&ids[0], &ids[count / 2], &ids[count - 1]] {
        complete(&tasks.ended(id).await?)?;
    }
    Ok(count as f64 / took.as_secs_f64())
}

/// When each began and ended, in nanoseconds.
async fn limited_runs(tasks: &mut Session, code: &str) -> anyhow::Result<Vec<[u64; 2]>> {
    let mut runs = Vec::new();
    for id in submit(tasks, code, LIMITED_COUNT).await? {
        complete(&tasks.ended(&id).await?)?;
        runs.push(moments(tasks, &id).await?);
    }
    Ok(runs)
}

/// The most that ran at once, and for how many milliseconds each place was free before the next task.
/// `runs` are more than `LIMIT`.
fn places(runs: &[[u64; 2]]) -> (usize, Vec<f64>) {
    let sorted = |which: usize| {
        let mut moments: Vec<u64> = runs.iter().map(|run| run[which]).collect();
        moments.sort_unstable();
        moments
    };
    let (begins, ends) = (sorted(0), sorted(1));
    let running =
        |(before, begin): (usize, &u64)| before + 1 - ends.partition_point(|end| end <= begin);
    let most = begins.iter().enumerate().map(running).max().unwrap_or(0);
    let free_ns = begins[LIMIT..].iter().zip(&ends).map(|(begin, end)| begin.saturating_sub(*end));
    (most, free_ns.map(|ns| ns as f64 / 1e6).collect())
}

fn complete(task: &Task) -> anyhow::Result<()> {
    match task.state() {
        TaskState::Complete => Ok(()),
        _ => Err(ended(Exit::Failure, format!("task {} failed: {}", task.id, task.message))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn places_are_counted_by_what_workers_saw() {
        let ms = |begin: u64, end: u64| [begin * 1_000_000, end * 1_000_000];
        let runs = [ms(0, 10), ms(0, 20), ms(1, 30), ms(15, 40), ms(22, 50), ms(30, 60)];
        assert_eq!(places(&runs), (3, vec![5.0, 2.0, 0.0]));
        let one_too_many = [ms(0, 10), ms(0, 20), ms(1, 30), ms(9, 40)];
        assert_eq!(places(&one_too_many), (4, vec![0.0]));
    }
}
