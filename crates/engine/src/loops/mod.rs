//! Refuses settings that would pass messages and tasks around in a circle: through subscribers, error
//! queues, alerts, workers, and the destinations of codes. A loop through a dead-letter queue is a way
//! to retry, and is refused only if it multiplies messages.
//!
//! Invariant: every stored loop has a dead-letter queue, so one without passes through what is being
//! changed.

pub(crate) mod forks;
pub(crate) mod graph;

use std::collections::BTreeMap;
use std::rc::Rc;

use bessemer_model::limits::DOWNSTREAM_MAX;
use bessemer_model::{ClusterVersion, Rejection};

use crate::fault::Refusal;
use crate::loops::forks::Component;
use crate::loops::graph::{Graph, Outputs, Step};
use crate::state::{OpenProject, State};

/// Searches from `start`, which is to have these `outputs`; `targets` are those to check for a loop.
/// Rejects: `DeliveryLoop`, `MultiplyingLoop`, and `SettingInvalid` beyond `DOWNSTREAM_MAX`.
pub(crate) fn check(
    state: &State,
    project: &OpenProject,
    start: &Step,
    outputs: Outputs,
    targets: Vec<Step>,
) -> Result<(), Refusal> {
    let mut graph = Graph {
        rows: &state.rows,
        project: project.row.number,
        find_queue: Box::new(|name| Ok(state.find_queue(project, name)?.map(|it| it.row.settings))),
        budget: &state.budget,
        known: BTreeMap::new(),
    };
    check_circle(&mut graph, start, targets)?;
    if state.is_at_least(ClusterVersion::V3) && !outputs.0.is_empty() {
        check_forks(&mut graph, start, outputs)?;
    }
    Ok(())
}

/// A loop that multiplies already can be changed in any way that adds no copy.
fn check_forks(graph: &mut Graph<'_>, start: &Step, outputs: Outputs) -> Result<(), Refusal> {
    let stored = graph.outputs(start)?;
    if *stored == outputs {
        return Ok(());
    }
    graph.known.insert(start.clone(), Rc::new(outputs));
    let after = Component::of(graph, start)?;
    let Some((fork, _)) = after.forks().next() else { return Ok(()) };
    graph.known.insert(start.clone(), stored);
    if after.surplus() > Component::of(graph, start)?.surplus() {
        let (path, fork) = (after.path(start), fork.shown());
        return Err(Rejection::MultiplyingLoop { path, fork }.into());
    }
    Ok(())
}

fn check_circle(graph: &mut Graph<'_>, start: &Step, targets: Vec<Step>) -> Result<(), Refusal> {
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
            let next = graph.outputs(&target)?.targets();
            pending.push((target, next));
        }
    }
    Ok(())
}
