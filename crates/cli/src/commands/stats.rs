//! `bessemer stats`, `bessemer usage` and `bessemer code stats`: a project's statistics.

use bessemer_connection::access::Access;
use bessemer_connection::session::Session;
use bessemer_connection::terminal::escaped;
use bessemer_wire_core::v1::{
    CodeSort, GetCodeRequest, GetCodeStatsRequest, GetStatsRequest, ListCodeStatsRequest,
    ListUsageRequest, ListUsageResponse, ProjectStats, StatsPoint, StatsRange, UsageDay,
};

use super::output::{or_dash, print, row, show, table};
use super::schedule::word;
use crate::cli::examples;

const USAGE_PER_PAGE: u32 = 1_000;

#[derive(Debug, clap::Args)]
#[command(after_help = examples(&["stats", "stats --range day --json"]))]
pub struct StatsArgs {
    /// How far back to look. With --json, an hour has steps of 15 seconds, and a day of 15 minutes.
    #[arg(long, default_value = "hour")]
    range: Range,
    #[command(flatten)]
    access: Access,
}

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
pub enum Range {
    Hour,
    Day,
}

/// The columns of a summary: a heading, and the minutes that it covers.
pub type Windows = [(&'static str, u64); 3];

impl Range {
    pub fn windows(self) -> (StatsRange, Windows) {
        match self {
            Range::Hour => (StatsRange::Hour, [("5 min", 5), ("15 min", 15), ("1 hour", 60)]),
            Range::Day => (StatsRange::Day, [("1 hour", 60), ("6 hours", 360), ("1 day", 1440)]),
        }
    }
}

#[derive(Debug, clap::Args)]
#[command(after_help = examples(&[
    "usage",
    "usage --from 2030-01-01 --to 2030-01-31 --csv > january.csv",
]))]
pub struct UsageArgs {
    /// First day, as YYYY-MM-DD in UTC. Default: 29 days before --to.
    #[arg(long, value_name = "DATE")]
    from: Option<String>,
    /// Last day, included. Default: today.
    #[arg(long, value_name = "DATE")]
    to: Option<String>,
    /// Only this function. It may have been deleted.
    #[arg(long = "function", alias = "code", value_name = "NAME")]
    code: Option<String>,
    /// Print CSV, with times in milliseconds.
    #[arg(long, conflicts_with = "json")]
    csv: bool,
    #[command(flatten)]
    access: Access,
}

#[derive(Debug, clap::Args)]
pub struct CodeStatsArgs {
    /// Name of the function.
    name: String,
    /// Number of UTC days up to and including today, 1 to 400.
    #[arg(long, value_name = "N", default_value_t = 7)]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=400))]
    days: u32,
}

#[derive(Debug, clap::Args)]
pub struct CodeListArgs {
    /// Show task statistics, sorted by this column. Numbers sort from the highest.
    #[arg(long, value_name = "COLUMN", value_parser = word::<CodeSort>())]
    pub sort: Option<CodeSort>,
    /// Show task statistics of this many UTC days, 1 to 31. Default with --sort: the last hour.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=31))]
    pub days: Option<u32>,
}

pub async fn project(args: &StatsArgs) -> anyhow::Result<()> {
    let (range, windows) = args.range.windows();
    let request = GetStatsRequest { range: range.into(), ..Default::default() };
    let stats = args.access.target()?.session()?.call(request).await?;
    show(args.access.json, &stats, summary(&stats, windows));
    Ok(())
}

/// The present state, then the sums over the last so many minutes.
fn summary(stats: &ProjectStats, windows: Windows) -> String {
    let now = stats.current.unwrap_or_default();
    let levels = table(
        ["queues", "messages", "tasks_delayed", "tasks_waiting", "tasks_running"],
        [row![now.queues, now.messages, now.tasks_delayed, now.tasks_waiting, now.tasks_running]],
    );
    let sums = |name: &str, count: fn(&StatsPoint) -> u64| {
        let [short, medium, long] = windows.map(|(_, minutes)| {
            let steps = minutes * 60_000 / stats.step_ms.max(1);
            stats.points.iter().rev().take(steps as usize).map(count).sum::<u64>()
        });
        row![name, short, medium, long]
    };
    let rows = [
        sums("posted", |point| point.posted),
        sums("acked", |point| point.acked),
        sums("redelivered", |point| point.redelivered),
        sums("expired", |point| point.expired),
        sums("dead_lettered", |point| point.dead_lettered),
        sums("push_delivered", |point| point.push_delivered),
        sums("push_failed", |point| point.push_failed),
        sums("tasks_complete", |point| point.tasks_complete),
        sums("tasks_failed", |point| point.tasks_failed),
    ];
    let [short, medium, long] = windows.map(|(name, _)| name);
    format!("{levels}\n\n{}", table(["in the last", short, medium, long], rows))
}

pub async fn usage(args: &UsageArgs) -> anyhow::Result<()> {
    let mut session = args.access.target()?.session()?;
    let mut request = ListUsageRequest {
        from: args.from.clone().unwrap_or_default(),
        to: args.to.clone().unwrap_or_default(),
        code: args.code.clone().unwrap_or_default(),
        per_page: USAGE_PER_PAGE,
        ..Default::default()
    };
    let mut all = ListUsageResponse::default();
    loop {
        let page = session.call(request.clone()).await?;
        all.days.extend(page.days);
        let Some(next) = page.next else { break };
        request.previous = next;
    }
    if args.csv {
        print(csv(&all.days));
    } else {
        show(args.access.json, &all, usage_table(&all.days));
    }
    Ok(())
}

