//! Compares an application with the cluster, and orders the changes. Does no I/O.
//!
//! Invariant: a resource is written after its targets and deleted before them, so that no state
//! between two steps has a trigger without its code package.

use std::collections::BTreeSet;

use bessemer_model::limits::ROUTES_MAX;
use bessemer_model::permission::DEFAULT_POOL;
use bessemer_model::rejection::QuotaHint;
use bessemer_model::route::RouteKey;
use bessemer_model::units::ByteSize;
use bessemer_wire_core::reflect::Word;
use bessemer_wire_core::v1;

use super::app::{App, Id, Kind, Resource, Spec};
use super::diff::{detail, differences};
use super::document::{Problems, suggest};
use super::live::Live;
use super::ownership::{self, Claim, Posted};
use super::schema::duration;

/// What a plan may do beyond creating and updating the application's own resources. Each field is
/// the flag of `bessemer deploy` with that name.
#[derive(Clone, Copy, Debug, Default)]
pub struct Options {
    pub prune: bool,
    pub force: bool,
    pub adopt: bool,
    pub take_over: bool,
    pub switch_env: bool,
}

pub enum Change {
    Create(Spec),
    Update {
        old: Spec,
        new: Spec,
    },
    Delete,
    /// The manifest no longer has this trigger.
    Pause,
    Resume,
}

pub struct Step {
    pub id: Id,
    pub change: Change,
    /// What changes, for people.
    pub details: Vec<String>,
}

impl Step {
    pub fn action(&self) -> &'static str {
        match self.change {
            Change::Create(_) => "create",
            Change::Update { .. } => "update",
            Change::Delete => "delete",
            Change::Pause => "pause",
            Change::Resume => "resume",
        }
    }

    pub fn line(&self) -> String {
        let colon = if self.details.is_empty() { "" } else { ": " };
        format!("{} {}{colon}{}", self.action(), self.id, self.details.join(", "))
    }
}

#[derive(Default)]
pub struct Plan {
    pub steps: Vec<Step>,
    pub unchanged: usize,
    /// What `--prune` would delete.
    pub kept: Vec<Id>,
    /// Owned, but neither declared nor existing after the steps.
    pub forgotten: Vec<Id>,
    /// The application owns a pause of each, although it is not paused or is about to be deleted.
    pub ended_pauses: Vec<Id>,
    /// The functions whose idleness lets the steps pause triggers.
    pub idle_functions: BTreeSet<Id>,
    pub switches_environment: bool,
    /// Limits that no deploy set.
    pub changed_by_hand: Vec<v1::DeploymentChange>,
    /// The `on_abort` of each Celery task that is shared with the application that owns it.
    pub shared_aborts: BTreeSet<String>,
    pub warnings: Vec<String>,
}

impl Plan {
    pub fn new(app: &App, live: &Live, options: Options) -> anyhow::Result<Plan> {
        let changed_by_hand = live.changed_by_hand.clone();
        let (plan, problems) = (Plan { changed_by_hand, ..Plan::default() }, Problems::default());
        let mut planner = Planner { app, live, options, plan, problems };
        planner.check_environment();
        for id in order(app, live, &mut planner.problems) {
            planner.compare(id, &app.resources[id]);
        }
        planner.prune();
        planner.pause_and_resume();
        planner.resolve_route_conflicts();
        planner.check_references();
        planner.check_quotas();
        planner.problems.finish(planner.plan)
    }

    pub fn is_empty(&self) -> bool {
        self.steps.is_empty()
            && self.forgotten.is_empty()
            && self.ended_pauses.is_empty()
            && !self.switches_environment
    }

    pub fn ids(&self, action: &str) -> impl Iterator<Item = &Id> {
        self.steps.iter().filter(move |step| step.action() == action).map(|step| &step.id)
    }
}

fn route_key(id: &Id) -> Option<RouteKey> {
    let (method, path) = id.name.split_once(' ').filter(|_| id.kind == Kind::Route)?;
    Some(RouteKey { path: path.into(), method: method.into() })
}

/// Targets first. New code packages lead, since a changed function may submit them.
fn order<'a>(app: &'a App, live: &Live, problems: &mut Problems) -> Vec<&'a Id> {
    let mut roots: Vec<&Id> = app.resources.keys().collect();
    roots.sort_by_key(|id| (std::cmp::Reverse(id.kind), live.exists(id)));
    let (mut order, mut seen) = (Vec::new(), BTreeSet::new());
    let enter = |id: &'a Id| (id, app.resources[id].references.iter());
    for root in roots {
        let mut path = Vec::from_iter(seen.insert(root).then(|| enter(root)));
        while let Some((id, rest)) = path.last_mut() {
            let Some(next) = rest.find(|it| !it.may_loop && app.resources.contains_key(&it.to))
            else {
                order.push(*id);
                path.pop();
                continue;
            };
            if let Some(start) = path.iter().position(|(id, _)| **id == next.to) {
                let names: Vec<_> = path[start..].iter().map(|(id, _)| id.to_string()).collect();
                let why = format!("this closes a loop: {} -> {}", names.join(" -> "), next.to);
                problems.add(&next.at, why);
            } else if seen.insert(&next.to) {
                path.push(enter(&next.to));
            }
        }
    }
    order
}

