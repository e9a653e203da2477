//! Streams: their limits, their cost, random commands, and transcript words.
//!
//! ```text
//! emit t1.1 offset [value[@step] …]      stream t1 [children]
//! ```

use bessemer_engine::read_stream::{self, SeesChild, StreamPage};
use bessemer_model::limits::{STREAM_BYTES_MAX, STREAM_PROGRESS_KEPT};
use bessemer_model::work::TaskState;
use bessemer_model::work::stream::{
    AppendStream, StreamChange, StreamCursor, StreamEvent, StreamItem,
};
use bessemer_model::{CodeName, Millis, TaskId, WorkCommand};

use crate::leftovers::{pass, say_all};
use crate::operations::Chance;
use crate::steps::{random_line, running, view};
use crate::words::{cut, long, number};
use crate::world::World;

const ALL: Option<SeesChild<'static>> = Some(&|_| true);

fn page(
    world: &World,
    task: &str,
    after: StreamCursor,
    children: Option<SeesChild<'_>>,
) -> Option<StreamPage> {
    let (rows, task) = (world.engine.kv(), TaskId(world.number_of(task)));
    let job = read_stream::job(rows, &world.project, task).unwrap()?;
    Some(read_stream::page(rows, &job, after, children).unwrap())
}

/// All events after a cursor, and the number of their pages.
fn read(
    world: &World,
    task: &str,
    mut after: StreamCursor,
    children: Option<SeesChild<'_>>,
) -> (Vec<StreamEvent>, usize) {
    let (mut events, mut pages) = (Vec::new(), 0);
    while let Some(found) = page(world, task, after, children) {
        (after, pages) = (found.next, pages + 1);
        events.extend(found.events);
        if found.is_complete {
            break;
        }
    }
    (events, pages)
}

fn changes(world: &World, task: &str) -> Vec<StreamChange> {
    read(world, task, StreamCursor::default(), None).0.into_iter().map(|it| it.change).collect()
}

pub fn command(world: &World, words: &[&str]) -> Option<WorkCommand> {
    let ["emit", attempt, offset, items @ ..] = words else { return None };
    let (task, attempt) = cut(attempt, '.');
    let item = |word: &&str| {
        let (value, step) = cut(word, '@');
        StreamItem { value: long(value).into(), step: long(step.unwrap_or_default()).into() }
    };
    Some(WorkCommand::AppendStream(Box::new(AppendStream {
        task: TaskId(world.number_of(task)),
        attempt: number(attempt.unwrap()) as u32,
        offset: number(offset),
        items: items.iter().map(item).collect(),
    })))
}

pub fn words(is_closed: bool) -> String {
    if is_closed { "closed" } else { "appended" }.into()
}

pub fn look(world: &mut World, said: &[&str]) -> Option<String> {
    let ["stream", task, options @ ..] = said else { return None };
    let children = ALL.filter(|_| options == ["children"]);
    if page(world, task, StreamCursor::default(), None).is_none() {
        return Some("missing".into());
    }
    let (events, _) = read(world, task, StreamCursor::default(), children);
    let shown = events.into_iter().map(|event| {
        let text = match event.change {
            StreamChange::Item(item) => format!("{:.9}", item.value),
            StreamChange::Progress { percent, .. } => format!("{percent}%"),
            StreamChange::Restart { keep_steps } => format!("restart({})", keep_steps.join(" ")),
            StreamChange::Gap { count: Some(count) } => format!("gap({count})"),
            StreamChange::Gap { count: None } => "full".into(),
            StreamChange::End(end) => format!("end({end:?})").to_lowercase(),
        };
        if event.is_child { format!("{}:{text}", world.name_of('t', event.job.0)) } else { text }
    });
    let shown: Vec<String> = shown.collect();
    Some(if shown.is_empty() { "nothing".into() } else { shown.join(" ") })
}

