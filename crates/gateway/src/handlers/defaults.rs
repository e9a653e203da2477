//! How responses show a trigger that has no pool or timeout of its own.
//!
//! Invariant: a value is omitted only if the code package or the project's quota decides it.

use bessemer_model::push::Destination;
use bessemer_model::work::CodeSettings;
use bessemer_model::{CodeName, Millis, PoolName, QueueWorker};
use bessemer_wire_core::v1;

use crate::pipeline::Context;

impl Context {
    /// Fills in the inherited values for which `code` has no default.
    pub(super) fn show_trigger(
        &self,
        code: &CodeName,
        pool: &mut PoolName,
        timeout: Option<&mut Millis>,
    ) {
        self.service.task_defaults(&self.project, code).fall_back(pool, timeout);
    }

    /// `show_trigger` for the next steps of a chain.
    pub(super) fn show_destinations(&self, settings: &mut CodeSettings) {
        let own = &mut settings.scheduling;
        for to in [&mut own.on_success, &mut own.on_failure, &mut own.on_cancel] {
            if let Some(Destination::Code(task)) = to {
                self.show_trigger(&task.code, &mut task.pool, None);
            }
        }
    }

    pub(super) fn shown_worker(&self, worker: QueueWorker) -> v1::QueueWorker {
        let QueueWorker { mut task, batch } = worker;
        self.show_trigger(&task.code, &mut task.pool, Some(&mut task.timeout));
        v1::QueueWorker {
            code: task.code.to_string(),
            pool: task.pool.to_string(),
            timeout_ms: task.timeout.unless_inherited(),
            batch,
            task: super::new_task::shown_options(*task).map(Box::new),
        }
    }
}
