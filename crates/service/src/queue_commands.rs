//! Posts and changes with a result per message, kicking and pausing.
//!
//! Not here: the rules, which `QueueCommand` describes, and the permissions (`command_access.rs`).

use std::collections::BTreeMap;
use std::pin::pin;
use std::time::Duration;

use bessemer_model::limits::{CHANGE_COUNT_MAX, KICK_COUNT_MAX};
use bessemer_model::{
    Action, Changed, Command, Failure, KickFrom, MessageId, Millis, NewMessage, NotDone, Outcome,
    Posted, ProjectId, QueueCommand, QueueName, ReservationId, Rules, ScopedAction, Unblock,
};
use bessemer_seam::BoxFuture;

use crate::caller::Caller;
use crate::failure::ServiceError;
use crate::messages::is_startable;
use crate::race::{all, once_begun};
use crate::service::{Service, keyed, mismatched};

/// Proposals that `abandon` makes for one batch, and the pause between them.
const ABANDON_TRIES: usize = 6;
const ABANDON_PAUSE: Duration = Duration::from_millis(500);

impl Service {
    /// `QueueCommand::Post`: one result per message, in order. Needs post.
    pub async fn post_each(
        &self,
        caller: &Caller,
        project: &ProjectId,
        queue: QueueName,
        messages: Vec<NewMessage>,
        rules: Rules,
        key: Option<&str>,
    ) -> Result<Vec<Posted>, ServiceError> {
        let coming = messages.iter().filter(|message| is_startable(message)).count();
        let command = Command::Queue(QueueCommand::Post { queue: queue.clone(), messages, rules });
        let posting = pin!(self.propose(caller, project, command, key));
        let expect = || self.waiters.expect(project, &queue, coming);
        match once_begun(posting, expect).await? {
            Outcome::PostedEach { results } => Ok(results),
            _ => mismatched("Post"),
        }
    }

    /// `QueueCommand::Change`: one result per action, in order. Needs consume.
    pub async fn change_each(
        &self,
        caller: &Caller,
        project: &ProjectId,
        queue: QueueName,
        changes: Vec<(MessageId, Action)>,
        key: Option<&str>,
    ) -> Result<Vec<Changed>, ServiceError> {
        let command = Command::Queue(QueueCommand::Change { queue, changes });
        match self.propose(caller, project, command, key).await? {
            Outcome::Changed { results } => Ok(results),
            _ => mismatched("Change"),
        }
    }

    /// `change_each` for one message.
    pub async fn change(
        &self,
        caller: &Caller,
        project: &ProjectId,
        queue: QueueName,
        message: MessageId,
        action: Action,
        key: Option<&str>,
    ) -> Result<Changed, ServiceError> {
        match self.change_each(caller, project, queue, vec![(message, action)], key).await?[..] {
            [changed] => Ok(changed),
            _ => mismatched("Change"),
        }
    }

    /// Makes the messages of a consumer that has disconnected ready again. It takes no caller: the
    /// reservation ids are the proof, and the credential may have been revoked. It retries through an
    /// election; what it cannot return becomes ready when its reservation ends.
    pub async fn abandon(
        &self,
        project: &ProjectId,
        held: impl IntoIterator<Item = (QueueName, MessageId, ReservationId)>,
    ) {
        let mut by_queue: BTreeMap<QueueName, Vec<_>> = BTreeMap::new();
        for (queue, message, reservation) in held {
            by_queue.entry(queue).or_default().push((message, Action::Abandon { reservation }));
        }
        let mut proposals: Vec<BoxFuture<'_, ()>> = Vec::new();
        for (queue, changes) in &by_queue {
            for some in changes.chunks(CHANGE_COUNT_MAX) {
                let command = QueueCommand::Change { queue: queue.clone(), changes: some.to_vec() };
                proposals.push(Box::pin(self.abandon_batch(project, Command::Queue(command))));
            }
        }
        all(proposals).await;
    }

