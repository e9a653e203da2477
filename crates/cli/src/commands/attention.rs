//! `bessemer attention`: the queues, code packages, schedules and quotas that need attention.

use bessemer_connection::access::Access;
use bessemer_connection::exit::{Exit, ended, has_code};
use bessemer_wire_core::reflect::Word;
use bessemer_wire_core::v1::{AttentionKind, GetProjectRequest, ListAttentionRequest};

use super::output::{dash_if_empty, or_dash, row, show, table};
use crate::cli::examples;

#[derive(Debug, clap::Args)]
#[command(after_help = examples(&["attention", "attention --project shop --json"]))]
pub struct AttentionArgs {
    /// Exit with 1 if anything needs attention. `tasks_failing` is ignored.
    #[arg(long)]
    check: bool,
    #[command(flatten)]
    access: Access,
}

pub async fn run(AttentionArgs { check, access }: AttentionArgs) -> anyhow::Result<()> {
    let mut session = access.target()?.session()?;
    let found = session.call(ListAttentionRequest::default()).await?;
    let rows = found.items.iter().map(|item| {
        let age_secs = or_dash(item.age_ms.map(|ms| ms / 1000));
        let detail = match &item.error {
            Some(error) => format!("{} Error: {error:.200}", item.detail),
            None => item.detail.clone(),
        };
        row![dash_if_empty(item.kind().word()), item.subject, item.count, age_secs, detail]
    });
    let text = match (found.items.is_empty(), found.partial) {
        (true, false) => "nothing needs attention".to_owned(),
        (true, true) => "nothing was found".to_owned(),
        (false, _) => table(["kind", "subject", "count", "age_secs", "detail"], rows),
    };
    show(access.json, &found, text);
    if found.partial {
        eprintln!("the list may be incomplete: the project is large, or has many items of a kind");
    }
    // Reading the project needs `read:*`, as the whole list does.
    let project = session.call(GetProjectRequest::default()).await;
    if project.is_err_and(|error| has_code(&error, "Forbidden")) {
        eprintln!("this scoped token sees only part of the project; the whole list needs `read:*`");
    }
    if check && !found.items.is_empty() {
        if found.items.iter().any(|item| item.kind() != AttentionKind::TasksFailing) {
            return Err(ended(Exit::Failure, "the project needs attention"));
        }
        eprintln!("--check ignores tasks_failing, which also counts tries that were retried");
    }
    Ok(())
}
