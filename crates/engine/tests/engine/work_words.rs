//! Words about codes, tasks, schedules and runners.
//!
//! ```text
//! package 300000 [digest]   part k1 0 hello     a part is filled up with dots
//! code hello [keep] [max=2] [retries=1/5s] [high] [package=k1]     pause c1   resume =hello   drop-code c1
//! share [4] [weight=300]                       tasks of the project that may run; the project's share
//! login r.io me xxxx                           what a registry is told: user, sealed password   logout r.io
//! pool gpu p=2 other=1 within 5s [only:p]     what projects have of it, and its aim   drop-pool gpu
//! submit hello a b+5s c!high d/gpu             + delay, ! priority, / pool, ~ expiry
//! cancel t1   progress t1 50 half   again t1 [after 5s]
//! hook hello a [name=value …]                  a webhook request   input t1: what its worker gets
//! pause-schedule s1   resume-schedule s1   run-schedule s1   erase-schedule s1
//! host a 2 [stack …]   engine a 2              a join that reports no containers, or containers
//! handlers a 2   code hello warm [handler=a.f] [min=1]   standby   report … running 5+3 cold
//! schedule hello a from 60s [every 60s] [until 5m] [times 3] [skip|replace|queue] [late never|all]
//! schedule hello a from 60s cron minutely      unschedule s1   plan s1 60s 120s 180s …: after, then slots
//! join a[#boot[<seen]] 2 [pool …]   lose a 1    how often it had joined
//! place t1@a/1 t2@a/1                           a runner and its incarnation
//! refill [2 …]                                 enables it, with these nodes unavailable
//! work q@a/1 q@b/1                             the next message of a queue
//! report t1.1@a/1 preparing|running|lost|complete|error|timeout|cancelled [a_message]
//! report t1.1@a/1 running 5+3               steps in ms: code, create, release, run; also of an end
//! report t1.1@a/1 unstarted 3               returns the worker's third assignment ahead
//! report t1.1@a/1 logged 0 text             from a byte of the attempt's log on
//! env t1   lines                               what a worker is told of its message; queues that wait
//! task t1   timeline t1   explain t1   log t1   log t1 from 5   history   tasks   codes   schedules   unplanned   runners   startable
//! ```

use std::collections::BTreeSet;

use bessemer_engine::read_work::Page;
use bessemer_engine::{
    explain, read_log, read_logins, read_pools, read_queues, read_waiting, read_work,
};
use bessemer_model::limits::PACKAGE_PART_BYTES;
use bessemer_model::work::{
    Assignment, Capabilities, CodeRef, End, Event, MessageSlot, MessageTask, NewTask, Plan,
    PoolSettings, Priority, Ran, Report, Reserved, SealedLogin, Share, TaskLimits, TaskOptions,
    TaskState, Took, Upload,
};
use bessemer_model::{
    CodeId, CodeName, Millis, PackageId, PoolName, ProjectId, QueueName, RunnerId, ScheduleId,
    TaskId, WorkCommand, WorkOutcome,
};
use bessemer_seam::kv::Kv;

use crate::result_words;
use crate::schedule_words::{schedule, schedule_words};
use crate::security_words::{ciphertext, ciphertext_words};
use crate::setting_words::settings;
use crate::words::{after_word, cut, long, many, millis, number};
use crate::world::World;

