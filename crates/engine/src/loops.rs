//! Refuses settings that would pass messages and tasks around in a circle: through subscribers, error
//! queues, alerts, workers, and the destinations of codes. Dead-letter queues are not followed.
//!
//! Invariant: the stored settings have no loop, so a new one passes through what is being changed.

use std::collections::BTreeMap;

use bessemer_model::limits::DOWNSTREAM_MAX;
use bessemer_model::push::Destination;
use bessemer_model::work::CodeSettings;
use bessemer_model::{CodeName, QueueName, QueueSettings, Rejection};

use crate::code::put::newest;
use crate::fault::{Fault, Refusal};
use crate::state::{OpenProject, State};

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Step {
    Queue(QueueName),
    Code(CodeName),
}

impl Step {
    fn of(destination: &Destination) -> Step {
        match destination {
            Destination::Queue(queue) => Step::Queue(queue.clone()),
            Destination::Code { code, .. } => Step::Code(code.clone()),
        }
    }

    fn shown(&self) -> Box<str> {
        match self {
            Step::Queue(queue) => queue.as_str().into(),
            Step::Code(code) => format!("code {code}").into(),
        }
    }

    fn stored_targets(&self, state: &State, project: &OpenProject) -> Result<Vec<Step>, Fault> {
        Ok(match self {
            Step::Queue(name) => {
                state.find_queue(project, name)?.map(|queue| after_queue(&queue.row.settings))
            }
            Step::Code(name) => match state.named_code(project.row.number, name)? {
                Some(code) => Some(after_code(&newest(state, &code)?.settings)),
                None => None,
            },
        }
        .unwrap_or_default())
    }
}

/// Where the engine sends something on behalf of a queue with these settings.
pub(crate) fn after_queue(settings: &QueueSettings) -> Vec<Step> {
    let subscribers = settings.push.iter().flat_map(|push| &push.subscribers);
    let subscribed = subscribers.filter_map(|(_, one)| one.local.as_ref().map(Step::of));
    let errors = settings.push.iter().filter_map(|push| push.error_queue.clone());
    let alerted = settings.alerts.iter().map(|alert| alert.rule.queue.clone());
    let worker = settings.worker.iter().map(|worker| Step::Code(worker.code.clone()));
    subscribed.chain(errors.chain(alerted).map(Step::Queue)).chain(worker).collect()
}

pub(crate) fn after_code(settings: &CodeSettings) -> Vec<Step> {
    settings.on_success.iter().chain(&settings.on_failure).map(Step::of).collect()
}

/// Searches from `start`, which is to have these `targets`.
/// Rejects: `DeliveryLoop`, and `SettingInvalid` beyond `DOWNSTREAM_MAX`.
pub(crate) fn check(
    state: &State,
    project: &OpenProject,
    start: &Step,
    targets: Vec<Step>,
) -> Result<(), Refusal> {
    let mut reached_from: BTreeMap<Step, Step> = BTreeMap::new();
    let mut pending = vec![(start.clone(), targets)];
    while let Some((from, targets)) = pending.pop() {
        for target in targets {
            if target == *start {
                let back = std::iter::successors(Some(&from), |step| reached_from.get(*step));
                let mut path: Vec<_> = back.map(Step::shown).collect();
                path.reverse();
                path.push(target.shown());
                return Err(Rejection::DeliveryLoop { path }.into());
            }
            if reached_from.contains_key(&target) {
                continue;
            }
            if reached_from.len() == DOWNSTREAM_MAX {
                let start = start.shown();
                let why = format!("{start} would lead to more than {DOWNSTREAM_MAX} destinations");
                return Err(Rejection::setting(why).into());
            }
            reached_from.insert(target.clone(), from.clone());
            let next = target.stored_targets(state, project)?;
            pending.push((target, next));
        }
    }
    Ok(())
}
