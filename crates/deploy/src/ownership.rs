//! The rule of ownership: what a deploy or a worker may change, and whose tasks a worker may take.
//!
//! A release changes only what it owns. A resource belongs to the first application that declares
//! it, even if a post has created the queue. Within an application, a function belongs to the
//! module that has registered it, for as long as that module defines it. A trigger belongs to the
//! workers that have its function, until none has had it for ten minutes. Settings belong to the
//! latest registration that still has a connected worker. Celery applications may share the name of
//! a task, but only on different queues.
//!
//! Not here: I/O and time. `live` and the crate `worker` collect the facts, and `plan` orders the
//! changes.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use bessemer_model::limits::{MESSAGE_EXPIRATION_DEFAULT, MESSAGE_TIMEOUT_DEFAULT};
use bessemer_wire_core::v1;

use super::app::{App, Id, Kind, Spec};
use super::diff::{detail, differences};
use super::live::{Live, parse_id};

/// The handler that the Python SDK registers for every Celery task.
pub const CELERY_HANDLER: &str = "bessemer.celery._entry.handle";

/// How much of its application a release describes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Reach {
    /// A worker without a manifest. It declares no triggers, and therefore pauses none.
    #[default]
    Functions,
    /// A worker with a manifest. Other programs of the application may have other manifests.
    Program,
    /// A worker whose manifest also lists the modules of other workers.
    Manifest,
    /// A deploy.
    Application,
}

/// What a release may do with a resource that it declares.
#[derive(PartialEq, Eq, Debug)]
pub(crate) enum Claim {
    /// It may create or change the resource.
    Own,
    /// It becomes the owner of the existing resource.
    Adopt,
    /// It becomes the owner only if the resource has to change.
    AdoptIfChanged,
    /// It may use the existing resource as it is.
    Use,
    /// It runs another application's Celery task, which keeps its settings and its `on_abort`.
    Share {
        on_abort: String,
        warning: Option<String>,
    },
    Refused(String),
}

/// `adopts` is the flag `--adopt`.
pub(crate) fn claim(app: &App, live: &Live, id: &Id, adopts: bool) -> Claim {
    match (live.owners.get(id), live.posted.get(id)) {
        (Some(owner), _) if *owner == app.name => Claim::Own,
        (Some(owner), _) => share_celery_task(app, live, id, owner).unwrap_or_else(|| {
            let same = match app.reach {
                Reach::Functions => format!(" give --app {owner} if this is that application,"),
                _ => String::new(),
            };
            Claim::Refused(format!(
                "{id} belongs to the application {owner}; rename it,{same} or run `bessemer app \
                 forget {owner}` and deploy with --adopt"
            ))
        }),
        (None, _) if id.kind == Kind::Limit || !live.exists(id) => Claim::Own,
        (None, _) if adopts => Claim::Adopt,
        (None, Some(Posted::Untouched)) => Claim::Adopt,
        (None, Some(Posted::Consumed)) => Claim::AdoptIfChanged,
        (None, None) => Claim::Use,
    }
}

/// A queue that has received messages, and that nothing has configured.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Posted {
    /// All its messages still wait, so the cluster lets a declaration set its type.
    Untouched,
    Consumed,
}

impl Posted {
    /// `queue` is a response of GetQueue.
    pub(crate) fn of(queue: &v1::Queue) -> Option<Posted> {
        let has_defaults = queue.r#type() == v1::QueueType::Pull
            && queue.message_timeout_ms == MESSAGE_TIMEOUT_DEFAULT.0
            && queue.message_expiration_ms == MESSAGE_EXPIRATION_DEFAULT.0
            && (queue.delay_ms, queue.message_bytes_max) == (0, None)
            && !(queue.fifo || queue.rotate_returned)
            && (queue.dead_letter.is_none() && queue.worker.is_none())
            && (queue.alerts.is_empty() && queue.tags.is_empty());
        let is_untouched = queue.ready() + queue.delayed() == queue.total();
        let posted = if is_untouched { Posted::Untouched } else { Posted::Consumed };
        (has_defaults && queue.total() > 0).then_some(posted)
    }
}

