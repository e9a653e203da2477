//! References, requested retries and aborts: their limits, random commands, and transcript words.
//!
//! ```text
//! call job a[*2] [ref=r] [once=o] [of=t1] [early=7] a submit with an identity
//! ref-put r value [final] [ttl 5s]   ref-part r name value   ref-cancel r [keep]   ref-delete r
//! ref r   ref-parts r COUNT [PREVIOUS]   ref-usage
//! ```

use bessemer_engine::read_references::{self as reads, ReferenceUsage};
use bessemer_engine::read_work::{self, Page};
use bessemer_model::work::reference::{BYTES_MAX, ROWS_MAX, TTL_DEFAULT};
use bessemer_model::work::{EarlyId, ReferenceChange, TaskState};
use bessemer_model::{Millis, TaskId, WorkCommand};
use bessemer_seam::kv::{Kv, Table};
use bessemer_seam::kv_memory::MemoryKv;

use crate::leftovers::{pass, say_all};
use crate::operations::Chance;
use crate::words::{after_word, long, many, number};
use crate::world::World;

pub fn early_id(word: &str) -> EarlyId {
    format!("ea{word:0>22}").parse().unwrap()
}

pub fn command(world: &World, words: &[&str]) -> Option<WorkCommand> {
    let ttl = || after_word(words, "ttl").unwrap_or(TTL_DEFAULT);
    let change = match words {
        ["call", code, payload, rest @ ..] => {
            let given = |name: &str| rest.iter().find_map(|word| word.strip_prefix(name)).map(long);
            let tasks = many(payload, |payload| {
                let mut task = crate::work_words::task(code, payload);
                task.options.reference = given("ref=").unwrap_or_default().into();
                task.options.once = given("once=").unwrap_or_default().into();
                task.options.early_id = given("early=").map(|it| early_id(&it));
                task.options.retry_of = given("of=").map(|name| TaskId(world.number_of(&name)));
                task
            });
            return Some(WorkCommand::SubmitTasks { tasks });
        }
        ["ref-put", _, value, rest @ ..] => {
            let is_final = rest.contains(&"final");
            ReferenceChange::Put { value: long(value).into(), is_final, ttl: ttl() }
        }
        ["ref-part", _, part, value, ..] => ReferenceChange::AddPart {
            part: long(part).into(),
            value: long(value).into(),
            ttl: ttl(),
        },
        ["ref-cancel", _, rest @ ..] => {
            ReferenceChange::Cancel { keep_running: rest.contains(&"keep"), ttl: ttl() }
        }
        ["ref-delete", _] => ReferenceChange::Delete,
        _ => return None,
    };
    Some(WorkCommand::ChangeReference { name: long(words[1]).into(), change })
}

fn project(world: &World) -> u64 {
    reads::project_number(world.engine.kv(), &world.project).unwrap().unwrap()
}

pub fn look(world: &mut World, words: &[&str]) -> Option<String> {
    let text = |bytes: &[u8]| String::from_utf8_lossy(&bytes[..bytes.len().min(9)]).into_owned();
    Some(match words {
        ["ref", name] => {
            let view = world.engine.kv().view();
            let found = reads::reference(&view, project(world), name).unwrap();
            let value = reads::value(&view, project(world), name).unwrap();
            let facts = [
                Some(format!("version {}", found.version)),
                found.task.map(|task| world.name_of('t', task.id.0)),
                value.map(|value| format!("value {}", text(&value))),
                found.value_task.map(|task| format!("of {}", world.name_of('t', task.0))),
                found.is_final.then(|| "final".into()),
                (found.parts > 0).then(|| format!("{} parts", found.parts)),
                found.is_cancelled.then(|| "cancelled".into()),
                found.is_settled.then(|| "settled".into()),
                found.expires_at.map(|at| format!("until {at}")),
            ];
            Vec::from_iter(facts.into_iter().flatten()).join(", ")
        }
        ["ref-parts", name, count, previous @ ..] => {
            let (previous, count) = (previous.first().copied(), number(count) as usize);
            let page =
                reads::parts(world.engine.kv(), project(world), name, previous, count).unwrap();
            let parts = page.parts.iter().map(|(part, value)| format!("{part}={}", text(value)));
            let next = page.next.map_or("end".into(), |next| format!("more after {next}"));
            Vec::from_iter(parts.chain([next])).join(", ")
        }
        ["ref-usage"] => {
            let ReferenceUsage { active, finished, evicted } =
                reads::usage(world.engine.kv(), project(world)).unwrap();
            let [active, finished] =
                [active, finished].map(|it| format!("{}/{}", it.rows, it.bytes));
            format!("active {active}, finished {finished}, evicted {evicted}")
        }
        _ => return None,
    })
}

/// The limits are too large to reach, so this overwrites the stored rows and bytes: first the
/// active ones, then the finished ones.
fn with_usage(world: &World, counts: [u64; 4]) -> World {
    let mut value = vec![1];
    for mut count in counts.into_iter().chain([0]) {
        while count >= 0x80 {
            value.push(count as u8 | 0x80);
            count >>= 7;
        }
        value.push(count as u8);
    }
    let mut rows = world.engine.kv().dump();
    rows.iter_mut().find(|row| row.0 == Table::Row && row.1[0] == b'#').unwrap().2 = value;
    World::over(MemoryKv::load(rows))
}

