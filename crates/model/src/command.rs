//! Commands: everything the log can be asked to do. Each is O(request) to apply.

use crate::access::TokenRecord;
use crate::audit::Origin;
use crate::cluster::{ClusterCommand, ClusterVersion};
use crate::egress::EgressCommand;
use crate::ids::{MessageId, ProjectId, QueueName, ReservationId, TokenId};
use crate::limits::{GENERATED_KEY_PREFIX, KICK_COUNT_MAX, REDRIVE_COUNT_MAX, RESERVE_COUNT_MAX};
use crate::permission::{needs_version_4, needs_version_5, needs_version_7};
use crate::project::{Quota, QuotaPatch};
use crate::queue::{Handle, Held, NewMessage, QueuePatch};
use crate::queue_command::QueueCommand;
use crate::rejection::Rejection;
use crate::routing::RoutingCommand;
use crate::security::{Encrypted, SecurityCommand};
use crate::units::Millis;
use crate::work::WorkCommand;

/// A command of one project, as it travels to the log.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Request {
    /// The one project it touches. Commands of the group itself name the empty project.
    pub project: ProjectId,
    pub retry: Option<RetryKey>,
    /// Not covered by `RetryKey::request_hash`.
    pub origin: Option<Box<Origin>>,
    pub command: Command,
}

impl Request {
    /// Refuses a request that a cluster at version `current` must not have in its log, or that it
    /// would interpret differently than the node that prepared it.
    pub fn check_version(&self, current: ClusterVersion) -> Result<(), Rejection> {
        if let Some(required) = self.origin.as_deref().map(Origin::min_version)
            && current < required
        {
            return Err(Rejection::UpgradeRequired { required, current });
        }
        // Version 5 cannot express that a subscriber acknowledges later, or that a request came
        // through the IronMQ API, so version 6 would replace both with its own defaults.
        let is_outdated = self.origin.as_deref().is_some_and(|origin| !origin.is_for_version_6);
        if is_outdated && current >= ClusterVersion::V6 && self.command.puts_queue() {
            return Err(Rejection::ClusterUpgraded);
        }
        self.command.check_version(current)
    }
}

/// Makes a request safe to send again: the same key gets the same outcome for as long as it is
/// kept, which is `RETRY_KEY_LIFE` or, for a short-lived key, `SHORT_KEY_LIFE`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RetryKey {
    /// 1..=255 bytes, unique in the project.
    pub key: Box<str>,
    /// Hash of the request; the same key with another hash is rejected.
    pub request_hash: [u8; 16],
}

impl RetryKey {
    /// Whether a client generated it for the retries of a single call.
    pub fn is_generated(&self) -> bool {
        self.key.starts_with(GENERATED_KEY_PREFIX)
    }

    /// Whether it is that of a row of an application's outbox.
    pub fn is_of_outbox(&self) -> bool {
        self.key.starts_with(crate::work::outbox::KEY_PREFIX)
    }
}

