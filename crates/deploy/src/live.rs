//! Reads what a plan needs to know about the cluster.

use std::collections::{BTreeMap, BTreeSet};

use bessemer_connection::exit::{Exit, ended, has_code};
use bessemer_connection::pages::{Page, Paging};
use bessemer_connection::session::Session;
use bessemer_model::ClusterVersion;
use bessemer_model::permission::DEFAULT_POOL;
use bessemer_wire_core::v1::{self, ScheduleState};

use super::app::{App, Id, Kind, Spec};
use super::ownership::Posted;

#[derive(Default)]
pub struct Live {
    /// All routes and named schedules, and the code packages and queues that concern the
    /// application.
    pub resources: BTreeMap<Id, Spec>,
    /// The application of each resource that has one. The resource need not exist.
    pub owners: BTreeMap<Id, String>,
    /// That of the latest deploy; `None` before the first.
    pub environment: Option<String>,
    /// Messages of queues, and deliveries of subscribers. It has all of these that exist.
    pub backlog: BTreeMap<Id, u64>,
    /// What uses each code package that left the manifest.
    pub dependents: BTreeMap<Id, Vec<Id>>,
    /// With `--prune`: how unfinished work depends on what left the manifest.
    pub pending: BTreeMap<Id, String>,
    /// The id and code package of each active or paused schedule without a name.
    pub unnamed: Vec<(String, String)>,
    pub secrets: BTreeSet<String>,
    pub project: v1::Project,
    /// The project's code packages that the token may read. Counted only if a new one is declared.
    pub code_count: u64,
    /// The triggers that are paused, by hand or by a release.
    pub paused: BTreeSet<Id>,
    /// The schedules and queues that a release of the application has paused, and the functions
    /// whose idleness has let it pause triggers.
    pub own_pauses: BTreeSet<Id>,
    /// The queues that nothing has configured.
    pub posted: BTreeMap<Id, Posted>,
    /// The functions that no worker has had for ten minutes. Only a running worker knows any.
    pub idle: BTreeSet<String>,
    /// Limits that no deploy set.
    pub changed_by_hand: Vec<v1::DeploymentChange>,
}

impl Live {
    pub async fn read(session: &mut Session, app: &App, prunes: bool) -> anyhow::Result<Live> {
        let project = session.call(v1::GetProjectRequest::default()).await?;
        let secrets = session.call(v1::ListSecretsRequest::default()).await?.secrets;
        let secrets = secrets.into_iter().map(|secret| secret.name).collect();
        let mut live = Live { project, secrets, ..Live::default() };
        live.read_triggers(session).await?;
        live.changed_by_hand = super::history::changed_by_hand(session, &app.name).await?;
        let references = app.resources.values().flat_map(|resource| &resource.references);
        let named: BTreeSet<&Id> =
            references.map(|it| &it.to).chain(app.resources.keys()).collect();
        for id in &named {
            live.read_target(session, id).await?;
        }
        if app.resources.keys().any(|id| id.kind == Kind::Code && !live.exists(id)) {
            live.code_count = count_codes(session).await?;
        }
        // A deploy owns a resource before it creates it, so no resource above seems unowned.
        live.read_owners(session, &app.name).await?;
        for id in live.undeclared(app) {
            live.read_target(session, &id).await?;
            if id.kind == Kind::Code && live.exists(&id) {
                live.dependents.insert(id.clone(), dependents(session, id.name).await?);
            }
        }
        if prunes {
            let mut targets = live.undeclared(app);
            targets.retain(|id| matches!(id.kind, Kind::Code | Kind::Queue) && live.exists(id));
            let codes = live.resources.keys().filter(|id| id.kind == Kind::Code);
            let codes = codes.map(|id| id.name.clone()).collect();
            live.pending = super::pending::uses(session, &targets, codes).await?;
        }
        Ok(live)
    }

    pub fn exists(&self, id: &Id) -> bool {
        self.resources.contains_key(id) || self.backlog.contains_key(id)
    }

