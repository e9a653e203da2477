//! Names for the subjects that are ids: task groups and schedules.
//!
//! Invariant: a label consists of names, and has no part of a payload.

use bessemer_engine::read_task_groups::{self, GroupRow};
use bessemer_engine::read_work;
use bessemer_model::push::Destination;
use bessemer_model::work::task_group::GroupRef;
use bessemer_model::{CodeName, ProjectId};
use bessemer_seam::kv::KvRead;

use crate::monitoring::{AttentionItem, AttentionKind};

/// A group's name with this many hexadecimal digits in a row was generated, and not chosen.
const GENERATED_DIGITS_MIN: usize = 16;

/// `None` if the subject reads well, or is gone.
pub(super) fn label(
    view: &dyn KvRead,
    project: &ProjectId,
    item: &AttentionItem,
) -> Option<String> {
    let subject = item.subject.as_str();
    if item.kind == AttentionKind::TaskGroupFailed && is_generated(subject) {
        let which = GroupRef { name: subject.into(), id: None };
        return of_group(&read_task_groups::group(view, project, &which).ok()??);
    }
    if matches!(item.kind, AttentionKind::ScheduleMissed | AttentionKind::ScheduleSkipped) {
        let asked = read_work::schedule(view, project, subject.parse().ok()?).ok()??.asked;
        let name = if asked.name.is_empty() { asked.task.code.as_str() } else { &asked.name };
        return Some(name.to_owned());
    }
    None
}

fn is_generated(name: &str) -> bool {
    name.split(|it: char| !it.is_ascii_hexdigit()).any(|run| run.len() >= GENERATED_DIGITS_MIN)
        || (name.len() == 36 && name.chars().all(|it| it == '-' || it.is_ascii_hexdigit()))
}

/// As in `12 × thumbnail, then publish_album`.
fn of_group(group: &GroupRow) -> Option<String> {
    let (count, codes): (_, Vec<_>) =
        (group.counts.total(), group.codes.iter().map(CodeName::as_str).collect());
    let members = match codes[..] {
        [] => return None,
        [code] => format!("{count} × {code}"),
        _ => format!("{count} tasks of {}", codes.join(", ")),
    };
    Some(match &group.then {
        Some(Destination::Code(task)) => format!("{members}, then {}", task.code),
        Some(Destination::Queue(_)) | None => members,
    })
}
