//! After the faults: waits until every delivery and task has finished, and empties the sinks into
//! the history. Nothing here has a deadline; the run has one.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bessemer_engine::read::MessageView;
use bessemer_model::push::PushState;
use bessemer_model::work::CodeRef;
use bessemer_model::{CodeName, DeadLetterReason, Handle, MessageId};
use bessemer_service::{Caller, Freshness, Redrive, RedriveMessages, Service};

use super::clients::{ack, change, consume, peek, redrive};
use super::history::{ErrorReport, Sink, Source};
use super::{ALERTS, Address, chain, errors_address, jobs_project, push_project};
use crate::calls::trace_of;
use crate::seed::Rng;
use crate::tasks::until_known;
use crate::workload::Workload;

const POLL_PERIOD: Duration = Duration::from_millis(500);

pub(super) async fn settle(workload: &Workload, rng: &mut Rng) {
    let ledger = &workload.record.push;
    let mut kept = BTreeMap::new();
    redrive(workload, rng).await;
    // A redrive whose outcome is unknown may still move a message, until its queue is empty.
    loop {
        while !is_idle(workload, rng).await {
            consume(workload, rng).await;
            workload.sim.sleep(POLL_PERIOD).await;
        }
        collect_failed(workload, &mut kept, rng).await;
        for message in take_all(workload, &errors_address(), rng).await {
            let reason = message.metadata.dead_letter.map(|origin| origin.reason);
            match reason.or_else(|| kept.remove(&message.id)) {
                Some(DeadLetterReason::PushFailed { source, subscribers }) => {
                    let subscribers = subscribers.into_iter().map(String::from).collect();
                    ledger.lock().history.errors.push(ErrorReport { source, subscribers });
                }
                other => ledger.blame(format!("error report {} has {other:?}", message.id)),
            }
        }
        store(workload, Sink::Dead, rng).await;
        if is_idle(workload, rng).await && !collect_failed(workload, &mut kept, rng).await {
            break;
        }
    }
    for sink in [Sink::Copies, Sink::Shares, Sink::Results, Sink::Failures] {
        store(workload, sink, rng).await;
    }
    for alert in ALERTS {
        let fired = take_all(workload, &alert.address(), rng).await.len();
        ledger.lock().history.alerts.insert(alert, fired);
    }
    count_deliveries(workload, rng).await;
    // Failed messages are kept until they expire, and the run checks that no body is left.
    for project in [push_project(), jobs_project()] {
        let deleted = change(workload, rng, |service, key| {
            let project = project.clone();
            async move { service.delete_project(Caller::admin(), &project, Some(&key)).await }
        });
        deleted.await;
    }
    ledger.lock().is_settled = true;
}

/// Moves a page of the failed messages of each push queue to the error queue, and notes for which
/// subscribers they failed. Returns whether there were any.
async fn collect_failed(
    workload: &Workload,
    kept: &mut BTreeMap<MessageId, DeadLetterReason>,
    rng: &mut Rng,
) -> bool {
    let keeps_failed = workload.record.push.lock().keeps_failed;
    let mut has_found = false;
    for source in [Source::Multicast, Source::Unicast].into_iter().filter(|_| keeps_failed) {
        let send = |service: Arc<Service>, messages, dry_run| async move {
            let (project, queue) = source.address();
            let ask = Redrive { messages, source: None, to: Some(errors_address().1), dry_run };
            service.redrive(Caller::admin(), &project, queue, ask).await
        };
        let page = change(workload, rng, |it, _| send(it, RedriveMessages::All(None), true)).await;
        for id in page.into_iter().flat_map(|page| page.messages).map(|entry| entry.id) {
            let statuses = change(workload, rng, |service, _| async move {
                let (project, queue) = source.address();
                service.push_status(Caller::admin(), &project, &queue, id, Freshness::Current).await
            });
            let statuses = statuses.await.into_iter().flatten();
            let failed = statuses.filter(|status| status.state == PushState::Failed);
            let subscribers = failed.map(|status| status.subscriber.name).collect();
            kept.insert(id, DeadLetterReason::PushFailed { source: id, subscribers });
            change(workload, rng, |it, _| send(it, RedriveMessages::Ids(vec![id]), false)).await;
            workload.record.push.count("failed pushes kept in their queue");
            has_found = true;
        }
    }
    has_found
}

/// Whether the sources are empty and the codes have no tasks. Reads follow the flow of the work.
async fn is_idle(workload: &Workload, rng: &mut Rng) -> bool {
    let has_chain = workload.record.push.lock().history.has_chain;
    let idle = until_known(workload, rng, |service| {
        Box::pin(async move {
            let (caller, current) = (Caller::admin(), Freshness::Current);
            let mut unfinished = 0;
            for source in [Source::Multicast, Source::Unicast, Source::Jobs] {
                let (project, queue) = source.address();
                unfinished += service.queue(caller, &project, &queue, current).await?.size;
            }
            for name in chain::CODES.into_iter().take(if has_chain { usize::MAX } else { 0 }) {
                let code = CodeRef::Name(CodeName::new(name));
                let code = service.code(caller, &push_project(), &code, current).await?;
                unfinished += code.waiting + code.running;
            }
            Ok(unfinished == 0)
        })
    });
    idle.await == Some(true)
}

/// Removes all messages, one at a time, in the order in which a consumer would get them.
async fn take_all(workload: &Workload, at: &Address, rng: &mut Rng) -> Vec<MessageView> {
    let mut taken = Vec::new();
    loop {
        let messages = peek(workload, at, rng).await;
        if messages.is_empty() {
            return taken;
        }
        for message in messages {
            if ack(workload, at, Handle { message: message.id, reservation: None }, rng).await {
                taken.push(message);
            }
        }
    }
}

async fn store(workload: &Workload, sink: Sink, rng: &mut Rng) {
    for MessageView { id, body, metadata, .. } in take_all(workload, &sink.address(), rng).await {
        let uid = chain::uid_stored(sink, &body, &metadata.extras.attributes);
        let uid = uid.filter(|uid| trace_of(*uid) == metadata.extras.trace);
        workload.record.push.lock().history.stored.push((sink, uid, id));
    }
}

async fn count_deliveries(workload: &Workload, rng: &mut Rng) {
    let listed = until_known(workload, rng, |service| {
        Box::pin(async move {
            let (project, queue) = Source::Multicast.address();
            service.subscribers(Caller::admin(), &project, &queue, Freshness::Current).await
        })
    });
    let views = listed.await.unwrap_or_default();
    for known in &mut workload.record.push.lock().history.subscriptions {
        let view = views.iter().find(|view| *view.subscriber.name == known.name);
        known.delivered = view.map_or(0, |view| view.delivered);
    }
}
