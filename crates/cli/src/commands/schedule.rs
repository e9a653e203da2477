//! `bessemer schedule`: tasks at given times.

use std::sync::LazyLock;

use bessemer_connection::access::Access;
use bessemer_connection::exit::{Exit, ended};
use bessemer_connection::pages::{Page, Paging};
use bessemer_connection::session::Session;
use bessemer_connection::text::whole_number;
use bessemer_wire_core::reflect::Word;
use bessemer_wire_core::v1::{
    CancelScheduleRequest, CatchUp, CreateSchedulesRequest, GetScheduleRequest,
    ListSchedulesRequest, ListSchedulesResponse, NewSchedule, NewTask, Overlap,
    PatchScheduleRequest, PauseScheduleRequest, PreviewScheduleRequest, PreviewTimetableRequest,
    ResumeScheduleRequest, RunScheduleRequest, TaskPatch,
};
use clap::builder::{NonEmptyStringValueParser, PossibleValuesParser, TypedValueParser};

use super::ms;
use super::output::{dash_if_empty, moment, or_dash, row, show, show_all, table};
use super::task::options::{ScheduleFlags, field_named};
use super::task::{self, payload};
use crate::cli::examples;

#[derive(Debug, clap::Subcommand)]
pub enum ScheduleCommand {
    /// Create a schedule and print its id. Without --cron or --every-secs it runs once.
    #[command(after_help = examples(&[
        "schedule create report --cron \"30 3 * * mon-fri\" --time-zone Europe/Berlin",
        "schedule create cleanup --name hourly --every-secs 3600 --overlap skip",
    ]))]
    Create {
        /// Name of the function.
        #[arg(value_name = "FUNCTION")]
        code: String,
        /// Payload of each run. `-` reads standard input.
        #[arg(default_value = "", hide_default_value = true)]
        payload: String,
        #[command(flatten)]
        options: Box<Options>,
    },
    /// List all schedules of the project.
    List,
    /// Show a schedule.
    Info(Named),
    /// Change the given settings of a schedule and keep all others.
    #[command(after_help = examples(&[
        "schedule update SCHEDULE --every-secs 600 --clear end-at",
    ]))]
    Update {
        /// Schedule id or name.
        schedule: String,
        /// Name of the function.
        #[arg(value_name = "FUNCTION")]
        code: Option<String>,
        /// Payload of each run. `-` reads standard input.
        payload: Option<String>,
        #[command(flatten)]
        options: Box<Options>,
        /// Settings to remove. Without `repeat`, the next run is the last.
        #[arg(long, value_name = "SETTING", value_delimiter = ',')]
        #[arg(value_parser = PossibleValuesParser::new(CLEARABLE.iter().map(String::as_str)))]
        clear: Vec<String>,
    },
    /// Skip the schedule's runs until it is resumed. Existing tasks continue.
    #[command(after_help = examples(&["schedule pause 736368640000000000000001"]))]
    Pause(Named),
    /// Resume a paused schedule. Skipped runs are not repeated.
    Resume(Named),
    /// Create the schedule's task now and print its id. The timetable does not change.
    #[command(alias = "run-now")]
    #[command(after_help = examples(&["schedule run 736368640000000000000001 --wait"]))]
    Run {
        /// Schedule id or name.
        schedule: String,
        /// Wait for the task, print its log, and exit with its status.
        #[arg(long)]
        wait: bool,
        /// Like --wait, but also wait for retries, and exit with the status of the last one.
        #[arg(long)]
        wait_retries: bool,
    },
    /// Show the next runs of a schedule, or of --cron or --every-secs without creating one.
    #[command(after_help = examples(&["schedule preview --cron \"0 9 * * mon\" -n 3"]))]
    Preview {
        /// Schedule id or name.
        #[arg(required_unless_present_any = ["cron", "every_secs"], conflicts_with = "Times")]
        schedule: Option<String>,
        #[command(flatten)]
        times: Times,
        /// Number of runs, 1 to 100.
        #[arg(short = 'n', long, default_value_t = 5)]
        #[arg(value_parser = clap::value_parser!(u32).range(1..=100))]
        count: u32,
    },
    /// Cancel a schedule permanently. Existing tasks continue.
    Cancel(Named),
}

#[derive(Debug, clap::Args)]
pub struct Named {
    /// Schedule id or name.
    schedule: String,
}