/// One thing to do. The comment names the outcome and what may be rejected, in check order.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Command {
    /// First entry of every group: version, and the secret that keys reservation ids. Applied once.
    InitGroup { cluster_version: u32, secret: [u8; 32] },
    /// Lets log time pass: settles due timers. Proposed by the leader when a deadline is due.
    Tick,
    /// Removes up to `SWEEP_ROWS_MAX` rows of ended stores.
    Sweep,
    /// Changes the cluster version, a setting, or the clock. → `Done`.
    Cluster(ClusterCommand),

    /// → `ProjectCreated`. `InvalidName`, `ProjectExists`.
    CreateProject { name: Box<str>, quota: Quota },
    /// Changes the given bounds and no other. → `QuotaUpdated`. `ProjectMissing`.
    UpdateQuota { patch: QuotaPatch },
    /// → `Done`, with all its queues and tokens. `ProjectMissing`.
    DeleteProject,
    /// → `TokenCreated`. `ProjectMissing`, `TokenExists`, `OverQuota`.
    CreateToken { token: TokenRecord },
    /// → `Done`. `ProjectMissing`, `TokenMissing`.
    RevokeToken { id: TokenId },
    /// Secrets, encryption keys, operator tokens and the audit log.
    Security(SecurityCommand),

    /// Creates the queue or changes the given settings of it. → `QueuePut`.
    PutQueue { queue: QueueName, patch: QueuePatch },
    /// → `QueueDeleted`. `QueueMissing`.
    DeleteQueue { queue: QueueName },
    /// Appends messages in order, all or none, creating the queue if it is missing. → `Posted`.
    /// Besides the rejections of `NewMessage::check`: `OrderingKeyRequired`, `LengthOutOfRange`
    /// for the queue's size limit, `OverQuota`.
    PostMessages { queue: QueueName, messages: Vec<NewMessage> },
    /// Reserves up to `count` (1..=100) startable messages, oldest first; moves dead letters on
    /// the way. With `delete` they are removed at once. → `Reserved`, empty when none is ready.
    ReserveMessages { queue: QueueName, count: u32, timeout: Option<Millis>, delete: bool },
    /// Acknowledges a reserved message, or deletes a free one. → `Deleted`.
    AckMessage { queue: QueueName, handle: Handle },
    /// The same for 0..=100 messages, all or none; those already gone are skipped, unless all are.
    AckMessages { queue: QueueName, handles: Vec<Handle> },
    /// Lengthens a reservation and counts it once more. → `Touched`.
    TouchMessage {
        queue: QueueName,
        message: MessageId,
        reservation: ReservationId,
        timeout: Option<Millis>,
    },
    /// Moves the deadline of a reservation to `timeout` from now. The reservation id and the
    /// delivery count stay. → `Extended`. Rejected as a touch is.
    ExtendMessage {
        queue: QueueName,
        message: MessageId,
        reservation: ReservationId,
        timeout: Option<Millis>,
    },
    /// Gives a reserved message back, to its old place, after `delay`. → `Released`.
    ReleaseMessage {
        queue: QueueName,
        message: MessageId,
        reservation: ReservationId,
        delay: Millis,
    },
    /// Takes back a reserve of 1..=100 messages whose reply reached nobody: those still held and
    /// never touched are free again at their old place, and that reservation counts no more; the
    /// others are left as they are. → `Released`. Never asked for by a client.
    UndoReserve { queue: QueueName, held: Vec<Held> },
    /// Removes every message, reserved and delayed ones too, and all deduplication ids.
    /// → `Cleared`.
    ClearQueue { queue: QueueName },
    /// Per-entry batches, further kinds of reserves, bury, kick and pause.
    Queue(QueueCommand),

    /// Push deliveries, redrive and routes.
    Routing(RoutingCommand),
    /// Egress addresses and destination rules.
    Egress(EgressCommand),
    /// Codes, tasks, schedules, runners. → `Outcome::Work`, or what is written there.
    Work(WorkCommand),

    /// 1..=100 queue commands, applied whole or not at all. → `Transacted`, or the first
    /// rejection. Never nested.
    Transaction { commands: Vec<Command> },
}

