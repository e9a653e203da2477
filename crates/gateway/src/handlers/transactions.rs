//! Transactions: queue commands of one project, whole or not at all.

use bessemer_model::{Command, Millis, QueueName};
use bessemer_wire_core::v1::transact_command::Command as Asked;
use bessemer_wire_core::v1::{TransactCommand, TransactRequest, TransactResponse};

use super::messages::new_messages;
use super::shapes::{handles, patch, transacted};
use super::{Handled, Handler};
use crate::names::reservation_id;
use crate::pipeline::Context;
use crate::respond::Refusal;

impl Handler for TransactRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let (mut names, mut commands) = (Vec::new(), Vec::new());
        for command in self.commands {
            let (name, command) = read(cx, command).await?;
            names.push(name);
            commands.push(command);
        }
        let outcomes = cx.service.transact(&cx.caller, &cx.project, commands, cx.key()).await?;
        let outcomes = names.into_iter().zip(outcomes);
        Ok(TransactResponse {
            outcomes: outcomes.map(|(name, one)| transacted(cx, name, one)).collect(),
        })
    }
}

/// A command, and the queue it names. Its own project and key are those of the transaction: left
/// out, or the same project.
async fn read(cx: &Context, command: TransactCommand) -> Result<(String, Command), Refusal> {
    let Some(asked) = command.command else {
        return Err(Refusal::Bad("The transaction contains an empty command".to_owned()));
    };
    let (own_project, key, name) = match &asked {
        Asked::PutQueue(of) => (&of.project, &of.idempotency_key, &of.queue),
        Asked::DeleteQueue(of) => (&of.project, &of.idempotency_key, &of.queue),
        Asked::Clear(of) => (&of.project, &of.idempotency_key, &of.queue),
        Asked::Post(of) => (&of.project, &of.idempotency_key, &of.queue),
        Asked::Reserve(of) => (&of.project, &of.idempotency_key, &of.queue),
        Asked::Ack(of) => (&of.project, &of.idempotency_key, &of.queue),
        Asked::Touch(of) => (&of.project, &of.idempotency_key, &of.queue),
        Asked::Extend(of) => (&of.project, &of.idempotency_key, &of.queue),
        Asked::Release(of) => (&of.project, &of.idempotency_key, &of.queue),
    };
    if !(own_project.is_empty() || own_project == cx.project.as_str()) || !key.is_empty() {
        let why = "Set project and idempotency_key on the transaction, not on its commands";
        return Err(Refusal::Bad(why.to_owned()));
    }
    let name = name.clone();
    let queue = QueueName::new(name.as_str());
    let command = match asked {
        Asked::PutQueue(of) => {
            let patch = Box::pin(patch(cx, &queue, of.settings)).await?;
            Command::PutQueue { queue, patch }
        }
        Asked::DeleteQueue(_) => Command::DeleteQueue { queue },
        Asked::Clear(_) => Command::ClearQueue { queue },
        Asked::Post(of) => Command::PostMessages { queue, messages: new_messages(of.messages)? },
        Asked::Reserve(of) if of.wait_ms != 0 => {
            return Err(Refusal::Bad(
                "A transaction cannot wait for messages; omit wait_ms".to_owned(),
            ));
        }
        Asked::Reserve(of) => Command::ReserveMessages {
            queue,
            count: of.count.unwrap_or(1),
            timeout: of.timeout_ms.map(Millis),
            delete: of.delete,
        },
        Asked::Ack(of) => Command::AckMessages { queue, handles: handles(cx, &of.messages)? },
        Asked::Touch(of) => Command::TouchMessage {
            queue,
            message: cx.message_id(&of.message)?,
            reservation: reservation_id(&of.reservation_id),
            timeout: of.timeout_ms.map(Millis),
        },
        Asked::Extend(of) => Command::ExtendMessage {
            queue,
            message: cx.message_id(&of.message)?,
            reservation: reservation_id(&of.reservation_id),
            timeout: of.timeout_ms.map(Millis),
        },
        Asked::Release(of) => Command::ReleaseMessage {
            queue,
            message: cx.message_id(&of.message)?,
            reservation: reservation_id(&of.reservation_id),
            delay: Millis(of.delay_ms),
        },
    };
    Ok((name, command))
}