/// The command, if the words are about work.
pub fn command(world: &World, words: &[&str]) -> Option<WorkCommand> {
    Some(match words {
        ["package", bytes, name @ ..] => crate::shared_packages::begin(world, number(bytes), name),
        ["part", package, part, text] => {
            let package = PackageId(world.number_of(package));
            let mut bytes = long(text).into_bytes();
            let known = read_work::package(&world.engine.kv().view(), package).unwrap();
            let left = known.map_or(0, |known| known.bytes) - number(part) * PACKAGE_PART_BYTES;
            if !text.ends_with('!') {
                bytes.resize(left.min(PACKAGE_PART_BYTES) as usize, b'.');
            }
            WorkCommand::AppendPackage { package, part: number(part) as u32, bytes }
        }
        ["code", name, rest @ ..] => WorkCommand::PutCode {
            name: CodeName::new(long(name)),
            settings: Box::new(settings(world, rest)),
            upload: Box::new(Upload {
                keeps_package: rest.contains(&"keep"),
                moves_waiting: rest.contains(&"move-waiting"),
                ..Upload::default()
            }),
        },
        ["move-waiting", code] => WorkCommand::MoveWaitingTasks { code: meant(world, code) },
        ["pause", code] => WorkCommand::PauseCode { code: meant(world, code), paused: true },
        ["resume", code] => WorkCommand::PauseCode { code: meant(world, code), paused: false },
        ["drop-code", code] => WorkCommand::DeleteCode { code: meant(world, code) },
        ["share", rest @ ..] if !rest.is_empty() => {
            let weight = rest.iter().find_map(|word| word.strip_prefix("weight="));
            let max = rest.iter().find(|word| !word.contains('='));
            WorkCommand::SetShare {
                share: Share {
                    running_max: max.map(|max| number(max) as u32),
                    weight: weight.map_or(100, |weight| number(weight) as u32),
                },
            }
        }
        ["login", registry, user, sealed] => WorkCommand::PutLogin {
            login: SealedLogin {
                registry: long(registry).into(),
                user: long(user).into(),
                sealed: ciphertext(sealed),
            },
        },
        ["logout", registry] => WorkCommand::DeleteLogin { registry: (*registry).into() },
        ["pool", name, rest @ ..] => WorkCommand::PutPool {
            pool: PoolName::new(long(name)),
            settings: PoolSettings {
                reserved: rest
                    .iter()
                    .filter_map(|word| word.split_once('='))
                    .map(reserved)
                    .collect(),
                start_within: after_word(rest, "within"),
                limits: TaskLimits { memory_mib: mib(rest, "memory"), disk_mib: mib(rest, "disk") },
                project_only: rest
                    .iter()
                    .find_map(|it| it.strip_prefix("only:"))
                    .map(ProjectId::new),
            },
        },
        ["drop-pool", name] => WorkCommand::DeletePool { pool: PoolName::new(*name) },
        ["submit", code, rest @ ..] => {
            let tasks = rest.iter().flat_map(|word| many(word, |word| task(code, word)));
            WorkCommand::SubmitTasks { tasks: tasks.collect() }
        }
        ["hook", code, payload, headers @ ..] => {
            let headers = headers.iter().filter_map(|header| header.split_once('='));
            let headers = headers.map(|(name, value)| (name.into(), long(value).into())).collect();
            WorkCommand::SubmitWebhook {
                task: Box::new(task(code, payload)),
                headers,
                env: Default::default(),
            }
        }
        [verb @ ("pause-schedule" | "resume-schedule"), schedule] => WorkCommand::PauseSchedule {
            schedule: ScheduleId(world.number_of(schedule)),
            paused: *verb == "pause-schedule",
        },
        ["run-schedule", schedule] => {
            WorkCommand::RunSchedule { schedule: ScheduleId(world.number_of(schedule)) }
        }
        [
            kind @ ("host" | "engine" | "handlers" | "lambda" | "x86_64" | "aarch64"),
            runner,
            slots,
            stacks @ ..,
        ] => {
            let mut join = command(world, &["join", runner, slots])?;
            if let WorkCommand::JoinRunner { capabilities, .. } = &mut join {
                let stacks = stacks.iter().map(|stack| long(stack).into()).collect();
                *capabilities = Some(Capabilities {
                    containers: *kind == "engine",
                    handlers: ["handlers", "lambda"].contains(kind),
                    lambda_compat: *kind == "lambda",
                    architecture: kind.parse().ok(),
                    stacks,
                    ..Capabilities::default()
                });
            }
            join
        }
        ["sized", runner, mib @ ..] => crate::default_words::offer(world, runner, mib)?,
        ["equipped", runner, rest @ ..] => crate::default_words::equip(world, runner, rest)?,
        ["cancel", task] => WorkCommand::CancelTask { task: TaskId(world.number_of(task)) },
        ["progress", task, percent, message] => WorkCommand::SetProgress {
            task: TaskId(world.number_of(task)),
            percent: number(percent) as u8,
            message: long(message).into(),
        },
        ["again", task, rest @ ..] => WorkCommand::RetryTask {
            keeps_due: rest.contains(&"keep-due"),
            fresh: rest.contains(&"fresh"),
            payload: rest
                .iter()
                .find_map(|word| word.strip_prefix("payload="))
                .map(|it| long(it).into()),
            pool: rest.iter().find_map(|word| word.strip_prefix("pool=")).map(PoolName::new),
            task: TaskId(world.number_of(task)),
            delay: after_word(rest, "after").unwrap_or(Millis::ZERO),
        },
        ["schedule", code, payload, rest @ ..] => {
            WorkCommand::CreateSchedules { schedules: vec![schedule(code, payload, rest)] }
        }
        ["reschedule", old, code, payload, rest @ ..] => WorkCommand::UpdateSchedule {
            schedule: ScheduleId(world.number_of(old)),
            asked: Box::new(schedule(code, payload, rest)),
        },
        ["unschedule", schedule] => {
            WorkCommand::CancelSchedule { schedule: ScheduleId(world.number_of(schedule)) }
        }
        ["erase-schedule", schedule] => {
            WorkCommand::DeleteSchedule { schedule: ScheduleId(world.number_of(schedule)) }
        }
        ["plan"] => WorkCommand::PlanSlots { plans: Vec::new() },
        ["plan", schedule, after, slots @ ..] => WorkCommand::PlanSlots {
            plans: many(schedule, |schedule| Plan {
                schedule: ScheduleId(world.number_of(schedule)),
                after: millis(after),
                slots: slots.iter().map(|slot| millis(slot)).collect(),
            }),
        },
        ["join", runner, slots, pools @ ..] => {
            let (name, start) = cut(runner, '#');
            let (boot, seen) = start.map_or(("0", None), |start| cut(start, '<'));
            let runner = RunnerId::new(long(name));
            let present = read_work::boot_of(&world.engine.kv().view(), &runner).unwrap();
            WorkCommand::JoinRunner {
                capabilities: None,
                runner,
                boot: number(boot),
                seen: seen.map_or(present.unwrap_or_default(), number),
                slots: number(slots) as u32,
                pools: match pools {
                    [] => vec![PoolName::new("default")],
                    pools => pools.iter().map(|pool| PoolName::new(*pool)).collect(),
                },
            }
        }
        ["refill", nodes @ ..] => WorkCommand::EnableRefill {
            unavailable: nodes.iter().map(|node| bessemer_model::NodeId(number(node))).collect(),
        },
        [verb @ ("drain" | "undrain"), runner] => WorkCommand::DrainRunner {
            runner: RunnerId::new(long(runner)),
            drained: *verb == "drain",
        },
        ["running-version", runner, version] => {
            let mut join = command(world, &["join", runner, "1"])?;
            if let WorkCommand::JoinRunner { capabilities, .. } = &mut join {
                let version = long(version).into();
                *capabilities = Some(Capabilities { version, ..Capabilities::default() });
            }
            join
        }
        ["lose", runner, joins] => {
            WorkCommand::LoseRunner { runner: RunnerId::new(*runner), joins: number(joins) }
        }
        ["place", places @ ..] => {
            let places = places.iter().map(|place| {
                let (task, holder) = cut(place, '@');
                let (runner, incarnation) = holder_of(holder);
                Assignment { task: TaskId(world.number_of(task)), runner, incarnation, slot: None }
            });
            WorkCommand::AssignTasks { assignments: places.collect() }
        }
        ["work", slots @ ..] => {
            let slots = slots.iter().map(|slot| {
                let (queue, holder) = cut(slot, '@');
                let (runner, incarnation) = holder_of(holder);
                let (project, queue) = (world.project.clone(), QueueName::new(queue));
                MessageSlot { project, queue, runner, incarnation, slot: None }
            });
            WorkCommand::AssignMessages { slots: slots.collect() }
        }
        ["report", attempt, said, rest @ ..] => {
            WorkCommand::ReportAttempts { reports: vec![report(world, attempt, said, rest)] }
        }
        _ => return None,
    })
}

