//! What a caller needs for each command. Every change that a caller asks for passes here,
//! whichever protocol, stream or transaction it came by.

use bessemer_engine::read_work;
use bessemer_model::ScopedAction::{
    Consume, Deploy, Erase, Invoke, Limit, Manage, ManageFunctions, Post, Signal,
};
use bessemer_model::notify::NotifyAction;
use bessemer_model::permission::pool_resource;
use bessemer_model::push::Destination;
use bessemer_model::route::{Route, RouteAuth, RouteTarget};
use bessemer_model::work::step::StepAction;
use bessemer_model::work::{
    CodeRef, CodeSettings, LimitCommand, LimitScope, NewTask, PolicyPatch, Upload,
};
use bessemer_model::{
    CodeName, Command, DeadLetterPatch, Handle, Permission, PoolName, ProjectId, QueueCommand,
    QueueName, QueuePatch, Rejection, Role, RoutingCommand, ScheduleId, ScopedAction,
    SecurityCommand, TaskId, WorkCommand, WorkerPatch,
};

use crate::caller::{Caller, Denial};
use crate::failure::ServiceError;
use crate::notify::may_subscribe;
use crate::service::{Freshness, Service};
use crate::work::may_link;

/// What a command names instead of a code's name.
#[derive(Clone, Copy)]
enum Subject<'a> {
    Code(&'a CodeRef),
    Task(TaskId),
    Schedule(ScheduleId),
}

/// A function's tasks can use up its shared limits or pause them, which affects other functions.
fn may_join(
    caller: &Caller,
    project: &ProjectId,
    policy: &PolicyPatch,
) -> Result<(), ServiceError> {
    policy.limit_names().try_for_each(|name| caller.may_do(Deploy, project, name))
}

impl Service {
    /// Refuses with `Forbidden`. Completes without waiting for a queue command, so that the frames
    /// of a stream keep their order.
    pub(crate) async fn authorize_command(
        &self,
        caller: &Caller,
        project: &ProjectId,
        command: &Command,
    ) -> Result<(), ServiceError> {
        if let Some(writer) = caller.outbox.as_ref().and_then(|row| row.writer) {
            Box::pin(self.may_name_writer(caller, project, writer)).await?;
        }
        match command {
            Command::Work(command) => Box::pin(self.authorize_work(caller, project, command)).await,
            command => authorize_plain(caller, project, command),
        }
    }

    /// A child appears in its parent's lineage and stream. A writer that is gone has neither.
    async fn may_name_writer(
        &self,
        caller: &Caller,
        project: &ProjectId,
        writer: TaskId,
    ) -> Result<(), ServiceError> {
        if caller.fence().is_some_and(|own| own.task == writer)
            || may_do_all(caller, project, Invoke).is_ok()
        {
            return Ok(());
        }
        caller.check(Invoke, project, None, Freshness::Current)?;
        self.catch_up_for(project, Freshness::Current).await?;
        let found = self.look(project, |rows| read_work::task(rows, project, writer))?;
        found.map_or(Ok(()), |task| {
            caller.check_found(Invoke, project, task.code_name.as_str(), Freshness::Current)
        })
    }

