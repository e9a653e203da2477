//! Encoding of permissions, security commands, and the origin of a request.
//!
//! Numbers are part of the format, as in `request.rs`.

use bessemer_model::sign_in::SignInRecord;
use bessemer_model::work::outbox::OutboxRow;
use bessemer_model::{
    AccessKeyRecord, AttemptId, AuditClass, AuditEvent, Encrypted, KeyId, Millis, Origin,
    Permission, Permissions, ScopedAction, SecurityCommand, TaskId, TokenId,
};

use crate::codec::activity::{put_sighting, take_sighting};
use crate::codec::bytes::{Reader, Writer};
use crate::codec::options::{put_flags, take_flags};
use crate::codec::request::{put_token, take_token};
use crate::fault::DecodeError;

const PUT_SECRET: u8 = 1;
const DELETE_SECRET: u8 = 2;
const ACTIVATE_KEY: u8 = 3;
const REENCRYPT_SECRET: u8 = 4;
const REENCRYPT_LOGIN: u8 = 5;
const CREATE_OPERATOR: u8 = 6;
const REVOKE_OPERATOR: u8 = 7;
const RECORD: u8 = 8;
const CREATE_ACCESS_KEY: u8 = 9;
const REENCRYPT_ACCESS_KEY: u8 = 10;
const REENCRYPT_SUBSCRIPTION: u8 = 11;
const SIGN_IN: u8 = 20;
const SIGN_OUT: u8 = 21;
const RECORD_ACTIVITY: u8 = 14;

/// Tag of a token's permissions, in a command's prefix and at the end of a row.
pub(crate) const TOKEN_ALLOW: u8 = 1;

/// Each is encoded as its index. Only append.
const ACTIONS: [ScopedAction; 12] = {
    use ScopedAction::*;
    [
        Post,
        Consume,
        Invoke,
        Read,
        Deploy,
        Manage,
        Work,
        Reference,
        Signal,
        Erase,
        Limit,
        ManageFunctions,
    ]
};
/// Precedes the action of a permission that names an application.
const OF_APPLICATION: u8 = 128;
pub(crate) const CLASSES: [AuditClass; 6] = {
    use AuditClass::*;
    [Cluster, Credentials, Resources, Failures, Bulk, SignIns]
};

pub(crate) fn index_of<T: PartialEq>(all: &[T], one: &T) -> u8 {
    all.iter().position(|known| known == one).expect("the table lists every variant") as u8
}

pub(crate) fn take_listed<T: Copy>(reader: &mut Reader<'_>, all: &[T]) -> Result<T, DecodeError> {
    let index = reader.u8()?;
    all.get(usize::from(index)).copied().ok_or(reader.unknown(index))
}

/// A `field` with a list, absent when the list is empty.
pub(crate) fn put_list_field<T>(
    writer: &mut Writer,
    tag: u8,
    items: &[T],
    put: impl FnMut(&mut Writer, &T),
) {
    let items = Some(items).filter(|items| !items.is_empty());
    writer.field(tag, items, |writer, items| writer.list(items, put));
}

pub(crate) fn take_list_field<'a, T>(
    reader: &mut Reader<'a>,
    tag: u8,
    take: impl FnMut(&mut Reader<'a>) -> Result<T, DecodeError>,
) -> Result<Vec<T>, DecodeError> {
    match reader.field(tag, |reader| reader.list(take))? {
        // Each value has one form.
        Some(items) if items.is_empty() => Err(reader.malformed()),
        items => Ok(items.unwrap_or_default()),
    }
}

pub(crate) fn put_permissions(writer: &mut Writer, tag: u8, allow: &[Permission]) {
    put_list_field(writer, tag, allow, put_permission);
}

fn put_permission(
    writer: &mut Writer,
    Permission { action, pattern, is_application }: &Permission,
) {
    writer.flag_field(OF_APPLICATION, *is_application);
    writer.u8(index_of(&ACTIONS, action));
    writer.text(pattern);
}

fn take_permission(reader: &mut Reader<'_>) -> Result<Permission, DecodeError> {
    Ok(Permission {
        is_application: reader.flag_field(OF_APPLICATION)?,
        action: take_listed(reader, &ACTIONS)?,
        pattern: reader.text()?.into(),
    })
}