impl Command {
    /// The lowest cluster version at which it may enter the log. Every command and every new
    /// field is listed here, so that adding one forces a decision.
    pub fn min_version(&self) -> ClusterVersion {
        use ClusterVersion as V;
        let v2_if = |uses_new_field: bool| if uses_new_field { V::V2 } else { V::V1 };
        match self {
            // The proposer checks that all members support the new version instead.
            Command::Cluster(ClusterCommand::Upgrade { .. }) => V::V1,
            Command::PutQueue { queue: _, patch } if patch.needs_version_7() => V::V7,
            Command::CreateToken { token }
            | Command::Security(SecurityCommand::CreateOperator { token })
                if needs_version_7(&token.allow) =>
            {
                V::V7
            }
            Command::Security(SecurityCommand::CreateAccessKey { key })
                if needs_version_7(&key.token.allow) =>
            {
                V::V7
            }
            Command::Routing(RoutingCommand::PutRoute(route))
                if route.task().is_some_and(|task| task.has_options()) =>
            {
                V::V7
            }
            Command::PutQueue { queue: _, patch }
                if patch.push.as_ref().is_some_and(|push| push.needs_version_6()) =>
            {
                V::V6
            }
            Command::Routing(RoutingCommand::PutRoute(route)) if route.is_paused => V::V6,
            Command::CreateProject { quota: Quota { capacity, .. }, .. }
            | Command::UpdateQuota { patch: QuotaPatch { capacity, .. } }
                if !capacity.is_default() =>
            {
                V::V5
            }
            Command::CreateToken { token }
            | Command::Security(SecurityCommand::CreateOperator { token })
                if needs_version_5(&token.allow) =>
            {
                V::V5
            }
            Command::Security(SecurityCommand::CreateAccessKey { key })
                if needs_version_5(&key.token.allow) =>
            {
                V::V5
            }
            Command::Routing(RoutingCommand::Notify { action, .. }) if action.needs_version_5() => {
                V::V5
            }
            Command::Routing(RoutingCommand::Notify { .. })
            | Command::Security(SecurityCommand::Reencrypt {
                what: Encrypted::Subscription { .. },
                ..
            }) => V::V4,
            Command::Routing(RoutingCommand::PutRoute(route)) if route.event_format().is_some() => {
                V::V4
            }
            Command::CreateToken { token }
            | Command::Security(SecurityCommand::CreateOperator { token })
                if needs_version_4(&token.allow) =>
            {
                V::V4
            }
            Command::Security(SecurityCommand::CreateAccessKey { key })
                if needs_version_4(&key.token.allow) =>
            {
                V::V4
            }
            Command::Work(command) if self.inherits_defaults() => command.min_version().max(V::V3),
            _ if self.inherits_defaults() => V::V3,
            Command::Queue(QueueCommand::DeleteEmpty { .. }) => V::V3,
            Command::Queue(QueueCommand::Unblock { .. }) => V::V3,
            Command::Egress(EgressCommand::SetMoves(_)) => V::V3,
            Command::Security(SecurityCommand::SignIn { .. } | SecurityCommand::SignOut { .. }) => {
                V::V3
            }
            Command::Security(SecurityCommand::RecordActivity { .. }) => V::V3,
            Command::Routing(RoutingCommand::StartMove {
                mode: crate::MoveMode::All | crate::MoveMode::Origin(_),
                ..
            }) => V::V3,
            Command::PutQueue { queue: _, patch } if patch.worker_batch().is_some() => V::V3,
            Command::Routing(RoutingCommand::PutRoute(route)) if route.reply().is_some() => V::V3,
            Command::PutQueue { queue: _, patch }
                if patch.options.as_ref().is_some_and(|it| it.rotate_returned.is_some()) =>
            {
                V::V3
            }
            Command::Cluster(
                ClusterCommand::Configure { .. }
                | ClusterCommand::RewindClock { .. }
                | ClusterCommand::Pause { .. },
            )
            | Command::Security(_)
            | Command::Routing(_)
            | Command::Egress(_)
            | Command::Queue(_)
            | Command::ExtendMessage { .. } => V::V2,
            Command::PutQueue { queue: _, patch }
                if patch.push.as_ref().is_some_and(|push| push.needs_version_3()) =>
            {
                V::V3
            }
            Command::PutQueue { queue: _, patch } => v2_if(patch.needs_version_2()),
            Command::PostMessages { queue: _, messages } => v2_if(
                messages.iter().any(|one| !one.extras.is_empty() || !one.options.is_default()),
            ),
            Command::CreateToken { token } => v2_if(!token.allow.is_empty()),
            Command::CreateProject { name: _, quota } if quota.needs_version_3() => V::V3,
            Command::UpdateQuota { patch } if patch.needs_version_3() => V::V3,
            Command::CreateProject { name: _, quota } => v2_if(quota.needs_version_2()),
            Command::UpdateQuota { patch } => v2_if(patch.needs_version_2()),
            Command::Transaction { commands } => {
                commands.iter().map(Command::min_version).max().unwrap_or(V::V1)
            }
            Command::Work(command) => command.min_version(),
            Command::InitGroup { .. }
            | Command::Tick
            | Command::Sweep
            | Command::DeleteProject
            | Command::RevokeToken { .. }
            | Command::DeleteQueue { .. }
            | Command::ReserveMessages { .. }
            | Command::AckMessage { .. }
            | Command::AckMessages { .. }
            | Command::TouchMessage { .. }
            | Command::ReleaseMessage { .. }
            | Command::UndoReserve { .. }
            | Command::ClearQueue { .. } => V::V1,
        }
    }

    /// Refuses a command that a cluster at version `current` must not have in its log.
    pub fn check_version(&self, current: ClusterVersion) -> Result<(), Rejection> {
        let required = self.min_version();
        if required > current.max(ClusterVersion::V1) {
            return Err(Rejection::UpgradeRequired { required, current });
        }
        Ok(())
    }

    /// Whether it is or contains a `PutQueue`.
    pub fn puts_queue(&self) -> bool {
        match self {
            Command::Transaction { commands } => commands.iter().any(Command::puts_queue),
            command => matches!(command, Command::PutQueue { .. }),
        }
    }

