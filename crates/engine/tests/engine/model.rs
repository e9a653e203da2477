//! The engine against the oracle of `bessemer-history`: random requests, every answer compared, and all that can be
//! seen from outside at the end.
//!
//! `BESSEMER_MODEL_OPS` sets the number of requests, `BESSEMER_MODEL_SEED` the seed.
//! `BESSEMER_MODEL_TRACE` prints each request.

use std::collections::BTreeSet;

use bessemer_engine::read_messages::{self, Peek, Stage};
use bessemer_engine::{read, read_queue_admin, read_stats};
use bessemer_history::model::{ENDLESS, Message, Model, Queue, Told};
use bessemer_history::oracle::has_same_options;
use bessemer_model::limits::{
    BODY_BYTES_MAX, MESSAGE_EXPIRATION_MAX, MESSAGE_EXPIRATION_MIN, MESSAGE_TIMEOUT_MAX,
    MESSAGE_TIMEOUT_MIN, RESERVE_COUNT_MAX,
};
use bessemer_model::rejection::{Counted, Named, Timed};
use bessemer_model::{
    Action, Changed, ClusterCommand, ClusterVersion, Command, DeadLetterPatch, Effect, KickFrom,
    MessageId, Millis, Outcome, Priority, ProjectId, QueueCommand, QueueName, Rejection, Request,
    Rules,
};
use bessemer_seam::kv::{Kv, KvRead};

use crate::mixed_operations::MixedOperations;
use crate::operations::{PROJECTS, QUEUES, quota};
use crate::world::{SECRET, World};

/// Ranges the random requests may leave, in check order.
pub fn check_ranges(command: &Command) -> Result<(), Rejection> {
    match command {
        Command::PostMessages { messages, .. } => {
            let (min, max) = (MESSAGE_EXPIRATION_MIN, MESSAGE_EXPIRATION_MAX);
            let mut lives = messages.iter().filter_map(|message| message.expiration);
            lives.try_for_each(|life| in_time(Timed::MessageExpiration, life, min, max))
        }
        Command::PutQueue { patch, .. } => {
            let is_sqs = patch.options.as_ref().is_some_and(|given| given.rules == Rules::Sqs);
            let (min, max) =
                (if is_sqs { Millis::ZERO } else { MESSAGE_TIMEOUT_MIN }, MESSAGE_TIMEOUT_MAX);
            if let Some(timeout) = patch.message_timeout {
                in_time(Timed::MessageTimeout, timeout, min, max)?;
            }
            let (min, max) = (MESSAGE_EXPIRATION_MIN, MESSAGE_EXPIRATION_MAX);
            if let Some(life) = patch.message_expiration {
                in_time(Timed::MessageExpiration, life, min, max)?;
            }
            match &patch.dead_letter {
                Some(DeadLetterPatch::Set { max_reservations: Some(0), .. }) => {
                    let (what, count_max) = (Counted::MaxReservations, 1000);
                    Err(Rejection::CountOutOfRange { what, count: 0, count_max })
                }
                _ => Ok(()),
            }
        }
        Command::ReserveMessages { count, timeout, .. } => {
            if !(1..=RESERVE_COUNT_MAX).contains(count) {
                let (what, count) = (Counted::Reservations, u64::from(*count));
                return Err(Rejection::CountOutOfRange { what, count, count_max: 100 });
            }
            timeout.map_or(Ok(()), check_timeout)
        }
        Command::TouchMessage { timeout, .. } | Command::ExtendMessage { timeout, .. } => {
            timeout.map_or(Ok(()), check_timeout)
        }
        _ => Ok(()),
    }
}

fn check_timeout(timeout: Millis) -> Result<(), Rejection> {
    in_time(Timed::MessageTimeout, timeout, MESSAGE_TIMEOUT_MIN, MESSAGE_TIMEOUT_MAX)
}

fn in_time(what: Timed, given: Millis, min: Millis, max: Millis) -> Result<(), Rejection> {
    if given < min || given > max {
        return Err(Rejection::TimeOutOfRange { what, given, min, max });
    }
    Ok(())
}

/// Whether the engine's answer is the oracle's. A repeated outcome has the bodies that still live.
pub fn same(engine: &Told, oracle: &Told) -> bool {
    match (engine, oracle) {
        (Ok(engine), Ok(oracle)) => bessemer_history::oracle::is_same(engine, oracle),
        (engine, oracle) => engine == oracle,
    }
}

