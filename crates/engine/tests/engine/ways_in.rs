//! Every way in with every option: each stores the same job as a direct submit, or is refused.
//!
//! The matches on `TaskOption` and `Way` are exhaustive, and whole rows are compared, so a new
//! option, way in or stored field cannot be left out.

use std::collections::BTreeSet;

use bessemer_engine::internals::tables::task::TaskRow;
use bessemer_engine::read_work::{self, Page};
use bessemer_engine::{decode_request, encode_request, read_routing};
use bessemer_model::push::{Destination, SubscribersPatch};
use bessemer_model::route::RouteTarget;
use bessemer_model::work::task_group::TaskGroupCommand;
use bessemer_model::work::{Event, NewTask, Priority, TaskOption, TaskState, WayIn};
use bessemer_model::{
    CodeName, Command, Millis, PoolName, Rejection, RoutingCommand, TaskId, TraceContext,
    WorkCommand, WorkerPatch,
};
use bessemer_seam::kv::{KvRead, Table};

use crate::leftovers::say_all;
use crate::references::early_id;
use crate::security::request;
use crate::world::World;

macro_rules! ways {
    ($($way:ident: $kind:ident,)+) => {
        #[derive(Clone, Copy, PartialEq, Eq, Debug)]
        enum Way { $($way,)+ }

        const WAYS: &[(Way, WayIn)] = &[$((Way::$way, WayIn::$kind),)+];
    };
}

ways! {
    Submit: Submit,
    Invocation: Submit,
    OutboxRow: Submit,
    Successor: Submit,
    EditedRetry: Submit,
    Member: Member,
    AddedMember: Member,
    AwaitedMember: Member,
    OutboxMember: Member,
    Callback: Callback,
    OneTimeSchedule: OneTimeSchedule,
    Schedule: Schedule,
    UpdatedSchedule: Schedule,
    Chain: Trigger,
    FailureHook: Trigger,
    CancelHook: Trigger,
    Subscriber: Trigger,
    Route: Trigger,
    QueueWorker: QueueWorker,
}

/// The circumstances of a cell.
#[derive(Clone, Copy, Debug)]
struct Scene {
    /// The function is registered only after the task has come in.
    is_late: bool,
    /// A task with the same options is waiting, which `unique`, `once` and others act on.
    has_older: bool,
}

const SCENES: [Scene; 4] = [
    Scene { is_late: false, has_older: false },
    Scene { is_late: false, has_older: true },
    Scene { is_late: true, has_older: false },
    Scene { is_late: true, has_older: true },
];

const REGISTER: &str = "code job medium timeout=90s retries=2/1s";

/// The options without which `option` is invalid.
fn requirements(option: TaskOption) -> &'static [TaskOption] {
    match option {
        TaskOption::Replace | TaskOption::Supersede => &[TaskOption::Unique],
        TaskOption::DelayMax => &[TaskOption::Unique, TaskOption::Replace, TaskOption::Delay],
        TaskOption::Tracestate => &[TaskOption::Traceparent],
        _ => &[],
    }
}

/// `serial` grows from the older task to the newer one.
fn set(world: &World, task: &mut NewTask, option: TaskOption, serial: u64) {
    let options = &mut task.options;
    match option {
        TaskOption::Key => options.key = "acme".into(),
        TaskOption::Delay => task.delay = Millis::from_secs(10),
        TaskOption::Expires => options.expires = Some(Millis::from_secs(600)),
        TaskOption::Unique => options.unique.get_or_insert_default().value = "sync".into(),
        TaskOption::Replace => options.unique.get_or_insert_default().replace = true,
        TaskOption::Supersede => options.supersede = Some(serial),
        TaskOption::Cost => *task = crate::costs::with_cost(task.clone(), "7,tokens:1800"),
        TaskOption::DelayMax => {
            options.unique.get_or_insert_default().delay_max = Some(Millis::from_secs(12));
        }
        TaskOption::Reference => options.reference = "order-1".into(),
        TaskOption::Once => options.once = "welcome".into(),
        TaskOption::AcceptUnknown => options.accepts_unknown = true,
        TaskOption::Priority => task.priority = Some(Priority::High),
        TaskOption::Pool => task.pool = PoolName::new("gpu"),
        TaskOption::Timeout => task.timeout = Millis::from_secs(7),
        TaskOption::Label => task.label = "own".into(),
        TaskOption::Traceparent => task.trace = TraceContext::new([1; 16], [1; 8], 1, ""),
        TaskOption::Tracestate => task.trace = TraceContext::new([1; 16], [1; 8], 1, "a=b"),
        TaskOption::InheritedKey => options.inherited_key = "acme".into(),
        TaskOption::EarlyId => options.early_id = Some(early_id(&serial.to_string())),
        TaskOption::RetryOf => options.retry_of = Some(TaskId(world.number_of("t2"))),
        TaskOption::CheckedArguments => options.is_checked = true,
    }
    assert!(option.is_set(task), "{option:?}");
}

