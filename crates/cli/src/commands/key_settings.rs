//! `bessemer limit key` and `bessemer code key`: the settings of single keys.

use bessemer_connection::pages::{Page, Paging};
use bessemer_connection::session::Session;
use bessemer_wire_core::v1::{
    KeySettings, ListCodeKeySettingsRequest, ListKeySettingsResponse, ListLimitKeySettingsRequest,
    SetCodeKeyRequest, SetLimitKeyRequest,
};

use super::code_limits::{NONE, concurrency, rate};
use super::output::{or_dash, row, show, table};

/// The name of what has the keys.
pub enum Scope {
    Limit(String),
    Code(String),
}

#[derive(Debug, clap::Args)]
pub struct KeyArgs {
    /// The key to show or change. Without it, lists all keys that have their own settings.
    key: Option<String>,
    /// Maximum number of its tasks that run at once, or `none` for the value of all keys.
    #[arg(long, value_name = "N", value_parser = concurrency, requires = "key")]
    concurrency: Option<u32>,
    /// Maximum rate of its task starts, such as 5/s, or `none` for the value of all keys.
    #[arg(long, value_parser = rate, requires = "key")]
    rate: Option<String>,
    /// With --rate, how many tasks may start at once after an idle time.
    #[arg(long, value_name = "N", requires = "rate")]
    burst: Option<u32>,
    /// Start no more of its tasks. Running tasks continue.
    #[arg(long, requires = "key")]
    pause: bool,
    /// Let its tasks start again. This also ends a pause that a task asked for.
    #[arg(long, requires = "key", conflicts_with = "pause")]
    resume: bool,
    /// Remove all of its own settings, and resume it.
    #[arg(long, requires = "key", conflicts_with_all = ["concurrency", "rate", "pause", "resume"])]
    reset: bool,
}

pub async fn run(
    session: &mut Session,
    scope: Scope,
    args: KeyArgs,
    json: bool,
) -> anyhow::Result<()> {
    let patch = KeySettings {
        key: String::new(),
        concurrency: args.concurrency.or(args.reset.then_some(0)),
        rate: args.rate.or(args.reset.then(|| NONE.to_owned())),
        burst: args.burst,
        paused: (args.pause || args.resume || args.reset).then_some(args.pause),
    };
    let Some(key) = args.key else {
        let keys = list(session, &scope).await?;
        let text = text(&keys);
        show(json, &ListKeySettingsResponse { keys, next: None }, text);
        return Ok(());
    };
    let (is_read, settings) = (patch == KeySettings::default(), KeySettings { key, ..patch });
    let found = match scope {
        _ if is_read => list(session, &scope)
            .await?
            .into_iter()
            .find(|it| it.key == settings.key)
            .unwrap_or(settings),
        Scope::Limit(limit) => {
            session
                .call(SetLimitKeyRequest { limit, settings: Some(settings), ..Default::default() })
                .await?
        }
        Scope::Code(code) => {
            session
                .call(SetCodeKeyRequest { code, settings: Some(settings), ..Default::default() })
                .await?
        }
    };
    show(json, &found, text(std::slice::from_ref(&found)));
    Ok(())
}

async fn list(session: &mut Session, scope: &Scope) -> anyhow::Result<Vec<KeySettings>> {
    let all = Paging::ALL.fetch(async |previous, per_page| {
        let page = match scope {
            Scope::Limit(limit) => {
                session
                    .call(ListLimitKeySettingsRequest {
                        limit: limit.clone(),
                        previous,
                        per_page,
                        ..Default::default()
                    })
                    .await?
            }
            Scope::Code(code) => {
                session
                    .call(ListCodeKeySettingsRequest {
                        code: code.clone(),
                        previous,
                        per_page,
                        ..Default::default()
                    })
                    .await?
            }
        };
        Ok(Page { entries: page.keys, next: page.next })
    });
    Ok(all.await?.entries)
}

fn text(keys: &[KeySettings]) -> String {
    let rows = keys.iter().map(|it| {
        // These are settings, so the key may still be paused by a task or with its whole limit.
        let state = if it.paused == Some(true) { "paused" } else { "-" };
        row![it.key, or_dash(it.concurrency), or_dash(it.rate.as_ref()), or_dash(it.burst), state]
    });
    table(["key", "concurrency", "rate", "burst", "pause"], rows)
}