pub(crate) fn take_permissions(
    reader: &mut Reader<'_>,
    tag: u8,
) -> Result<Permissions, DecodeError> {
    let allow = take_list_field(reader, tag, take_permission)?;
    Ok(if allow.is_empty() { Permissions::default() } else { allow.into() })
}

pub(crate) fn put_command(writer: &mut Writer, command: &SecurityCommand) {
    match command {
        SecurityCommand::PutSecret { name, ciphertext } => {
            writer.u8(PUT_SECRET);
            writer.text(name);
            writer.slice(ciphertext);
        }
        SecurityCommand::DeleteSecret { name } => {
            writer.u8(DELETE_SECRET);
            writer.text(name);
        }
        SecurityCommand::ActivateKey { key, from } => {
            writer.u8(ACTIVATE_KEY);
            writer.raw(&key.0);
            writer.option_var(from.map(|from| u64::from_be_bytes(from.0)));
        }
        SecurityCommand::Reencrypt { what, from, to } => {
            let (number, name) = match what {
                Encrypted::Secret { name } => (REENCRYPT_SECRET, &**name),
                Encrypted::Login { registry } => (REENCRYPT_LOGIN, &**registry),
                Encrypted::Subscription { name } => (REENCRYPT_SUBSCRIPTION, &**name),
                Encrypted::AccessKey { id } => (REENCRYPT_ACCESS_KEY, id.as_str()),
            };
            writer.u8(number);
            writer.text(name);
            writer.slice(from);
            writer.slice(to);
        }
        // An operator has no permissions to encode.
        SecurityCommand::CreateOperator { token } => {
            writer.u8(CREATE_OPERATOR);
            put_token(writer, token);
        }
        SecurityCommand::RevokeOperator { id } => {
            writer.u8(REVOKE_OPERATOR);
            writer.text(id.as_str());
        }
        SecurityCommand::CreateAccessKey { key } => {
            writer.u8(CREATE_ACCESS_KEY);
            put_token(writer, &key.token);
            // Before the length of the ciphertext, an optional field would be ambiguous.
            writer.list(&key.token.allow, put_permission);
            writer.slice(&key.ciphertext);
        }
        SecurityCommand::SignIn { record } => {
            writer.u8(SIGN_IN);
            put_sign_in(writer, record);
        }
        SecurityCommand::SignOut { subject, id } => {
            writer.u8(SIGN_OUT);
            writer.text(subject);
            writer.option_text(id.as_ref().map(TokenId::as_str));
        }
        SecurityCommand::Record => writer.u8(RECORD),
        SecurityCommand::RecordActivity { sightings } => {
            writer.u8(RECORD_ACTIVITY);
            writer.list(sightings, put_sighting);
        }
    }
}

pub(crate) fn take_command(reader: &mut Reader<'_>) -> Result<SecurityCommand, DecodeError> {
    Ok(match reader.u8()? {
        PUT_SECRET => SecurityCommand::PutSecret {
            name: reader.text()?.into(),
            ciphertext: reader.slice()?.to_vec(),
        },
        DELETE_SECRET => SecurityCommand::DeleteSecret { name: reader.text()?.into() },
        ACTIVATE_KEY => SecurityCommand::ActivateKey {
            key: KeyId(reader.array()?),
            from: reader.option_var()?.map(|from| KeyId(from.to_be_bytes())),
        },
        number @ (REENCRYPT_SECRET
        | REENCRYPT_LOGIN
        | REENCRYPT_ACCESS_KEY
        | REENCRYPT_SUBSCRIPTION) => {
            let name = reader.text()?;
            let what = match number {
                REENCRYPT_SECRET => Encrypted::Secret { name: name.into() },
                REENCRYPT_LOGIN => Encrypted::Login { registry: name.into() },
                REENCRYPT_SUBSCRIPTION => Encrypted::Subscription { name: name.into() },
                _ => Encrypted::AccessKey { id: TokenId::new(name) },
            };
            let (from, to) = (reader.slice()?.to_vec(), reader.slice()?.to_vec());
            SecurityCommand::Reencrypt { what, from, to }
        }
        CREATE_OPERATOR => SecurityCommand::CreateOperator { token: take_token(reader)? },
        REVOKE_OPERATOR => SecurityCommand::RevokeOperator { id: TokenId::new(reader.text()?) },
        CREATE_ACCESS_KEY => {
            let mut token = take_token(reader)?;
            token.allow = reader.list(take_permission)?.into();
            let key = AccessKeyRecord { token, ciphertext: reader.slice()?.to_vec() };
            SecurityCommand::CreateAccessKey { key }
        }
        SIGN_IN => SecurityCommand::SignIn { record: Box::new(take_sign_in(reader)?) },
        SIGN_OUT => SecurityCommand::SignOut {
            subject: reader.text()?.into(),
            id: reader.option_text()?.map(TokenId::new),
        },
        RECORD => SecurityCommand::Record,
        RECORD_ACTIVITY => {
            SecurityCommand::RecordActivity { sightings: reader.list(take_sighting)? }
        }
        other => return Err(reader.unknown(other)),
    })
}

