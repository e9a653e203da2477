//! Transcript words for secrets, keys, permissions, operator tokens, origins and the audit log.
//!
//! ```text
//! secret DB key1:text   drop-secret DB   activate key2     `key1:` is a ciphertext's header
//! reencrypt DB key1:a key2:a   reencrypt-login r.io xxxx key2:a
//! access-key ID key1:a [post:a*,read:b]   reencrypt-access-key ID key1:a key2:a   access-keys
//! operator o [name]   revoke-operator o   record
//! sign-in ID SUBJECT EXPIRY   sign-out SUBJECT [ID]   sign-ins
//! token t allow=post:a*,read:b   code hello secrets=A,B allow=post:q
//! as t1.2 post q a                  sent by attempt 2 of a task
//! audit resources/x,cluster/y*3 …   the request carries events: class/target
//! secrets   operators   tokens   attempt t1.2   records [all] [before 3] [count 2]
//! ```

use bessemer_engine::{read, read_security};
use bessemer_model::sign_in::SignInRecord;
use bessemer_model::{
    AccessKeyRecord, AttemptId, AuditClass, AuditEvent, AuditRecord, Encrypted, KeyId, Permission,
    Permissions, Role, ScopedAction, SecurityCommand, TaskId, TokenId, TokenRecord,
};
use bessemer_seam::kv::Kv;

use crate::words::{after_word, long, many, millis, number};
use crate::world::World;

pub const CLASSES: [(&str, AuditClass); 6] = [
    ("cluster", AuditClass::Cluster),
    ("credentials", AuditClass::Credentials),
    ("resources", AuditClass::Resources),
    ("failures", AuditClass::Failures),
    ("sign-ins", AuditClass::SignIns),
    ("bulk", AuditClass::Bulk),
];

pub fn command(words: &[&str]) -> Option<SecurityCommand> {
    let reencrypt = |what, from, to| SecurityCommand::Reencrypt {
        what,
        from: ciphertext(from),
        to: ciphertext(to),
    };
    Some(match words {
        ["secret", name, value] => {
            SecurityCommand::PutSecret { name: long(name).into(), ciphertext: ciphertext(value) }
        }
        ["drop-secret", name] => SecurityCommand::DeleteSecret { name: long(name).into() },
        ["activate", key] => SecurityCommand::ActivateKey { key: key_id(key), from: None },
        ["activate", key, from] => {
            SecurityCommand::ActivateKey { key: key_id(key), from: Some(key_id(from)) }
        }
        ["reencrypt", name, from, to] => {
            reencrypt(Encrypted::Secret { name: (*name).into() }, from, to)
        }
        ["reencrypt-notify", name, from, to] => {
            reencrypt(Encrypted::Subscription { name: (*name).into() }, from, to)
        }
        ["reencrypt-login", registry, from, to] => {
            reencrypt(Encrypted::Login { registry: (*registry).into() }, from, to)
        }
        ["reencrypt-access-key", id, from, to] => {
            reencrypt(Encrypted::AccessKey { id: TokenId::new(*id) }, from, to)
        }
        ["access-key", id, secret, allow @ ..] => {
            let token = TokenRecord {
                id: TokenId::new(*id),
                secret_hash: [0; 32],
                role: Role::Member,
                name: "sqs".into(),
                expires_at: None,
                allow: allow.first().map(|list| permissions(list)).unwrap_or_default(),
            };
            let key = AccessKeyRecord { token, ciphertext: ciphertext(secret) };
            SecurityCommand::CreateAccessKey { key }
        }
        ["operator", id, name @ ..] => SecurityCommand::CreateOperator {
            token: TokenRecord {
                id: TokenId::new(long(id)),
                secret_hash: [4; 32],
                role: Role::Owner,
                name: long(name.first().unwrap_or(&"operator")).into(),
                expires_at: None,
                allow: Permissions::default(),
            },
        },
        ["revoke-operator", id] => SecurityCommand::RevokeOperator { id: TokenId::new(*id) },
        ["sign-in", id, subject, expires_at] => SecurityCommand::SignIn {
            record: Box::new(SignInRecord {
                id: TokenId::new(*id),
                secret_hash: [5; 32],
                issuer: "https://id.example".into(),
                subject: long(subject).into(),
                name: "A Name".into(),
                groups: vec!["dev".into(), "ops".into()],
                created_at: millis("0"),
                expires_at: millis(expires_at),
            }),
        },
        ["sign-out", subject, id @ ..] => SecurityCommand::SignOut {
            subject: (*subject).into(),
            id: id.first().map(|id| TokenId::new(*id)),
        },
        ["seen", sightings @ ..] => crate::activity::command(sightings),
        ["record"] => SecurityCommand::Record,
        _ => return None,
    })
}

fn key_id(word: &str) -> KeyId {
    KeyId([number(word.strip_prefix("key").expect("a key is key<number>")) as u8; 8])
}

