//! A code package's defaults for its tasks, and how a trigger says that it has no value of its own.
//!
//! The stored form of every trigger has a pool, and most have a timeout. From cluster version 3,
//! values that earlier versions reject mean "inherited". A task's own row never has one.

use crate::limits::TASK_TIMEOUT_DEFAULT;
use crate::permission::DEFAULT_POOL;
use crate::push::{Destination, SubscribersPatch};
use crate::route::RouteTarget;
use crate::work::{CodeSettings, NewTask};
use crate::{
    ClusterVersion, Command, Millis, PoolName, Quota, RoutingCommand, WorkCommand, WorkerPatch,
};

/// An inherited timeout is this plus its fallback. It is far above any valid timeout.
const INHERITED_MS: u64 = 1 << 40;

/// Part of a revision. Each needs cluster version 3.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct TaskDefaults {
    pub pool: Option<PoolName>,
    pub timeout: Option<Millis>,
}

impl TaskDefaults {
    pub const NONE: TaskDefaults = TaskDefaults { pool: None, timeout: None };

    /// The pool of a task whose trigger has `given`.
    pub fn pool_for(&self, given: PoolName) -> PoolName {
        match given.is_inherited() {
            true => self.pool.clone().unwrap_or_else(|| PoolName::new(DEFAULT_POOL)),
            false => given,
        }
    }

    /// The timeout of a task whose trigger has `given`.
    pub fn timeout_for(&self, given: Millis) -> Millis {
        match given.is_inherited() {
            true => self.timeout.unwrap_or(Millis(given.0 - INHERITED_MS)),
            false => given,
        }
    }

    /// Replaces each inherited value for which there is no default with its fallback.
    pub fn fall_back(&self, pool: &mut PoolName, timeout: Option<&mut Millis>) {
        if self.pool.is_none() && pool.is_inherited() {
            *pool = PoolName::new(DEFAULT_POOL);
        }
        if let (None, Some(timeout)) = (self.timeout, timeout) {
            *timeout = self.timeout_for(*timeout);
        }
    }
}

impl CodeSettings {
    /// Whether a task without any timeout may run for as long as its project's quota allows. A
    /// package that was uploaded through `/2` keeps that API's default.
    pub fn runs_to_quota(&self, version: ClusterVersion) -> bool {
        version >= ClusterVersion::V6 && !self.program.old_flags
    }
}

impl PoolName {
    /// In a trigger: the code package's pool, or else the pool `default`.
    pub fn inherited() -> PoolName {
        PoolName::new("")
    }

    pub fn is_inherited(&self) -> bool {
        self.as_str().is_empty()
    }
}

impl Quota {
    /// In a trigger: the code package's timeout, or else the one that `runs_to_quota` selects.
    pub fn inherited_timeout(&self) -> Millis {
        Millis(INHERITED_MS).after(self.task_timeout_default())
    }

    /// A trigger's timeout, from a request. A given one is never mistaken for an inherited one.
    pub fn trigger_timeout(&self, given: Option<Millis>) -> Millis {
        match given {
            None => self.inherited_timeout(),
            Some(given) if given.is_inherited() => Millis::NEVER,
            Some(given) => given,
        }
    }

    /// The timeout of a task whose trigger has stored `timeout`. The quota may have been lowered since.
    pub fn current_timeout(&self, timeout: Millis) -> Millis {
        match timeout.is_inherited() {
            true => self.inherited_timeout(),
            false => timeout.min(Millis(self.run_time_ms_max)),
        }
    }
}

impl Millis {
    /// An inherited timeout that is stored without regard to a quota.
    pub const INHERITED: Millis = Millis(INHERITED_MS + TASK_TIMEOUT_DEFAULT.0);

    /// Whether this is a `Quota::inherited_timeout`.
    pub fn is_inherited(self) -> bool {
        (INHERITED_MS..=INHERITED_MS + TASK_TIMEOUT_DEFAULT.0).contains(&self.0)
    }

