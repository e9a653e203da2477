//! The settings that send messages to a queue, and those that take them from it.
//!
//! Invariants: a request reads all routes and code packages, and `QUEUES_EXAMINED_MAX` queues; it
//! lists only settings that its caller may read.

use bessemer_engine::read_work::{self, Page};
use bessemer_engine::{Fault, read, read_messages, read_routing};
use bessemer_model::push::Destination;
use bessemer_model::route::RouteTarget;
use bessemer_model::{CodeName, QueueName, QueueSettings, Rejection};

use super::QUEUES_EXAMINED_MAX;
use super::attention::Examination;
use crate::failure::ServiceError;
use crate::service::Freshness;

/// Settings can be large, so they are read in pages.
const PER_PAGE: usize = 50;
const INBOUND_MAX: usize = 1_000;

/// As `QueueRoute` of the API.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct QueueRoute {
    pub kind: &'static str,
    pub queue: Option<QueueName>,
    pub code: Option<CodeName>,
    pub name: String,
}

impl QueueRoute {
    fn of_queue(kind: &'static str, queue: &QueueName) -> QueueRoute {
        QueueRoute { kind, queue: Some(queue.clone()), ..QueueRoute::default() }
    }

    fn of_code(kind: &'static str, code: &CodeName) -> QueueRoute {
        QueueRoute { kind, code: Some(code.clone()), ..QueueRoute::default() }
    }
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct QueueRoutes {
    pub inbound: Vec<QueueRoute>,
    pub outbound: Vec<QueueRoute>,
    /// `inbound` may lack entries.
    pub is_partial: bool,
}

impl Examination {
    /// Blocks on the disk. Rejects: `ProjectMissing`, `QueueMissing`.
    pub fn queue_routes(self, queue: &QueueName) -> Result<QueueRoutes, ServiceError> {
        let (view, project) = (self.view.as_ref(), &self.project);
        self.caller.may_read_named(project, queue.as_str(), Freshness::Stale)?;
        self.service.project_exists(view, project)?;
        let own = read::queue_info(view, project, queue)?;
        let own = own.ok_or_else(|| Rejection::QueueMissing { queue: queue.clone() })?;

        let (sees_all, mut inbound) = (self.caller.may_read_cluster().is_ok(), Vec::new());
        for route in read_routing::routes(view, project)? {
            if sees_all && matches!(&route.target, RouteTarget::Queue(to) if to == queue) {
                let name = route.key.to_string();
                inbound.push(QueueRoute { kind: "route", name, ..QueueRoute::default() });
            }
        }
        self.add_chains(queue, &mut inbound)?;
        let is_complete = self.add_queues(queue, &mut inbound)?;
        let is_partial = !sees_all || !is_complete || inbound.len() > INBOUND_MAX;
        inbound.truncate(INBOUND_MAX);
        Ok(QueueRoutes { inbound, outbound: outbound(&own.settings), is_partial })
    }

    fn add_chains(&self, queue: &QueueName, inbound: &mut Vec<QueueRoute>) -> Result<(), Fault> {
        let mut page = Page::first(PER_PAGE);
        loop {
            let codes = read_work::list_codes(self.view.as_ref(), &self.project, &page)?;
            for code in codes.iter().filter(|code| self.caller.sees(code.name.as_str())) {
                for (kind, next) in code.settings.scheduling.destinations() {
                    if matches!(next, Destination::Queue(to) if to == queue) {
                        inbound.push(QueueRoute::of_code(kind, &code.name));
                    }
                }
            }
            let Some(last) = codes.get(PER_PAGE - 1) else { return Ok(()) };
            page.after = Some(last.name.to_string());
        }
    }

    /// Returns whether it read all queues.
    fn add_queues(&self, queue: &QueueName, inbound: &mut Vec<QueueRoute>) -> Result<bool, Fault> {
        let (view, project, mut previous) = (self.view.as_ref(), &self.project, String::new());
        for _ in 0..QUEUES_EXAMINED_MAX / PER_PAGE {
            let page = read_messages::queue_infos(view, project, &previous, PER_PAGE as u32)?;
            for (name, other) in page.iter().filter(|(name, _)| self.caller.sees(name.as_str())) {
                let routes = outbound(&other.settings).into_iter();
                let routes = routes.filter(|route| route.queue.as_ref() == Some(queue));
                inbound.extend(routes.map(|it| QueueRoute { queue: Some(name.clone()), ..it }));
            }
            let Some((last, _)) = page.get(PER_PAGE - 1) else { return Ok(true) };
            previous = last.to_string();
        }
        Ok(read_messages::queue_infos(view, project, &previous, 1)?.is_empty())
    }
}

fn outbound(settings: &QueueSettings) -> Vec<QueueRoute> {
    let QueueSettings { worker, push, dead_letter, alerts, .. } = settings;
    let mut routes = Vec::new();
    routes.extend(worker.iter().map(|it| QueueRoute::of_code("worker", &it.task.code)));
    if let Some(push) = push {
        for (_, subscriber) in &push.subscribers {
            let kind = "subscriber";
            let route = match &subscriber.local {
                Some(Destination::Queue(queue)) => QueueRoute::of_queue(kind, queue),
                Some(Destination::Code(task)) => QueueRoute::of_code(kind, &task.code),
                None => QueueRoute { kind, ..QueueRoute::default() },
            };
            routes.push(QueueRoute { name: subscriber.name.to_string(), ..route });
        }
        routes.extend(push.error_queue.iter().map(|to| QueueRoute::of_queue("error_queue", to)));
    }
    routes.extend(dead_letter.iter().map(|it| QueueRoute::of_queue("dead_letter", &it.queue)));
    routes.extend(alerts.iter().map(|it| QueueRoute::of_queue("alert", &it.rule.queue)));
    routes.dedup();
    routes
}
