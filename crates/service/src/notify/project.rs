//! The problems of a project: what needs attention, as a reader of the project sees it.

use std::sync::Arc;

use bessemer_model::{ProjectId, Role};
use futures_channel::oneshot;

use super::labels::label;
use super::{Labels, Problem, Problems};
use crate::caller::{Caller, Principal};
use crate::monitoring::{AttentionItem, AttentionKind};
use crate::service::{Freshness, Service};

/// Derives the list of names from the exhaustive match, so that neither can miss a kind.
macro_rules! kinds {
    ($($kind:ident => $name:literal,)*) => {
        pub(super) const KINDS: &[&str] = &[$($name),*];

        fn name_of(kind: AttentionKind) -> &'static str {
            match kind {
                $(AttentionKind::$kind => $name,)*
            }
        }
    };
}

kinds! {
    Quota => "quota",
    DeadLetters => "dead_letters",
    SubscriberFailing => "subscriber_failing",
    PushesFailed => "pushes_failed",
    TasksFailed => "tasks_failed",
    TasksFailing => "tasks_failing",
    ScheduleMissed => "schedule_missed",
    ScheduleSkipped => "schedule_skipped",
    OldMessages => "old_messages",
    TasksWaiting => "tasks_waiting",
    CodePaused => "code_paused",
    BuriedMessages => "buried_messages",
    QueuePaused => "queue_paused",
    MultiplyingLoop => "multiplying_loop",
    TaskGroupFailed => "task_group_failed",
    CodeMissing => "code_missing",
    NodesDiffer => "nodes_differ",
    NoWorker => "no_worker",
    ArgumentsUnfit => "arguments_unfit",
    WorkerLost => "worker_lost",
    OutboxRefused => "outbox_refused",
    OutboxWaiting => "outbox_waiting",
    OutboxSilent => "outbox_silent",
    RetentionCut => "retention_cut",
    DiskFull => "disk_full",
}

/// Quotas, code packages, nodes and outboxes are all examined, however large the project is.
const ALWAYS_COMPLETE: &[&str] = &[
    "quota",
    "tasks_failed",
    "tasks_failing",
    "tasks_waiting",
    "no_worker",
    "arguments_unfit",
    "worker_lost",
    "nodes_differ",
    "outbox_refused",
    "outbox_waiting",
    "outbox_silent",
    "retention_cut",
    "disk_full",
];

/// `None` if the examination failed.
pub(super) async fn problems(service: &Arc<Service>, project: &ProjectId) -> Option<Problems> {
    // An operator would also see the settings of nodes.
    let reader = Caller::new(Principal::Listener { project: project.clone(), role: Role::Reader });
    let examination = service.examine(&reader, project, Freshness::Current).await.ok()?;
    let (sender, found) = oneshot::channel();
    let (shared, project) = (service.clone(), project.clone());
    service.runtime.spawn_blocking(Box::new(move || {
        let found = examination.run_up_to(usize::MAX).ok();
        sender.send(found.map(|found| (labels(&shared, &project, &found.items), found))).ok();
    }));
    let (labels, found) = found.await.ok()??;
    let items = found.items.into_iter().map(|item| Problem {
        kind: name_of(item.kind),
        subject: item.subject,
        count: item.count,
        detail: item.detail,
        error: item.error,
    });
    let complete_kinds = if found.is_partial { ALWAYS_COMPLETE } else { KINDS };
    Some(Problems { items: items.collect(), labels, complete_kinds })
}

/// Blocks on the disk.
fn labels(service: &Service, project: &ProjectId, items: &[AttentionItem]) -> Labels {
    let labelled = items.iter().filter_map(|item| {
        let label = service.look(project, |rows| label(rows, project, item))?;
        Some(((name_of(item.kind).into(), item.subject.as_str().into()), label))
    });
    labelled.collect()
}