    /// Whether it adds messages, tasks, schedules or code. Only such a command is refused when the
    /// quota of idempotency keys is full: consuming and administration always pass.
    pub fn adds_work(&self) -> bool {
        match self {
            Command::Transaction { commands } => commands.iter().any(Command::adds_work),
            Command::CreateProject { .. }
            | Command::CreateToken { .. }
            | Command::Security(_)
            | Command::Routing(_)
            | Command::Egress(_)
            | Command::PutQueue { .. }
            | Command::Work(
                WorkCommand::PutLogin { .. }
                | WorkCommand::PutPool { .. }
                | WorkCommand::UpdateSchedule { .. },
            ) => false,
            command => command.grows(),
        }
    }

    /// How many messages it finds or changes, at most; 0 where that is not known before, or not worth a word.
    pub fn messages(&self) -> usize {
        match self {
            Command::PostMessages { messages, .. }
            | Command::Queue(QueueCommand::Post { messages, .. }) => messages.len(),
            Command::ReserveMessages { count, .. }
            | Command::Queue(QueueCommand::Receive { count, .. }) => {
                (*count).min(RESERVE_COUNT_MAX) as usize
            }
            Command::Queue(QueueCommand::ReserveAny { queues }) => queues.len(),
            Command::Queue(QueueCommand::Change { changes, .. }) => changes.len(),
            Command::Queue(QueueCommand::Kick { count, .. }) => {
                (*count).min(KICK_COUNT_MAX) as usize
            }
            Command::AckMessages { handles, .. } => handles.len(),
            Command::UndoReserve { held, .. } => held.len(),
            Command::Security(SecurityCommand::RecordActivity { sightings }) => sightings.len(),
            Command::Routing(RoutingCommand::Dispatch(dispatch)) => dispatch.reports.len(),
            Command::Routing(RoutingCommand::Redrive { moves, .. }) => moves.len(),
            Command::Routing(RoutingCommand::StepMove { .. }) => REDRIVE_COUNT_MAX,
            Command::Transaction { commands } => commands.iter().map(Command::messages).sum(),
            _ => 0,
        }
    }

    /// How many deduplication ids it stores, at most.
    pub fn deduplication_ids(&self) -> usize {
        // A message with an ordering key or a group may get an id from its content.
        let may_have_id = |message: &&NewMessage| {
            let options = &message.options;
            message.ordering_key.is_some()
                || options.deduplication_id().or(options.group()).is_some()
        };
        match self {
            Command::PostMessages { messages, .. }
            | Command::Queue(QueueCommand::Post { messages, .. }) => {
                messages.iter().filter(may_have_id).count()
            }
            Command::Transaction { commands } => {
                commands.iter().map(Command::deduplication_ids).sum()
            }
            _ => 0,
        }
    }

    /// How many messages it brings.
    pub fn posted(&self) -> usize {
        match self {
            Command::PostMessages { messages, .. }
            | Command::Queue(QueueCommand::Post { messages, .. }) => messages.len(),
            Command::Transaction { commands } => commands.iter().map(Command::posted).sum(),
            _ => 0,
        }
    }

    /// Whether applying it can make the state larger: such commands are refused when the disk or
    /// a quota is full, while the others go on.
    pub fn grows(&self) -> bool {
        match self {
            Command::PostMessages { .. }
            | Command::PutQueue { .. }
            | Command::CreateProject { .. }
            | Command::CreateToken { .. } => true,
            Command::Transaction { commands } => commands.iter().any(Command::grows),
            Command::Work(command) => command.grows(),
            Command::Queue(command) => matches!(command, QueueCommand::Post { .. }),
            // The others are small and bounded, and may be needed in an incident.
            Command::Security(command) => matches!(
                command,
                SecurityCommand::PutSecret { .. } | SecurityCommand::CreateAccessKey { .. }
            ),
            // Deliveries and redrive are how queues drain.
            Command::Routing(command) => matches!(command, RoutingCommand::PutRoute(_)),
            Command::InitGroup { .. }
            | Command::Tick
            | Command::Sweep
            | Command::Cluster(_)
            | Command::Egress(_)
            | Command::UpdateQuota { .. }
            | Command::DeleteProject
            | Command::RevokeToken { .. }
            | Command::DeleteQueue { .. }
            | Command::ReserveMessages { .. }
            | Command::AckMessage { .. }
            | Command::AckMessages { .. }
            | Command::TouchMessage { .. }
            | Command::ExtendMessage { .. }
            | Command::ReleaseMessage { .. }
            | Command::UndoReserve { .. }
            | Command::ClearQueue { .. } => false,
        }
    }
}