/// Several Celery applications may import the same library's task, whose name they cannot change.
/// Returns `None` for any other resource.
fn share_celery_task(app: &App, live: &Live, id: &Id, owner: &str) -> Option<Claim> {
    let (Spec::Code(old), Spec::Code(new)) = (live.resources.get(id)?, &app.resources[id].spec)
    else {
        return None;
    };
    let (mut old, mut new) = (old.clone(), new.clone());
    let (theirs, ours) = (old.settings.as_ref()?, new.settings.as_mut()?);
    if ![theirs, &*ours].iter().all(|it| it.on_workers && it.handler == CELERY_HANDLER) {
        return None;
    }
    if ours.at_most_once != theirs.at_most_once && !is_built_into_celery(&id.name) {
        return Some(Claim::Refused(format!(
            "{id} belongs to the application {owner}, in which it has another acks_late; give it \
             the same value with task_annotations, or use another project"
        )));
    }
    let on_abort = theirs.on_abort.clone();
    ours.on_abort.clone_from(&on_abort);
    old.package_checksum.clear();
    // These name the application, and every Celery task has `invoke:*` and `read:*` anyway.
    for settings in old.settings.iter_mut().chain(&mut new.settings) {
        settings.allow.retain(|it| !it.starts_with("invoke@") && !it.starts_with("read@"));
    }
    let changes = differences(id, &Spec::Code(old), &Spec::Code(new), &[]);
    let warning = (!changes.is_empty()).then(|| {
        format!(
            "{id} keeps the settings of the application {owner}, which registered it first. Not \
             applied: {}",
            Vec::from_iter(changes.iter().map(detail)).join(", ")
        )
    });
    Some(Claim::Share { on_abort, warning })
}

/// Applications with the same `main` share these tasks, which have the same code in all of them.
pub fn is_built_into_celery(task: &str) -> bool {
    task.starts_with("celery.")
}

/// For `deploy --take-over`: treats `app` as the owner of what it declares of another application,
/// if it declares all of that one's functions and they run on workers. A worker without a manifest
/// derives its application's name, so this is the same application. Returns those resources by
/// former owner.
pub fn take_over_from_workers(app: &App, live: &mut Live) -> BTreeMap<String, Vec<Id>> {
    let mut others = BTreeMap::<String, Vec<Id>>::new();
    for (id, owner) in live.owners.iter().filter(|(_, owner)| **owner != app.name) {
        others.entry(owner.clone()).or_default().push(id.clone());
    }
    let is_declared = |id: &Id| app.resources.contains_key(id);
    others.retain(|_, ids| {
        let mut functions = ids.iter().filter(|id| id.kind == Kind::Code).peekable();
        let is_on_workers = |id| live.resources.get(id).is_some_and(Spec::is_on_workers);
        functions.peek().is_some() && functions.all(|id| is_declared(id) && is_on_workers(id))
    });
    others.values_mut().for_each(|ids| ids.retain(is_declared));
    live.owners.extend(others.values().flatten().map(|id| (id.clone(), app.name.clone())));
    others
}

/// Whether a release that lacks this resource of its application may be the one that has dropped
/// it.
fn may_have_dropped(app: &App, id: &Id) -> bool {
    // Only a worker with `--beat` declares those of Celery, and it deletes them instead.
    let is_of_beat = id.kind == Kind::Schedule && id.name.starts_with("beat.");
    app.reach != Reach::Functions
        && id.kind != Kind::Code
        && !app.foreign.contains(id)
        && !is_of_beat
}