/// When a schedule runs.
#[derive(Debug, clap::Args)]
pub struct Times {
    /// Cron expression: minute, hour, day of month, month, day of week.
    #[arg(long, value_name = "EXPRESSION", conflicts_with = "every_secs")]
    cron: Option<String>,
    /// Time zone of the cron expression, such as Europe/Berlin. Default for a new schedule: UTC.
    #[arg(long, value_name = "NAME")]
    time_zone: Option<String>,
    /// Interval in seconds, at least 10.
    #[arg(long, value_name = "SECS", value_parser = whole_number)]
    every_secs: Option<u64>,
    /// Earliest run, such as 2026-01-31T12:00:00Z. Default for a new schedule: now.
    #[arg(long, value_name = "TIME", value_parser = time)]
    start_at: Option<u64>,
    /// Latest run. Default for a new schedule: no end.
    #[arg(long, value_name = "TIME", value_parser = time)]
    end_at: Option<u64>,
    /// Total number of runs. Default for a new schedule: no limit.
    #[arg(long, value_name = "N")]
    times: Option<u64>,
}

#[derive(Debug, clap::Args)]
pub struct Options {
    /// Name to use in place of the id, unique among the project's active and paused schedules.
    #[arg(long, value_parser = NonEmptyStringValueParser::new())]
    name: Option<String>,
    #[command(flatten)]
    times: Times,
    /// What to do if a run is due before the previous one has ended. Default for a new schedule:
    /// allow.
    #[arg(long, value_parser = word::<Overlap>())]
    overlap: Option<Overlap>,
    /// How many runs that were missed during an outage to start late. Default for a new schedule:
    /// one.
    #[arg(long, value_parser = word::<CatchUp>())]
    catch_up: Option<CatchUp>,
    #[command(flatten)]
    task: ScheduleFlags,
}

pub async fn run(command: ScheduleCommand, access: &Access) -> anyhow::Result<()> {
    let target = access.target()?;
    let (mut session, json) = (target.session()?, access.json);
    match command {
        ScheduleCommand::Create { code, payload, options } => {
            let schedules = vec![options.new_schedule(code, &payload)?];
            let new =
                session.call(CreateSchedulesRequest { schedules, ..Default::default() }).await?;
            show(json, &new, new.ids.concat());
        }
        ScheduleCommand::Update { schedule, code, payload, options, clear } => {
            let clear = clear.iter().flat_map(|setting| fields_of(setting)).collect();
            let request = PatchScheduleRequest { schedule, clear, ..options.patch(code, payload)? };
            show(json, &session.call(request).await?, "updated");
        }
        ScheduleCommand::List => list(&mut session, json).await?,
        ScheduleCommand::Info(Named { schedule }) => {
            show_all(
                json,
                &session.call(GetScheduleRequest { schedule, ..Default::default() }).await?,
            );
        }
        ScheduleCommand::Run { schedule, wait, wait_retries } => {
            let task = session.call(RunScheduleRequest { schedule, ..Default::default() }).await?;
            if wait || wait_retries {
                return task::wait(session, task.id, false, wait_retries).await;
            }
            show(json, &task, &task.id);
        }
        ScheduleCommand::Preview { schedule, times, count } => {
            let preview = match schedule {
                Some(schedule) => {
                    session
                        .call(PreviewScheduleRequest { schedule, count, ..Default::default() })
                        .await?
                }
                None => session.call(times.preview(count)).await?,
            };
            let rows = preview.runs.iter().map(|run| row![moment(Some(run.at_ms)), run.local_time]);
            show(json, &preview, table(["utc", "local"], rows));
        }
        ScheduleCommand::Pause(Named { schedule }) => {
            let request = PauseScheduleRequest { schedule, ..Default::default() };
            show(json, &session.call(request).await?, "paused");
        }
        ScheduleCommand::Resume(Named { schedule }) => {
            let request = ResumeScheduleRequest { schedule, ..Default::default() };
            show(json, &session.call(request).await?, "resumed");
        }
        ScheduleCommand::Cancel(Named { schedule }) => {
            target.confirm(&format!("Permanently cancel schedule {schedule:?}"))?;
            let request = CancelScheduleRequest { schedule, ..Default::default() };
            show(json, &session.call(request).await?, "cancelled");
        }
    }
    Ok(())
}