/// Bugs planted into what the oracle is asked, so that the comparison can be seen to find them.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Bug {
    /// A millisecond late.
    LapsesLate,
    KeysAreIgnored,
    RetriesHappenAgain,
    PrioritiesAreIgnored,
    DuplicatesAreStored,
    AttemptsAreIgnored,
    PausesEndLate,
    BuryingReleases,
}

fn with_bug(bug: Option<Bug>, mut request: Request) -> Request {
    match (bug, &mut request.command) {
        (Some(Bug::LapsesLate), Command::ReserveMessages { timeout: Some(timeout), .. }) => {
            timeout.0 += 1;
        }
        (Some(Bug::KeysAreIgnored), Command::PostMessages { messages, .. }) => {
            messages.iter_mut().for_each(|message| message.ordering_key = None);
        }
        (Some(Bug::RetriesHappenAgain), _) => request.retry = None,
        (Some(bug), Command::Queue(command)) => plant(bug, command),
        _ => {}
    }
    request
}

fn plant(bug: Bug, command: &mut QueueCommand) {
    match (bug, command) {
        (Bug::PrioritiesAreIgnored, QueueCommand::Post { messages, .. }) => {
            messages.iter_mut().for_each(|message| message.options.priority = Priority::DEFAULT);
        }
        (Bug::DuplicatesAreStored, QueueCommand::Post { messages, rules: Rules::Native, .. }) => {
            let labels = messages.iter_mut().filter_map(|one| one.options.labels.as_mut());
            labels.for_each(|labels| labels.deduplication_id = None);
        }
        (Bug::AttemptsAreIgnored, QueueCommand::Receive { attempt, .. }) => *attempt = None,
        (Bug::PausesEndLate, QueueCommand::Pause { length, .. }) if *length > Millis::ZERO => {
            *length = length.after(Millis(1));
        }
        (Bug::BuryingReleases, QueueCommand::Change { changes, .. }) => {
            for (_, action) in changes {
                if let Action::Bury { reservation, priority } = *action {
                    *action = Action::Release { reservation, priority, delay: Millis::ZERO };
                }
            }
        }
        _ => {}
    }
}

/// The oracle takes refusals of ranges over, so they are checked here.
fn ranges_are_refused(request: &Request, answer: &Told) {
    use Rejection::{CountOutOfRange, LengthOutOfRange, TimeOutOfRange};
    // The oracle checks a queue's own size limit.
    if matches!(answer, Err(LengthOutOfRange { what: Named::Body, bytes_max, .. })
        if *bytes_max < BODY_BYTES_MAX as u64)
    {
        return;
    }
    let refused = matches!(
        answer,
        Err(CountOutOfRange { .. } | LengthOutOfRange { .. } | TimeOutOfRange { .. })
    );
    let expected = match &request.command {
        Command::Transaction { commands } if commands.is_empty() => {
            let what = Counted::Commands;
            Err(CountOutOfRange { what, count: 0, count_max: 100 })
        }
        Command::Transaction { commands } => commands.iter().try_for_each(check_ranges),
        command => check_ranges(command),
    };
    match &expected {
        Err(expected) if refused => assert_eq!(answer.as_ref().unwrap_err(), expected),
        Err(_) => {
            let known = request.retry.is_some() && answer.is_ok();
            assert!(known || answer.is_err(), "{request:?} is out of range: {answer:?}");
        }
        Ok(()) => assert!(!refused, "{request:?} is in range: {answer:?}"),
    }
}

fn number(name: &str, default: u64) -> u64 {
    std::env::var(name).ok().and_then(|text| text.parse().ok()).unwrap_or(default)
}

/// How often each outcome and refusal was met.
type Met = std::collections::BTreeMap<String, u64>;

fn of_group(command: Command) -> Request {
    Request { project: ProjectId::new(""), retry: None, origin: None, command }
}

pub fn upgrade() -> Request {
    of_group(Command::Cluster(ClusterCommand::Upgrade { to: ClusterVersion::NEWEST }))
}

/// Sets the time of the next entry. After a long gap more timers may be due than one entry settles,
/// so ticks settle them first, as a leader's would. Returns their effects.
pub fn advance(world: &mut World, now: Millis) -> Vec<Effect> {
    let is_long = now > world.now().after(Millis::from_secs(5));
    world.set_time(now);
    let mut effects = Vec::new();
    while is_long && world.engine.next_due().is_some_and(|due| due <= now) {
        effects.extend(world.entry(None, &[of_group(Command::Tick)]).effects);
    }
    effects
}

