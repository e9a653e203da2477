//! From a request to its verb: one arm a command.
//!
//! Not here: what a verb does; lanes and time (`engine.rs`).

pub mod retry;
pub(crate) mod settle;
pub(crate) mod told;
pub(crate) mod transaction;
pub mod work;

use bessemer_model::{Command, Origin, Outcome, ProjectId, Rejection, Request, RoutingCommand};

use crate::apply::retry::{Keeper, Key, Retention};
use crate::fault::{Fault, Refusal};
use crate::queue::release::Release;
use crate::queue::reserve::{Holder, Wish};
use crate::queue::touch::Touch;
use crate::state::{Allowance, State};
use crate::{egress, group, notify, outbox, project, push, queue, route, security, task_group};

/// Applies one request: its outcome, or the rejection after which nothing has changed.
pub fn apply_request(
    state: &mut State,
    request: Request,
) -> Result<Result<Outcome, Rejection>, Fault> {
    state.allowance = Allowance::FULL;
    state.budget = Default::default();
    let outcome = run(state, request);
    state.outbox = None;
    match outcome {
        Ok(outcome) => queue::alerts::evaluate(state).map(|()| Ok(outcome)),
        Err(Refusal::Rejected(rejection)) => Ok(Err(rejection)),
        Err(Refusal::Fault(fault)) => Err(fault),
    }
}

fn run(state: &mut State, request: Request) -> Result<Outcome, Refusal> {
    // Proposers check this too; here it keeps newer rows out of an older cluster's state.
    request.check_version(state.core.cluster.version)?;
    let Request { project, retry, origin, command } = request;
    notify::guard(state, &project, &command)?;
    let Origin { attempt, audit, is_ironmq, outbox: row, .. } =
        origin.map(|origin| *origin).unwrap_or_default();
    (state.attempt, state.is_ironmq) = (attempt, is_ironmq);
    state.is_outbox_row = retry.as_ref().is_some_and(|retry| retry.is_of_outbox());
    if let Some(attempt) = attempt {
        security::fence::check(state, &project, attempt)?;
    }
    let (keeper, mut retention) = (Keeper::of(&command), Retention::None);
    if let Some(retry) = &retry {
        retention = match retry::check(state, keeper, &project, retry, command.adds_work())? {
            Key::Known(mut outcome) => {
                retry::fill_content(state, &project, &command, &mut outcome)?;
                return Ok(outcome);
            }
            Key::New(retention) => retention,
        };
    }
    let outcome = match row {
        Some(row) => outbox::send(state, &project, (row, retry.as_ref()), command, apply_command)?,
        None => apply_command(state, &project, command)?,
    };
    task_group::callback::create_due(state)?;
    crate::limit::permits::propagate(state)?;
    if let Some(retry) = &retry {
        retry::change(state, keeper, &project, retry, retention, &outcome)?;
    }
    security::audit::append(state, &project, audit)?;
    Ok(outcome)
}

fn apply_command(
    state: &mut State,
    project: &ProjectId,
    command: Command,
) -> Result<Outcome, Refusal> {
    match command {
        Command::InitGroup { cluster_version, secret } => {
            group::init::apply(state, cluster_version, secret)
        }
        // What it is for has been done before the entry's first command.
        Command::Tick => Ok(Outcome::Done),
        Command::Sweep => group::sweep::apply(state),
        Command::Cluster(command) => group::cluster::apply(state, command),
        Command::CreateProject { name, quota } => {
            project::create::apply(state, project, name, quota)
        }
        Command::UpdateQuota { patch } => project::update_quota::apply(state, project, patch),
        Command::DeleteProject => project::delete::apply(state, project),
        Command::CreateToken { token } => project::create_token::apply(state, project, &token),
        Command::RevokeToken { id } => project::revoke_token::apply(state, project, &id),
        Command::Security(command) => security::apply(state, project, command),
        Command::Routing(command) => match command {
            RoutingCommand::Dispatch(dispatch) => push::dispatch::apply(state, project, dispatch),
            RoutingCommand::Redrive { queue, moves } => {
                queue::redrive::apply(state, project, &queue, &moves)
            }
            RoutingCommand::StartMove { queue, target, per_second, mode } => {
                queue::moves::start(state, project, queue, target, per_second, mode)
            }
            RoutingCommand::StepMove { queue, id } => {
                queue::moves::step(state, project, &queue, id)
            }
            RoutingCommand::CancelMove { queue, id } => {
                queue::moves::cancel(state, project, &queue, id)
            }
            RoutingCommand::PutRoute(route) => route::put(state, project, &route),
            RoutingCommand::DeleteRoute(key) => route::delete(state, project, &key),
            RoutingCommand::Notify { name, action } => notify::apply(state, project, &name, action),
        },
        Command::Queue(command) => queue::verbs::apply(state, project, command),
        Command::Egress(command) => egress::apply(state, project, command),
        Command::Transaction { commands } => transaction::apply(state, project, commands),
        Command::Work(command) => work::apply(state, project, command),
        Command::PutQueue { .. }
        | Command::DeleteQueue { .. }
        | Command::PostMessages { .. }
        | Command::ReserveMessages { .. }
        | Command::AckMessage { .. }
        | Command::AckMessages { .. }
        | Command::TouchMessage { .. }
        | Command::ExtendMessage { .. }
        | Command::ReleaseMessage { .. }
        | Command::UndoReserve { .. }
        | Command::ClearQueue { .. } => apply_queue_command(state, project, command),
    }
}