async fn list(session: &mut Session, json: bool) -> anyhow::Result<()> {
    let all = Paging::ALL.fetch(async |previous, per_page| {
        let request = ListSchedulesRequest { previous, per_page, ..Default::default() };
        Ok(Page::new(session.call(request).await?.schedules, per_page, |one| one.id.clone()))
    });
    let all = ListSchedulesResponse { schedules: all.await?.entries, next: None };
    let rows = all.schedules.iter().map(|one| {
        let code = or_dash(one.asked.as_ref().and_then(|asked| Some(&asked.task.as_ref()?.code)));
        let message = match one.running_task.as_ref().filter(|_| one.skipped_in_a_row > 0) {
            Some(task) => format!(
                "{} skipped behind task {task}; last success: {}",
                one.skipped_in_a_row,
                moment(one.last_success_at_ms)
            ),
            None => one.message.clone(),
        };
        row![one.id, code, one.state().word(), one.runs, moment(one.next_at_ms), message]
    });
    let names = all.schedules.iter().map(|one| one.asked.as_ref().map_or("", |it| &*it.name));
    // Scripts that predate names keep their columns.
    let text = if names.clone().all(str::is_empty) {
        table(["id", "function", "state", "runs", "next", "message"], rows)
    } else {
        let rows = rows.zip(names).map(|([id, code, state, runs, next, message], name)| {
            [id, code, state, runs, next, dash_if_empty(name).to_owned(), message]
        });
        table(["id", "function", "state", "runs", "next", "name", "message"], rows)
    };
    show(json, &all, text);
    Ok(())
}

impl Times {
    fn preview(self, count: u32) -> PreviewTimetableRequest {
        PreviewTimetableRequest {
            start_at_ms: self.start_at,
            every_ms: ms(self.every_secs),
            cron: self.cron,
            time_zone: self.time_zone.unwrap_or_default(),
            end_at_ms: self.end_at,
            runs_max: self.times,
            count,
            ..Default::default()
        }
    }
}

impl Options {
    fn new_schedule(self, code: String, text: &str) -> anyhow::Result<NewSchedule> {
        let times = self.times;
        if times.time_zone.is_some() && times.cron.is_none() {
            return Err(ended(Exit::Usage, "--time-zone requires --cron"));
        }
        let task = NewTask { code, payload: payload(text)?.into(), ..NewTask::default() };
        Ok(NewSchedule {
            name: self.name.unwrap_or_default(),
            task: Some(self.task.set_in(task)?),
            start_at_ms: times.start_at,
            every_ms: ms(times.every_secs),
            cron: times.cron,
            time_zone: times.time_zone.unwrap_or_default(),
            end_at_ms: times.end_at,
            runs_max: times.times,
            overlap: self.overlap.unwrap_or_default().into(),
            catch_up: self.catch_up.unwrap_or_default().into(),
        })
    }

    fn patch(
        self,
        code: Option<String>,
        text: Option<String>,
    ) -> anyhow::Result<PatchScheduleRequest> {
        let task = TaskPatch {
            code,
            payload: text.as_deref().map(payload).transpose()?.map(Into::into),
            ..TaskPatch::default()
        };
        Ok(PatchScheduleRequest {
            name: self.name.unwrap_or_default(),
            task: Some(self.task.set_in(task)?),
            start_at_ms: self.times.start_at,
            every_ms: ms(self.times.every_secs),
            cron: self.times.cron,
            time_zone: self.times.time_zone,
            end_at_ms: self.times.end_at,
            runs_max: self.times.times,
            overlap: self.overlap.unwrap_or_default().into(),
            catch_up: self.catch_up.unwrap_or_default().into(),
            ..Default::default()
        })
    }
}

/// Parses an option whose values are those of an enum of the API.
pub(super) fn word<T: Word + Send + Sync + 'static>() -> impl TypedValueParser<Value = T> {
    PossibleValuesParser::new(T::WORDS).try_map(|word| T::from_word(&word))
}

/// The values of `--clear`.
static CLEARABLE: LazyLock<Vec<String>> = LazyLock::new(|| {
    let options = ScheduleFlags::options().map(|option| option.name().replace('_', "-"));
    ["end-at", "times", "repeat"].map(String::from).into_iter().chain(options).collect()
});

/// The API's names for a value of `--clear`.
fn fields_of(setting: &str) -> Vec<String> {
    match setting {
        "end-at" => vec!["end_at_ms".into()],
        "times" => vec!["runs_max".into()],
        "cost" => vec!["cost".into(), "limit_costs".into()],
        other => vec![field_named(other).unwrap_or_else(|| other.into())],
    }
}

/// Milliseconds since the Unix epoch; an earlier time is 0.
fn time(text: &str) -> Result<u64, &'static str> {
    let why = "expected a time with an offset, such as 2026-01-31T12:00:00Z";
    Ok(bessemer_timetable::timestamp::parse(text).ok_or(why)?.map_or(0, |time| time.0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_read_with_any_offset() {
        let read = |text: &str| time(text).ok();
        assert_eq!(read("2023-11-14T22:13:20Z"), Some(1_700_000_000_000));
        assert_eq!(read("2023-11-14T23:13:20.5+01:00"), Some(1_700_000_000_500));
        assert_eq!(read("2023-11-14 23:13:20 +0100"), Some(1_700_000_000_000));
        assert_eq!(read("tomorrow"), None);
    }
}