/// Without `key1:`, a registry password of format 1.
pub fn ciphertext(word: &str) -> Vec<u8> {
    match word.split_once(':') {
        Some((key, text)) => [KeyId::MAGIC, &key_id(key).0, long(text).as_bytes()].concat(),
        None => long(word).into_bytes(),
    }
}

pub fn ciphertext_words(bytes: &[u8]) -> String {
    let text = |from: usize| String::from_utf8_lossy(&bytes[from..]);
    match KeyId::of(bytes) {
        Some(key) => format!("key{}:{}", key.0[0], text(KeyId::HEADER_BYTES)),
        None => text(0).into(),
    }
}

/// Unlike `Permission::from_str`, leaves the limits to the engine.
pub fn permissions(list: &str) -> Permissions {
    let one = |word: &str| {
        let (action, pattern) = word.split_once([':', '@']).expect("action:pattern");
        let action = ScopedAction::ALL.into_iter().find(|known| known.name() == action);
        Permission {
            action: action.expect("an action"),
            pattern: long(pattern).into(),
            is_application: !word.contains(':'),
        }
    };
    list.split(',').map(one).collect()
}

fn permission_words(allow: &[Permission]) -> String {
    allow.iter().map(|one| format!(" {one}")).collect()
}

pub fn attempt(world: &World, word: &str) -> AttemptId {
    let (task, attempt) = word.split_once('.').expect("task.attempt");
    AttemptId { task: TaskId(world.number_of(task)), number: number(attempt) as u32 }
}

pub fn events(list: &str) -> Vec<AuditEvent> {
    let one = |word: &str| {
        let (class, target) = word.split_once('/').expect("class/target");
        AuditEvent {
            class: CLASSES.iter().find(|(name, _)| *name == class).expect("a class").1,
            actor: "token:t".into(),
            actor_name: "ci".into(),
            address: "::1".into(),
            action: "change".into(),
            target: target.into(),
            detail: "a=b".into(),
            result: "ok".into(),
        }
    };
    list.split(',').flat_map(|word| many(word, one)).collect()
}

fn record_words(AuditRecord { number, at, project, event }: &AuditRecord) -> String {
    let class = CLASSES.iter().find(|(_, class)| *class == event.class).expect("a class").0;
    let written = format!("{class}/{}", event.target);
    assert_eq!(events(&written), std::slice::from_ref(event), "every field is stored");
    format!("{number} {written} in {:?} at {at}", project.as_str())
}

/// The response to a read, if the words are one.
pub fn look(world: &mut World, words: &[&str]) -> Option<String> {
    let (view, project) = (world.engine.kv().view(), world.project.clone());
    let token_words =
        |token: &TokenRecord| format!("{}{}", token.id, permission_words(&token.allow));
    let lines: Vec<String> = match words {
        ["secrets"] => {
            let active = read_security::active_key(&view).unwrap();
            let active = active.map(|key| format!("key{} is active", key.0[0]));
            let rows = read_security::secrets(&view, &project, "", 100).unwrap();
            let rows = rows.iter().map(|row| {
                format!("{} {} at {}", row.name, ciphertext_words(&row.ciphertext), row.changed_at)
            });
            active.into_iter().chain(rows).collect()
        }
        ["access-keys"] => {
            let words = |AccessKeyRecord { token, ciphertext }: &AccessKeyRecord| {
                let allow = permission_words(&token.allow);
                format!("{} {}{allow}", token.id, ciphertext_words(ciphertext))
            };
            read_security::access_keys(&view, &project, "", 100)
                .unwrap()
                .iter()
                .map(words)
                .collect()
        }
        ["operators"] => read_security::operators(&view).unwrap().iter().map(token_words).collect(),
        ["sign-ins"] => {
            read_security::sign_ins(&view).unwrap().iter().map(|one| one.id.to_string()).collect()
        }
        ["tokens"] => {
            let tokens = read::list_tokens(&view, &project, "", 100).unwrap();
            tokens.unwrap_or_default().iter().map(token_words).collect()
        }
        ["attempt", word] => {
            let running = read_security::running_attempt(&view, &project, attempt(world, word));
            let words = |running: read_security::RunningAttempt| {
                let message = running.messages.map_or(String::new(), |(queue, ids)| {
                    let names: Vec<_> = ids.into_iter().map(|id| world.message_name(id)).collect();
                    format!(", {} of {queue}", names.join(" "))
                });
                format!("{}{}{message}", running.code, permission_words(&running.allow))
            };
            running.unwrap().map(words).into_iter().collect()
        }
        ["records", rest @ ..] => {
            let of = Some(&project).filter(|_| !rest.contains(&"all"));
            let before = after_word(rest, "before").map_or(u64::MAX, |before| before.0);
            let count = after_word(rest, "count").map_or(100, |count| count.0 as usize);
            read_security::audit(&view, of, before, count)
                .unwrap()
                .iter()
                .map(record_words)
                .collect()
        }
        _ => return None,
    };
    Some(if lines.is_empty() { "none".into() } else { lines.join(", ") })
}