    async fn authorize_work(
        &self,
        caller: &Caller,
        project: &ProjectId,
        command: &WorkCommand,
    ) -> Result<(), ServiceError> {
        let may = |actions: &[ScopedAction], code: &CodeName| {
            actions.iter().try_for_each(|action| caller.may_do(*action, project, code.as_str()))
        };
        let may_start = |task: &NewTask| may_create(caller, project, task);
        // Whatever starts a code needs `invoke`. That alone allows nothing but new tasks.
        let (actions, subject): (&[ScopedAction], _) = match command {
            // `revise_code` has checked the code's name.
            WorkCommand::BeginPackage { .. } | WorkCommand::AppendPackage { .. } => {
                return caller.check(Deploy, project, None, Freshness::Current);
            }
            WorkCommand::PutCode { name, settings, upload } => {
                may_join(caller, project, &upload.policy)?;
                return self.may_deploy(caller, project, name, settings, upload).await;
            }
            WorkCommand::MoveWaitingTasks { code } => {
                return self.may_move(caller, project, code).await;
            }
            WorkCommand::SetCodeLimits { code, policy, .. } => {
                may_join(caller, project, policy)?;
                (&[Deploy], Subject::Code(code))
            }
            WorkCommand::Limit(command) => match &**command {
                LimitCommand::Put { name, .. } | LimitCommand::Delete { name } => {
                    return caller.may_do(Deploy, project, name);
                }
                LimitCommand::SetKey { scope: LimitScope::Shared(name), .. } => {
                    return caller.may_do(Limit, project, name);
                }
                LimitCommand::SetKey { scope: LimitScope::Code(code), .. } => {
                    (&[Limit], Subject::Code(code))
                }
                LimitCommand::BackOff { task, .. } => {
                    return caller.attempt_of(*task).and_then(|_| caller.is_in(project));
                }
            },
            WorkCommand::DeleteTask { task } | WorkCommand::CancelForDeletion { task } => {
                // The member role, which the other actions need, is not enough.
                caller.check(Erase, project, None, Freshness::Current)?;
                (&[Erase], Subject::Task(*task))
            }
            WorkCommand::DeleteSchedule { schedule } => {
                caller.check(Erase, project, None, Freshness::Current)?;
                (&[Erase], Subject::Schedule(*schedule))
            }
            WorkCommand::PauseCode { code, .. } | WorkCommand::DeleteCode { code } => {
                (&[Deploy], Subject::Code(code))
            }
            WorkCommand::UpdateApplication(update) => {
                return self.authorize_application(caller, project, update).await;
            }
            WorkCommand::PauseVersion { version, .. } => {
                return caller.may_do(Deploy, project, version.application());
            }
            WorkCommand::DeleteApplication { name } => return caller.may_do(Deploy, project, name),
            WorkCommand::PutLogin { .. } | WorkCommand::DeleteLogin { .. } => {
                return caller.may(project, Role::Member);
            }
            WorkCommand::SubmitTasks { tasks } => {
                caller.check(Invoke, project, None, Freshness::Current)?;
                return tasks.iter().try_for_each(may_start);
            }
            // A status is about the tasks of every function, and a key is known only to its outbox.
            WorkCommand::ReportOutbox(report) => {
                let name = report.status.as_ref().map(|_| "*");
                return caller.check(Invoke, project, name, Freshness::Current);
            }
            WorkCommand::ChangeReference { name, change } => {
                return self.authorize_reference(caller, project, name, change).await;
            }
            WorkCommand::TaskGroup(command) => {
                return self.authorize_task_group(caller, project, command).await;
            }
            WorkCommand::SubmitWebhook { task, .. } => return may_start(task),
            WorkCommand::SetProgress { task, .. }
                if caller.fence().is_some_and(|own| own.task == *task) =>
            {
                return caller.is_in(project);
            }
            WorkCommand::CancelTask { task } | WorkCommand::SetProgress { task, .. } => {
                (&[ManageFunctions], Subject::Task(*task))
            }
            WorkCommand::AppendStream(append) => {
                return caller.attempt_of(append.task).and_then(|_| caller.is_in(project));
            }
            WorkCommand::Step(step) => match step.action {
                StepAction::Signal { .. } if self.may_signal_known(caller, project, step.task) => {
                    return Ok(());
                }
                StepAction::Signal { .. } => (&[Signal], Subject::Task(step.task)),
                StepAction::Save { .. } | StepAction::Wait { .. } => {
                    return caller.attempt_of(step.task).and_then(|_| caller.is_in(project));
                }
            },
            WorkCommand::RetryTask { task, .. } => {
                (&[Invoke, ManageFunctions], Subject::Task(*task))
            }
            WorkCommand::CreateSchedules { schedules } => {
                caller.check(ManageFunctions, project, None, Freshness::Current)?;
                return schedules.iter().try_for_each(|one| {
                    may(&[ManageFunctions], &one.task.code).and_then(|()| may_start(&one.task))
                });
            }
            WorkCommand::UpdateSchedule { schedule, asked } => {
                may(&[ManageFunctions], &asked.task.code)?;
                may_start(&asked.task)?;
                (&[ManageFunctions], Subject::Schedule(*schedule))
            }
            WorkCommand::CancelSchedule { schedule }
            | WorkCommand::PauseSchedule { schedule, paused: true } => {
                (&[ManageFunctions], Subject::Schedule(*schedule))
            }
            WorkCommand::PauseSchedule { schedule, paused: false }
            | WorkCommand::RunSchedule { schedule } => {
                (&[ManageFunctions, Invoke], Subject::Schedule(*schedule))
            }
            WorkCommand::SetShare { .. }
            | WorkCommand::PutPool { .. }
            | WorkCommand::DeletePool { .. }
            | WorkCommand::PlanSlots { .. }
            | WorkCommand::JoinRunner { .. }
            | WorkCommand::LoseRunner { .. }
            | WorkCommand::EndGrace { .. }
            | WorkCommand::DrainRunner { .. }
            | WorkCommand::AssignTasks { .. }
            | WorkCommand::EnableRefill { .. }
            | WorkCommand::TrimHistory { .. }
            | WorkCommand::AssignMessages { .. }
            | WorkCommand::ReportAttempts { .. } => return caller.may_operate(),
        };
        if caller.permissions().is_none() {
            return caller.may(project, Role::Member);
        }
        caller.check(actions[0], project, None, Freshness::Current)?;
        if let Subject::Code(CodeRef::Name(name)) = subject {
            return may(actions, name);
        }
        self.catch_up_for(project, Freshness::Current).await?;
        let (code, pool) = self.code_and_pool(project, subject)?;
        let pool = match command {
            WorkCommand::RetryTask { pool: Some(chosen), .. } => Some(chosen.clone()),
            _ => pool,
        };
        actions.iter().try_for_each(|action| {
            caller.check_found(*action, project, code.as_str(), Freshness::Current)
        })?;
        // The caller could start the same task by naming no pool.
        let default = self.task_defaults(project, &code).pool;
        let pool = pool.filter(|pool| Some(pool) != default.as_ref());
        match pool {
            Some(pool) if actions.contains(&Invoke) => may_invoke(caller, project, &code, &pool),
            _ => Ok(()),
        }
    }

