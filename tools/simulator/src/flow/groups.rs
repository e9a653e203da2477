//! Checks task groups: each member is created once, and each callback once, at the moment when the
//! group is sealed and the last try of its last member has ended, unless it requires their success.

use bessemer_model::TaskId;
use bessemer_model::work::End;
use serde_json::Value;

use super::CALLBACK;
use super::check::Findings;
use super::history::{Group, History, Task};

pub(super) fn check(history: &History, findings: &mut Findings) {
    for (name, group) in &history.groups {
        let all = history.tasks.iter();
        let first_tries = all.filter(|(_, it)| it.retry == 0 && it.payload["group"] == **name);
        let (callbacks, members): (Vec<_>, Vec<_>) =
            first_tries.partition(|(_, task)| task.code == CALLBACK);
        let is_same = members.iter().map(|(_, task)| &task.payload).eq(&group.members);
        findings.require(is_same, || format!("group {name} has the members {members:?}"));

        let is_due = group.sealed_at.is_some() && !group.is_cancelled;
        let mut ends = members.iter().map(|(_, it)| last_try(history, it, TaskId(0)).ended);
        let is_skipped =
            group.callback_on_success && ends.any(|end| !matches!(end, Some((_, End::Complete))));
        findings.count("callbacks skipped after a failure", is_due && is_skipped);
        let expected = usize::from(is_due && !is_skipped);
        findings.count("groups without a callback", expected == 0);
        findings.require(callbacks.len() == expected, || {
            format!("group {name} has {} callbacks instead of {expected}", callbacks.len())
        });
        if let [(id, callback)] = callbacks[..] {
            let is_late = |(_, task): &(_, &Task)| Some(task.created_at) > group.sealed_at;
            findings.count("members added after sealing", members.iter().any(is_late));
            let last: Vec<_> = members.iter().map(|(_, it)| last_try(history, it, *id)).collect();
            check_callback(group, callback, &last, findings);
        }
    }
}

/// A manual retry counts only if it precedes the callback. Task ids ascend in log order.
fn last_try<'a>(history: &'a History, mut task: &'a Task, callback: TaskId) -> &'a Task {
    while let Some(id) = task.again.filter(|id| !history.tasks[id].is_manual || *id < callback) {
        task = &history.tasks[&id];
    }
    task
}

fn check_callback(group: &Group, callback: &Task, last_tries: &[&Task], findings: &mut Findings) {
    let Task { payload, created_at, .. } = callback;
    findings.count("callbacks after a retry", last_tries.iter().any(|task| task.retry > 0));
    let ends = last_tries.iter().filter_map(|task| task.ended);
    let due = ends.clone().map(|(at, _)| at).chain(group.sealed_at).max();
    findings.require(due == Some(*created_at), || {
        format!("callback {payload} was created at {created_at:?} instead of {due:?}")
    });

    let count = |wanted| ends.clone().filter(|(_, end)| *end == wanted).count();
    for (field, count) in [
        ("total", last_tries.len()),
        ("complete", count(End::Complete)),
        ("failed", count(End::Error)),
        ("cancelled", count(End::Cancelled)),
    ] {
        let violation = || format!("callback {payload} should count {count} {field}");
        findings.require(payload[field] == count, violation);
    }

    let results = last_tries.iter().map(|task| match task.ended {
        Some((_, End::Complete)) => &task.payload,
        _ => &Value::Null,
    });
    let violation = || format!("callback {payload} reads the results {:?}", group.results);
    findings.require(results.eq(&group.results), violation);
}
