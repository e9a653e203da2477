//! The oracle's move tasks.
//!
//! Task ids are taken from the log.

use bessemer_model::limits::{MOVE_TASKS_KEPT, REDRIVE_COUNT_MAX, REDRIVE_EXAMINED_MAX};
use bessemer_model::{
    Millis, MoveFailure, MoveId, MoveLeft, MoveMode, MoveStatus, MoveTask, Outcome, QueueName,
    Redriven, Rejection,
};

use super::{Counters, Project, Queue, Told};

#[derive(Clone, Debug)]
pub(super) struct Move {
    task: MoveTask,
    /// Positions that have not had their turn: `next..=last`.
    next: u64,
    last: u64,
}

impl Queue {
    /// Newest first.
    pub fn move_tasks(&self) -> Vec<MoveTask> {
        self.moves.iter().rev().map(|one| one.task.clone()).collect()
    }

    fn running_move(&mut self, id: MoveId) -> Result<&mut Move, Rejection> {
        let running = self.moves.last_mut().filter(|one| one.task.status == MoveStatus::Running);
        running.filter(|one| one.task.id == id).ok_or(Rejection::MoveMissing { id })
    }
}

fn task_of(told: Option<&Outcome>) -> Option<&MoveTask> {
    match told {
        Some(Outcome::Move(task)) => Some(task),
        _ => None,
    }
}

impl Counters {
    pub(super) fn start_move(
        &self,
        of: &mut Project,
        name: &QueueName,
        (target, per_second, mode): (Option<&QueueName>, Option<u32>, &MoveMode),
        told: Option<&Outcome>,
    ) -> Told {
        let newest = of.queue_mut(name)?.moves.last().map(|one| one.task.clone());
        let only_target = target.or(mode.origin());
        let mut reasons = Vec::from_iter(only_target.and_then(|target| of.queue_mut(target).err()));
        if only_target == Some(name) {
            reasons.push(Rejection::setting("A queue cannot be moved to itself"));
        }
        if let Some(running) = newest.as_ref().filter(|task| task.status == MoveStatus::Running) {
            reasons.push(Rejection::MoveRunning { queue: name.clone(), id: running.id });
        }
        self.refuse(reasons)?;
        let queue = of.queue_mut(name)?;
        let id = task_of(told).map(|task| task.id);
        let task = MoveTask {
            id: id.filter(|id| newest.is_none_or(|task| task.id.0 < id.0)).unwrap_or(MoveId(0)),
            source: name.clone(),
            target: target.cloned(),
            per_second,
            status: MoveStatus::Running,
            started_at: self.now,
            total: queue.messages.len() as u64,
            moved: 0,
            next_step_at: self.now,
            mode: mode.clone(),
            left: MoveLeft::default(),
        };
        let last = queue.messages.keys().next_back().copied().unwrap_or(0);
        queue.moves.push(Move { task: task.clone(), next: 0, last });
        queue.moves.drain(..queue.moves.len().saturating_sub(MOVE_TASKS_KEPT));
        Ok(Outcome::Move(Box::new(task)))
    }

    pub(super) fn step_move(&mut self, of: &mut Project, name: &QueueName, id: MoveId) -> Told {
        let Move { mut task, next, last } = of.queue_mut(name)?.running_move(id)?.clone();
        let Some(late_ms) = self.now.0.checked_sub(task.next_step_at.0) else {
            return Ok(Outcome::Move(Box::new(task)));
        };
        // A step has a tenth of a second's turns, and makes up for one second of lateness at most.
        let (late_ms, rate) = (late_ms.min(1_000), task.per_second.map(u64::from));
        let turns =
            rate.map_or(usize::MAX, |rate| (rate.div_ceil(10) + late_ms * rate / 1_000) as usize);
        let positions = of.queues[name].messages.range(next..).map(|(position, _)| *position);
        let mut waiting: Vec<u64> = positions.take_while(|position| *position <= last).collect();
        let is_selected = |position: &u64| {
            let origin = of.queues[name].messages[position].origin.as_ref();
            task.mode.origin().is_none_or(|wanted| origin == Some(wanted))
        };
        let mut selected = (0..waiting.len()).filter(|index| is_selected(&waiting[*index]));
        let end = selected.nth(turns.min(REDRIVE_COUNT_MAX)).unwrap_or(waiting.len());
        let later = waiting.split_off(end.min(REDRIVE_EXAMINED_MAX));
        let examined = waiting.len();
        waiting.retain(is_selected);
        task.left.other_origin += (examined - waiting.len()) as u64;
        let skips = task.mode != MoveMode::Strict;
        let moved_before = task.moved;
        task.status = if later.is_empty() { MoveStatus::Completed } else { MoveStatus::Running };
        for position in waiting {
            match self.take_turn(of, &task, position) {
                Ok(true) => task.moved += 1,
                Ok(false) => task.left.reserved += u64::from(skips),
                Err(failure) if skips => task.left.add(failure),
                Err(failure) => {
                    task.status = MoveStatus::Failed(failure);
                    break;
                }
            }
        }
        if let Some(rate) = rate {
            let spent_ms = ((task.moved - moved_before) * 1_000).div_ceil(rate);
            task.next_step_at = Millis(self.now.0 - late_ms + spent_ms);
        }
        let next = later.first().copied().unwrap_or(next);
        *of.queue_mut(name)?.running_move(id)? = Move { task: task.clone(), next, last };
        Ok(Outcome::Move(Box::new(task)))
    }

    /// Whether the message at `position` of the source has moved.
    fn take_turn(
        &mut self,
        of: &mut Project,
        task: &MoveTask,
        position: u64,
    ) -> Result<bool, MoveFailure> {
        let message = &of.queues[&task.source].messages[&position];
        if message.held.is_some() || (message.buried.is_some() && task.mode == MoveMode::Strict) {
            return Ok(false);
        }
        let (id, target) = (message.id, task.target.clone().or(message.origin.clone()));
        let target = target.filter(|it| *it != task.source).ok_or(MoveFailure::OriginUnknown)?;
        match self.redrive(of, &task.source, id, &target) {
            Redriven::Moved => Ok(true),
            Redriven::Missing | Redriven::Reserved => Ok(false),
            Redriven::TargetMissing => Err(MoveFailure::TargetMissing),
            Redriven::SubscribersMissing => Err(MoveFailure::SubscribersMissing),
        }
    }
}

pub(super) fn cancel_move(of: &mut Project, name: &QueueName, id: MoveId) -> Told {
    let running = of.queue_mut(name)?.running_move(id)?;
    running.task.status = MoveStatus::Cancelled;
    Ok(Outcome::Move(Box::new(running.task.clone())))
}