    /// Whether this node's state already shows that a scoped caller may signal the task.
    fn may_signal_known(&self, caller: &Caller, project: &ProjectId, task: TaskId) -> bool {
        caller.permissions().is_some()
            && self.code_and_pool(project, Subject::Task(task)).is_ok_and(|(code, _)| {
                caller.check_found(Signal, project, code.as_str(), Freshness::Current).is_ok()
            })
    }

    /// The code of `subject`, and the pool of a task or schedule, in this node's state.
    fn code_and_pool(
        &self,
        project: &ProjectId,
        subject: Subject<'_>,
    ) -> Result<(CodeName, Option<PoolName>), ServiceError> {
        let found = self.look(project, |rows| match subject {
            Subject::Code(code) => read_work::code(rows, project, code)
                .map(|found| found.map(|code| (code.name, None))),
            Subject::Task(id) => read_work::task(rows, project, id)
                .map(|found| found.map(|task| (task.code_name, Some(task.pool)))),
            Subject::Schedule(id) => read_work::schedule(rows, project, id)
                .map(|found| found.map(|one| (one.asked.task.code, Some(one.asked.task.pool)))),
        })?;
        Ok(found.ok_or_else(|| match subject {
            Subject::Code(code) => Rejection::CodeMissing { code: code.to_string().into() },
            Subject::Task(task) => Rejection::TaskMissing { task },
            Subject::Schedule(schedule) => Rejection::ScheduleMissing { schedule },
        })?)
    }

    /// Whoever deploys a code controls what its tasks do with their permissions and secrets. So the
    /// caller must hold those permissions, and a scoped one may add only secrets,
    /// destinations and a default pool that it names.
    pub(crate) async fn may_deploy(
        &self,
        caller: &Caller,
        project: &ProjectId,
        name: &CodeName,
        settings: &CodeSettings,
        upload: &Upload,
    ) -> Result<(), ServiceError> {
        caller.may_do(Deploy, project, name.as_str())?;
        if let Some(lacking) =
            settings.program.allow.iter().find(|one| !caller.holds_in(project, one))
        {
            return Err(ServiceError::Forbidden(Denial::Delegation(lacking.clone())));
        }
        self.may_move_by_upload(caller, project, name, settings, upload).await?;
        let has_destination = settings.scheduling.hands_over();
        let pool = settings.scheduling.defaults.pool.as_ref();
        if caller.permissions().is_none()
            || (settings.program.secrets.is_empty() && !has_destination && pool.is_none())
        {
            return Ok(());
        }
        self.catch_up_for(project, Freshness::Current).await?;
        let code = CodeRef::Name(name.clone());
        let newest = self.look(project, |rows| read_work::code(rows, project, &code))?;
        let before = newest.map(|code| code.settings);
        for to in settings.scheduling.changed_destinations(before.as_ref().map(|it| &it.scheduling))
        {
            may_send(caller, project, to)?;
        }
        if let Some(hook) = &settings.scheduling.on_abort
            && before
                .as_ref()
                .is_none_or(|before| before.scheduling.on_abort != settings.scheduling.on_abort)
        {
            caller.may_do(Invoke, project, hook.as_str())?;
        }
        if pool != before.as_ref().and_then(|before| before.scheduling.defaults.pool.as_ref())
            && let Some(resource) = pool.and_then(|pool| pool_resource(pool.as_str()))
        {
            caller.may_do(Invoke, project, &resource)?;
        }
        let attached = before.map(|settings| settings.program.secrets).unwrap_or_default();
        let mut added = settings.program.secrets.iter().filter(|secret| !attached.contains(secret));
        added.try_for_each(|secret| caller.may_do(Deploy, project, secret))
    }
}