/// An engine and an oracle after their first entry.
pub fn initialized(version: ClusterVersion) -> (World, Model) {
    let (mut world, mut oracle) = (World::empty(), Model::default());
    let init = of_group(Command::InitGroup { cluster_version: version.0, secret: SECRET });
    world.entry(None, std::slice::from_ref(&init));
    oracle.apply(Millis(0), &init, &Ok(Outcome::Done)).unwrap();
    (world, oracle)
}

/// Which requests a run makes.
#[derive(Clone, Copy)]
struct Mix {
    /// The requests before this one are at the oldest served version.
    upgrade_at: u64,
    /// See `MixedOperations::percent`.
    percent: u64,
    /// All that can be read is compared after this many requests.
    compare_every: u64,
}

const DENSE: Mix = Mix { upgrade_at: 100, percent: 80, compare_every: 16 };

/// Asks engine and oracle the same `count` requests. Fails where their answers differ.
fn run(count: u64, seed: u64, mix: Mix, bug: Option<Bug>) -> Result<Met, String> {
    let mut operations = MixedOperations::new(seed, mix.percent);
    let (mut world, mut oracle) = initialized(ClusterVersion::OLDEST_SERVED);
    let (mut met, mut deliverable_before) = (Met::new(), BTreeSet::new());
    for step in 0..count {
        if step % 1_000 == 999 {
            world.restart();
        }
        let (now, request) = if step < 2 {
            let command = Command::CreateProject { name: "first".into(), quota: quota() };
            let project = ProjectId::new(PROJECTS[step as usize]);
            (Millis(0), Request { project, retry: None, origin: None, command })
        } else if step == mix.upgrade_at {
            (operations.basic.now, upgrade())
        } else {
            operations.next()
        };
        let mut effects = advance(&mut world, now);
        if std::env::var_os("BESSEMER_MODEL_TRACE").is_some() {
            println!("step {step}, {now}: {request:?}");
        }
        let (answer, own_effects) = world.request(request.clone());
        effects.extend(own_effects);
        let expected = oracle.apply(now, &with_bug(bug, request.clone()), &answer);
        let has_options = match (&answer, &expected, &request.retry) {
            (Ok(answer), Ok(expected), None) => has_same_options(answer, expected),
            _ => true,
        };
        let deliverable_now = deliverable(&oracle, now);
        let unannounced = deliverable_now.difference(&deliverable_before).find(|at| {
            let (project, queue) = (*at).clone();
            !effects.contains(&Effect::MessagesReady { project, queue })
        });
        if !same(&answer, &expected) || !has_options || unannounced.is_some() {
            return Err(format!(
                "seed {seed}, step {step}, {now}: {request:?}\n  engine: {answer:?}\n  \
                 oracle: {expected:?}\n  ready without an effect: {unannounced:?}"
            ));
        }
        deliverable_before = deliverable_now;
        ranges_are_refused(&request, &answer);
        answer.iter().for_each(|outcome| operations.hear(&request, outcome));
        cases(&request, &answer).into_iter().for_each(|case| *met.entry(case).or_default() += 1);
        if bug.is_none() && step % 250 == 249 {
            world.assert_invariants(&format!("seed {seed}, step {step}"));
        }
        if bug.is_none() && (step % mix.compare_every == 0 || step + 1 == count) {
            compare(&world, &oracle);
        }
    }
    crate::queue_workers::end(world, operations.basic.now);
    Ok(met)
}

/// The queues in which a reserve would find something.
fn deliverable(oracle: &Model, now: Millis) -> BTreeSet<(ProjectId, QueueName)> {
    let queues = oracle.projects.iter().flat_map(|(id, project)| {
        let ready = project.queues.iter().filter(|(_, queue)| queue.deliverable(now).is_some());
        ready.map(|(name, _)| (id.clone(), name.clone())).collect::<Vec<_>>()
    });
    queues.collect()
}

#[test]
fn the_engine_keeps_the_promises_of_the_oracle() {
    let count = number("BESSEMER_MODEL_OPS", crate::rounds(20_000, 1_000_000));
    let seed = number("BESSEMER_MODEL_SEED", 1);
    let mix = Mix { upgrade_at: count / 4, percent: 0, compare_every: 5_000 };
    let met = run(count, seed, mix, None).unwrap_or_else(|difference| panic!("{difference}"));
    assert!(met.len() >= 25, "every outcome and refusal was met: {met:?}");
    let common = ["Reserved", "Deleted", "Touched", "Released", "Transacted", "OverQuota"];
    for name in common {
        assert!(met[name] >= count / 200, "{name} was met often enough: {met:?}");
    }
}

