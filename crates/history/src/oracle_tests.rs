//! Logs that the oracle agrees with, and logs that it does not.

use bessemer_model::alert::AlertsPatch;
use bessemer_model::{Millis, QueuePatch, Redriven, Rejection, RoutingCommand};

use super::*;
use crate::event::Op;
use crate::fixtures::*;

#[test]
fn kept() {
    let undo = Command::UndoReserve {
        queue: crate::synthetic::name_of(0),
        held: vec![bessemer_model::Held { message: message(1), reservation: reservation(1) }],
    };
    keeps(
        Check::Oracle,
        vec![
            ("a day of a queue", {
                let story = logged().applies(&post(0, &[1, 2])).applies(&reserve_long(0, 1));
                story.applies(&Op::Ack(held(0, 1, 1))).applies(&reserve_long(0, 5))
            }),
            ("a reply that reached nobody is undone, uncounted", {
                let story = logged().applies(&post(0, &[1])).applies(&reserve_long(0, 1));
                story.commands(undo).applies(&reserve_long(0, 1))
            }),
            ("a refused transaction changes nothing", {
                let swap = Op::Swap { held: held(0, 1, 9), to: 1, uid: 2 };
                let story = logged().applies(&post(0, &[1])).applies(&swap);
                story.applies(&post(1, &[3])).applies(&reserve_long(1, 9))
            }),
            ("a body that was not asked for is any body", {
                let mut story = logged().applies(&post(0, &[1])).applies(&reserve_long(0, 1));
                if let Some(Ok(Outcome::Reserved { messages })) =
                    story.history.applied.last_mut().map(|last| &mut last.answer)
                {
                    messages[0].body = None;
                }
                story
            }),
        ],
    );
}

#[test]
fn broken() {
    let empty = || Ok(Outcome::Reserved { messages: Vec::new() });
    breaks(
        Check::Oracle,
        vec![
            ("an id given twice", {
                let again = Ok(Outcome::Posted { ids: vec![message(1)] });
                logged().applies(&post(0, &[1])).applies(&post(0, &[2])).told(again)
            }),
            ("empty, where one is ready", {
                logged().applies(&post(0, &[1])).applies(&reserve_long(0, 1)).told(empty())
            }),
            ("refused, where it is held", {
                let story = logged().applies(&post(0, &[1])).applies(&reserve_long(0, 1));
                let stale = Rejection::ReservationStale { message: message(1) };
                story.applies(&Op::Ack(held(0, 1, 1))).told(Err(stale))
            }),
            ("log time goes back", {
                let mut story = logged().wait(10).applies(&post(0, &[1])).applies(&post(0, &[2]));
                story.history.applied.last_mut().unwrap().log_time = Millis(1);
                story
            }),
            ("two entries in the wrong order", {
                let mut story = logged().applies(&post(0, &[1])).applies(&reserve_long(0, 1));
                let last = story.history.applied.len() - 1;
                story.history.applied.swap(last - 1, last);
                story
            }),
        ],
    );
}

#[test]
fn a_log_without_its_beginning_is_not_replayed() {
    let mut story = logged().applies(&post(0, &[1]));
    story.history.applied.remove(0);
    let report = crate::judge(&story.history);
    assert!(!report.opportunities.contains_key(&Check::Oracle), "{report}");
}

#[test]
fn the_free_are_neither_held_nor_delayed_and_the_oldest_of_their_key() {
    let mut model = Model::default();
    let mut passed_over = 0;
    for Applied { log_time, request, answer, .. } in &crate::synthetic::run(3, 1_000).applied {
        drop(model.apply(*log_time, request, answer));
        for queue in model.projects.values().flat_map(|project| project.queues.values()) {
            let mut keys = std::collections::BTreeSet::new();
            let free = queue.messages.iter().filter(|(_, message)| {
                let oldest = message.key.as_ref().is_none_or(|key| keys.insert(key));
                oldest && message.held.is_none() && message.delayed.is_none()
            });
            let free: Vec<u64> = free.map(|(position, _)| *position).collect();
            assert!(queue.ready().map(|(position, _)| position).eq(free.iter().copied()));
            passed_over += queue.messages.len() - free.len();
        }
    }
    assert!(passed_over > 1_000, "{passed_over}");
}

fn redrive(sequence: u64, target: &str) -> Command {
    let moves = vec![(message(sequence), bessemer_model::QueueName::new(target))];
    Command::Routing(RoutingCommand::Redrive { queue: crate::synthetic::name_of(0), moves })
}

fn redriven(result: Redriven) -> Told {
    Ok(Outcome::Redriven { results: vec![result] })
}

#[test]
fn a_redrive_moves_a_free_message_once() {
    let target = crate::synthetic::name_of(1);
    let posted = || logged().applies(&post(0, &[1]));
    let moved = || posted().commands(redrive(1, target.as_str()));
    let reserved = || posted().applies(&reserve_long(0, 1));
    let again = |story: Story| story.commands(redrive(1, target.as_str()));
    keeps(
        Check::Oracle,
        vec![
            ("moved", moved().told(redriven(Redriven::Moved))),
            ("gone", again(moved()).told(redriven(Redriven::Missing))),
            ("held", again(reserved()).told(redriven(Redriven::Reserved))),
            (
                "no target",
                posted().commands(redrive(1, "x")).told(redriven(Redriven::TargetMissing)),
            ),
        ],
    );
    let empty = Ok(Outcome::Reserved { messages: Vec::new() });
    breaks(
        Check::Oracle,
        vec![
            ("moved twice", again(moved()).told(redriven(Redriven::Moved))),
            ("moved while held", again(reserved()).told(redriven(Redriven::Moved))),
            ("lost on the way", moved().applies(&reserve_long(1, 1)).told(empty)),
        ],
    );
}

#[test]
fn beside_an_opaque_project_ids_may_skip_but_not_repeat() {
    let patch = QueuePatch { alerts: Some(AlertsPatch::Add(Vec::new())), ..QueuePatch::default() };
    let alerts = Command::PutQueue { queue: crate::synthetic::name_of(0), patch };
    let posts = |alerts: Option<&Command>, sequence| {
        let mut story = logged().applies(&post(0, &[1])).applies(&post(0, &[2]));
        let applied = &mut story.history.applied;
        let mut last = applied.pop().unwrap();
        if let Some(alerts) = alerts {
            let create = Command::CreateProject { name: "x".into(), quota: Default::default() };
            let id = bessemer_model::ProjectId::new("opaque");
            let created = Outcome::ProjectCreated { id: id.clone() };
            let put = Outcome::QueuePut { settings: Default::default(), created: true };
            for (command, outcome) in [(create, created), (alerts.clone(), put)] {
                let request = Request { project: id.clone(), retry: None, origin: None, command };
                applied.push(Applied { request, answer: Ok(outcome), lane: None, ..last.clone() });
            }
        }
        last.answer = Ok(Outcome::Posted { ids: vec![message(sequence)] });
        applied.push(last);
        let mut findings = Findings::default();
        check(&story.history, &mut findings);
        crate::Report::new(findings, 1, 0).broken.contains_key(&Check::Oracle)
    };
    assert!(!posts(Some(&alerts), 9));
    assert!(posts(Some(&alerts), 1));
    assert!(posts(None, 9));
}
