//! `bessemer schedule`: tasks at given times.

use hyper::Method;
use serde_json::{Value, json};

use super::code::Priority;
use super::output::{field, moment, rows, show, table};
use super::task::{self, given, payload};
use crate::client::access::Access;
use crate::client::session::{Session, segment};
use crate::exit::{Exit, ended};

#[derive(Debug, clap::Subcommand)]
pub enum ScheduleCommand {
    /// Creates a schedule and prints its id. Without --cron or --every-secs it runs once.
    Create {
        code: String,
        /// The payload of each run; `-` reads standard input.
        #[arg(default_value = "")]
        payload: String,
        #[command(flatten)]
        options: Box<Options>,
    },
    /// Lists the project's schedules.
    List,
    /// Shows a schedule.
    Info { schedule: String },
    /// Changes the given settings of a schedule and keeps all others.
    Update {
        schedule: String,
        code: Option<String>,
        /// The payload of each run; `-` reads standard input.
        payload: Option<String>,
        #[command(flatten)]
        options: Box<Options>,
        /// Removes settings. Without `repeat`, the next run is the last.
        #[arg(long, value_name = "SETTING", value_delimiter = ',', value_parser = ["end-at", "times", "priority", "repeat"])]
        clear: Vec<String>,
    },
    /// Skips the schedule's runs until it is resumed. Tasks that exist continue.
    Pause { schedule: String },
    /// Resumes a paused schedule. Skipped runs are not made up for.
    Resume { schedule: String },
    /// Creates the schedule's task now and prints its id. The timetable does not change.
    #[command(alias = "run-now")]
    Run {
        schedule: String,
        /// Waits for the task, prints its log, and exits with its status.
        #[arg(long)]
        wait: bool,
        /// Like --wait, but follows the task's retries and exits with the status of the last one.
        #[arg(long)]
        wait_retries: bool,
    },
    /// Shows the next runs of a schedule, or of --cron or --every-secs without creating one.
    Preview {
        #[arg(required_unless_present_any = ["cron", "every_secs"], conflicts_with = "Times")]
        schedule: Option<String>,
        #[command(flatten)]
        times: Times,
        /// Number of runs.
        #[arg(short = 'n', long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..=100))]
        count: u32,
    },
    /// Ends a schedule for good. Tasks that exist continue.
    Cancel { schedule: String },
}

/// When a schedule runs.
#[derive(Debug, clap::Args)]
pub struct Times {
    /// Minute, hour, day of the month, month, day of the week, as in "30 3 * * mon-fri".
    #[arg(long, value_name = "EXPRESSION", conflicts_with = "every_secs")]
    cron: Option<String>,
    /// Time zone of the cron expression, as in Europe/Berlin. A new schedule defaults to UTC.
    #[arg(long, value_name = "NAME")]
    time_zone: Option<String>,
    /// Seconds between two runs, at least 60.
    #[arg(long, value_parser = crate::text::whole_number)]
    every_secs: Option<u64>,
    /// No run before this time, as in 2026-01-31T12:00:00Z. A new schedule defaults to now.
    #[arg(long, value_name = "TIME")]
    start_at: Option<String>,
    /// No run after this time.
    #[arg(long, value_name = "TIME")]
    end_at: Option<String>,
    /// Total number of runs.
    #[arg(long)]
    times: Option<u64>,
}

#[derive(Debug, clap::Args)]
pub struct Options {
    #[command(flatten)]
    times: Times,
    /// What to do when a run is due before the previous one has ended.
    #[arg(long, value_parser = ["allow", "skip", "replace", "queue"])]
    overlap: Option<String>,
    /// How many of the runs that were missed during an outage are made up for.
    #[arg(long, value_parser = ["one", "never", "all"])]
    catch_up: Option<String>,
    /// Priority of the tasks. A new schedule defaults to the code's.
    #[arg(long)]
    priority: Option<Priority>,
    /// Timeout of each run in seconds.
    #[arg(long, value_parser = crate::text::whole_number)]
    timeout_secs: Option<u64>,
    /// The runner pool of the tasks.
    #[arg(long)]
    pool: Option<String>,
    /// A label for the tasks, to filter by.
    #[arg(long)]
    label: Option<String>,
}