#[test]
fn priorities_fifo_queues_and_receipt_handles_match_the_oracle() {
    let count = number("BESSEMER_MODEL_OPS", crate::rounds(30_000, 1_000_000));
    let seed = number("BESSEMER_MODEL_SEED", 1);
    let met = run(count, seed, DENSE, None).unwrap_or_else(|difference| panic!("{difference}"));
    println!("{met:#?}");
    let cases = "Run ReservedOne Stored Duplicate TooLarge DelayRefused KickedBuried KickedDelayed \
        DeleteDone DeleteMissing DeleteStale DeleteLapsed DeleteInvalid SetVisibilityDone \
        SetVisibilityLapsed SetVisibilityTooLong SetVisibilityWrongState RemoveDone RemoveStale \
        RenewDone ReleaseDone AbandonDone BuryDone KickDone KickWrongState MoveRunning \
        MoveCompleted MoveCancelled MoveFailed Redriven OrderingKeyRequired \
        DeduplicationIdRequired MessageUnavailable QueueDiffers QueueTypeFixed";
    let missing: Vec<_> = cases.split(' ').filter(|case| !met.contains_key(*case)).collect();
    assert_eq!(missing, [""; 0], "cases that never happened");
}

#[test]
fn an_oracle_with_a_bug_is_told_from_the_engine() {
    use Bug::*;
    let basic = Mix { upgrade_at: 1_250, percent: 0, ..DENSE };
    let of_basic = [LapsesLate, KeysAreIgnored, RetriesHappenAgain].map(|bug| (bug, basic));
    let of_dense = [
        PrioritiesAreIgnored,
        DuplicatesAreStored,
        AttemptsAreIgnored,
        PausesEndLate,
        BuryingReleases,
    ];
    for (bug, mix) in of_basic.into_iter().chain(of_dense.map(|bug| (bug, DENSE))) {
        let difference = run(20_000, 2, mix, Some(bug)).expect_err(&format!("{bug:?}"));
        assert!(difference.contains("seed 2"), "{difference}");
    }
}

/// Compares all that can be read: lists, counters, messages, order.
pub fn compare(world: &World, oracle: &Model) {
    let view = world.engine.kv().view();
    for id in PROJECTS.map(ProjectId::new) {
        let info = read::project(&view, &id).unwrap();
        let Some(project) = oracle.projects.get(&id) else {
            assert_eq!(info, None);
            continue;
        };
        let info = info.unwrap();
        assert_eq!((info.usage, info.quota), (project.usage(), project.quota));
        let tokens = read::list_tokens(&view, &id, "", 100).unwrap().unwrap();
        assert!(tokens.iter().map(|token| &token.id).eq(&project.tokens), "{tokens:?}");
        let names = read::list_queues(&view, &id, "", "", 100).unwrap();
        assert!(names.iter().eq(project.queues.keys()), "{names:?}");
        for name in QUEUES.map(QueueName::new) {
            let Some(queue) = project.queues.get(&name) else {
                assert_eq!(read::queue_info(&view, &id, &name).unwrap(), None);
                continue;
            };
            compare_counts(&view, (&id, &name), queue, world.now());
            compare_order(&view, (&id, &name), queue);
            compare_messages(&view, (&id, &name), queue);
        }
    }
}

type Address<'a> = (&'a ProjectId, &'a QueueName);

fn compare_counts(view: &dyn KvRead, (id, name): Address, queue: &Queue, now: Millis) {
    let info = read::queue_info(view, id, name).unwrap().unwrap();
    let count =
        |is: fn(&Message) -> bool| queue.messages.values().filter(|it| is(it)).count() as u64;
    let expected = (
        count(|_| true),
        count(|message| message.held.is_some()),
        count(|message| message.delayed.is_some()),
        count(|message| message.buried.is_some()),
        queue.ready().filter(|(_, message)| message.priority.is_urgent()).count() as u64,
        queue.messages.values().map(|message| message.body.len() as u64).sum::<u64>(),
    );
    let counts = (info.size, info.reserved, info.delayed, info.buried, info.urgent, info.bytes);
    assert_eq!(counts, expected, "{id} {name}: size, reserved, delayed, buried, urgent, bytes");
    assert_eq!((info.total, info.settings), (queue.total, queue.settings.clone()));
    let reservable = queue.deliverable(now).map_or(0, |_| queue.ready().count());
    assert_eq!(read::count_ready(view, id, name, 1_000).unwrap(), Ok(reservable), "{id} {name}");
    let stats = read_stats::queue(view, id, name, now).unwrap().unwrap();
    assert!(stats.ready > 0 || stats.oldest_age.is_none(), "{stats:?}");
    assert_eq!(read_queue_admin::move_tasks(view, id, name).unwrap(), Ok(queue.move_tasks()));
}