    /// What the application owns, but its manifest lacks.
    pub fn undeclared(&self, app: &App) -> Vec<Id> {
        let subscribers: BTreeSet<Id> =
            app.resources.values().flat_map(|resource| resource.spec.subscribers()).collect();
        let owned = self.owners.iter().filter(|(_, owner)| **owner == app.name).map(|(id, _)| id);
        owned
            .filter(|id| !app.resources.contains_key(id) && !subscribers.contains(id))
            .cloned()
            .collect()
    }

    async fn read_owners(&mut self, session: &mut Session, name: &str) -> anyhow::Result<()> {
        for application in applications(session).await? {
            if application.name == name && !application.resources.is_empty() {
                self.environment = Some(application.environment);
            }
            for resource in application.resources {
                if let Some(id) = parse_id(&resource.kind, &resource.name) {
                    self.owners.insert(id, application.name.clone());
                } else if resource.kind == "pause" && application.name == name {
                    let paused = resource.name.split_once(' ');
                    self.own_pauses.extend(paused.and_then(|(kind, name)| parse_id(kind, name)));
                }
            }
        }
        Ok(())
    }

    async fn read_triggers(&mut self, session: &mut Session) -> anyhow::Result<()> {
        let routes = session.call(v1::ListRoutesRequest::default()).await?.routes;
        for mut route in routes.into_iter().filter_map(|route| route.settings) {
            let id = Kind::Route.named(format!("{} {}", route.method, route.path));
            self.paused.extend(std::mem::take(&mut route.paused).then(|| id.clone()));
            self.resources.insert(id, Spec::Route(Box::new(route)));
        }
        for schedule in schedules(session).await? {
            if !matches!(schedule.state(), ScheduleState::Active | ScheduleState::Paused) {
                continue;
            }
            let is_paused = schedule.state() == ScheduleState::Paused;
            let asked = v1::NewSchedule { start_at_ms: None, ..schedule.asked.unwrap_or_default() };
            if asked.name.is_empty() {
                self.unnamed.push((schedule.id, asked.task.unwrap_or_default().code));
            } else {
                let id = Kind::Schedule.named(&asked.name);
                self.paused.extend(is_paused.then(|| id.clone()));
                self.resources.insert(id, Spec::Schedule(Box::new(asked)));
            }
        }
        Ok(())
    }

    /// Reads a code package, a queue or a shared limit, if it exists.
    async fn read_target(&mut self, session: &mut Session, id: &Id) -> anyhow::Result<()> {
        let found = match id.kind {
            Kind::Code => read_code(session, id.name.clone()).await,
            Kind::Queue => self.read_queue(session, id).await,
            Kind::Limit => read_limit(session, id.name.clone()).await,
            Kind::Route | Kind::Schedule | Kind::Subscriber => return Ok(()),
        };
        let is_missing = |error| {
            ["CodeMissing", "QueueMissing", "LimitMissing"].iter().any(|code| has_code(error, code))
        };
        if !found.as_ref().is_err_and(is_missing) {
            self.resources.insert(id.clone(), found?);
        }
        Ok(())
    }

    async fn read_queue(&mut self, session: &mut Session, id: &Id) -> anyhow::Result<Spec> {
        let request = v1::GetQueueRequest { queue: id.name.clone(), ..Default::default() };
        let mut queue = session.call(request).await?;
        self.posted.extend(Posted::of(&queue).map(|posted| (id.clone(), posted)));
        if let Some(push) = &mut queue.push {
            for subscriber in &mut push.subscribers {
                // A put keeps the form of a subscriber's ids if it names none.
                subscriber.webhook_id = 0;
                let name = format!("{}/{}", id.name, subscriber.name);
                self.paused.extend(subscriber.paused.then(|| Kind::Subscriber.named(name)));
            }
            let request =
                v1::ListSubscribersRequest { queue: id.name.clone(), ..Default::default() };
            for state in session.call(request).await?.subscribers {
                let name = format!("{}/{}", id.name, state.subscriber.unwrap_or_default().name);
                self.backlog.insert(Kind::Subscriber.named(name), state.waiting);
            }
        }
        self.paused.extend(queue.paused.then(|| id.clone()));
        self.backlog.insert(id.clone(), queue.size() + queue.failed);
        Ok(Spec::Queue(Box::new(v1::Queue {
            name: queue.name,
            r#type: queue.r#type,
            message_timeout_ms: queue.message_timeout_ms,
            message_expiration_ms: queue.message_expiration_ms,
            never_expire: queue.never_expire,
            delay_ms: queue.delay_ms,
            message_bytes_max: queue.message_bytes_max,
            fifo: queue.fifo,
            content_based_deduplication: queue.content_based_deduplication,
            deduplication_scope: queue.deduplication_scope,
            rotate_returned: queue.rotate_returned,
            dead_letter: queue.dead_letter,
            worker: queue.worker,
            push: queue.push,
            ..Default::default()
        })))
    }
}