#[test]
fn a_full_stream_records_one_gap_and_is_read_and_deleted_in_parts() {
    let mut world = running();
    let fitting = STREAM_BYTES_MAX / (65_536 + 4 + 64);
    for offset in 0..fitting + 3 {
        let expected = if offset < fitting { "appended" } else { "closed" };
        assert_eq!(world.say(&format!("emit t1.1 {offset} x%65536")), expected);
    }
    let (events, pages) = read(&world, "t1", StreamCursor::default(), None);
    assert_eq!((events.len() as u64, pages), (fitting + 1, 8));
    assert_eq!(events.last().unwrap().change, StreamChange::Gap { count: None });

    // One restart tells that the items are replaced. Later attempts add nothing.
    for attempt in 1..3 {
        say_all(&mut world, &format!("report t1.{attempt}@a/1 lost | place t1@a/1"));
        assert_eq!(world.say(&format!("emit t1.{} 0 x%65536", attempt + 1)), "closed");
    }
    say_all(&mut world, "progress t1 50 m");
    assert!(world.say("stream t1").ends_with("x full restart() full 50%"));

    say_all(&mut world, "report t1.3@a/1 complete | at 91d tick");
    let mut parts = 0;
    while world.rows().contains("body") {
        world.assert_invariants("during the deletion");
        pass(&mut world, Millis(10));
        parts += 1;
        assert!(parts <= 10);
    }
    assert!(parts >= 8 && !world.rows().contains('*'), "{parts}: {}", world.rows());
}

#[test]
fn progress_beyond_its_limit_replaces_the_newest() {
    let mut world = running();
    for _ in 0..STREAM_PROGRESS_KEPT {
        say_all(&mut world, "progress t1 1 m");
    }
    let behind = read(&world, "t1", StreamCursor::default(), None).0.last().unwrap().cursor;
    say_all(&mut world, "emit t1.1 0 a | progress t1 2 m | progress t1 3 m");
    assert_eq!(changes(&world, "t1").len(), STREAM_PROGRESS_KEPT as usize + 1);
    assert!(world.say("stream t1").ends_with("1% a 3%"));
    assert_eq!(read(&world, "t1", behind, None).0.len(), 2);
    world.assert_invariants("at the limit");
}

#[test]
fn a_read_continues_behind_any_event_of_a_family() {
    let mut world = World::new();
    say_all(&mut world, "code job | code hidden | join a 3 | submit job x | place t1@a/1");
    say_all(&mut world, "as t1.1 submit job y | as t1.1 submit hidden z");
    say_all(&mut world, "place t2@a/1 | place t3@a/1");
    // More chunks than a page has, and runs of hidden ones that fill a page.
    for offset in 0..2100 {
        say_all(&mut world, &format!("emit t3.1 {offset} h"));
        if offset % 1050 == 0 {
            let offset = offset / 1050 * 3;
            say_all(&mut world, &format!("emit t1.1 {offset} a b c | emit t2.1 {offset} d e f"));
        }
    }
    say_all(&mut world, "report t2.1@a/1 complete | report t1.1@a/1 complete");
    let sees: Option<SeesChild<'_>> = Some(&|code: &CodeName| code.as_str() == "job");
    let (events, pages) = read(&world, "t1", StreamCursor::default(), sees);
    assert_eq!((events.len(), pages), (14, 3));
    for (index, event) in events.iter().enumerate() {
        assert_eq!(read(&world, "t1", event.cursor, sees).0, events[index + 1..]);
    }
    assert_eq!(read(&world, "t1", StreamCursor::default(), ALL).0.len(), 14 + 2100);
}

