//! Finds loops that multiply: those with a *fork*, a queue to which more than one copy of a message
//! can return. Each of them passes through a dead-letter queue, since other loops are refused.

use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;

use bessemer_model::limits::DOWNSTREAM_MAX;

use crate::fault::Fault;
use crate::loops::graph::{Graph, Outputs, Step, Via};

/// Steps that one search reads: each destination, and a dead-letter queue for each.
const STEPS_MAX: usize = 2 * (DOWNSTREAM_MAX + 1);

/// The strongly connected component of a step: all steps that are on a loop with it.
pub(crate) struct Component {
    /// The outputs of each, and the next step on its shortest path to the start.
    members: BTreeMap<Step, (Rc<Outputs>, Step)>,
    /// How many edges the search followed.
    pub edges: usize,
    /// The search stopped at `STEPS_MAX`, so members may be missing.
    pub is_partial: bool,
}

impl Component {
    pub fn of(graph: &mut Graph<'_>, start: &Step) -> Result<Component, Fault> {
        let mut found = Component { members: BTreeMap::new(), edges: 0, is_partial: false };
        let mut indexes = BTreeMap::from([(start.clone(), 0)]);
        // Each step, and the indexes of those that lead to it.
        let mut steps = vec![(start.clone(), Vec::new())];
        let mut from = 0;
        while let Some((step, _)) = steps.get(from) {
            for (_, target) in &graph.outputs(step)?.0 {
                found.edges += 1;
                match indexes.get(target) {
                    Some(&index) => steps[index].1.push(from),
                    None if steps.len() == STEPS_MAX => found.is_partial = true,
                    None => {
                        indexes.insert(target.clone(), steps.len());
                        steps.push((target.clone(), vec![from]));
                    }
                }
            }
            from += 1;
        }
        let mut pending = VecDeque::from([&steps[0]]);
        while let Some((next, sources)) = pending.pop_front() {
            for source @ (step, _) in sources.iter().map(|index| &steps[*index]) {
                if !found.contains(step) {
                    found.members.insert(step.clone(), (graph.outputs(step)?, next.clone()));
                    pending.push_back(source);
                }
            }
        }
        Ok(found)
    }

    fn contains(&self, step: &Step) -> bool {
        self.members.contains_key(step)
    }

    /// Each fork, and how many copies of one message can return to it.
    pub fn forks(&self) -> impl Iterator<Item = (&Step, usize)> {
        let copies = self.members.keys().map(|step| (step, self.copies(step)));
        copies.filter(|(_, copies)| *copies > 1)
    }

    /// The copies that all forks add.
    pub fn surplus(&self) -> usize {
        self.forks().map(|(_, copies)| copies - 1).sum()
    }

    /// The shortest loop from the start back to it.
    pub fn path(&self, start: &Step) -> Vec<Box<str>> {
        let next = |step: &&Step| self.members.get(*step).map(|(_, next)| next);
        let steps = std::iter::successors(Some(start), |step| next(step).filter(|it| *it != start));
        steps.chain([start]).map(Step::shown).collect()
    }

    fn copies(&self, step: &Step) -> usize {
        let count = |via| self.returning(step, via).count();
        let hands_over = |code: &&Step| self.returning(code, Via::OnFailure).next().is_some();
        // After its last failed task, a message goes to `on_failure` and to the dead-letter queue.
        let failed = self.returning(step, Via::Worker).filter(hands_over).count();
        count(Via::Copy) + count(Via::Worker).max(failed + count(Via::DeadLetter))
    }

    /// The outputs of one kind from which `step` is reached again.
    fn returning(&self, step: &Step, kind: Via) -> impl Iterator<Item = &Step> + use<'_> {
        let edges = self.members.get(step).into_iter().flat_map(|(outputs, _)| &outputs.0);
        edges.filter(move |(via, to)| *via == kind && self.contains(to)).map(|(_, to)| to)
    }
}