/// The resource that the API names with this kind and name.
pub fn parse_id(kind: &str, name: &str) -> Option<Id> {
    Kind::ALL.iter().find(|it| it.word() == kind).map(|kind| kind.named(name))
}

/// The project's applications. Fails below the oldest served cluster version, where the nodes of an
/// earlier release still respond but lack what a plan may need.
pub async fn applications(session: &mut Session) -> anyhow::Result<Vec<v1::Application>> {
    let listed = session.call(v1::ListApplicationsRequest::default()).await?;
    if !ClusterVersion(listed.cluster_version).is_served() {
        let why = format!(
            "the cluster is below version {}, which this program requires. Upgrade every node, \
             then run `bessemer cluster upgrade`",
            ClusterVersion::OLDEST_SERVED
        );
        return Err(ended(Exit::Failure, why));
    }
    Ok(listed.applications)
}

pub(crate) async fn schedules(session: &mut Session) -> anyhow::Result<Vec<v1::Schedule>> {
    let all = Paging::ALL.fetch(async |previous, per_page| {
        let request = v1::ListSchedulesRequest { previous, per_page, ..Default::default() };
        let page = session.call(request).await?;
        Ok(Page { entries: page.schedules, next: page.next })
    });
    Ok(all.await?.entries)
}

async fn read_code(session: &mut Session, code: String) -> anyhow::Result<Spec> {
    let code = session.call(v1::GetCodeRequest { code, ..Default::default() }).await?;
    let mut settings = code.settings.unwrap_or_default();
    // The API shows an inherited pool as the default one.
    let next = settings.on_success.iter_mut().chain(&mut settings.on_failure);
    let next = next.chain(&mut settings.on_cancel);
    next.filter(|to| to.pool == DEFAULT_POOL).for_each(|to| to.pool.clear());
    let concurrency_max = settings.concurrency_max;
    Ok(Spec::Code(Box::new(v1::Code {
        settings: Some(settings),
        limits: Some(v1::CodeLimits { concurrency_max, ..code.limits.unwrap_or_default() }),
        package_checksum: code.package_checksum,
        ..Default::default()
    })))
}

async fn read_limit(session: &mut Session, limit: String) -> anyhow::Result<Spec> {
    let found = session.call(v1::GetLimitRequest { limit, ..Default::default() }).await?;
    Ok(Spec::Limit(Box::new(found.settings.unwrap_or_default())))
}

async fn dependents(session: &mut Session, code: String) -> anyhow::Result<Vec<Id>> {
    let found = session.call(v1::ListCodeDependentsRequest { code, ..Default::default() }).await?;
    let id = |dependent: v1::CodeDependent| {
        let kind = match dependent.kind.as_str() {
            "route" => Kind::Route,
            "schedule" => Kind::Schedule,
            "subscriber" => Kind::Subscriber,
            "worker" => Kind::Queue,
            _ => Kind::Code,
        };
        kind.named(dependent.name)
    };
    Ok(found.dependents.into_iter().map(id).collect())
}

async fn count_codes(session: &mut Session) -> anyhow::Result<u64> {
    let all = Paging::ALL.fetch(async |previous, per_page| {
        let page =
            session.call(v1::ListCodesRequest { previous, per_page, ..Default::default() }).await?;
        Ok(Page { entries: vec![(); page.codes.len()], next: page.next })
    });
    match all.await {
        Err(error) if has_code(&error, "Forbidden") => Ok(0),
        all => Ok(all?.entries.len() as u64),
    }
}
