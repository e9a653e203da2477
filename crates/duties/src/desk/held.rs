//! The stream of the tasks that a runner holds.
//!
//! Invariant: a complete list comes first, once a period, and whenever a partial one cannot express
//! a change.

use std::time::Duration;

use bessemer_engine::read_work;
use bessemer_model::work::HeldTask;
use bessemer_model::{Effect, RunnerId, TaskId};
use bessemer_seam::BoxFuture;
use bessemer_seam::consensus::{EffectStream, Effects};
use bessemer_seam::dispatcher::HeldStream;
use futures_util::future::{Either, select};

use super::Desk;

/// Between two complete lists. Effects may be lost, and the end of a task has none.
const PERIOD: Duration = Duration::from_secs(1);

impl Desk {
    /// As `Dispatcher::held`. Without `allows_partial`, every list is complete.
    pub fn held_lists(&self, runner: RunnerId, allows_partial: bool) -> Box<dyn HeldStream> {
        let (desk, effects) = (self.clone(), self.group.runner_effects(&runner));
        Box::new(Held { desk, runner, effects, period: None, allows_partial, is_partial: false })
    }
}

struct Held {
    desk: Desk,
    runner: RunnerId,
    effects: Box<dyn EffectStream>,
    /// Ends when the next complete list is due. `None` before the first.
    period: Option<BoxFuture<'static, ()>>,
    allows_partial: bool,
    is_partial: bool,
}

impl Held {
    /// Waits for tasks to change. Empty when a complete list is due; `None` when the node stops.
    async fn changed(&mut self) -> Option<Vec<TaskId>> {
        while let Some(period) = &mut self.period {
            let Either::Right((effects, _)) = select(period, self.effects.next()).await else {
                break;
            };
            let Effects::Some(effects) = effects? else { break };
            let mut tasks = Vec::from_iter(effects.into_iter().filter_map(|effect| match effect {
                Effect::RunnerChanged { runner, task } if runner == self.runner => Some(task),
                _ => None,
            }));
            if !tasks.is_empty() {
                tasks.sort_unstable();
                tasks.dedup();
                return Some(tasks);
            }
        }
        Some(Vec::new())
    }
}

impl HeldStream for Held {
    fn next(&mut self) -> BoxFuture<'_, Option<Vec<HeldTask>>> {
        Box::pin(async move {
            let changed = self.changed().await?;
            let read =
                || self.desk.read(|rows| read_work::held_among(rows, &self.runner, &changed));
            let partial = (self.allows_partial && !changed.is_empty()).then(read).flatten();
            self.is_partial = partial.is_some();
            if self.is_partial {
                return partial;
            }
            self.period = Some(self.desk.runtime.sleep(PERIOD));
            self.desk.read(|rows| read_work::held(rows, &self.runner).map(Some))
        })
    }

    fn is_partial(&self) -> bool {
        self.is_partial
    }
}