fn reserved((project, slots): (&str, &str)) -> Reserved {
    Reserved { project: ProjectId::new(project), slots: number(slots) as u32 }
}

/// `c1` by its id, `=hello` by its name.
fn meant(world: &World, code: &str) -> CodeRef {
    match code.strip_prefix('=') {
        Some(name) => CodeRef::Name(CodeName::new(name)),
        None => CodeRef::Id(CodeId(world.number_of(code))),
    }
}

pub fn priority(word: &str) -> Priority {
    match word {
        "low" => Priority::Low,
        "medium" => Priority::Medium,
        "high" => Priority::High,
        other => panic!("{other} is no priority"),
    }
}

pub fn task(code: &str, word: &str) -> NewTask {
    if let Some((word, amounts)) = word.split_once('$') {
        return crate::costs::with_cost(task(code, word), amounts);
    }
    if let Some(task) = crate::job_changes::task(code, word) {
        return task;
    }
    if let Some((word, value)) = word.split_once('&') {
        return crate::unique::with_value(task(code, word), value);
    }
    if let Some((word, key)) = word.split_once('@') {
        return crate::limit_words::with_key(task(code, word), key);
    }
    let (word, extras) = cut(word, '^');
    let (word, pool) = cut(word, '/');
    let (word, first) = cut(word, '!');
    let (word, expires) = cut(word, '~');
    let (word, delay) = cut(word, '+');
    let (payload, timeout) = cut(word, '<');
    NewTask {
        code: CodeName::new(code),
        payload: long(payload).into_bytes(),
        priority: first.map(priority),
        timeout: timeout.map_or(Millis::from_secs(60), crate::default_words::timeout),
        delay: delay.map_or(Millis::ZERO, millis),
        pool: PoolName::new(pool.map_or("default".into(), long)),
        label: "".into(),
        trace: extras.and_then(|word| crate::push_words::extras(word).trace),
        options: TaskOptions { expires: expires.map(millis), ..TaskOptions::default() },
    }
}