/// For the commands that need no lookup.
fn authorize_plain(
    caller: &Caller,
    project: &ProjectId,
    command: &Command,
) -> Result<(), ServiceError> {
    let may = |action, queue: &QueueName| caller.may_do(action, project, queue.as_str());
    match command {
        Command::PostMessages { queue, .. } => may(Post, queue),
        Command::AckMessage { queue, handle } if is_own(caller, queue, &[*handle]) => {
            caller.is_in(project)
        }
        Command::AckMessages { queue, handles } if is_own(caller, queue, handles) => {
            caller.is_in(project)
        }
        Command::ReserveMessages { queue, .. }
        | Command::AckMessage { queue, .. }
        | Command::AckMessages { queue, .. }
        | Command::TouchMessage { queue, .. }
        | Command::ExtendMessage { queue, .. }
        | Command::ReleaseMessage { queue, .. }
        | Command::UndoReserve { queue, .. } => may(Consume, queue),
        Command::Queue(command) => {
            let action = match command {
                QueueCommand::Post { .. } => Post,
                QueueCommand::Receive { .. }
                | QueueCommand::ReserveAny { .. }
                | QueueCommand::ReserveById { .. }
                | QueueCommand::Change { .. }
                | QueueCommand::Kick { .. } => Consume,
                QueueCommand::Pause { .. } | QueueCommand::Unblock { .. } => Manage,
                QueueCommand::DeleteEmpty { queue } => {
                    return caller.may_delete_queue(project, queue.as_str());
                }
            };
            caller.is_in(project)?;
            command.queues().iter().try_for_each(|queue| may(action, queue))
        }
        Command::ClearQueue { queue } => may(Manage, queue),
        Command::DeleteQueue { queue } => caller.may_delete_queue(project, queue.as_str()),
        Command::PutQueue { queue, patch } => {
            may(Manage, queue)?;
            authorize_targets(caller, project, patch)
        }
        Command::Routing(RoutingCommand::Redrive { queue, moves }) => {
            may(Consume, queue)?;
            moves.iter().try_for_each(|(_, target)| may(Post, target))
        }
        Command::Routing(RoutingCommand::StartMove { queue, target, mode, .. }) => {
            may(Consume, queue)?;
            match target.as_ref().or(mode.origin()) {
                Some(target) => may(Post, target),
                // Any queue may be a message's origin, and the steps run without a caller.
                None => may_do_all(caller, project, Post),
            }
        }
        Command::Routing(RoutingCommand::CancelMove { queue, .. }) => may(Consume, queue),
        Command::Routing(RoutingCommand::PutRoute(route)) => {
            authorize_route(caller, project, route)
        }
        Command::Routing(RoutingCommand::DeleteRoute(_)) => may_manage_routes(caller, project),
        Command::Routing(RoutingCommand::Notify { action, .. }) => match action {
            NotifyAction::Put(_) | NotifyAction::Delete | NotifyAction::Test { .. } => {
                may_subscribe(caller, project)
            }
            NotifyAction::Report { .. } | NotifyAction::Heartbeat => caller.may_operate(),
        },
        Command::Transaction { commands } => {
            caller.authorize(crate::Action::Transact, crate::Resource::Project(project))?;
            commands.iter().try_for_each(|command| authorize_plain(caller, project, command))
        }
        Command::CreateToken { .. }
        | Command::RevokeToken { .. }
        | Command::Security(SecurityCommand::CreateAccessKey { .. }) => {
            caller.may(project, Role::Owner)
        }
        Command::Security(
            SecurityCommand::PutSecret { .. } | SecurityCommand::DeleteSecret { .. },
        ) => caller.may(project, Role::Member),
        // Only inside a transaction, where the log rejects it.
        Command::Work(_) => caller.may(project, Role::Member),
        Command::Security(
            SecurityCommand::ActivateKey { .. }
            | SecurityCommand::Reencrypt { .. }
            | SecurityCommand::RecordActivity { .. }
            | SecurityCommand::CreateOperator { .. }
            | SecurityCommand::RevokeOperator { .. }
            | SecurityCommand::SignIn { .. }
            | SecurityCommand::SignOut { .. }
            | SecurityCommand::Record,
        )
        | Command::Routing(RoutingCommand::Dispatch(_) | RoutingCommand::StepMove { .. })
        | Command::Egress(_)
        | Command::InitGroup { .. }
        | Command::Tick
        | Command::Sweep
        | Command::Cluster(_)
        | Command::CreateProject { .. }
        | Command::UpdateQuota { .. }
        | Command::DeleteProject => caller.may_operate(),
    }
}