/// Whether the release pauses `id`, which its application owns and it does not declare. If so,
/// returns the idle functions that this depends on, whose next worker ends the pause.
pub(crate) fn pauses(app: &App, live: &Live, id: &Id) -> Option<BTreeSet<Id>> {
    let targets = targets(live, id);
    if targets.is_empty() || live.paused.contains(id) || !may_have_dropped(app, id) {
        return None;
    }
    if app.reach == Reach::Application {
        return Some(BTreeSet::new());
    }
    let mut lacked = live.undeclared(app);
    lacked.retain(|it| it.kind == Kind::Code && live.exists(it));
    let is_on_workers = |it: &&Id| live.resources.get(it).is_some_and(Spec::is_on_workers);
    let mut functions = BTreeSet::new();
    for target in targets {
        match target {
            Some(function) if app.resources.contains_key(&function) => {}
            Some(function) if lacked.contains(&function) => drop(functions.insert(function)),
            // It starts no function of the application, so any of its programs may declare it.
            _ if app.reach == Reach::Program => {
                functions.extend(lacked.iter().filter(is_on_workers).cloned());
            }
            _ => {}
        }
    }
    // The triggers of a deployed function are left to `bessemer deploy`.
    let is_idle = |it: &Id| is_on_workers(&it) && live.idle.contains(&it.name);
    functions.iter().all(is_idle).then_some(functions)
}

/// One entry for each place to which a trigger delivers: a function, or `None` for a queue or a
/// URL. Empty if `id` is not a trigger.
fn targets(live: &Live, id: &Id) -> Vec<Option<Id>> {
    let function = |name: &str| (!name.is_empty()).then(|| Kind::Code.named(name));
    let (holder, subscriber) = match id.in_queue() {
        Some((queue, name)) => (Kind::Queue.named(queue), Some(name)),
        None => (id.clone(), None),
    };
    match live.resources.get(&holder) {
        Some(Spec::Route(route)) => vec![function(&route.code)],
        Some(Spec::Schedule(schedule)) => {
            vec![schedule.task.as_ref().and_then(|task| function(&task.code))]
        }
        Some(Spec::Queue(queue)) => {
            let all = queue.push.iter().flat_map(|push| &push.subscribers);
            let subscribers = all.filter(|it| subscriber.is_none_or(|name| name == it.name));
            let subscribed = subscribers.map(|it| {
                let name = it.url.strip_prefix("ironworker:///")?.split('?').next()?;
                function(&form_urlencoded::parse(name.as_bytes()).next()?.0)
            });
            queue.worker.iter().map(|worker| function(&worker.code)).chain(subscribed).collect()
        }
        Some(Spec::Code(_) | Spec::Limit(_)) | None => Vec::new(),
    }
}

/// The functions whose idleness could let a worker of `app` pause a trigger.
pub fn awaited_functions(app: &App, record: &v1::Application) -> BTreeSet<String> {
    let owned = record.resources.iter().filter_map(|it| parse_id(&it.kind, &it.name));
    let owners = owned.map(|id| (id, app.name.clone())).collect();
    let lacked = Live { owners, ..Live::default() }.undeclared(app);
    let has_triggers = lacked.iter().any(|id| may_have_dropped(app, id));
    let functions = lacked.into_iter().filter(|id| has_triggers && id.kind == Kind::Code);
    functions.map(|id| id.name).collect()
}

/// Whether triggers were paused because no worker had a function that `app` has. Its worker then
/// resumes what it declares, even if its release was registered before.
pub fn ends_idleness(app: &App, live: &Live) -> bool {
    live.own_pauses.iter().any(|id| id.kind == Kind::Code && app.resources.contains_key(id))
}

/// A worker, as far as the rule concerns it.
#[derive(Clone, Debug, Default)]
pub struct Worker {
    pub application: String,
    pub version: String,
    /// `DIGEST.RELEASE`, where `RELEASE` is a hash of `version`. Empty if it reports none.
    pub registration: String,
    pub functions: BTreeSet<String>,
    pub pools: BTreeSet<String>,
    /// It holds a lease, and is not stopping.
    pub is_serving: bool,
}

/// Where a registration stands among those of its application.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Standing {
    /// It was never applied.
    New,
    Latest,
    /// Only its own release was registered later, with other modules or other settings.
    Current,
    /// Another release was registered later.
    Superseded,
}