fn holder_of(word: Option<&str>) -> (RunnerId, u64) {
    let (runner, incarnation) =
        word.and_then(|it| it.rsplit_once('/')).expect("…@runner/incarnation");
    (RunnerId::new(runner), number(incarnation))
}

fn report(world: &World, attempt: &str, said: &str, rest: &[&str]) -> Report {
    let (attempt, holder) = cut(attempt, '@');
    let (task, attempt) = cut(attempt, '.');
    let (runner, incarnation) = holder_of(holder);
    let ended = |end| {
        let result = result_words::result(world, rest);
        let message = rest.iter().find(|word| !is_steps(word) && !result_words::is_part(word));
        let message = message.map_or(String::new(), |it| long(it).replace('_', " "));
        let retry = result_words::retry_hint(rest);
        Event::Ended(Ran {
            end,
            message: message.into(),
            took: took(rest),
            result,
            retry,
            cause: result_words::cause(rest),
        })
    };
    let event = match said {
        "preparing" => Event::Preparing,
        "awaits" => Event::Awaiting(rest.join(" ").into()),
        "pinned" => Event::Pinned(rest[0].into()),
        "running" => Event::Running(took(rest)),
        "lost" => Event::Lost,
        "unstarted" => Event::Unstarted(number(rest[0])),
        "lost-lease" => Event::LostBy(bessemer_model::work::LossCause::Lease),
        "lost-tunnel" => Event::LostBy(bessemer_model::work::LossCause::Tunnel),
        "lost-instance" => Event::LostBy(bessemer_model::work::LossCause::Instance),
        "logged" => Event::Logged { from: number(rest[0]), bytes: long(rest[1]).into_bytes() },
        "complete" => ended(End::Complete),
        "error" => ended(End::Error),
        "timeout" => ended(End::TimedOut),
        "cancelled" => ended(End::Cancelled),
        other => panic!("cannot read {other}"),
    };
    let task = TaskId(world.number_of(task));
    Report {
        task,
        attempt: number(attempt.expect("task.attempt")) as u32,
        runner,
        incarnation,
        event,
    }
}

fn is_steps(word: &str) -> bool {
    word.contains('+') && word.split('+').all(|ms| ms.parse::<u64>().is_ok())
}

fn took(words: &[&str]) -> Took {
    let steps = words.iter().find(|word| is_steps(word));
    let mut steps = steps.into_iter().flat_map(|word| word.split('+')).map(|ms| Millis(number(ms)));
    let mut next = || steps.next().unwrap_or_default();
    let is_cold_start = words.contains(&"cold");
    let (clock, usage) = (None, crate::default_words::usage(words));
    Took { code: next(), create: next(), release: next(), run: next(), is_cold_start, clock, usage }
}