pub async fn run(command: &ScheduleCommand, access: &Access) -> anyhow::Result<()> {
    let target = access.target()?;
    let mut session = Session::new(&target.addresses, target.token()?);
    let base = format!("/v1/projects/{}/schedules", segment(target.project()?));
    let at = |schedule: &str, rest: &str| format!("{base}/{}{rest}", segment(schedule));
    let (schedule, action, done) = match command {
        ScheduleCommand::Create { code, payload, options } => {
            options.times.check_zone()?;
            let body = json!({ "schedules": [options.body(Some(code), Some(payload))?] });
            let answer = session.ask(Method::POST, &base, Some(&body)).await?;
            show(access.json, &answer, |answer| {
                rows(answer, "ids").first().and_then(Value::as_str).unwrap_or_default().to_owned()
            });
            return Ok(());
        }
        ScheduleCommand::Update { schedule, code, payload, options, clear } => {
            let mut body = options.body(code.as_deref(), payload.as_deref())?;
            body["clear"] = clear.iter().map(|setting| field_of(setting)).collect();
            let answer = session.ask(Method::PATCH, &at(schedule, ""), Some(&body)).await?;
            show(access.json, &answer, |_| "updated".to_owned());
            return Ok(());
        }
        ScheduleCommand::List => {
            let answer = json!({ "schedules": session.all(&base, "schedules", "id").await? });
            show(access.json, &answer, |answer| {
                let rows: Vec<Value> = rows(answer, "schedules").iter().map(row).collect();
                table(&["id", "code", "state", "runs", "next", "message"], &rows)
            });
            return Ok(());
        }
        ScheduleCommand::Info { schedule } => {
            let answer = session.ask(Method::GET, &at(schedule, ""), None).await?;
            show(access.json, &answer, |schedule| format!("{schedule:#}"));
            return Ok(());
        }
        ScheduleCommand::Run { schedule, wait, wait_retries } => {
            let answer = session.ask(Method::POST, &at(schedule, "/run"), None).await?;
            if *wait || *wait_retries {
                return task::wait(&target, field(&answer, "id"), false, *wait_retries).await;
            }
            show(access.json, &answer, |answer| field(answer, "id"));
            return Ok(());
        }
        ScheduleCommand::Preview { schedule, times, count } => {
            let answer = if let Some(schedule) = schedule {
                let path = at(schedule, &format!("/preview?count={count}"));
                session.ask(Method::GET, &path, None).await?
            } else {
                let mut body = times.body()?;
                body["count"] = json!(count);
                session.ask(Method::POST, &format!("{base}/preview"), Some(&body)).await?
            };
            show(access.json, &answer, upcoming);
            return Ok(());
        }
        ScheduleCommand::Pause { schedule } => (schedule, "/pause", "paused"),
        ScheduleCommand::Resume { schedule } => (schedule, "/resume", "resumed"),
        ScheduleCommand::Cancel { schedule } => (schedule, "/cancel", "cancelled"),
    };
    let answer = session.ask(Method::POST, &at(schedule, action), None).await?;
    show(access.json, &answer, |_| done.to_owned());
    Ok(())
}

impl Times {
    /// A new schedule has no expression to which a time zone alone could apply.
    fn check_zone(&self) -> anyhow::Result<()> {
        match (&self.time_zone, &self.cron) {
            (Some(_), None) => Err(ended(Exit::Usage, "--time-zone requires --cron")),
            _ => Ok(()),
        }
    }

    /// The given fields, as `/v1` takes them.
    fn body(&self) -> anyhow::Result<Value> {
        Ok(given(json!({
            "cron": self.cron, "time_zone": self.time_zone, "every_ms": ms(self.every_secs),
            "start_at_ms": time(self.start_at.as_deref())?,
            "end_at_ms": time(self.end_at.as_deref())?, "runs_max": self.times,
        })))
    }
}

impl Options {
    /// The given fields, as `/v1` takes them.
    fn body(&self, code: Option<&str>, text: Option<&str>) -> anyhow::Result<Value> {
        let mut body = self.times.body()?;
        body["task"] = given(json!({
            "code": code, "payload": text.map(payload).transpose()?, "pool": self.pool,
            "label": self.label, "priority": self.priority.map(Priority::word),
            "timeout_ms": ms(self.timeout_secs),
        }));
        body["overlap"] = json!(self.overlap);
        body["catch_up"] = json!(self.catch_up);
        Ok(given(body))
    }
}

/// The API's name for a value of `--clear`.
fn field_of(setting: &str) -> &str {
    match setting {
        "end-at" => "end_at_ms",
        "times" => "runs_max",
        same => same,
    }
}

fn ms(seconds: Option<u64>) -> Option<u64> {
    seconds.map(|seconds| seconds.saturating_mul(1000))
}

/// Milliseconds since the Unix epoch; an earlier time is 0.
fn time(text: Option<&str>) -> anyhow::Result<Option<u64>> {
    let Some(text) = text else { return Ok(None) };
    let time = bessemer_gateway::parse_time(text).ok_or_else(|| {
        let why = format!("{text:?} is not a time with an offset, such as 2026-01-31T12:00:00Z");
        ended(Exit::Usage, why)
    })?;
    Ok(Some(time.map_or(0, |time| time.0)))
}

/// What a list shows of a schedule.
fn row(schedule: &Value) -> Value {
    let mut row = schedule.clone();
    row["code"] = json!(field(&schedule["task"], "code"));
    row["next"] = json!(moment(schedule, "next_at_ms"));
    row
}

fn upcoming(preview: &Value) -> String {
    let row = |run: &Value| json!({ "utc": moment(run, "at_ms"), "local": run["local_time"] });
    table(&["utc", "local"], &rows(preview, "runs").iter().map(row).collect::<Vec<Value>>())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_read_with_any_offset() {
        let read = |text: &str| time(Some(text)).ok().flatten();
        assert_eq!(read("2023-11-14T22:13:20Z"), Some(1_700_000_000_000));
        assert_eq!(read("2023-11-14T23:13:20.5+01:00"), Some(1_700_000_000_500));
        assert_eq!(read("2023-11-14 23:13:20 +0100"), Some(1_700_000_000_000));
        assert_eq!(read("tomorrow"), None);
        assert_eq!(time(None).ok(), Some(None));
    }
}