    /// A trigger's timeout in milliseconds, unless it is inherited.
    pub fn unless_inherited(self) -> Option<u64> {
        (!self.is_inherited()).then_some(self.0)
    }
}

/// Gets the pool of a trigger, and its timeout if it has one.
type Visitor<'a> = &'a mut dyn FnMut(&mut PoolName, Option<&mut Millis>);

impl Command {
    /// Whether a trigger that `for_each_trigger` visits inherits a value.
    pub(crate) fn inherits_defaults(&self) -> bool {
        let task = |task: &NewTask| task.pool.is_inherited() || task.timeout.is_inherited();
        let destination = |to: &Option<Destination>| {
            to.as_ref().and_then(Destination::task).is_some_and(|task| task.pool.is_inherited())
        };
        match self {
            Command::Transaction { commands } => commands.iter().any(Command::inherits_defaults),
            Command::PutQueue { patch, .. } => {
                let mut subscribers = patch.push.iter().flat_map(|push| push.given());
                subscribers.any(|subscriber| destination(&subscriber.local))
                    || matches!(&patch.worker, Some(WorkerPatch::Set(worker)) if task(&worker.task))
            }
            Command::Routing(RoutingCommand::PutRoute(route)) => route.task().is_some_and(task),
            Command::Work(WorkCommand::PutCode { settings, .. }) => {
                destination(&settings.scheduling.on_success)
                    || destination(&settings.scheduling.on_failure)
            }
            Command::Work(WorkCommand::SubmitTasks { tasks }) => tasks.iter().any(task),
            Command::Work(WorkCommand::SubmitWebhook { task: one, .. }) => task(one),
            Command::Work(WorkCommand::CreateSchedules { schedules }) => {
                schedules.iter().any(|schedule| task(&schedule.task))
            }
            Command::Work(WorkCommand::UpdateSchedule { asked, .. }) => task(&asked.task),
            _ => false,
        }
    }

    /// Visits, in a fixed order, the triggers of a command that exists below cluster version 3.
    pub fn for_each_trigger(&mut self, visit: Visitor<'_>) {
        let mut task = |task: &mut NewTask| visit(&mut task.pool, Some(&mut task.timeout));
        match self {
            Command::Transaction { commands } => {
                commands.iter_mut().for_each(|command| command.for_each_trigger(visit));
            }
            Command::PutQueue { patch, .. } => {
                if let Some(WorkerPatch::Set(worker)) = &mut patch.worker {
                    task(&mut worker.task);
                }
                if let Some(SubscribersPatch::Add(given) | SubscribersPatch::Replace(given)) =
                    patch.push.as_mut().and_then(|push| push.subscribers.as_mut())
                {
                    given.iter_mut().for_each(|one| visit_destination(&mut one.local, visit));
                }
            }
            Command::Routing(RoutingCommand::PutRoute(route)) => {
                if let RouteTarget::Code { task: one, .. } = &mut route.target {
                    task(one);
                }
            }
            Command::Work(WorkCommand::PutCode { settings, .. }) => {
                visit_destination(&mut settings.scheduling.on_success, visit);
                visit_destination(&mut settings.scheduling.on_failure, visit);
            }
            Command::Work(WorkCommand::SubmitTasks { tasks }) => tasks.iter_mut().for_each(task),
            Command::Work(WorkCommand::SubmitWebhook { task: one, .. }) => task(one),
            Command::Work(WorkCommand::CreateSchedules { schedules }) => {
                schedules.iter_mut().for_each(|schedule| task(&mut schedule.task));
            }
            Command::Work(WorkCommand::UpdateSchedule { asked, .. }) => task(&mut asked.task),
            _ => {}
        }
    }
}

fn visit_destination(destination: &mut Option<Destination>, visit: Visitor<'_>) {
    if let Some(Destination::Code(task)) = destination {
        visit(&mut task.pool, None);
    }
}