pub fn outcome(world: &mut World, outcome: &WorkOutcome) -> String {
    match outcome {
        WorkOutcome::CodePut { id, revision } => {
            format!("{} revision {revision}", world.name_of('c', id.0))
        }
        WorkOutcome::PackageBegun { id } => world.name_of('k', id.0),
        WorkOutcome::TasksMoved { revision, tasks } => format!("{tasks} to revision {revision}"),
        WorkOutcome::CodePaused { changed: true } => "changed".into(),
        WorkOutcome::CodePaused { changed: false } => "as before".into(),
        WorkOutcome::Submitted { ids } => {
            let names: Vec<String> = ids.iter().map(|id| world.name_of('t', id.0)).collect();
            names.join(" ")
        }
        WorkOutcome::Deduplicated { ids, existed } => crate::unique::outcome(world, ids, existed),
        WorkOutcome::Scheduled { ids } => {
            let names: Vec<String> = ids.iter().map(|id| world.name_of('s', id.0)).collect();
            names.join(" ")
        }
        WorkOutcome::TaskGroup(outcome) => crate::group_words::outcome(world, outcome),
        WorkOutcome::Step { step, existed } => crate::steps::words(step, *existed),
        WorkOutcome::StreamAppended { is_closed } => crate::streams::words(*is_closed),
        WorkOutcome::PartAdded { parts, position, existed } => {
            format!("part {position} of {parts}{}", if *existed { " (existed)" } else { "" })
        }
        WorkOutcome::Planned { accepted } => yes_or_no(accepted),
        WorkOutcome::RunnerJoined { incarnation } => {
            incarnation.map_or("no".into(), |incarnation| format!("incarnation {incarnation}"))
        }
        WorkOutcome::Assigned { attempts } => {
            let word =
                |attempt: &Option<u32>| attempt.map_or("no".into(), |n| format!("attempt {n}"));
            attempts.iter().map(word).collect::<Vec<String>>().join(", ")
        }
        WorkOutcome::MessagesAssigned { tasks } => {
            let mut words = Vec::new();
            for task in tasks {
                words.push(match task {
                    MessageTask::Refused => "no".into(),
                    MessageTask::Empty => "nothing".into(),
                    MessageTask::Began { task, held } => {
                        let (task, message) =
                            (world.name_of('t', task.0), world.message_name(held.message));
                        format!("{task} of {message} {}", world.reservation_name(held.reservation))
                    }
                });
            }
            words.join(", ")
        }
        WorkOutcome::Reported { accepted } => yes_or_no(accepted),
    }
}

fn yes_or_no(accepted: &[bool]) -> String {
    let word = |yes: &bool| if *yes { "yes" } else { "no" };
    accepted.iter().map(word).collect::<Vec<&str>>().join(", ")
}

