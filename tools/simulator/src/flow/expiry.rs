//! Checks expiry: a first try that has not run by its deadline never runs, and no other task expires.

use std::collections::BTreeSet;

use bessemer_model::Millis;
use bessemer_model::work::End;

use super::check::Findings;
use super::history::{Event, History, Task};

fn deadline(task: &Task) -> Millis {
    let expires = task.payload["expires"].as_u64().filter(|_| task.retry == 0);
    expires.map_or(Millis(u64::MAX), |after| task.created_at.after(Millis(after)))
}

pub(super) fn check(history: &History, findings: &mut Findings) {
    let (mut assigned, mut ran) = (BTreeSet::new(), BTreeSet::new());
    for (at, event) in &history.events {
        match event {
            Event::Started { task, .. } => {
                assigned.insert(task);
                let is_allowed = *at < deadline(&history.tasks[task]) || ran.contains(task);
                findings.require(is_allowed, || format!("{task} was assigned after its expiry"));
            }
            // The scripted runners report a start together with its end.
            Event::Stopped { task } => _ = ran.insert(task),
            _ => {}
        }
    }
    for (id, task) in &history.tasks {
        let Some((at, end)) = task.ended else { continue };
        let is_prompt = assigned.contains(id) || at <= deadline(task);
        findings.require(is_prompt, || format!("{id} waited beyond its expiry: {task:?}"));
        let may_expire = end == End::Cancelled && at >= deadline(task) && !ran.contains(id);
        findings.require(may_expire || !task.has_expired, || format!("{id} expired wrongly"));
        findings.count("tasks expired", task.has_expired);
    }
}