/// A setting that sends a queue's messages elsewhere posts them, or starts a code with them.
fn authorize_targets(
    caller: &Caller,
    project: &ProjectId,
    patch: &QueuePatch,
) -> Result<(), ServiceError> {
    if let Some(DeadLetterPatch::Set { queue: Some(target), .. }) = &patch.dead_letter {
        caller.may_do(Post, project, target.as_str())?;
    }
    if let Some(WorkerPatch::Set(worker)) = &patch.worker {
        may_create(caller, project, &worker.task)?;
    }
    let errors = patch.push.iter().filter_map(|push| push.error_queue.as_ref());
    let alerted = patch.alerts.iter().flat_map(|alerts| alerts.given()).map(|rule| &rule.queue);
    for target in errors.filter(|queue| !queue.as_str().is_empty()).chain(alerted) {
        caller.may_do(Post, project, target.as_str())?;
    }
    for subscriber in patch.push.iter().flat_map(|push| push.given()) {
        subscriber.local.iter().try_for_each(|to| may_send(caller, project, to))?;
        // Whoever names a secret can have any body signed with it.
        subscriber
            .signing_secret
            .iter()
            .try_for_each(|name| caller.may_do(Deploy, project, name))?;
    }
    Ok(())
}

pub(crate) fn may_send(
    caller: &Caller,
    project: &ProjectId,
    to: &Destination,
) -> Result<(), ServiceError> {
    match to {
        Destination::Queue(queue) => caller.may_do(Post, project, queue.as_str()),
        Destination::Code(task) => may_create(caller, project, task),
    }
}

/// A route can replace or shadow any other, so no narrower pattern than `manage:*` is enough.
pub(crate) fn may_manage_routes(caller: &Caller, project: &ProjectId) -> Result<(), ServiceError> {
    may_do_all(caller, project, Manage)
}

/// Refuses a scoped caller unless it has `action` for every name.
pub(crate) fn may_do_all(
    caller: &Caller,
    project: &ProjectId,
    action: ScopedAction,
) -> Result<(), ServiceError> {
    let all = Permission::all(action);
    caller.check(action, project, None, Freshness::Current)?;
    if caller.permissions().is_none() || caller.holds(&all) {
        return Ok(());
    }
    caller.lacks(all)
}

/// A route lets others do what its author may do.
fn authorize_route(
    caller: &Caller,
    project: &ProjectId,
    route: &Route,
) -> Result<(), ServiceError> {
    may_manage_routes(caller, project)?;
    match &route.target {
        RouteTarget::Queue(queue) => caller.may_do(Post, project, queue.as_str())?,
        RouteTarget::Code { task, .. } => may_create(caller, project, task)?,
    }
    match &route.auth {
        RouteAuth::Token => Ok(()),
        RouteAuth::Signature { secret, .. } => caller.may_do(Deploy, project, secret),
    }
}

/// The one check for every request that creates a task, or a setting that will.
pub(crate) fn may_create(
    caller: &Caller,
    project: &ProjectId,
    task: &NewTask,
) -> Result<(), ServiceError> {
    may_invoke(caller, project, &task.code, &task.pool)?;
    may_link(caller, project, task)
}

/// The pool decides which machines get the code's package and secrets, so any but the default one
/// needs a permission of its own. An inherited pool was authorized when it was deployed.
pub(crate) fn may_invoke(
    caller: &Caller,
    project: &ProjectId,
    code: &CodeName,
    pool: &PoolName,
) -> Result<(), ServiceError> {
    caller.may_do(Invoke, project, code.as_str())?;
    pool_resource(pool.as_str()).map_or(Ok(()), |name| caller.may_do(Invoke, project, &name))
}

/// Whether a task names its own messages and no others.
fn is_own(caller: &Caller, queue: &QueueName, handles: &[Handle]) -> bool {
    let own = caller.attempt().and_then(|attempt| attempt.messages.as_ref());
    own.is_some_and(|(own_queue, own)| {
        own_queue == queue && handles.iter().all(|handle| own.contains(&handle.message))
    })
}