struct Planner<'a> {
    app: &'a App,
    live: &'a Live,
    options: Options,
    plan: Plan,
    problems: Problems,
}

impl Planner<'_> {
    fn check_environment(&mut self) {
        let App { name, at, environment, .. } = self.app;
        let Some(old) = self.live.environment.as_ref().filter(|old| *old != environment) else {
            return;
        };
        self.plan.switches_environment = true;
        if !old.is_empty() && !self.options.switch_env {
            let why = format!(
                "this project runs the environment {old} of {name}; give --env {old}, select \
                 another project, or give --switch-env"
            );
            self.problems.add(at, why);
        }
    }

    fn compare(&mut self, id: &Id, resource: &Resource) {
        let at = &resource.node.at;
        let claim = match ownership::claim(self.app, self.live, id, self.options.adopt) {
            Claim::Refused(why) => return self.problems.add(at, why),
            Claim::Share { on_abort, warning } => {
                self.plan.shared_aborts.extend(Some(on_abort).filter(|it| !it.is_empty()));
                self.plan.warnings.extend(warning);
                self.plan.unchanged += 1;
                return;
            }
            claim => claim,
        };
        let (id, mut new) = (id.clone(), resource.spec.clone());
        let Some(mut old) = self.live.resources.get(&id).cloned() else {
            self.warn_of_unnamed(&new);
            let details = new.subscribers().iter().map(Id::to_string).collect();
            return self.plan.steps.push(Step { id, change: Change::Create(new), details });
        };
        if old.is_on_workers() != new.is_on_workers() && !self.options.take_over {
            let (now, then) = match old.is_on_workers() {
                true => ("is registered by `bessemer worker`", "deploy it"),
                false => ("is deployed to the cluster's runners", "run it on workers"),
            };
            return self
                .problems
                .add(at, format!("{id} {now}; rename it, or give --take-over to {then}"));
        }
        match (&mut old, &mut new) {
            (Spec::Queue(old), Spec::Queue(new)) => self.align_queue(resource, old, new),
            // A revision cannot drop the zip of the one before.
            (Spec::Code(old), Spec::Code(new)) if new.package_checksum.is_empty() => {
                old.package_checksum.clear();
            }
            (Spec::Limit(old), Spec::Limit(new)) if **new == Default::default() => {
                new.clone_from(old)
            }
            _ => {}
        }
        self.align_trigger(&mut old, &mut new);
        let by_hand = &self.plan.changed_by_hand;
        let mut details = Vec::from_iter(differences(&id, &old, &new, by_hand).iter().map(detail));
        if claim == Claim::Adopt || (claim == Claim::AdoptIfChanged && !details.is_empty()) {
            details.insert(0, "adopted".into());
        } else if claim == Claim::Use && !details.is_empty() {
            let why = format!(
                "{id} exists with other settings, and no deploy created it; rename it, or give \
                 --adopt to take it over"
            );
            self.problems.add(at, why);
        }
        if details.is_empty() {
            self.plan.unchanged += 1;
        } else {
            self.plan.steps.push(Step { id, change: Change::Update { old, new }, details });
        }
    }

    fn warn_of_unnamed(&mut self, new: &Spec) {
        let Spec::Schedule(new) = new else { return };
        let code = new.task.as_ref().map(|task| &task.code);
        for (id, code) in self.live.unnamed.iter().filter(|(_, other)| Some(other) == code) {
            self.plan.warnings.push(format!(
                "an unnamed schedule also runs {code}; if {} replaces it, run `bessemer schedule \
                 cancel {id}`",
                new.name
            ));
        }
    }

    /// Checks what cannot change, and keeps the subscribers and defaults that the manifest lacks.
    fn align_queue(&mut self, resource: &Resource, old: &mut v1::Queue, new: &mut v1::Queue) {
        let fixed = [
            ("type", old.r#type != new.r#type, format!("{:?}", old.r#type().word())),
            ("fifo", old.fifo != new.fifo, old.fifo.to_string()),
        ];
        let is_fixed =
            self.live.posted.get(&Kind::Queue.named(&old.name)) != Some(&Posted::Untouched);
        for (key, _, value) in fixed.iter().filter(|(_, differs, _)| is_fixed && *differs) {
            let why = format!(
                "queue {} exists with {key} = {value}, which cannot change; use another name, or \
                 delete the queue",
                old.name
            );
            self.problems.add(resource.node.place(key), why);
        }
        super::triggers::keep_unset(&resource.node, old, new);
        let (Some(old), Some(new)) = (&mut old.push, &mut new.push) else { return };
        for subscriber in &mut old.subscribers {
            match new.subscribers.iter().any(|declared| declared.name == subscriber.name) {
                // Its resume is a step of its own.
                true => subscriber.paused = false,
                false => new.subscribers.push(subscriber.clone()),
            }
        }
    }

    /// While a code package has no pool, the API shows the default pool for a trigger that inherits,
    /// like a value of its own. Both work alike, unless the package is about to get one; then the
    /// trigger must be rewritten.
    fn align_trigger(&self, old: &mut Spec, new: &mut Spec) {
        let (Some(old), Some(new)) = (Trigger::of(old), Trigger::of(new)) else { return };
        let has_pool = |spec: Option<&Spec>| match spec {
            Some(Spec::Code(code)) => code.settings.as_ref().map(|it| !it.pool.is_empty()),
            _ => None,
        };
        let code = Kind::Code.named(old.code);
        let had_pool = has_pool(self.live.resources.get(&code)).unwrap_or_default();
        let gets_pool =
            has_pool(self.app.resources.get(&code).map(|it| &it.spec)).unwrap_or(had_pool);
        if !had_pool && *old.pool == DEFAULT_POOL && gets_pool == (*new.pool == DEFAULT_POOL) {
            old.pool.clear();
        }
    }

    fn prune(&mut self) {
        let (app, live, Options { prune, force, .. }) = (self.app, self.live, self.options);
        let undeclared = live.undeclared(app);
        let goes_with_queue = |id: &Id| {
            id.in_queue().is_some_and(|(queue, _)| undeclared.contains(&Kind::Queue.named(queue)))
        };
        for id in undeclared.iter().cloned() {
            if !live.exists(&id) || (prune && goes_with_queue(&id)) {
                self.plan.forgotten.push(id);
            } else if prune
                && !self.options.take_over
                && live.resources.get(&id).is_some_and(Spec::is_on_workers)
            {
                let why =
                    "is registered by `bessemer worker`, and was kept; --take-over deletes it";
                self.plan.warnings.push(format!("{id} {why}"));
            } else if prune {
                let count = live.backlog.get(&id).filter(|count| **count > 0);
                let mut details = Vec::from_iter(count.map(|count| match count {
                    1 => "has 1 message".to_owned(),
                    _ => format!("has {count} messages"),
                }));
                let users = live.dependents.get(&id).into_iter().flatten();
                let outside = users.filter(|user| live.owners.get(user) != Some(&app.name));
                details.extend(outside.map(|user| format!("is used by {user}")));
                details.extend(live.pending.get(&id).cloned());
                if !details.is_empty() && !force {
                    let why = details.join(" and ");
                    let why = format!("{id} left the manifest, but {why}; --force deletes it");
                    self.problems.add(&app.at, why);
                }
                self.plan.steps.push(Step { id, change: Change::Delete, details });
            } else if !goes_with_queue(&id) {
                self.plan.kept.push(id);
            }
        }
    }

    /// Resumes the triggers that the manifest declares again, and pauses those that it has lost.
    fn pause_and_resume(&mut self) {
        let (app, live, plan) = (self.app, self.live, &mut self.plan);
        let step = |id: &Id, change| Step { id: id.clone(), change, details: Vec::new() };
        let subscribers =
            Vec::from_iter(app.resources.values().flat_map(|it| it.spec.subscribers()));
        for id in app.resources.keys().chain(&subscribers).filter(|id| live.paused.contains(id)) {
            if matches!(id.kind, Kind::Route | Kind::Subscriber) || live.own_pauses.contains(id) {
                plan.steps.push(step(id, Change::Resume));
            }
        }
        let has_ended = |id: &&Id| {
            let is_active = app.resources.contains_key(id) && !live.paused.contains(id);
            is_active || plan.forgotten.contains(id) || plan.ids("delete").any(|it| it == *id)
        };
        plan.ended_pauses = live.own_pauses.iter().filter(has_ended).cloned().collect();
        for id in &plan.kept {
            if let Some(idle) = ownership::pauses(app, live, id) {
                plan.idle_functions.extend(idle);
                // A renamed schedule must not run twice, and a renamed subscriber must miss nothing.
                let at = if id.kind == Kind::Schedule { 0 } else { plan.steps.len() };
                plan.steps.insert(at, step(id, Change::Pause));
            }
        }
    }

    fn check_references(&mut self) {
        let (app, live) = (self.app, self.live);
        for (name, at) in app.secrets.iter().filter(|(name, _)| !live.secrets.contains(*name)) {
            let why = format!("secret {name} is not set; run `bessemer secret set {name}`");
            self.problems.add(at, why);
        }
        for reference in app.resources.values().flat_map(|resource| &resource.references) {
            let (at, to) = (&reference.at, &reference.to);
            if self.plan.ids("delete").any(|id| id == to) {
                let why = format!("--prune would delete {to}, which is used here; declare it");
                self.problems.add(at, why);
            } else if to.kind == Kind::Code && !app.resources.contains_key(to) && !live.exists(to) {
                let hint = suggest(&to.name, app.names(Kind::Code));
                let why = format!("there is no function {}{hint}", to.name);
                self.problems.add(at, why);
            } else if to.kind == Kind::Limit && !app.resources.contains_key(to) && !live.exists(to)
            {
                let (name, hint) = (&to.name, suggest(&to.name, app.names(Kind::Limit)));
                self.problems.add(at, format!("there is no shared limit {name}{hint}; declare it"));
            }
        }
    }

    fn quota(&self, field: impl Fn(&v1::Quota) -> Option<u64>) -> u64 {
        self.live.project.quota.as_ref().and_then(field).unwrap_or(u64::MAX)
    }

    /// Routes that differ only in parameter names cannot coexist, so a pruned one is deleted just
    /// before its replacement is created.
    fn resolve_route_conflicts(&mut self) {
        let (app, live) = (self.app, self.live);
        let all: BTreeSet<&Id> = app.resources.keys().chain(live.resources.keys()).collect();
        for (id, resource) in &app.resources {
            let Some(key) = route_key(id) else { continue };
            let conflicts = |other: &Id| route_key(other).is_some_and(|it| it.conflicts_with(&key));
            for other in all.iter().filter(|other| conflicts(other)) {
                let steps = &mut self.plan.steps;
                let find = |id: &Id, action: &str| {
                    steps.iter().position(|step| step.id == *id && step.action() == action)
                };
                if let (Some(create), Some(delete)) = (find(id, "create"), find(other, "delete")) {
                    let step = steps.remove(delete);
                    steps.insert(create.min(delete), step);
                } else {
                    let why = format!(
                        "{other} matches the same requests; use its parameter names, or remove \
                         it, for example with --prune"
                    );
                    self.problems.add(&resource.node.at, why);
                }
            }
        }
    }

    fn check_quotas(&mut self) {
        let (app, live) = (self.app, self.live);
        let max = self.quota(|it| it.run_time_ms_max);
        let tables = app.resources.values().flat_map(|it| [&it.node, it.node.get("worker")]);
        for table in tables.filter(|table| table.ms("timeout").is_some_and(|ms| ms > max)) {
            let why = format!("exceeds the project's quota run_time_ms_max of {}", duration(max));
            self.problems.forbid(table, &["timeout"], &why);
        }
        let max = self.quota(|it| it.package_bytes_max);
        for package in app.packages.iter().filter(|package| package.bytes > max) {
            let why = format!(
                "the zip has {}, above the project's limit of {}; add files to package.exclude. {}",
                ByteSize(package.bytes),
                ByteSize(max),
                QuotaHint::package_bytes(max)
            );
            self.problems.add(&package.at, why);
        }
        let count = |kind| live.resources.keys().filter(|id| id.kind == kind).count() as u64;
        let queues = live.project.usage.as_ref().map_or(0, |usage| usage.queues);
        let schedules = count(Kind::Schedule) + live.unnamed.len() as u64;
        for (kind, used, max) in [
            (Kind::Code, live.code_count, bessemer_model::limits::CODES_MAX),
            (Kind::Queue, queues, self.quota(|it| Some(it.queues_max))),
            (Kind::Schedule, schedules, self.quota(|it| it.schedules_max)),
            (Kind::Route, count(Kind::Route), ROUTES_MAX as u64),
        ] {
            let mut new = self.plan.ids("create").filter(|id| id.kind == kind);
            if let Some(id) = new.nth(max.saturating_sub(used) as usize) {
                let noun = if kind == Kind::Code { "function" } else { kind.word() };
                let why = format!("{id} exceeds the project's limit of {max} {noun}s");
                self.problems.add(&app.resources[id].node.at, why);
            }
        }
    }
}

/// The part of a queue worker, schedule or route that may inherit from its code package.
struct Trigger<'a> {
    code: &'a str,
    pool: &'a mut String,
}

impl<'a> Trigger<'a> {
    fn of(spec: &'a mut Spec) -> Option<Trigger<'a>> {
        let (code, pool) = match spec {
            Spec::Code(_) | Spec::Limit(_) => return None,
            Spec::Route(it) => (&it.code, &mut it.pool),
            Spec::Queue(queue) => queue.worker.as_mut().map(|it| (&it.code, &mut it.pool))?,
            Spec::Schedule(schedule) => {
                schedule.task.as_mut().map(|it| (&it.code, &mut it.pool))?
            }
        };
        Some(Trigger { code, pool })
    }
}