fn release_of(registration: &str) -> &str {
    registration.split_once('.').unwrap_or_default().1
}

/// What a worker records before it restores the registration `own`. No worker ever has this entry,
/// so if the restore is interrupted, the release's next worker applies its settings again.
pub fn incomplete(own: &str) -> String {
    format!("incomplete.{}", release_of(own))
}

/// The entries of `registrations` after `own`; `None` if it is not among them.
fn later<'a>(registrations: &'a [String], own: &str) -> Option<&'a [String]> {
    let digest = own.split('.').next()?;
    Some(&registrations[registrations.iter().rposition(|it| it.starts_with(digest))? + 1..])
}

pub fn standing(registrations: &[String], own: &str) -> Standing {
    match later(registrations, own) {
        None => Standing::New,
        Some([]) => Standing::Latest,
        Some(later) if later.iter().all(|it| release_of(it) == release_of(own)) => {
            Standing::Current
        }
        Some(_) => Standing::Superseded,
    }
}

/// Whether a worker applies its registration again, after a later one.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Restore<'a> {
    No,
    /// This registration of its own release has no worker any more.
    Replacing(&'a str),
    /// A later release has no worker. That may be an outage, so it must last for ten minutes.
    AfterRollback,
}

/// `others` are the project's other workers.
pub fn restore<'a>(registrations: &'a [String], own: &Worker, others: &[Worker]) -> Restore<'a> {
    let later = later(registrations, &own.registration).unwrap_or_default();
    let others = others.iter().filter(|it| it.is_serving && it.application == own.application);
    let (mut same, mut all) =
        (others.clone().filter(|it| it.version == own.version), others.clone());
    let is_rival =
        |it: &Worker| later.contains(&it.registration) && !it.functions.is_disjoint(&own.functions);
    if others.clone().any(is_rival) {
        return Restore::No;
    }
    let is_own_release = |entry: &str| release_of(entry) == release_of(&own.registration);
    let left = later.iter().rfind(|entry| others.clone().all(|it| it.registration != **entry));
    match left {
        // A worker that reports no registration may have that one.
        Some(entry) if is_own_release(entry) && same.all(|it| !it.registration.is_empty()) => {
            Restore::Replacing(entry)
        }
        _ if later.iter().all(|entry| is_own_release(entry)) => Restore::No,
        _ if all.all(|it| it.version == own.version) => Restore::AfterRollback,
        _ => Restore::No,
    }
}

/// Says why the worker `own` may not run the Celery tasks in `shared`, which maps each to the other
/// application that owns it. Of two workers that are both running, only one has to stop.
pub fn queue_conflict(
    own: &Worker,
    shared: &BTreeMap<String, String>,
    others: &[Worker],
    is_running: bool,
) -> Option<String> {
    let mut others = others.iter().filter(|it| it.is_serving && it.application != own.application);
    others.find_map(|other| {
        let (pool, name) = (other.pools.intersection(&own.pools).next()?, &other.application);
        let yields = |owner: &String| !is_running || name == owner || *name < own.application;
        let (task, _) =
            shared.iter().find(|(task, owner)| other.functions.contains(*task) && yields(owner))?;
        Some(format!(
            "the application {name} also runs the task {task} in the pool {pool}, so each would \
             run the other's calls. Give one of them its own queues with task_default_queue, or \
             use another project. If this is that application, give --app {name}"
        ))
    })
}

/// Whether a worker whose function has this `runtime` and `handler` must ask the module that has
/// `registered` it. If that module still defines the function in another file, the worker is
/// refused.
pub fn is_of_another_module(registered: &v1::CodeSettings, runtime: &str, handler: &str) -> bool {
    // Neither a command nor Celery registers a module.
    registered.on_workers
        && !["", CELERY_HANDLER].contains(&registered.handler.as_str())
        && (registered.runtime != runtime || registered.handler != handler)
}
