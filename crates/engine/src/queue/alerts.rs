//! Alerts on the size of a pull queue: their setting, and firing them.
//!
//! Invariants: alerts see the size after each request and after each entry's timers, so a
//! transaction or a batch fires an alert at most once; the alert message is posted in the same entry.

use bessemer_model::alert::{Alert, AlertRule, AlertsPatch};
use bessemer_model::limits::{ALERTS_MAX, MESSAGE_EXPIRATION_MAX, QUEUE_NAME_BYTES_MAX};
use bessemer_model::push::Destination;
use bessemer_model::rejection::{Named, Timed};
use bessemer_model::{AlertId, Effect, Millis, NewMessage, Rejection};

use crate::fault::Fault;
use crate::json;
use crate::queue::forward::forward;
use crate::queue::{check_length, check_time};
use crate::state::{Place, State};

/// Alert messages can fire further alerts. Queues beyond this many, or beyond the work budget, wait
/// for their next change.
const EVALUATIONS_MAX: usize = 1_000;
/// The id of an alert that `assign_ids` has not seen yet.
const NEW: AlertId = AlertId(0);

/// The alerts after the patch.
pub(crate) fn check(
    mut alerts: Vec<Alert>,
    patch: Option<&AlertsPatch>,
) -> Result<Vec<Alert>, Rejection> {
    let before = match patch {
        None | Some(AlertsPatch::Add(_)) => Vec::new(),
        Some(AlertsPatch::Replace(_)) => std::mem::take(&mut alerts),
        Some(AlertsPatch::Remove(ids)) => {
            alerts.retain(|alert| !ids.contains(&alert.id));
            Vec::new()
        }
    };
    for rule in patch.iter().flat_map(|patch| patch.given()) {
        check_length(Named::QueueName, rule.queue.as_str(), QUEUE_NAME_BYTES_MAX)?;
        check_time(Timed::Snooze, rule.snooze, Millis::ZERO, MESSAGE_EXPIRATION_MAX)?;
        if rule.trigger == 0 {
            return Err(Rejection::setting("An alert's trigger must be at least 1"));
        }
        let threshold = |rule: &AlertRule| (rule.kind, rule.direction, rule.trigger);
        if alerts.iter().any(|alert| threshold(&alert.rule) == threshold(rule)) {
            // IronMQ's text.
            return Err(Rejection::setting(
                "At least one new alert duplicates current queue alerts.",
            ));
        }
        if alerts.len() == ALERTS_MAX {
            return Err(Rejection::setting(format!(
                "A queue can have at most {ALERTS_MAX} alerts"
            )));
        }
        let kept = before.iter().find(|alert| alert.rule == *rule).cloned();
        alerts.push(kept.unwrap_or(Alert { id: NEW, rule: rule.clone(), last_triggered_at: None }));
    }
    Ok(alerts)
}

pub(crate) fn assign_ids(state: &mut State, alerts: &mut [Alert]) -> Result<(), Fault> {
    for alert in alerts.iter_mut().filter(|alert| alert.id == NEW) {
        alert.id = AlertId(state.next_number()?);
    }
    Ok(())
}

/// Fires the alerts of the queues whose size has changed. No queue's row may be borrowed.
pub(crate) fn evaluate(state: &mut State) -> Result<(), Fault> {
    state.budget = Default::default();
    for _ in 0..EVALUATIONS_MAX {
        if state.is_over_budget() {
            break;
        }
        let Some((project, name)) = state.resized.pop_first() else { return Ok(()) };
        let Some(project) = state.find_project(&project)? else { continue };
        let Some(queue) = state.find_queue(&project, &name)? else { continue };
        // A transaction may have been rolled back, or have removed the alerts.
        if !queue.row.settings.alerts.is_empty() && queue.row.size != queue.row.alerted_size {
            fire(state, Place { project, queue })?;
        }
    }
    state.resized.clear();
    Ok(())
}

fn fire(state: &mut State, mut place: Place) -> Result<(), Fault> {
    let Place { project, queue } = &mut place;
    let (size, now) = (queue.row.size, state.now());
    let before = std::mem::replace(&mut queue.row.alerted_size, size);
    for Alert { id, rule, last_triggered_at } in &mut queue.row.settings.alerts {
        let is_snoozing = rule.snooze > Millis::ZERO
            && last_triggered_at.is_some_and(|at| now < at.after(rule.snooze));
        if is_snoozing || !rule.is_crossed(before, size) {
            continue;
        }
        let body = json::object([
            ("source_queue", json::string(queue.name.as_str())),
            ("queue_size", size.to_string()),
            ("alert_id", json::string(&id.to_string())),
            ("alert_type", json::string(rule.kind.name())),
            ("alert_direction", json::string(rule.direction.name())),
            ("alert_trigger", rule.trigger.to_string()),
            ("created_at", json::time(now)),
        ]);
        let message = NewMessage { body: body.into(), ..NewMessage::default() };
        let to = Destination::Queue(rule.queue.clone());
        if forward(state, project, &to, message, Default::default())?.is_ok() {
            *last_triggered_at = Some(now);
            let (project, queue) = (project.id.clone(), queue.name.clone());
            state.effects.add(Effect::AlertFired { project, queue, alert: *id });
        }
    }
    state.save(&mut place);
    Ok(())
}
