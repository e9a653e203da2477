//! Jobs that are superseded, edited or cancelled for deletion, with their hooks: large families,
//! random commands, and transcript words.
//!
//! ```text
//! submit job a&doc=5 b?         = the number for supersede, ? checked arguments
//! code job [cancelled=>>hook] [aliases=old,older]      cancel-to-erase t1
//! overview   ended t2   unfit c1
//! ```

use std::collections::BTreeMap;

use bessemer_engine::read_work::{self, Page, TaskView};
use bessemer_engine::{decode_request, encode_request, read_unfit};
use bessemer_model::work::{End, NewTask, TaskState};
use bessemer_model::{CodeId, Millis, TaskId, WorkCommand};

use crate::leftovers::{pass, say_all};
use crate::operations::Chance;
use crate::work_words;
use crate::world::World;

/// `None` if the word ends with no option of this file.
pub fn task(code: &str, word: &str) -> Option<NewTask> {
    if let Some(word) = word.strip_suffix('?') {
        let mut task = work_words::task(code, word);
        task.options.is_checked = true;
        return Some(task);
    }
    let (word, number) = word.rsplit_once('=').filter(|_| !word.contains(['^', '$']))?;
    let number = number.parse().ok()?;
    let mut task = work_words::task(code, word);
    task.options.supersede = Some(number);
    Some(task)
}

pub fn command(world: &World, words: &[&str]) -> Option<WorkCommand> {
    let ["cancel-to-erase", task] = words else { return None };
    Some(WorkCommand::CancelForDeletion { task: TaskId(world.number_of(task)) })
}

pub fn look(world: &mut World, words: &[&str]) -> Option<String> {
    let kv = world.engine.kv().clone();
    let parts: Vec<String> = match words {
        ["overview"] => tasks(world)
            .iter()
            .map(|task| {
                let (name, payload) = (world.name_of('t', task.id.0), payload(world, task));
                let payload = if payload.starts_with('{') { "summary" } else { &payload };
                format!("{name} {}({payload}) {}", task.code_name, state(task))
            })
            .collect(),
        ["ended", task] => {
            let job = read_work::job(&kv, TaskId(world.number_of(task))).unwrap().unwrap();
            let variables = job.warm.map(|warm| warm.variables).unwrap_or_default();
            let found = variables.iter().find(|(name, _)| &**name == "BESSEMER_ENDED");
            let mut text = found.map(|(_, value)| value.to_string());
            for task in tasks(world) {
                let name = world.name_of('t', task.id.0);
                text = text.map(|text| text.replace(&task.id.to_string(), &name));
            }
            Vec::from_iter(text)
        }
        ["unfit", code] => {
            let ids = read_unfit::tasks(&kv, CodeId(world.number_of(code)), 100).unwrap();
            ids.iter().map(|id| world.name_of('t', id.0)).collect()
        }
        _ => return None,
    };
    Some(if parts.is_empty() { "none".into() } else { parts.join(", ") })
}

/// Oldest first.
fn tasks(world: &World) -> Vec<TaskView> {
    let (view, all) = (world.engine.kv(), Page::first(usize::MAX));
    let found = read_work::list_tasks(view, &world.project, &|_| true, &all, usize::MAX);
    found.unwrap().0.into_iter().rev().collect()
}

fn payload(world: &World, task: &TaskView) -> String {
    String::from_utf8(read_work::payload(world.engine.kv(), task.id).unwrap().unwrap()).unwrap()
}

fn state(task: &TaskView) -> String {
    match task.state {
        TaskState::Ended(End::Cancelled) if task.is_superseded => "superseded".into(),
        TaskState::Ended(end) => format!("{end:?}").to_lowercase(),
        _ if task.is_superseded => "stopping".into(),
        TaskState::Delayed { .. } if task.wait.is_some() => "suspended".into(),
        TaskState::Delayed { .. } if task.is_unfit => "unfit".into(),
        TaskState::Delayed { .. } => "delayed".into(),
        TaskState::Waiting => "waiting".into(),
        TaskState::Assigned | TaskState::Preparing | TaskState::Running => "running".into(),
    }
}