fn compare_order(view: &dyn KvRead, (id, name): Address, queue: &Queue) {
    let kickable = |from| -> Vec<MessageId> {
        queue.kickable(from).iter().map(|position| queue.messages[position].id).collect()
    };
    let ids = |views: Vec<read::MessageView>| Vec::from_iter(views.iter().map(|view| view.id));
    let ready: Vec<_> = queue.ready().take(100).map(|(_, message)| message.id).collect();
    assert_eq!(ids(read::peek(view, id, name, 100).unwrap().unwrap()), ready, "{id} {name}");
    let buried = read_messages::buried(view, id, name, 0, 1_000).unwrap().unwrap();
    assert_eq!(ids(buried.messages), kickable(KickFrom::Buried), "{id} {name}");
    for (which, expected) in [
        (Peek::Ready, ready),
        (Peek::Delayed, kickable(KickFrom::Delayed)),
        (Peek::Buried, kickable(KickFrom::Buried)),
    ] {
        let next = read_messages::peek_next(view, id, name, which).unwrap().unwrap();
        assert_eq!(next.map(|next| next.id), expected.first().copied(), "{id} {name} {which:?}");
    }
}

fn compare_messages(view: &dyn KvRead, (id, name): Address, queue: &Queue) {
    for (position, message) in &queue.messages {
        let found = read::get_message(view, id, name, message.id).unwrap().unwrap();
        let expected = (message.id, message.body.to_vec(), message.reserved_count);
        assert_eq!((found.id, found.body, found.reserved_count), expected);
        let stage = match (&message.held, message.delayed) {
            (Some(hold), _) => {
                Stage::Reserved { until: (hold.until != ENDLESS).then_some(hold.until) }
            }
            (None, Some(until)) => Stage::Delayed { until },
            (None, None) if message.buried.is_some() => Stage::Buried,
            (None, None) if queue.is_head(*position) => Stage::Ready,
            (None, None) => Stage::Blocked,
        };
        let expires = message.expires_at != Millis::NEVER && message.buried.is_none();
        let status = found.status;
        assert_eq!(
            (status.stage, status.priority, status.expires_at, status.ordering_key),
            (stage, message.priority, expires.then_some(message.expires_at), message.key.clone()),
            "{id} {name} {message:?}"
        );
    }
}

/// The name of a value's variant.
fn variant(value: &impl std::fmt::Debug) -> String {
    format!("{value:?}").chars().take_while(char::is_ascii_alphabetic).collect()
}

/// The kinds of outcomes, per-entry results and refusals in an answer.
fn cases(request: &Request, answer: &Told) -> Vec<String> {
    match (&request.command, answer) {
        (_, Err(rejection)) => vec![rejection.code().into()],
        (_, Ok(Outcome::PostedEach { results })) => results.iter().map(variant).collect(),
        (
            Command::Queue(QueueCommand::Change { changes, .. }),
            Ok(Outcome::Changed { results }),
        ) => {
            let name = |((_, action), result): (&(MessageId, Action), &Changed)| {
                format!("{}{result:?}", variant(action))
            };
            changes.iter().zip(results).map(name).collect()
        }
        (_, Ok(Outcome::Kicked { count: 1.., from })) => vec![format!("Kicked{from:?}")],
        (_, Ok(Outcome::Move(task))) => vec![format!("Move{}", variant(&task.status))],
        (_, Ok(Outcome::Reserved { messages })) => {
            let places = messages.iter().filter_map(|one| one.metadata.place.as_ref());
            let keys: Vec<_> = places.map(|place| &place.ordering_key).collect();
            let has_run = keys.windows(2).any(|pair| pair[0] == pair[1]);
            vec![if has_run { "Run" } else { "Reserved" }.into()]
        }
        (_, Ok(outcome)) => vec![variant(outcome)],
    }
}
