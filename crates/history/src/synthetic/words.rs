//! Operations in the words of the log.
//!
//! Not here: when what is asked.

use bessemer_model::{
    Command, Handle, Millis, NewMessage, OrderingKey, ProjectId, QueueName, Role, TokenId,
    TokenRecord,
};

use crate::event::{Got, Held, Op, QueueNumber, Tenant, Uid};

pub(crate) fn project(tenant: Tenant) -> ProjectId {
    ProjectId::new(format!("{tenant:024}"))
}

pub(crate) fn name_of(queue: QueueNumber) -> QueueName {
    QueueName::new(format!("queue-{queue}"))
}

pub(crate) fn held_of(queue: QueueNumber, got: &Got) -> Held {
    Held { queue, message: got.message, reservation: got.reservation }
}

/// What an operation is in the words of the log. Not of a look, which is in no log.
pub(crate) fn command_of(op: &Op) -> Command {
    let ack = |held: &Held| Command::AckMessage {
        queue: name_of(held.queue),
        handle: Handle { message: held.message, reservation: Some(held.reservation) },
    };
    let post = |queue: QueueNumber, uids: &[Uid], delay: Millis, key: Option<u64>| {
        let messages = uids.iter().map(|uid| NewMessage {
            body: uid.to_be_bytes().to_vec(),
            delay,
            expiration: None,
            ordering_key: key.map(|key| OrderingKey::new(format!("key-{key}"))),
            extras: Default::default(),
            options: Default::default(),
        });
        Command::PostMessages { queue: name_of(queue), messages: messages.collect() }
    };
    match op {
        Op::Post { queue, uids, delay, key, .. } => post(*queue, uids, *delay, *key),
        Op::Reserve { queue, count, timeout, .. } => Command::ReserveMessages {
            queue: name_of(*queue),
            count: *count,
            timeout: Some(*timeout),
            delete: false,
        },
        Op::Ack(held) => ack(held),
        Op::Touch { held, timeout } => Command::TouchMessage {
            queue: name_of(held.queue),
            message: held.message,
            reservation: held.reservation,
            timeout: Some(*timeout),
        },
        Op::Release { held, delay } => Command::ReleaseMessage {
            queue: name_of(held.queue),
            message: held.message,
            reservation: held.reservation,
            delay: *delay,
        },
        Op::Swap { held, to, uid } => Command::Transaction {
            commands: vec![ack(held), post(*to, &[*uid], Millis::ZERO, None)],
        },
        Op::Mint { token, .. } => Command::CreateToken {
            token: TokenRecord {
                allow: Default::default(),
                id: TokenId::new(format!("{token:016x}")),
                secret_hash: [0; 32],
                role: Role::Member,
                name: token.to_string().into(),
                expires_at: None,
            },
        },
        Op::Revoke { token } => Command::RevokeToken { id: TokenId::new(format!("{token:016x}")) },
        Op::Look { .. } => Command::Tick,
    }
}
