//! Transcript words for notifications. `in outbox` and `in cluster` name those two projects.
//!
//! ```text
//! notify n put [url=key1:a] [beat=key1:b] [sign=key1:c] [slack] [errors] [kinds=a,b] [mute=5s]
//! notify n put [format=teams] [routing=key1:r]   notify n report a,b body/minimal,body
//! notify n drop|test|beat   notify n report a,b [body] [stale]   reencrypt-notify n key1:a key2:a
//! notifications   projects-and-keys
//! ```

use bessemer_engine::{read, read_notify, read_security};
use bessemer_model::notify::{
    Notice, NotifyAction, NotifyFormat, OUTBOX, OpenItem, Stream, SubscriptionPatch,
};
use bessemer_model::{ProjectId, RoutingCommand};

use crate::security_words::{ciphertext, ciphertext_words};
use crate::words::millis;
use crate::world::World;

pub fn project(word: &str) -> ProjectId {
    ProjectId::new(match word {
        "outbox" => OUTBOX,
        "cluster" => "",
        other => other,
    })
}

pub fn command(world: &World, name: &str, words: &[&str]) -> RoutingCommand {
    let option = |name: &str| words.iter().find_map(|word| word.strip_prefix(name));
    let action = match words {
        ["put", ..] => NotifyAction::Put(Box::new(SubscriptionPatch {
            url: option("url=").map(ciphertext),
            heartbeat_url: option("beat=").map(ciphertext),
            signing_secret: option("sign=").map(ciphertext),
            routing_key: option("routing=").map(ciphertext),
            format: option("format=").or(option("slack").map(|_| "slack")).map(|name| {
                NotifyFormat::ALL.into_iter().find(|format| format.name() == name).unwrap()
            }),
            kinds: option("kinds=").map(|kinds| kinds.split(',').map(Into::into).collect()),
            include_errors: option("errors").map(|_| true),
            mute_for: option("mute=").map(millis),
        })),
        ["drop"] => NotifyAction::Delete,
        ["test"] => NotifyAction::Test { body: b"test".to_vec() },
        ["beat"] => NotifyAction::Heartbeat,
        ["report", open, rest @ ..] => {
            let row = read_notify::subscription(world.engine.kv(), &world.project, name).unwrap();
            let item = |it: &str| OpenItem {
                kind: "quota".into(),
                subject: it.into(),
                since: world.now(),
            };
            let notice = |word: &str| {
                let (body, minimal) = word.split_once('/').unwrap_or((word, ""));
                Notice { body: body.into(), minimal: minimal.into() }
            };
            NotifyAction::Report {
                version: row.unwrap().version - u64::from(rest.contains(&"stale")),
                open: open.split(',').filter(|it| !it.is_empty()).map(item).collect(),
                messages: rest.iter().take(1).flat_map(|it| it.split(',')).map(notice).collect(),
            }
        }
        other => panic!("cannot read {other:?}"),
    };
    RoutingCommand::Notify { name: name.into(), action }
}

pub fn subscriptions(world: &World) -> Vec<String> {
    let (view, project) = (world.engine.kv(), &world.project);
    let words = |row: read_notify::SubscriptionRow| {
        let all = Stream::ALL.map(|it| read_notify::status(view, project, &row.name, it).unwrap());
        let mut words = vec![row.name.to_string()];
        words.extend(row.ciphertexts().map(|it| ciphertext_words(it)));
        // `?` marks an item that the present receiver has not had.
        let sign = |item: &OpenItem| if item.since < row.repeat_before { '?' } else { '+' };
        words.extend(row.open.iter().map(|item| format!("{}{}", sign(item), item.subject)));
        words.extend((row.muted_until > world.now()).then(|| "muted".into()));
        words.extend(all[0].last_delivered_at.map(|at| format!("delivered at {}", at.0)));
        format!("{} {:?}", words.join(" "), all.map(|status| status.pending))
    };
    read_notify::subscriptions(view, project).unwrap().into_iter().map(words).collect()
}

/// The first listed project, and the keys that a backup needs.
pub fn projects_and_keys(world: &World) -> Vec<String> {
    let projects = read::list_projects(world.engine.kv(), "", 1).unwrap().into_iter();
    let keys = read_security::keys_in_use(world.engine.kv()).unwrap().into_iter();
    projects.map(|it| it.id.to_string()).chain(keys.map(|key| format!("key{}", key.0[0]))).collect()
}