/// Applies the command of `words` with `task` in the place of its own.
fn say_with(world: &mut World, words: &str, task: &NewTask) -> Result<(), Rejection> {
    let mut request = request(world, words);
    let template = Box::new(NewTask { payload: Vec::new(), ..task.clone() });
    let mut destination = template.clone();
    if destination.timeout.is_inherited() {
        destination.timeout = Millis::INHERITED;
    }
    let (task, destination) = (task.clone(), Destination::Code(destination));
    match &mut request.command {
        Command::Work(WorkCommand::SubmitTasks { tasks }) => tasks[0] = task,
        Command::Work(WorkCommand::SubmitWebhook { task: own, .. }) => **own = task,
        Command::Work(WorkCommand::ReportAttempts { reports }) => {
            let Event::Ended(ran) = &mut reports[0].event else { panic!("{words}") };
            ran.result.as_mut().unwrap().successor = Some(Box::new(task));
        }
        Command::Work(WorkCommand::TaskGroup(command)) => match &mut **command {
            TaskGroupCommand::Create { group, .. } if group.then.is_some() => {
                group.set_callback(destination);
            }
            TaskGroupCommand::Create { members, .. } | TaskGroupCommand::Add { members, .. } => {
                members[0].task = task;
            }
            _ => panic!("{words}"),
        },
        Command::Work(WorkCommand::CreateSchedules { schedules }) => schedules[0].task = task,
        Command::Work(WorkCommand::UpdateSchedule { asked, .. }) => asked.task = task,
        Command::Work(WorkCommand::PutCode { settings, .. }) => {
            let own = &mut settings.scheduling;
            let all = [&mut own.on_success, &mut own.on_failure, &mut own.on_cancel];
            *all.into_iter().flatten().next().unwrap() = destination;
        }
        Command::Routing(RoutingCommand::PutRoute(route)) => {
            let RouteTarget::Code { task, .. } = &mut route.target else { panic!("{words}") };
            *task = template;
        }
        Command::PutQueue { patch, .. } => match (&mut patch.worker, &mut patch.push) {
            (Some(WorkerPatch::Set(worker)), _) => worker.task = template,
            (_, Some(push)) => {
                let Some(SubscribersPatch::Replace(all)) = &mut push.subscribers else { panic!() };
                all[0].local = Some(destination);
            }
            _ => panic!("{words}"),
        },
        _ => panic!("{words}"),
    }
    assert_eq!(decode_request(&encode_request(&request)).as_ref(), Ok(&request), "{words}");
    world.request(request).0.map(|_| world.restart())
}

/// Brings `task` in at 5 s. `t1` is a running task of the function `first`.
fn bring(world: &mut World, way: Way, task: &NewTask, scene: Scene) -> Result<(), Rejection> {
    let place_next = |world: &mut World| {
        let id = world.say("submit first new").split(' ').next().unwrap().to_owned();
        say_all(world, &format!("place {id}@a/1"));
        id
    };
    match way {
        Way::Submit => say_with(world, "submit job x", task)?,
        Way::Invocation => say_with(world, "hook job x", task)?,
        Way::OutboxRow => say_with(world, "row a 5s submit job x", task)?,
        Way::Successor => say_with(world, "report t1.1@a/1 complete next=job:x", task)?,
        Way::EditedRetry => {
            say_with(world, "submit job x", &NewTask { payload: b"draft".into(), ..task.clone() })?;
            for (id, ..) in rows(world).into_iter().filter(|it| it.1 == "draft") {
                let name = world.name_of('t', id.0);
                say_all(world, &format!("again {name} payload=new"));
            }
        }
        Way::Member => say_with(world, "group g job:x seal", task)?,
        Way::AddedMember => {
            say_all(world, "group g");
            say_with(world, "add g job:x", task)?;
        }
        Way::AwaitedMember => say_with(world, "as t1.1 in-run t1 group all job:x seal", task)?,
        Way::OutboxMember => say_with(world, "row a 5s group g job:x seal", task)?,
        Way::Callback => {
            say_with(world, "group g >>job with=new", task)?;
            say_all(world, "add g seal");
        }
        Way::OneTimeSchedule => say_with(world, "schedule job x from 5s", task)?,
        Way::Schedule => say_with(world, "schedule job x from 5s every 1h", task)?,
        Way::UpdatedSchedule => {
            say_all(world, "schedule first x from 1h every 1h");
            say_with(world, "reschedule s1 job x from 5s every 1h", task)?;
        }
        Way::Chain | Way::FailureHook | Way::CancelHook => {
            let (setting, end) = match way {
                Way::Chain => ("then", "complete result=new"),
                Way::FailureHook => ("else", "error"),
                _ => ("cancelled", "cancelled"),
            };
            say_with(world, &format!("code first {setting}=>>job"), task)?;
            let id = place_next(world);
            if way == Way::CancelHook {
                say_all(world, &format!("cancel {id}"));
            }
            say_all(world, &format!("report {id}.1@a/1 {end}"));
        }
        Way::Subscriber => {
            say_with(world, "put q subs=s>>job", task)?;
            say_all(world, "post q new | dispatch q s");
        }
        Way::Route => {
            say_with(world, "route POST /a >>job", task)?;
            // The node that serves a request submits the route's task with the request's body.
            let routes = read_routing::routes(world.engine.kv(), &world.project).unwrap();
            let task = NewTask { payload: b"new".into(), ..routes[0].task().unwrap().clone() };
            say_with(world, "hook job x", &task)?;
        }
        Way::QueueWorker => {
            say_with(world, "put q worker=job", task)?;
            say_all(world, "post q new");
            if scene.is_late {
                say_all(world, REGISTER);
            }
            say_all(world, "work q@a/1");
        }
    }
    Ok(())
}

