//! The oracle's part of push queues, alerts, chains, routes and redrive.
//!
//! Redrive between pull queues is replayed. Deliveries, alerts and chains are not: a project that
//! has used one is *opaque*, and the outcomes of its queue commands are taken from the log. The
//! simulator has another checker for them. An opaque project uses up message ids and reservation
//! generations of its group, so from then on those of other projects need only ascend.

use std::rc::Rc;

use bessemer_model::notify::{NotifyAction, is_outbox};
use bessemer_model::{
    Command, MessageId, Outcome, ProjectId, QueueName, Redriven, Rejection, ReservationId,
    RoutingCommand, WorkCommand,
};

use super::commands::queue_of;
use super::moves::cancel_move;
use super::{Counters, Model, Project, Told};

/// Whether the command makes the engine post to the project's queues by itself.
fn starts_routing(command: &Command) -> bool {
    match command {
        Command::PutQueue { patch, .. } => patch.push.is_some() || patch.alerts.is_some(),
        Command::Work(WorkCommand::PutCode { settings, .. }) => {
            settings.scheduling.on_success.is_some() || settings.scheduling.on_failure.is_some()
        }
        Command::Transaction { commands } => commands.iter().any(starts_routing),
        _ => false,
    }
}

impl Model {
    /// Whether the outcome is taken from the log. Makes the project opaque if the command does so.
    pub(super) fn is_taken_over(&mut self, id: &ProjectId, command: &Command, told: &Told) -> bool {
        // The simulator checks notifications at their receiver.
        if let Command::Routing(RoutingCommand::Notify { action, .. }) = command {
            if let (NotifyAction::Put(patch), Ok(_)) = (action, told) {
                patch.url.iter().for_each(|url| self.security.stored(url));
            }
            self.counters.has_gaps = true;
            return true;
        }
        if is_outbox(id) {
            return true;
        }
        let Some(project) = self.projects.get_mut(id) else { return false };
        if starts_routing(command) && told.is_ok() {
            (project.is_opaque, self.counters.has_gaps) = (true, true);
            project.queues.clear();
        }
        match command {
            Command::Routing(RoutingCommand::PutRoute(_) | RoutingCommand::DeleteRoute(_)) => true,
            Command::Routing(RoutingCommand::Redrive { .. }) => {
                project.is_opaque || matches!(told, Err(Rejection::SettingInvalid { .. }))
            }
            Command::Routing(_) | Command::Queue(_) => project.is_opaque,
            Command::Transaction { .. } => project.is_opaque || starts_routing(command),
            _ => queue_of(command).is_some() && (project.is_opaque || starts_routing(command)),
        }
    }
}

impl Counters {
    /// Skips the sequence numbers below the first new one of `told`, if an opaque project may have
    /// used them.
    pub(super) fn skip_to_message(&mut self, told: impl Iterator<Item = MessageId>) {
        let next = told.filter_map(MessageId::sequence).find(|next| *next > self.sequence);
        if let Some(next) = next.filter(|_| self.has_gaps) {
            self.sequence = next - 1;
        }
    }

    /// The same for the generations of reservations.
    pub(super) fn skip_to_reservation(&mut self, told: Option<ReservationId>) {
        if let Some(next) = told.filter(|_| self.has_gaps) {
            self.generation = self.generation.max(next.generation().saturating_sub(1));
        }
    }

    /// A command of a project that has only pull queues.
    pub(super) fn routing(
        &mut self,
        of: &mut Project,
        command: &RoutingCommand,
        told: Option<&Outcome>,
    ) -> Told {
        match command {
            RoutingCommand::Dispatch(dispatch) => {
                Err(Rejection::QueueMissing { queue: dispatch.queue.clone() })
            }
            RoutingCommand::Redrive { queue, .. } if !of.queues.contains_key(queue) => {
                Err(Rejection::QueueMissing { queue: queue.clone() })
            }
            RoutingCommand::Redrive { queue, moves } => {
                let results = moves.iter().map(|(id, target)| self.redrive(of, queue, *id, target));
                Ok(Outcome::Redriven { results: results.collect() })
            }
            RoutingCommand::StartMove { queue, target, per_second, mode } => {
                self.start_move(of, queue, (target.as_ref(), *per_second, mode), told)
            }
            RoutingCommand::StepMove { queue, id } => self.step_move(of, queue, *id),
            RoutingCommand::CancelMove { queue, id } => cancel_move(of, queue, *id),
            RoutingCommand::PutRoute(_)
            | RoutingCommand::DeleteRoute(_)
            | RoutingCommand::Notify { .. } => {
                unreachable!("routes and notifications are taken over")
            }
        }
    }

    /// Moves a message to the tail of `target`, where it starts anew under the same id.
    pub(super) fn redrive(
        &mut self,
        of: &mut Project,
        source: &QueueName,
        id: MessageId,
        target: &QueueName,
    ) -> Redriven {
        let queue = &of.queues[source];
        let position = match queue.find(id) {
            Err(_) => return Redriven::Missing,
            Ok((_, message)) if message.held.is_some() => return Redriven::Reserved,
            Ok(_) if !of.queues.contains_key(target) => return Redriven::TargetMissing,
            // Moving it ahead of an older one would reorder its group.
            Ok((position, _)) if queue.settings.options.fifo && !queue.is_head(position) => {
                return Redriven::Reserved;
            }
            Ok((position, _)) => position,
        };
        let source = of.queues.get_mut(source).map(Rc::make_mut);
        let mut message = source.and_then(|queue| queue.remove(position)).expect("it was found");
        let target = of.queues.get_mut(target).map(Rc::make_mut).expect("it was checked");
        (message.reserved_count, message.origin) = (0, None);
        self.arrive(target, message);
        Redriven::Moved
    }
}