fn usage_table(days: &[UsageDay]) -> String {
    let rows = days.iter().map(|one| {
        let code = if one.code.is_empty() { "(others)" } else { one.code.as_str() };
        let (run, wait) = (duration(one.run_ms), duration(one.wait_ms));
        row![one.day, code, one.complete, one.error, one.timed_out, one.cancelled, run, wait]
    });
    table(["day", "function", "complete", "error", "timed_out", "cancelled", "run", "wait"], rows)
}

fn csv(days: &[UsageDay]) -> String {
    let mut text = "day,code,complete,error,timed_out,cancelled,run_ms,wait_ms".to_owned();
    for one in days {
        let counts = [one.complete, one.error, one.timed_out, one.cancelled];
        let numbers = counts.into_iter().chain([one.run_ms, one.wait_ms]);
        let mut cells = vec![one.day.clone(), csv_text(&one.code)];
        cells.extend(numbers.map(|number| number.to_string()));
        text.push('\n');
        text.push_str(&cells.join(","));
    }
    text
}

/// A quoted cell that no spreadsheet evaluates, not even one that splits at semicolons.
fn csv_text(text: &str) -> String {
    let inert = |part: &str| {
        let start = part.trim_start_matches(|char: char| char.is_whitespace() || char == '"');
        let is_formula = start.starts_with(['=', '+', '-', '@', '＝', '＋', '－', '＠']);
        if is_formula { format!("'{part}") } else { part.to_owned() }
    };
    let parts: Vec<String> = escaped(text).split(';').map(inert).collect();
    format!("\"{}\"", parts.join(";").replace('"', "\"\""))
}

pub async fn code(session: &mut Session, args: CodeStatsArgs, json: bool) -> anyhow::Result<()> {
    let request = GetCodeStatsRequest { code: args.name, days: args.days, ..Default::default() };
    let stats = session.call(request).await?;
    let counts = table(
        ["complete", "error", "timed_out", "cancelled"],
        [row![stats.complete, stats.error, stats.timed_out, stats.cancelled]],
    );
    let times = |name: &str, percentiles: [Option<u64>; 3], total: u64| {
        let [p50, p95, p99] = percentiles.map(|ms| or_dash(ms.map(duration)));
        row![name, p50, p95, p99, duration(total)]
    };
    let rows = [
        times("run", [stats.run_ms_p50, stats.run_ms_p95, stats.run_ms_p99], stats.run_ms),
        times("wait", [stats.wait_ms_p50, stats.wait_ms_p95, stats.wait_ms_p99], stats.wait_ms),
    ];
    let times = table(["time", "p50", "p95", "p99", "total"], rows);
    let mut text = format!("{counts}\n\n{times}");
    if !json && stats.peak_memory_bytes_max.is_some() {
        let request = GetCodeRequest { code: stats.code.clone(), ..Default::default() };
        let requested = session.call(request).await?.settings.unwrap_or_default();
        let [mean, max] = [stats.peak_memory_bytes_mean, stats.peak_memory_bytes_max]
            .map(|bytes| or_dash(bytes.map(|bytes| bytes.div_ceil(1 << 20))));
        let rows = [
            row!["memory_mib", or_dash(requested.memory_mib), mean, max],
            row!["cpus", or_dash(requested.cpus), or_dash(stats.cpus_mean), "-"],
        ];
        text += &format!("\n\n{}", table(["resource", "requested", "mean", "max"], rows));
    }
    show(json, &stats, text);
    Ok(())
}

pub async fn code_list(
    session: &mut Session,
    args: CodeListArgs,
    json: bool,
) -> anyhow::Result<()> {
    let (days, sort) = (args.days.unwrap_or(0), args.sort.unwrap_or_default().into());
    let found = session.call(ListCodeStatsRequest { days, sort, ..Default::default() }).await?;
    let hours = found.now_ms.saturating_sub(found.from_ms).max(1) as f64 / 3_600_000.0;
    let rows = found.codes.iter().map(|it| {
        let rate = format!("{:.1}/h", (it.complete + it.failed) as f64 / hours);
        let [wait, run] = [it.wait_ms_mean, it.run_ms_mean].map(|ms| or_dash(ms.map(duration)));
        let retried = it.failed.saturating_sub(it.final_failures);
        row![it.code, rate, it.complete, retried, it.final_failures, wait, run, it.waiting]
    });
    let columns = ["name", "rate", "complete", "retried", "failures", "wait", "run", "waiting"];
    show(json, &found, table(columns, rows));
    Ok(())
}

/// Milliseconds as one word in at most two units, rounded down.
pub fn duration(ms: u64) -> String {
    let seconds = ms / 1_000;
    match seconds {
        0 => format!("{ms}ms"),
        1..60 => format!("{seconds}.{}s", ms % 1_000 / 100),
        60..3_600 => format!("{}m{:02}s", seconds / 60, seconds % 60),
        3_600..86_400 => format!("{}h{:02}m", seconds / 3_600, seconds / 60 % 60),
        _ => format!("{}d{:02}h", seconds / 86_400, seconds / 3_600 % 24),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_csv_cell_is_never_a_formula() {
        for (text, cell) in [
            ("a-b=c", r#""a-b=c""#),
            (r#"=A1&"x",y"#, r#""'=A1&""x"",y""#),
            (" @SUM(1)", r#""' @SUM(1)""#),
            ("a;-1;b", r#""a;'-1;b""#),
            ("\t=1\r\n+2", r#""\t=1\r\n+2""#),
        ] {
            assert_eq!(csv_text(text), cell);
        }
    }

    #[test]
    fn a_duration_is_one_word() {
        let shown = [999, 59_999, 60_000, 3_720_000, 90_000_000].map(duration);
        assert_eq!(shown, ["999ms", "59.9s", "1m00s", "1h02m", "1d01h"]);
    }
}