/// The tasks of `job` with their payloads, oldest first.
fn rows(world: &World) -> Vec<(TaskId, String, TaskRow)> {
    let (kv, all) = (world.engine.kv(), Page::first(100));
    let is_job = |task: &read_work::TaskView| task.code_name.as_str() == "job";
    let tasks = read_work::list_tasks(kv, &world.project, &is_job, &all, 100).unwrap().0;
    let row = |id: TaskId| {
        let bytes = kv.get(Table::Row, &[&b"J"[..], &id.0.to_be_bytes()].concat()).unwrap();
        let payload = String::from_utf8(read_work::payload(kv, id).unwrap().unwrap()).unwrap();
        (id, payload, TaskRow::decode(&bytes.unwrap()).unwrap())
    };
    tasks.iter().rev().map(|task| row(task.id)).collect()
}

/// A row without the ids, and without what says where the task has come from.
fn without_origin(mut row: TaskRow, way: Way) -> TaskRow {
    for id in [&mut row.again, &mut row.original, &mut row.flow.after, &mut row.flow.job] {
        *id = id.map(|_| TaskId(0));
    }
    (row.code.0, row.payload_bytes, row.context_bytes, row.header_bytes) = Default::default();
    (row.schedule, row.slot, row.parent, row.flow.started_by, row.flow.group) = Default::default();
    (row.source, row.messages, row.flow.provenance) = Default::default();
    if &*row.label != "own" {
        row.label = "".into();
    }
    // These only explain a wait.
    (row.closed, row.closed_before) = Default::default();
    if way == Way::EditedRetry {
        // Nobody has checked the edited arguments.
        (row.flow.is_edited, row.flow.is_checked) = (false, false);
    }
    if way == Way::QueueWorker {
        // The task is created in a slot of its pool, and the queue retries its message.
        (row.state, row.flow.inherits_pool) = (TaskState::Waiting, false);
        (row.attempts, row.flow.terms, row.retries_left) = Default::default();
    }
    row
}

/// The tasks as they are compared for `cell`, each with whether it has the newer payload.
fn comparable(world: &World, cell: Way) -> Vec<(bool, TaskRow)> {
    let each = rows(world).into_iter();
    each.map(|(_, payload, row)| (payload.contains("new"), without_origin(row, cell))).collect()
}

/// The state after a task with `options` has come in through `way`.
fn after(way: Way, options: &[TaskOption], scene: Scene) -> Result<World, Rejection> {
    let mut world = World::new();
    say_all(&mut world, "join a 9 default gpu | code aborted | code first abort=aborted");
    say_all(&mut world, "submit first x | place t1@a/1");
    match scene.is_late {
        true => say_all(&mut world, "submit first x"),
        false => say_all(&mut world, &format!("{REGISTER} | submit job running | place t2@a/1")),
    }
    let task = |world: &World, payload: &str, serial| {
        let mut task = NewTask::of(CodeName::new("job"));
        (task.payload, task.timeout) = (payload.into(), crate::default_words::timeout("-"));
        options.iter().for_each(|option| set(world, &mut task, *option, serial));
        task
    };
    if scene.has_older {
        let older = task(&world, "older", 1);
        say_with(&mut world, "submit job x", &older)?;
    }
    let (_, kind) = WAYS.iter().find(|(one, _)| *one == way).unwrap();
    let is_scheduled = matches!(kind, WayIn::OneTimeSchedule | WayIn::Schedule);
    say_all(&mut world, if is_scheduled { "at 4s tick" } else { "at 5s tick" });
    let newer = task(&world, "new", 2);
    if newer.trace.is_some() && kind.refusal(TaskOption::Traceparent).is_some() {
        // The log has no place for such a trace context, so the API makes this check.
        kind.check(&NewTask { payload: Vec::new(), ..newer.clone() })?;
    }
    bring(&mut world, way, &newer, scene)?;
    say_all(&mut world, "at 5s tick");
    if scene.is_late && way != Way::QueueWorker {
        say_all(&mut world, REGISTER);
    }
    world.assert_invariants(&format!("{way:?} with {options:?}, {scene:?}"));
    Ok(world)
}

