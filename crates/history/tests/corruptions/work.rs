//! Single changes of what became of tasks.
//!
//! Not here: which check must find which.

use bessemer_history::History;
use bessemer_history::synthetic::Dice;
use bessemer_model::{NodeId, TaskId};

/// A place in a list of so many, one at least.
fn one(dice: &mut Dice, count: usize) -> usize {
    dice.below(count as u64) as usize
}

/// An attempt is started once more, elsewhere, when it has ended.
pub fn started_again(history: &mut History, dice: &mut Dice) -> bool {
    let runs = &mut history.work.runs;
    let mut again = runs[one(dice, runs.len())].clone();
    (again.runner, again.began_ns) = (NodeId(9), again.ended_ns);
    runs.push(again);
    true
}

/// A task has another end when it is asked for again.
pub fn other_end(history: &mut History, dice: &mut Dice) -> bool {
    let ended = history.work.looks.iter_mut().filter(|look| look.end.is_some());
    let mut ended: Vec<_> = ended.collect();
    ended.sort_by_key(|look| (look.task, look.answered_ns));
    let place = one(dice, ended.len()) | 1;
    ended[place].end = None;
    ended[place].called_ns = ended[place - 1].answered_ns + 1;
    ended[place].answered_ns = ended[place].called_ns + 1;
    true
}

/// A task is complete though its worker never ended well.
pub fn no_worker(history: &mut History, dice: &mut Dice) -> bool {
    let place = one(dice, history.work.runs.len());
    let task = history.work.runs[place].task;
    let of_task = history.work.runs.iter_mut().filter(|run| run.task == task);
    of_task.for_each(|run| run.completed = false);
    true
}

/// Nobody ever sees the end of a task.
pub fn endless(history: &mut History, dice: &mut Dice) -> bool {
    let place = one(dice, history.work.runs.len());
    let task = history.work.runs[place].task;
    history.work.looks.iter_mut().filter(|look| look.task == task).for_each(|look| look.end = None);
    true
}

/// A worker whose code allows one alone runs on when the next begins.
pub fn long_run(history: &mut History, dice: &mut Dice) -> bool {
    let alone = history.work.runs.iter_mut().filter(|run| run.code == 1);
    let mut alone: Vec<_> = alone.collect();
    let place = one(dice, alone.len() - 1);
    alone[place].ended_ns = alone[place + 1].began_ns + 1;
    true
}

/// An attempt goes on until after the next one has begun.
pub fn outlives(history: &mut History, dice: &mut Dice) -> bool {
    let later: Vec<_> = history.work.runs.iter().filter(|run| run.attempt > 1).cloned().collect();
    let next = &later[one(dice, later.len())];
    let mut runs = history.work.runs.iter_mut();
    let first = runs.find(|run| run.task == next.task && run.attempt == next.attempt - 1);
    first.is_some_and(|first| {
        first.ended_ns = next.began_ns + 1;
        true
    })
}

/// An attempt is killed halfway to the end of its grace.
pub fn killed_in_grace(history: &mut History, dice: &mut Dice) -> bool {
    let place = one(dice, history.work.graces.len());
    let grace = &mut history.work.graces[place];
    grace.killed_at = Some(grace.ends_at / 2);
    true
}

/// A slot comes after its task.
pub fn early_slot(history: &mut History, dice: &mut Dice) -> bool {
    let schedules = &mut history.work.schedules;
    let place = one(dice, schedules.len());
    schedules[place].slots.last_mut().is_some_and(|slot| {
        slot.0 += 60_000;
        true
    })
}

/// One slot makes two tasks.
pub fn doubled_slot(history: &mut History, dice: &mut Dice) -> bool {
    let place = one(dice, history.work.schedules.len());
    let uid = history.work.schedules[place].uid;
    let of_schedule = history.work.runs.iter().find(|run| run.uid == uid);
    let Some(mut again) = of_schedule.cloned() else { return false };
    (again.task, again.runner, again.code) = (TaskId(1_000_000), NodeId(9), 0);
    history.work.runs.push(again);
    true
}

/// A message is done by one more task.
pub fn worked_twice(history: &mut History, dice: &mut Dice) -> bool {
    let work = &mut history.work;
    let of_queue: Vec<_> = work.runs.iter().filter(|run| work.posted.contains(&run.uid)).collect();
    let mut again = of_queue[one(dice, of_queue.len())].clone();
    let Some(mut look) = work.looks.iter().rfind(|look| look.task == again.task).cloned() else {
        return false;
    };
    (again.task, again.runner, again.code, again.completed) =
        (TaskId(1_000_000), NodeId(9), 0, true);
    look.task = again.task;
    work.runs.push(again);
    work.looks.push(look);
    true
}

/// A message is among the dead no more.
pub fn never_worked(history: &mut History, dice: &mut Dice) -> bool {
    let place = one(dice, history.work.dead.len());
    history.work.dead.remove(place);
    true
}