#[test]
fn a_full_quota_refuses_only_what_grows_and_finished_references_are_evicted() {
    for (rows, bytes, what) in [(ROWS_MAX, 9, "References"), (9, BYTES_MAX, "ReferenceBytes")] {
        let mut world = World::new();
        say_all(&mut world, "code job | ref-put kept a | ref-part kept p a");
        say_all(&mut world, "call job a ref=old | cancel t1 | at 1s ref-put old a");
        let mut world = with_usage(&world, [rows, bytes, rows, bytes]);
        for line in ["ref-put new a", "ref-part kept q a", "call job a ref=old"] {
            let answer = world.say(line);
            assert!(answer.contains("OverQuota") && answer.contains(what), "{line}: {answer}");
        }
        say_all(&mut world, "at 2s ref-put kept b | ref-part kept p b");
        say_all(&mut world, "call job a ref=new | ref-cancel new | ref-put new a");
        assert_eq!(world.say("ref old"), "version 0");
        assert!(world.say("ref new").contains("value a"));
        assert!(world.say("ref-usage").ends_with("evicted 1"));
        say_all(&mut world, "ref-delete kept | ref-put other a");
    }
}

#[test]
fn many_references_and_parts_are_deleted_in_steps() {
    let mut world = World::new();
    for index in 0..500 {
        say_all(&mut world, &format!("ref-part all p{index} a | ref-put r{index} a"));
    }
    say_all(&mut world, "ref-delete all | ref-part all p9 new | at 1s tick");
    assert!(world.rows().contains("body 901"), "{}", world.rows());
    assert_eq!(world.say("ref-parts all 9"), "p9=new, end");
    say_all(&mut world, "drop-project | sweep");
    assert!(world.engine.garbage_left());
    for _ in 0..6 {
        world.assert_invariants("during the deletion");
        pass(&mut world, Millis(1_000));
    }
    assert_eq!(world.rows(), "L 1, n 1");
}

#[test]
fn a_page_of_parts_has_a_size_limit_and_a_name_has_no_nul() {
    let mut world = World::new();
    for part in ["a", "b", "c", "d"] {
        say_all(&mut world, &format!("ref-part r {part} x%1048576"));
    }
    assert!(world.say("ref-parts r 9").ends_with("more after c"));
    say_all(&mut world, "code job");
    for line in ["ref-put a\0 x", "call job x ref=a\0"] {
        assert!(world.say(line).contains("NUL"));
    }
}

/// A command about one of the newest tasks or a few references.
fn random_line(world: &mut World, chance: &mut Chance) -> String {
    let (view, page) = (world.engine.kv().view(), Page::first(8));
    let tasks = read_work::list_tasks(&view, &world.project, &|_| true, &page, 8).unwrap().0;
    let (name, number) = (chance.pick(&["q", "r", "s"]), chance.below(8));
    let payload = chance.pick(&["a", "a", "a+1s", "a~1s", "a@k", "a&u", "a&&u", "a+1s&&u", "a*2"]);
    let once = chance.pick(&["", "", "once=o", "once=p", "early=1", "once=o early=2"]);
    let Some(task) = tasks.get(number as usize).filter(|_| chance.below(4) > 0) else {
        return match chance.below(14) {
            0 => format!("ref-put {name} a ttl 3s"),
            1 => format!("ref-part {name} p{number} a ttl 3s"),
            2 => format!("ref-cancel {name} ttl 1s {}", chance.pick(&["", "keep"])),
            3 => format!("ref-delete {name}"),
            4 => format!("group g{number} >>job job:a seal"),
            5 => format!("cancel-group g{number}"),
            6 if number == 0 => format!("drop-code ={}", chance.pick(&["job", "hook"])),
            6 => "code hook".into(),
            7 => format!("code job retries=1/1s abort=hook {}", chance.pick(&["", "at-most-once"])),
            _ => format!("call job {payload} ref={name} {once}"),
        };
    };
    let id = world.name_of('t', task.id.0);
    match (chance.below(12), task.state) {
        (0, _) => format!("cancel {id}"),
        (1, _) => format!("again {id}"),
        (_, TaskState::Waiting) => format!("place {id}@a/1"),
        (2..6, _) => format!("call job {payload} of={id} {once} {}", chance.pick(&["", "ref=q"])),
        _ => {
            let event = chance.pick(&["running", "complete", "error", "timeout", "lost"]);
            format!("report {id}.{}@a/1 {event}", task.attempts.len())
        }
    }
}

#[test]
fn random_commands_keep_the_invariants_and_leave_no_row() {
    for seed in 0..crate::rounds(12, 2_000) {
        let (mut world, mut chance) = (World::new(), Chance(seed));
        say_all(&mut world, "code hook | code job retries=1/1s abort=hook | join a 50");
        say_all(&mut world, "schedule job a from 1s every 10s replace");
        say_all(&mut world, &format!("quota history={}", chance.pick(&["1", "4", "99"])));
        for _ in 0..200 {
            if chance.below(8) == 0 {
                pass(&mut world, Millis(chance.below(2_000)));
            }
            let line = random_line(&mut world, &mut chance);
            world.say(&line);
            world.assert_invariants(&format!("seed {seed}: {line}"));
        }
        say_all(
            &mut world,
            chance.pick(&["drop-project | lose a 1", "drop-project | sweep | lose a 1"]),
        );
        for _ in 0..2 {
            pass(&mut world, Millis::from_secs(400 * 86_400));
        }
        assert_eq!(world.rows(), "L 1, n 1", "seed {seed}");
    }
}

#[test]
fn a_task_keeps_its_own_early_id_and_the_newest_merged_ones() {
    let mut world = World::new();
    world.say("code job");
    for id in 0..=bessemer_model::work::early_id::PER_TASK_MAX {
        world.say(&format!("call job a once=o early={id}"));
    }
    assert_eq!(
        ["0", "1", "2", "100"].map(|id| world.say(&format!("early {id}"))),
        ["t1", "none", "t1", "t1"]
    );
}