/// What is asked without changing anything, if the words are about work.
pub fn look(world: &mut World, words: &[&str]) -> Option<String> {
    let view = world.engine.kv().view();
    let project = world.project.clone();
    let lines: Vec<String> = match words {
        ["task", task] => {
            let task = read_work::task(&view, &project, TaskId(world.number_of(task))).unwrap();
            vec![task.map_or("no task".into(), |task| task_words(world, &task))]
        }
        ["timeline", task] => {
            let task = read_work::task(&view, &project, TaskId(world.number_of(task))).unwrap();
            task.expect("it is there").attempts.iter().map(attempt_words).collect()
        }
        ["explain", task] => {
            let (task, now) = (TaskId(world.number_of(task)), world.now());
            let spent = explain::explain(&view, &project, task, now).unwrap();
            let word = |spent: &explain::Spent| format!("{:?} {}", spent.part, spent.ms.0);
            spent.expect("it is there").iter().map(|spent| word(spent).to_lowercase()).collect()
        }
        ["env", task] => {
            let job = read_work::job(&view, TaskId(world.number_of(task))).unwrap().unwrap();
            let is_default =
                |name: &str, value: &str| name.starts_with("TASK_RETR") && value == "0";
            let shown = job.program.env.iter().filter(|(name, value)| !is_default(name, value));
            let words = shown.map(|(name, value)| format!("{name} {value}"));
            vec![named(world, words.collect::<Vec<String>>().join(", "))]
        }
        ["standby"] => {
            let codes = bessemer_engine::read_warm::standby_codes(&view, 100).unwrap();
            vec![format!("{} listed", codes.len())]
        }
        ["image", task] => {
            let job = read_work::job(&view, TaskId(world.number_of(task))).unwrap().unwrap();
            vec![job.program.image.into()]
        }
        ["input", task] => {
            let task = TaskId(world.number_of(task));
            let job = read_work::job(&view, task).unwrap().unwrap();
            assert_eq!(read_work::payload(&view, task).unwrap().as_ref(), Some(&job.payload));
            let headers = job.headers.iter().map(|(name, value)| format!("{name}: {value}"));
            let (stack, root) = (&job.program.stack, job.program.writable_root);
            let settings =
                (!stack.is_empty()).then(|| format!("stack {stack}, writable root {root}"));
            [short(job.payload.clone())].into_iter().chain(headers).chain(settings).collect()
        }
        ["logins"] => {
            let words = |SealedLogin { registry, user, sealed }| {
                format!("{registry} {user} {}", ciphertext_words(&sealed))
            };
            let logins = read_logins::logins(&view, &project).unwrap();
            logins.into_iter().map(words).collect()
        }
        ["lines"] => {
            let (queues, next) = read_queues::ready_queues(&view, b"", 100, 3).unwrap();
            assert!(next.is_empty(), "there are fewer queues");
            let words = |queue: read_queues::ReadyQueue| {
                let room = queue.room.map_or("any".into(), |room| room.to_string());
                format!("{} {} ({room}) since {}", queue.queue, queue.ready, queue.since)
            };
            queues.into_iter().map(words).collect()
        }
        ["log", task] => {
            let log = read_log::log(&view, TaskId(world.number_of(task))).unwrap();
            vec![short(log)]
        }
        ["log", task, "from", from] => {
            let task = TaskId(world.number_of(task));
            let piece = read_log::log_piece(&view, &project, task, number(from), usize::MAX);
            let piece = piece.unwrap().expect("it is there");
            let ended = if piece.ended { ", the end" } else { "" };
            let (attempt, from) = (piece.attempt, piece.from);
            vec![format!("{} from {from} of attempt {attempt}{ended}", short(piece.bytes))]
        }
        ["history"] => {
            let history = read_work::history(&view, &project).unwrap();
            vec![format!("{} tasks, {} bytes", history.tasks, history.bytes)]
        }
        ["tasks"] => {
            let all = read_work::list_tasks(&view, &project, &|_| true, &Page::first(100), 100)
                .unwrap()
                .0;
            all.iter().map(|task| world.name_of('t', task.id.0)).collect()
        }
        ["codes"] => {
            let codes = read_work::list_codes(&view, &project, &Page::first(100)).unwrap();
            let words = |code: &read_work::CodeView| {
                let paused = if code.paused { " paused" } else { "" };
                let (waiting, running) = (code.waiting, code.running);
                format!("{} {waiting} waiting {running} running{paused}", code.name)
            };
            codes.iter().map(words).collect()
        }
        ["schedules"] => {
            let all = read_work::list_schedules(&view, &project, &Page::first(100)).unwrap();
            all.iter().map(|schedule| schedule_words(world, schedule)).collect()
        }
        ["unplanned"] => {
            let all = read_work::unplanned(&view, ScheduleId(0), 100).unwrap();
            let mut words = |unplanned: &read_work::Unplanned| {
                let name = world.name_of('s', unplanned.schedule.0);
                format!("{name} {} after {}", unplanned.expression, unplanned.after)
            };
            all.iter().map(&mut words).collect()
        }
        ["resources", task] => crate::default_words::resources(world, task),
        ["slots"] => crate::shared_slots::slots(world),
        ["memory"] => crate::default_words::memory(world),
        ["requested"] => crate::default_words::requested(world),
        ["used", task] => crate::default_words::used(world, task),
        ["runners"] => {
            let words = |runner: &read_work::RunnerView| {
                let (id, used, slots) = (&runner.id, runner.used, runner.slots);
                let lost = if runner.lost { " lost" } else { "" };
                let held = read_work::held(&view, id).unwrap();
                assert_eq!(held.len(), runner.tasks() as usize);
                let drained = if runner.drained { " drained" } else { "" };
                format!("{id}/{} {used} of {slots}{lost}{drained}", runner.incarnation)
            };
            read_work::runners(&view).unwrap().iter().map(words).collect()
        }
        ["pools"] => {
            let words = |(name, pool): (PoolName, read_pools::PoolView)| {
                let reserved = pool.settings.reserved.iter();
                let reserved = reserved.map(|one| format!(" {}={}", one.project, one.slots));
                let aim = pool.settings.start_within.map_or(String::new(), |within| {
                    format!(" within {within}: {} did, {} did not", pool.punctual, pool.late)
                });
                let reserved = reserved.collect::<String>();
                let read_pools::Slots { all: slots, used } = pool.slots();
                let waits = match pool.demand.waiting {
                    0 => String::new(),
                    waiting => format!(", {waiting} waiting"),
                };
                format!("{name} {used} of {slots}{reserved}{aim}{waits}")
            };
            read_pools::pools(&view, Millis::ZERO).unwrap().into_iter().map(words).collect()
        }
        ["share"] => {
            let (share, running) = read_waiting::share(&view, &world.project).unwrap().unwrap();
            let max = share.running_max.map_or("any".into(), |max| max.to_string());
            vec![format!("{running} of {max}, weight {}", share.weight)]
        }
        ["startable"] => {
            let pools = BTreeSet::from([PoolName::new("default")]);
            let codes =
                crate::lines::startable(&view, 100, 3, &pools, &|_, _, _, _| Ok(false)).unwrap();
            let mut lines = Vec::new();
            for code in codes {
                let names: Vec<String> =
                    code.tasks.iter().map(|task| world.name_of('t', task.id.0)).collect();
                let room = code.room.map_or("any".into(), |room| room.to_string());
                lines.push(format!("{} ({room})", names.join(" ")));
            }
            lines
        }
        _ => return None,
    };
    Some(if lines.is_empty() { "none".into() } else { lines.join(", ") })
}

