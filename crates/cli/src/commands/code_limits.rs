//! `bessemer code limits` and `code keys`, and the limit flags of `code upload`.

use bessemer_connection::session::Session;
use bessemer_deploy::keys::RETENTION;
use bessemer_model::work::Rate;
use bessemer_wire_core::diff::duration;
use bessemer_wire_core::v1::{
    CodeLimits, GetCodeRequest, LimitSettings, ListCodeKeysRequest, SetCodeLimitsRequest,
};

use super::output::{dash_if_empty, or_dash, row, show, table};

/// Removes a limit.
pub(super) const NONE: &str = "none";

#[derive(Debug, clap::Args)]
pub struct StartFlags {
    /// Maximum number of tasks with the same key that run at once, or `none`. Default: unchanged.
    #[arg(long, value_name = "N", value_parser = concurrency)]
    key_concurrency: Option<u32>,
    /// Maximum rate of task starts, such as 100/s, 5/m or 20/15m, or `none`. Default: unchanged.
    #[arg(long, value_parser = rate)]
    rate: Option<String>,
    /// With --rate, how many tasks may start at once after an idle time. Default: the starts of a
    /// tenth of a second, and at least 1.
    #[arg(long, value_name = "N", requires = "rate")]
    burst: Option<u32>,
    /// As --rate, for the tasks with the same key.
    #[arg(long, value_name = "RATE", value_parser = rate)]
    key_rate: Option<String>,
    /// As --burst, with --key-rate.
    #[arg(long, value_name = "N", requires = "key_rate")]
    key_burst: Option<u32>,
}

#[derive(Debug, clap::Args)]
pub struct LimitFlags {
    #[command(flatten)]
    starts: StartFlags,
    /// Shared limit that applies beside these, or `none`. Repeat it for up to 4 limits, which
    /// replace the present ones. Default: unchanged.
    #[arg(long, value_name = "NAME")]
    limit: Vec<String>,
    /// Refuse submits while it has this many unfinished tasks, or `none`. Default: unchanged.
    #[arg(long, value_name = "N", value_parser = concurrency)]
    max_unfinished: Option<u32>,
    /// How long to keep completed and cancelled jobs, from 1m to 90d, or `none` for the default of
    /// 7 days. Default: unchanged.
    #[arg(long, value_name = "DURATION", value_parser = retention)]
    keep_successes: Option<u64>,
    /// As --keep-successes, for jobs that failed or timed out. Their default is 90 days.
    #[arg(long, value_name = "DURATION", value_parser = retention)]
    keep_failures: Option<u64>,
}

#[derive(Debug, clap::Args)]
pub struct LimitsArgs {
    /// Name of the function.
    name: String,
    /// Maximum number of tasks that run at once, or `none`. Uploads that omit it keep it.
    #[arg(long, value_name = "N", value_parser = concurrency)]
    max_concurrency: Option<u32>,
    #[command(flatten)]
    flags: LimitFlags,
}

#[derive(Debug, clap::Args)]
pub struct KeysArgs {
    /// Name of the function.
    name: String,
    /// Number of keys, 1 to 100.
    #[arg(long, value_name = "N", default_value_t = 30)]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=100))]
    count: u32,
}

/// The API removes a limit of 0, but someone who types 0 may mean to stop all tasks.
pub(super) fn concurrency(text: &str) -> Result<u32, &'static str> {
    match text.parse() {
        _ if text == NONE => Ok(0),
        Ok(count @ 1..) => Ok(count),
        _ => Err("expected a number from 1, or `none`; `bessemer code pause` stops all starts"),
    }
}

pub(super) fn rate(text: &str) -> Result<String, String> {
    if text != NONE {
        text.parse::<Rate>()?;
    }
    Ok(text.to_owned())
}

/// In milliseconds; 0 for the default.
fn retention(text: &str) -> Result<u64, String> {
    if text == NONE {
        return Ok(0);
    }
    Ok(RETENTION.convert(&text.into())?.as_u64().unwrap_or_default())
}

impl StartFlags {
    pub fn changes(&self, concurrency_max: Option<u32>) -> CodeLimits {
        CodeLimits {
            concurrency_max,
            key_concurrency: self.key_concurrency,
            rate: self.rate.clone(),
            burst: self.burst,
            key_rate: self.key_rate.clone(),
            key_burst: self.key_burst,
            ..CodeLimits::default()
        }
    }
}

impl LimitFlags {
    /// `None` if nothing is to change.
    pub fn changes(&self, concurrency_max: Option<u32>) -> Option<CodeLimits> {
        let limits = CodeLimits {
            limit: (!self.limit.is_empty()).then(|| self.limit.join(",")),
            unfinished_max: self.max_unfinished,
            keep_successes_ms: self.keep_successes,
            keep_failures_ms: self.keep_failures,
            ..self.starts.changes(concurrency_max)
        };
        (limits != CodeLimits::default()).then_some(limits)
    }
}

pub async fn limits(session: &mut Session, args: LimitsArgs, json: bool) -> anyhow::Result<()> {
    let (code, limits) = (args.name, args.flags.changes(args.max_concurrency));
    let limits = if limits.is_some() {
        session.call(SetCodeLimitsRequest { code, limits, ..Default::default() }).await?
    } else {
        let code = session.call(GetCodeRequest { code, ..Default::default() }).await?;
        let concurrency_max = code.settings.and_then(|settings| settings.concurrency_max);
        CodeLimits { concurrency_max, ..code.limits.unwrap_or_default() }
    };
    let mut text = starts_table(bessemer_deploy::limits::settings(limits.clone()));
    let others = [
        ("limit", limits.limit.clone()),
        ("max_unfinished", limits.unfinished_max.map(|count| count.to_string())),
        ("keep_successes", limits.keep_successes_ms.map(duration)),
        ("keep_failures", limits.keep_failures_ms.map(duration)),
    ];
    let rows = Vec::from_iter(others.into_iter().filter_map(|(name, it)| Some(row![name, it?])));
    if !rows.is_empty() {
        text = format!("{}\n\n{}", text.trim_end(), table(["setting", "value"], rows));
    }
    show(json, &limits, text);
    Ok(())
}

pub(super) fn starts_table(limits: LimitSettings) -> String {
    let LimitSettings { concurrency_max, key_concurrency, rate, burst, key_rate, key_burst } =
        limits;
    let default = |rate: &Option<String>| Some(rate.as_ref()?.parse::<Rate>().ok()?.burst);
    let (burst, key_burst) = (burst.or(default(&rate)), key_burst.or(default(&key_rate)));
    let rows = [
        row!["all tasks", or_dash(concurrency_max), or_dash(rate), or_dash(burst)],
        row!["each key", or_dash(key_concurrency), or_dash(key_rate), or_dash(key_burst)],
    ];
    table(["scope", "concurrency", "rate", "burst"], rows)
}

pub async fn keys(session: &mut Session, args: KeysArgs, json: bool) -> anyhow::Result<()> {
    let request = ListCodeKeysRequest { code: args.name, count: args.count, ..Default::default() };
    let found = session.call(request).await?;
    let keys = found.keys.iter();
    let rows = keys.map(|it| {
        let key = if it.is_inherited { format!("{} (inherited)", it.key) } else { it.key.clone() };
        row![key, it.waiting, it.running, dash_if_empty(&it.limited_by)]
    });
    show(json, &found, table(["key", "waiting", "running", "limited_by"], rows));
    if !json && found.total > found.keys.len() as u64 {
        eprintln!("these are the busiest of {} keys", found.total);
    }
    Ok(())
}