/// Whether a transaction may hold the command.
pub(crate) fn is_queue_command(command: &Command) -> bool {
    match command {
        Command::PutQueue { .. }
        | Command::DeleteQueue { .. }
        | Command::PostMessages { .. }
        | Command::ReserveMessages { .. }
        | Command::AckMessage { .. }
        | Command::AckMessages { .. }
        | Command::TouchMessage { .. }
        | Command::ExtendMessage { .. }
        | Command::ReleaseMessage { .. }
        | Command::UndoReserve { .. }
        | Command::ClearQueue { .. } => true,
        Command::InitGroup { .. }
        | Command::Tick
        | Command::Sweep
        | Command::Cluster(_)
        | Command::CreateProject { .. }
        | Command::UpdateQuota { .. }
        | Command::DeleteProject
        | Command::CreateToken { .. }
        | Command::RevokeToken { .. }
        | Command::Security(_)
        | Command::Queue(_)
        | Command::Routing(_)
        | Command::Egress(_)
        | Command::Work(_)
        | Command::Transaction { .. } => false,
    }
}

pub(crate) fn apply_queue_command(
    state: &mut State,
    project: &ProjectId,
    command: Command,
) -> Result<Outcome, Refusal> {
    match command {
        Command::PutQueue { queue, patch } => queue::put::apply(state, project, queue, &patch),
        Command::DeleteQueue { queue } => queue::delete::apply(state, project, &queue),
        Command::PostMessages { queue, messages } => {
            queue::post::apply(state, project, queue, messages)
        }
        Command::ReserveMessages { queue, count, timeout, delete } => {
            let wish = Wish { count, timeout, delete, holder: Holder::Consumer };
            queue::reserve::apply(state, project, &queue, &wish)
        }
        Command::AckMessage { queue, handle } => queue::ack::apply(state, project, &queue, handle),
        Command::AckMessages { queue, handles } => {
            queue::ack_many::apply(state, project, &queue, &handles)
        }
        Command::TouchMessage { queue, message, reservation, timeout } => {
            let touch = Touch { message, reservation, timeout };
            queue::touch::apply(state, project, &queue, &touch)
        }
        Command::ExtendMessage { queue, message, reservation, timeout } => {
            let extend = Touch { message, reservation, timeout };
            queue::extend::apply(state, project, &queue, &extend)
        }
        Command::ReleaseMessage { queue, message, reservation, delay } => {
            let release = Release { message, reservation, delay };
            queue::release::apply(state, project, &queue, &release)
        }
        Command::UndoReserve { queue, held } => queue::undo::apply(state, project, &queue, &held),
        Command::ClearQueue { queue } => queue::clear::apply(state, project, &queue),
        Command::InitGroup { .. }
        | Command::Tick
        | Command::Sweep
        | Command::Cluster(_)
        | Command::CreateProject { .. }
        | Command::UpdateQuota { .. }
        | Command::DeleteProject
        | Command::CreateToken { .. }
        | Command::RevokeToken { .. }
        | Command::Security(_)
        | Command::Queue(_)
        | Command::Routing(_)
        | Command::Egress(_)
        | Command::Work(_)
        | Command::Transaction { .. } => Err(Rejection::TransactionMember.into()),
    }
}
