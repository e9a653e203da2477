//! `bessemer attention`: the queues, code packages, schedules and quotas that need attention.

use bessemer_wire_core::reflect::Word;
use bessemer_wire_core::v1::{GetProjectRequest, ListAttentionRequest};

use super::output::{dash_if_empty, or_dash, row, show, table};
use crate::cli::examples;
use crate::client::access::Access;
use crate::exit::has_code;

#[derive(Debug, clap::Args)]
#[command(after_help = examples(&["attention", "attention --project shop --json"]))]
pub struct AttentionArgs {
    #[command(flatten)]
    access: Access,
}

pub async fn run(AttentionArgs { access }: AttentionArgs) -> anyhow::Result<()> {
    let mut session = access.target()?.session()?;
    let found = session.call(ListAttentionRequest::default()).await?;
    let rows = found.items.iter().map(|item| {
        let age_secs = or_dash(item.age_ms.map(|ms| ms / 1000));
        row![dash_if_empty(item.kind().word()), item.subject, item.count, age_secs, item.detail]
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
    Ok(())
}