pub(crate) fn put_sign_in(writer: &mut Writer, record: &SignInRecord) {
    writer.text(record.id.as_str());
    writer.raw(&record.secret_hash);
    for text in [&record.issuer, &record.subject, &record.name] {
        writer.text(text);
    }
    writer.list(&record.groups, |writer, group| writer.text(group));
    writer.var(record.created_at.0);
    writer.var(record.expires_at.0);
}

pub(crate) fn take_sign_in(reader: &mut Reader<'_>) -> Result<SignInRecord, DecodeError> {
    Ok(SignInRecord {
        id: TokenId::new(reader.text()?),
        secret_hash: reader.array()?,
        issuer: reader.text()?.into(),
        subject: reader.text()?.into(),
        name: reader.text()?.into(),
        groups: reader.list(|reader| Ok(reader.text()?.into()))?,
        created_at: Millis(reader.var()?),
        expires_at: Millis(reader.var()?),
    })
}

pub(crate) fn put_origin(writer: &mut Writer, origin: &Origin) {
    let Origin { attempt, audit, is_ironmq, is_for_version_6, outbox } = origin;
    put_flags(writer, [attempt.is_some(), *is_ironmq, *is_for_version_6, outbox.is_some()]);
    if let Some(AttemptId { task, number }) = attempt {
        writer.fixed(task.0);
        writer.var(u64::from(*number));
    }
    writer.list(audit, put_event);
    if let Some(OutboxRow { written_at_us, writer: task, caller_key }) = outbox {
        writer.var(*written_at_us);
        writer.option_var(task.map(|task| task.0));
        writer.option_text(caller_key.as_deref());
    }
}

pub(crate) fn take_origin(reader: &mut Reader<'_>) -> Result<Origin, DecodeError> {
    let [has_attempt, is_ironmq, is_for_version_6, has_row] = take_flags(reader)?;
    let attempt = match has_attempt {
        true => Some(AttemptId { task: TaskId(reader.fixed()?), number: reader.var32()? }),
        false => None,
    };
    let audit = reader.list(take_event)?;
    let outbox = match has_row {
        true => Some(OutboxRow {
            written_at_us: reader.var()?,
            writer: reader.option_var()?.map(TaskId),
            caller_key: reader.option_text()?.map(Into::into),
        }),
        false => None,
    };
    Ok(Origin { attempt, audit, is_ironmq, is_for_version_6, outbox })
}

pub(crate) fn put_event(writer: &mut Writer, event: &AuditEvent) {
    let AuditEvent { class, actor, actor_name, address, action, target, detail, result } = event;
    writer.u8(index_of(&CLASSES, class));
    for text in [actor, actor_name, address, action, target, detail, result] {
        writer.text(text);
    }
}

pub(crate) fn take_event(reader: &mut Reader<'_>) -> Result<AuditEvent, DecodeError> {
    Ok(AuditEvent {
        class: take_listed(reader, &CLASSES)?,
        actor: reader.text()?.into(),
        actor_name: reader.text()?.into(),
        address: reader.text()?.into(),
        action: reader.text()?.into(),
        target: reader.text()?.into(),
        detail: reader.text()?.into(),
        result: reader.text()?.into(),
    })
}