#[test]
fn a_large_family_is_cancelled_in_steps_and_one_that_grows_meanwhile_is_cancelled_too() {
    let mut world = World::new();
    say_all(&mut world, "code job | code part | join a 2 | submit job a&doc=1 | place t1@a/1");
    for _ in 0..5 {
        say_all(&mut world, "as t1.1 submit part x*50");
    }
    say_all(&mut world, "place t251@a/1 | submit job b&doc=2");
    let superseded = |world: &World| tasks(world).iter().filter(|it| it.is_superseded).count();
    assert_eq!(superseded(&world), 1);
    pass(&mut world, Millis(10));
    assert_eq!(superseded(&world), 101);
    say_all(&mut world, "as t251.1 submit part y*10");
    world.restart();
    pass(&mut world, Millis(10));
    assert_eq!(superseded(&world), 201);
    pass(&mut world, Millis(10));
    assert_eq!(superseded(&world), 261);
    assert_eq!(world.say("as t251.1 submit part z"), "rejected AttemptEnded");
    assert!(!world.rows().contains('~'), "{}", world.rows());
    world.assert_invariants("after the steps");
}

const HOOKS: &str = "else=>>hook cancelled=>>hook";

/// A command for a random task. A job's payload is its document and its number, which its
/// descendants repeat.
fn random_line(world: &mut World, chance: &mut Chance, deletes: bool) -> String {
    let mut all = tasks(world);
    all.retain(|task| task.code_name.as_str() != "hook");
    if !chance.one_in(4) {
        all.retain(|task| task.ended_at.is_none());
    }
    if all.is_empty() {
        return "tick".into();
    }
    let task = &all[chance.below(all.len() as u64) as usize];
    let (name, code) = (world.name_of('t', task.id.0), &task.code_name);
    let own = Some(payload(world, task)).filter(|it| !it.starts_with('{')).unwrap_or("x".into());
    let attempt = format!("{name}.{}", task.attempts.last().map_or(0, |it| it.number));
    let group = format!("g{}", chance.below(1_000));
    match (task.state, chance.below(16)) {
        (_, 0) => format!("{} {name}", chance.pick(&["cancel", "again", "again"])),
        (_, 1) => format!("again {name} payload={own} {}", chance.pick(&["", "", "fresh"])),
        (_, 2) if deletes => format!("{} {name}", chance.pick(&["cancel-to-erase", "erase"])),
        (TaskState::Ended(_), _) => match &task.group {
            Some(link) => format!("retry-group {}", link.name),
            None => format!("{} {name}", if deletes { "erase" } else { "again" }),
        },
        (TaskState::Delayed { .. }, _) => format!("signal {name} go yes"),
        (TaskState::Waiting, _) => format!("place {name}@a/1"),
        (_, 2..6) => {
            let options = chance.pick(&["", "?", "+1s", "~1s?", "&u", "&&u"]);
            format!("as {attempt} submit part {own}{options}")
        }
        (_, 6) => format!("as {attempt} group {group} >>part part:{own}*2 seal"),
        (_, 7) => format!("as {attempt} in-run {name} group all part:{own} seal"),
        (_, 8) => format!("await-group {attempt} all 1h"),
        (_, 9) => format!("await {attempt} go 1h"),
        (_, 10) => format!("as {attempt} call {code} {own} of={name}"),
        _ => {
            let ends = ["complete", "error", "timeout", "lost", "error cause=unfit retry=never"];
            format!("report {attempt}@a/1 {}", chance.pick(&ends))
        }
    }
}

/// The request reads back, and a damaged copy is refused or has only that encoding.
fn check_encoding(world: &mut World, line: &str, chance: &mut Chance) {
    let request = crate::security::request(world, line);
    let mut bytes = encode_request(&request);
    assert_eq!(decode_request(&bytes), Ok(request), "{line}");
    let at = chance.below(bytes.len() as u64) as usize;
    bytes[at] ^= 1 << chance.below(8);
    if let Ok(other) = decode_request(&bytes) {
        assert_eq!(encode_request(&other), bytes, "{line}, changed at {at}");
    }
}

