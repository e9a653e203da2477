//! Whether the ready messages of a pull queue wait for missing consumers or for slow ones.

use bessemer_engine::{Fault, read_activity, read_queue_admin};
use bessemer_model::{Millis, MoveStatus};

use super::{Diagnosis, WaitKind, counted, span};

impl Diagnosis<'_> {
    pub(super) fn consumers(&mut self) -> Result<(), Fault> {
        if !self.is_unexplained() {
            return Ok(());
        }
        let queue = self.queue;
        let moves = read_queue_admin::move_tasks(self.view, &self.of.project, &queue.name)?;
        if let Some(task) = moves.iter().flatten().find(|task| task.status == MoveStatus::Running) {
            let moved = counted(task.moved, "message");
            let detail = format!("A move task is redriving this queue, and has moved {moved}.");
            self.add(WaitKind::Backlog, false, detail)
                .advise("`bessemer queue move wait` shows its progress.");
            return Ok(());
        }
        let known = read_activity::consumers(self.view, &self.of.project, &queue.name)?;
        let last_seen = known.as_ref().and_then(|known| known.last_seen());
        // A consumer is recorded a moment after its first request.
        let is_consumed = known.as_ref().is_some_and(|known| known.active(self.now) > 0)
            || (last_seen.is_none() && queue.reserved + queue.acked_per_minute > 0);
        if is_consumed {
            self.backlog("Consumers do not keep up. Add some, or make them faster.");
            return Ok(());
        }
        if last_seen.is_none() && self.next.as_ref().is_some_and(|next| next.is_dead_letter) {
            let detail = "The queue holds dead letters, and nothing consumes them.".to_owned();
            self.add(WaitKind::DeadLetters, true, detail)
                .advise("Fix the cause, then use `bessemer queue redrive`.");
            return Ok(());
        }
        let mut detail = match (last_seen, known) {
            (Some(at), _) => {
                format!("A consumer last asked for messages {} ago.", span(at, self.now))
            }
            (None, Some(known)) if self.now >= known.since.after(Millis::from_secs(1)) => {
                format!(
                    "No consumer has asked for messages in the last {}.",
                    span(known.since, self.now)
                )
            }
            (None, _) => "No consumer has asked for messages yet.".to_owned(),
        };
        if queue.reserved > 0 {
            let held = counted(queue.reserved, "message");
            detail += &format!(" Consumers still hold {held}, so they may be busy or hung.");
        }
        self.add(WaitKind::NoConsumer, self.is_next_old(), detail)
            .advise("Start a consumer, or check its token and queue name.")
            .since = last_seen;
        Ok(())
    }
}