/// The scenes of `option`, each with the other options that it needs there.
fn scenes(option: TaskOption) -> impl Iterator<Item = (Scene, Vec<TaskOption>)> {
    // Only a function that is registered has a running task to retry.
    let all = SCENES.into_iter().filter(move |it| !it.is_late || option != TaskOption::RetryOf);
    all.map(move |scene| {
        let waits = scene.is_late && option != TaskOption::AcceptUnknown;
        let others = requirements(option).iter().copied();
        (scene, others.chain(waits.then_some(TaskOption::AcceptUnknown)).collect())
    })
}

/// The fields that only one of two texts has.
fn difference(one: &str, other: &str) -> String {
    let [one, other] = [one, other].map(|text| BTreeSet::from_iter(text.split(", ")));
    format!("{:?} instead of {:?}", &one - &other, &other - &one)
}

#[test]
fn every_way_in_stores_what_a_submit_stores_or_says_why_it_cannot() {
    let kinds = BTreeSet::from_iter(WAYS.iter().map(|(_, kind)| format!("{kind:?}")));
    assert_eq!(kinds.len(), WayIn::ALL.len(), "a kind of way in has no cells: {kinds:?}");
    let mut wrong = Vec::new();
    for (&(way, kind), &option) in
        WAYS.iter().flat_map(|way| TaskOption::ALL.iter().map(move |option| (way, option)))
    {
        for (scene, others) in scenes(option) {
            let options = [&others[..], &[option]].concat();
            let refused = options.iter().filter(|it| kind.refusal(**it).is_some()).min();
            let expected = match refused.and_then(|it| kind.explain(*it)) {
                Some(why) => Err(Rejection::setting(why)),
                None => after(Way::Submit, &options, scene).map(|world| comparable(&world, way)),
            };
            assert_eq!(expected.is_err(), kind.refusal(option).is_some(), "{way:?}, {option:?}");
            let found = after(way, &options, scene).map(|world| comparable(&world, way));
            if found != expected {
                let [found, expected] = [found, expected].map(|it| format!("{it:?}"));
                let difference = difference(&found, &expected);
                wrong.push(format!("{way:?}, {option:?}, {scene:?}: {difference}"));
            }
        }
    }
    assert!(wrong.is_empty(), "found and expected:\n{}", wrong.join("\n"));
}

/// Otherwise the cells of an option would be equal even if a way in dropped it.
#[test]
fn every_option_changes_what_a_submit_stores() {
    for &option in TaskOption::ALL {
        let has_effect = scenes(option).any(|(scene, others)| {
            let [with, without] = [&[&others[..], &[option]].concat(), &others]
                .map(|options| after(Way::Submit, options, scene))
                .map(|world| world.map(|world| comparable(&world, Way::Submit)));
            with.is_ok() && with != without
        });
        assert!(has_effect, "{option:?}");
    }
}

#[test]
fn a_function_that_is_registered_late_gets_the_same_tasks() {
    for &option in TaskOption::ALL {
        for (late, mut options) in scenes(option).filter(|(scene, _)| scene.is_late) {
            options.push(option);
            let [late, early] = [late, Scene { is_late: false, ..late }].map(|scene| {
                let mut world = after(Way::Submit, &options, scene).unwrap();
                // A delayed task takes its function's settings when its delay ends.
                say_all(&mut world, "at 30s tick");
                let mut all = comparable(&world, Way::Submit);
                all.retain(|(_, row)| row.attempts.is_empty());
                // A task that has ended without its function never takes that function's settings.
                let settled = |(is_new, row): (bool, TaskRow)| match row.ended_at {
                    Some(_) => format!("{is_new} {:?} {}", row.state, row.message),
                    None => format!("{is_new} {row:?}"),
                };
                Vec::from_iter(all.into_iter().map(settled)).join("\n")
            });
            assert!(late == early, "{options:?}: {}", difference(&late, &early));
        }
    }
}