#[test]
fn a_reader_behind_the_end_gets_only_what_a_manual_retry_adds() {
    let mut world = running();
    say_all(&mut world, "emit t1.1 0 a | report t1.1@a/1 error");
    let end = page(&world, "t1", StreamCursor::default(), None).unwrap().next;
    let state =
        |world: &World| page(world, "t1", end, None).map(|it| (it.events.len(), it.has_ended));
    assert_eq!(state(&world), Some((0, true)));
    say_all(&mut world, "again t1");
    assert_eq!(state(&world), Some((0, false)));
    say_all(&mut world, "place t2@a/1 | report t2.1@a/1 complete");
    assert_eq!(state(&world), Some((2, true)));
}

#[test]
fn an_append_costs_the_same_in_a_long_stream_and_leaves_the_task_alone() {
    let [short, long] = [1, 500].map(|count| {
        let mut world = running();
        for offset in 0..count {
            say_all(&mut world, &format!("emit t1.1 {offset} a"));
        }
        world.restart();
        say_all(&mut world, "tick");
        let before = world.engine.rows_touched();
        let told = world.try_say(&format!("emit t1.1 {count} a b c d e")).unwrap();
        assert!(matches!(told.effects[..], [bessemer_model::Effect::StreamChanged { .. }]));
        world.engine.rows_touched() - before
    });
    assert!(short == long && long <= 8, "{short} and {long}");
}

/// What a reader shows after it has applied the rule of `restart`.
fn shown(changes: Vec<StreamChange>) -> Vec<StreamItem> {
    let mut items = Vec::new();
    for change in changes {
        match change {
            StreamChange::Item(item) => items.push(item),
            StreamChange::Restart { keep_steps } => {
                items.retain(|it| keep_steps.contains(&it.step))
            }
            StreamChange::Progress { .. } | StreamChange::Gap { .. } | StreamChange::End(_) => {}
        }
    }
    items
}

#[test]
fn random_commands_only_extend_streams_and_leave_no_row() {
    for seed in 0..crate::rounds(12, 1_000) {
        let (mut world, mut chance) = (World::new(), Chance(seed));
        say_all(&mut world, "code hook | code job retries=2/1s | join a 50");
        say_all(&mut world, &format!("quota history={}", chance.pick(&["1", "4", "99"])));
        for _ in 0..250 {
            let (line, task) = random_line(&mut world, &mut chance);
            let context = format!("seed {seed}: {line}");
            let Some(task) = task else {
                world.say(&line);
                continue;
            };
            let attempt = view(&world, &task).attempts.last().map_or(0, |it| it.number);
            let name = format!("{task}.{attempt}");
            let step = chance.pick(&["", "@s0", "@s1"]);
            world.say(&match chance.below(6) {
                0 => format!("progress {task} 5 m"),
                1 => format!("as {name} submit job a"),
                _ => format!("emit {name} {} {name}{step} {name}", chance.below(4)),
            });
            let mut before = changes(&world, &task);
            before.pop_if(|it| matches!(it, StreamChange::End(_)));
            world.say(&line);
            world.assert_invariants(&context);
            if page(&world, &task, StreamCursor::default(), None).is_some() {
                let after = changes(&world, &task);
                // A submit may replace a task that has not started.
                assert!(after.starts_with(&before) || line.contains('&'), "{context}");
                // Outside of steps, a reader never has the items of two attempts.
                let mut loose = shown(after).into_iter().filter(|it| it.step.is_empty());
                let first = loose.next();
                assert!(loose.all(|it| Some(it) == first), "{context}");
                let has_ended =
                    page(&world, &task, StreamCursor::default(), None).unwrap().has_ended;
                let is_finished = matches!(view(&world, &task).state, TaskState::Ended(_));
                assert!(is_finished || !has_ended, "{context}");
            }
            if chance.below(8) == 0 {
                pass(&mut world, Millis(chance.below(2_000)));
            }
        }
        say_all(&mut world, "drop-project | sweep | lose a 1");
        world.assert_invariants("during the deletion");
        for _ in 0..3 {
            pass(&mut world, Millis::from_secs(400 * 86_400));
        }
        assert_eq!(world.rows(), "L 1, n 1", "seed {seed}");
    }
}
