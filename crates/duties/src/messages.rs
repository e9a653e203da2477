//! Messages of queues with a worker, in the picture of what waits: each as a task that is not made yet.
//!
//! Not here: who gets a slot (`placement`); making the task, which is one step with its slot.
//! Invariant: such a task has a number that no task of the log ever has.

use std::collections::BTreeMap;

use bessemer_engine::read_queues::ReadyQueue;
use bessemer_model::work::{Assignment, MessageSlot};
use bessemer_model::{CodeId, Millis, ProjectId, QueueName, TaskId};
use bessemer_placement::{Code, PROMOTED_AFTER, Waiting};

use crate::images::ImagePolicy;

/// Whose message stands under which number.
#[derive(Default)]
pub(crate) struct Messages(BTreeMap<TaskId, (ProjectId, QueueName)>);

impl Messages {
    /// Puts the messages of `queues` in line, with the tasks of their codes. `now` is log time.
    pub fn line_up(
        queues: Vec<ReadyQueue>,
        codes: &mut BTreeMap<CodeId, Code>,
        now: Millis,
        images: &ImagePolicy,
    ) -> Messages {
        let mut messages = BTreeMap::new();
        // Numbers of the log begin at the other end.
        let mut numbers = (0..=u64::MAX).rev().map(TaskId);
        for queue in queues {
            let line = codes.entry(queue.code).or_insert_with(|| Code {
                project: queue.competitor.number,
                room: queue.room,
                tasks: Vec::new(),
                warm_on: Vec::new(),
                lacks_resources: false,
            });
            let only = images.only(&queue.pool, &queue.requirements);
            for (index, id) in numbers.by_ref().take(queue.ready).enumerate() {
                let (priority, pool) = (queue.priority, queue.pool.clone());
                // One that expires later than its queue says now has waited for who knows how long: long enough not to
                // wait for ever, and not longer than others.
                let long = Millis(now.0.saturating_sub(2 * PROMOTED_AFTER.0));
                let in_line_since = match queue.ahead_of_keys {
                    // Its age must not put it before the keys whose turn it is.
                    Some(ahead) if index >= ahead => now,
                    _ if queue.since > now => long,
                    _ => queue.since,
                };
                line.tasks.push(Waiting {
                    id,
                    priority,
                    pool,
                    in_line_since,
                    before: None,
                    only: only.clone(),
                    resources: queue.resources.clone(),
                    sharing: queue.sharing.clone(),
                });
                messages.insert(id, (queue.project.clone(), queue.queue.clone()));
            }
        }
        Messages(messages)
    }

    /// Parts what was placed into tasks and messages.
    pub fn part(&self, placed: Vec<Assignment>) -> (Vec<Assignment>, Vec<MessageSlot>) {
        let (mut tasks, mut slots) = (Vec::new(), Vec::new());
        for one in placed {
            match self.0.get(&one.task) {
                None => tasks.push(one),
                Some((project, queue)) => slots.push(MessageSlot {
                    project: project.clone(),
                    queue: queue.clone(),
                    runner: one.runner,
                    incarnation: one.incarnation,
                    slot: one.slot,
                }),
            }
        }
        (tasks, slots)
    }
}
