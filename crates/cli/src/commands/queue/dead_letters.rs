//! `bessemer queue dead-letters`: adds up the pages of a count by source.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use bessemer_connection::session::Session;
use bessemer_wire_core::v1::{
    CountDeadLettersRequest, CountDeadLettersResponse, DeadLetterSource, GetQueueRequest,
};

use super::redrive::{Progress, messages};
use crate::commands::output::{moment, row, show, table};

pub(super) async fn run(session: &mut Session, queue: String, json: bool) -> anyhow::Result<()> {
    let mut request = CountDeadLettersRequest { queue: queue.clone(), ..Default::default() };
    let (mut all, mut progress) = (CountDeadLettersResponse::default(), Progress::new());
    let mut sources = BTreeMap::<String, DeadLetterSource>::new();
    loop {
        let page = session.call(request.clone()).await.inspect_err(|_| progress.end())?;
        for one in page.sources {
            let add = |sum: &mut DeadLetterSource| {
                sum.count += one.count;
                sum.first_at_ms = sum.first_at_ms.min(one.first_at_ms);
                sum.last_at_ms = sum.last_at_ms.max(one.last_at_ms);
            };
            sources.entry(one.queue.clone()).and_modify(add).or_insert(one);
        }
        all.without_source += page.without_source;
        all.examined += page.examined;
        all.total = page.total;
        let Some(next) = page.next else { break };
        progress.report(all.examined, all.total);
        request.previous = next;
    }
    progress.end();
    all.sources = sources.into_values().collect();
    all.sources.sort_by_key(|one| Reverse(one.count));
    let rows = all.sources.iter().map(|one| {
        row![one.queue, one.count, moment(Some(one.first_at_ms)), moment(Some(one.last_at_ms))]
    });
    let rest = (all.without_source > 0 && !all.sources.is_empty())
        .then(|| row!["-", all.without_source, "-", "-"]);
    show(json, &all, table(["source", "count", "first", "last"], rows.chain(rest)));
    // An empty table for a source queue must not read as "it has no dead letters".
    if all.sources.is_empty() {
        if all.without_source > 0 {
            let held = messages(all.without_source);
            eprintln!("this queue holds {held}, and none is recorded as a dead letter");
        }
        let found = session.call(GetQueueRequest { queue, ..Default::default() }).await?;
        let errors = found.push.and_then(|push| push.error_queue);
        if let Some(target) = found.dead_letter.map(|it| it.queue).or(errors) {
            eprintln!("this queue sends its dead letters to {target:?}; count them there");
        }
    }
    Ok(())
}