/// Nothing of an older job goes on, and each job that has not completed has one hook.
fn check_tasks(world: &World, highest: &BTreeMap<&str, u64>, seed: u64) {
    let all = tasks(world);
    for task in all.iter().filter(|task| task.code_name.as_str() != "hook") {
        let payload = payload(world, task);
        if let Some((document, number)) = payload.split_once('-').filter(|it| it.0.len() == 1) {
            let is_old = number.parse::<u64>().unwrap() < highest[document];
            let is_over = task.ended_at.is_some() || task.is_superseded;
            assert!(if is_old { is_over } else { !task.is_superseded }, "seed {seed}: {task:?}");
        }
        let hooks = all.iter().filter(|it| it.parent == Some(task.id)).count();
        let has_failed = matches!(task.state, TaskState::Ended(end) if end != End::Complete);
        // A manual retry may have come after the hook.
        let expected = usize::from(has_failed && task.again.is_none())..=usize::from(has_failed);
        assert!(expected.contains(&hooks), "seed {seed}: {hooks} hooks of {task:?}");
    }
}

#[test]
fn the_highest_number_wins_under_random_commands_and_no_row_is_left() {
    let mut superseded = BTreeMap::<String, usize>::new();
    for seed in 0..crate::rounds(12, 1_000) {
        let (mut world, mut chance) = (World::new(), Chance(seed));
        let mut highest = BTreeMap::<&str, u64>::new();
        // With deletions, only the numbers and the invariants can be checked.
        let deletes = seed % 3 == 0;
        let uploads = [
            format!("code part retries=1 {HOOKS}"),
            format!("code job retries=1/1s aliases=old {HOOKS}"),
            format!("code old retries=1/1s aliases=job {HOOKS}"),
        ];
        say_all(&mut world, &format!("join a 50 | code hook | {}", uploads.join("|")));
        if deletes {
            say_all(&mut world, "quota history=10");
        }
        for round in 0..250 {
            let (code, document) = (chance.pick(&["job", "old"]), chance.pick(&["a", "b"]));
            let (number, mut order) = (round / 30 + chance.below(3), None);
            let line = match chance.below(30) {
                0..3 => {
                    order = Some(Some(&number).cmp(&highest.get(document)));
                    format!("submit {code} {document}-{number}?&{document}={number}")
                }
                3 => format!("submit {code} x{}{document}", chance.pick(&["&", "&&"])),
                4 => uploads[chance.below(3) as usize].clone(),
                5..8 => {
                    pass(&mut world, Millis(chance.pick(&[10, 10, 1_500])));
                    if !deletes {
                        check_tasks(&world, &highest, seed);
                    }
                    continue;
                }
                _ => random_line(&mut world, &mut chance, deletes),
            };
            if line != "tick" {
                check_encoding(&mut world, &line, &mut chance);
            }
            let answer = world.say(&line);
            if let Some(order) = order {
                assert_eq!(answer.contains("existed"), order.is_eq(), "seed {seed}: {line}");
                if !order.is_eq() {
                    let task = crate::steps::view(&world, answer.split(' ').next().unwrap());
                    assert_eq!(task.is_superseded, order.is_lt(), "seed {seed}: {line}");
                }
                highest.extend(order.is_gt().then_some((document, number)));
            }
            if round % 5 == 0 {
                world.assert_invariants(&format!("seed {seed}, {line}"));
                world.restart();
            }
        }
        for task in tasks(&world).iter().filter(|task| task.is_superseded) {
            *superseded.entry(task.code_name.to_string()).or_default() += 1;
        }
        say_all(&mut world, "drop-project");
        pass(&mut world, Millis::from_secs(400 * 86_400));
        world.assert_invariants(&format!("seed {seed}, after the sweep"));
        assert!(!world.rows().contains(['~', '+', '-', ']', '=', 'T']), "{}", world.rows());
    }
    assert!(superseded.len() == 3 && superseded.values().all(|it| *it > 10), "{superseded:?}");
}