/// A text with the names of messages and reservations instead of their ids.
fn named(world: &World, mut text: String) -> String {
    for (place, id) in world.messages.iter().enumerate() {
        text = text.replace(&id.to_string(), &format!("m{}", place + 1));
    }
    for (place, id) in world.reservations.iter().enumerate() {
        text = text.replace(&id.to_string(), &format!("r{}", place + 1));
    }
    text
}

/// A text that is long is told by its beginning and its length.
fn short(log: Vec<u8>) -> String {
    let text = String::from_utf8(log).unwrap();
    match text.len() {
        0 => "nothing".into(),
        1..40 => text,
        bytes => format!("{}… {bytes} bytes", &text[..9]),
    }
}

fn attempt_words(attempt: &read_work::AttemptView) -> String {
    let mut text =
        format!("{} on {} from {}", attempt.number, attempt.runner, attempt.assigned_at.0);
    let ended = if attempt.throttled { "throttled" } else { "ended" };
    for (word, at) in [
        ("preparing", attempt.preparing_at),
        ("running", attempt.started_at),
        (if attempt.lost { "lost" } else { ended }, attempt.ended_at),
    ] {
        text += &at.map_or(String::new(), |at| format!(" {word} {}", at.0));
    }
    text + &attempt.lost_reason.map_or(String::new(), |why| format!(" ({why})"))
}

fn task_words(world: &mut World, task: &read_work::TaskView) -> String {
    let mut text = match task.state {
        TaskState::Delayed { until } => format!("delayed until {until}"),
        TaskState::Waiting => "waiting".into(),
        TaskState::Assigned => "assigned".into(),
        TaskState::Preparing => "preparing".into(),
        TaskState::Running => "running".into(),
        TaskState::Ended(end) => format!("{end:?}").to_lowercase(),
    };
    if let Some(runner) = &task.runner {
        text += &format!(", attempt {} on {runner}", task.attempts.last().unwrap().number);
    }
    if !task.message.is_empty() {
        text += &format!(", {}% {}", task.percent, task.message);
    }
    if task.without_image {
        text += ", without its image";
    }
    if let Some(again) = task.again {
        text += &format!(", again as {}", world.name_of('t', again.0));
    }
    if let Some(original) = task.original {
        text += &format!(", for {}", world.name_of('t', original.0));
    }
    if let Some(schedule) = task.schedule {
        text += &format!(", by {}", world.name_of('s', schedule.0));
        text += &task.slot.map_or(String::new(), |slot| format!(" for {slot}"));
    }
    if let Some(message) = task.message_id {
        text += &format!(", of {}", world.message_name(message));
        text.extend(task.batch.map(|it| format!(", {} of {} failed", it.failed, it.messages)));
    }
    text
}

/// The number after `word`.
fn mib(words: &[&str], word: &str) -> Option<u32> {
    words.windows(2).find(|two| two[0] == word).map(|two| two[1].parse().unwrap())
}