    /// Repeating it is harmless: a reservation that has ended changes nothing.
    async fn abandon_batch(&self, project: &ProjectId, command: Command) {
        let consensus = &self.groups.of_project(project).consensus;
        for _ in 0..ABANDON_TRIES {
            let request = keyed(project, command.clone(), None);
            match consensus.propose(request, self.options.patience).await {
                Err(
                    Failure::NotDone(NotDone::NoLeader | NotDone::Overloaded) | Failure::Unknown,
                ) if !self.shutting_down() => {
                    self.runtime.sleep(ABANDON_PAUSE).await;
                }
                Ok(_) | Err(_) => return,
            }
        }
    }

    /// `QueueCommand::Kick`: returns how many messages became ready, and which kind they were.
    /// Needs consume.
    pub async fn kick(
        &self,
        caller: &Caller,
        project: &ProjectId,
        queue: QueueName,
        count: u32,
        from: Option<KickFrom>,
        key: Option<&str>,
    ) -> Result<(u32, KickFrom), ServiceError> {
        let command = Command::Queue(QueueCommand::Kick { queue, count, from });
        match self.propose(caller, project, command, key).await? {
            Outcome::Kicked { count, from } => Ok((count, from)),
            _ => mismatched("Kick"),
        }
    }

    /// `kick` for any number, 0 included, in as many commands as that takes. Only buried messages are
    /// kicked if there are any, otherwise delayed ones. If a later command is refused, it returns
    /// what the earlier ones kicked.
    pub async fn kick_up_to(
        &self,
        caller: &Caller,
        project: &ProjectId,
        queue: &QueueName,
        count_max: u32,
    ) -> Result<u32, ServiceError> {
        caller.may_do(ScopedAction::Consume, project, queue.as_str())?;
        let (mut kicked, mut from) = (0, None);
        while kicked < count_max {
            let asked = (count_max - kicked).min(KICK_COUNT_MAX);
            let (count, kind) =
                match self.kick(caller, project, queue.clone(), asked, from, None).await {
                    Ok(step) => step,
                    Err(error) if kicked == 0 || matches!(error, ServiceError::Unknown) => {
                        return Err(error);
                    }
                    Err(_) => break,
                };
            (kicked, from) = (kicked + count, Some(kind));
            if count < asked {
                break;
            }
        }
        Ok(kicked)
    }

    /// `QueueCommand::Unblock`. Needs manage.
    pub async fn unblock(
        &self,
        caller: &Caller,
        project: &ProjectId,
        queue: QueueName,
        message: MessageId,
        how: Unblock,
        key: Option<&str>,
    ) -> Result<(), ServiceError> {
        let command = Command::Queue(QueueCommand::Unblock { queue, message, how });
        match self.propose(caller, project, command, key).await? {
            Outcome::Done => Ok(()),
            _ => mismatched("Unblock"),
        }
    }

    /// `delete_queue`, but refuses a queue with messages: `QueueNotEmpty`.
    pub async fn delete_empty_queue(
        &self,
        caller: &Caller,
        project: &ProjectId,
        queue: QueueName,
        key: Option<&str>,
    ) -> Result<(), ServiceError> {
        let command = Command::Queue(QueueCommand::DeleteEmpty { queue });
        match self.propose(caller, project, command, key).await? {
            Outcome::QueueDeleted => Ok(()),
            _ => mismatched("DeleteEmpty"),
        }
    }

    /// `QueueCommand::Pause`: a `length` of 0 resumes, and `Millis::NEVER` lasts until then. Needs
    /// manage.
    pub async fn pause_queue(
        &self,
        caller: &Caller,
        project: &ProjectId,
        queue: QueueName,
        length: Millis,
        must_exist: bool,
        key: Option<&str>,
    ) -> Result<(), ServiceError> {
        let command = Command::Queue(QueueCommand::Pause { queue, length, must_exist });
        match self.propose(caller, project, command, key).await? {
            Outcome::Done => Ok(()),
            _ => mismatched("Pause"),
        }
    }
}
