//! Transcript words for receives, reserves of one message, changes, kicks and pauses.
//!
//! ```text
//! receive q 10 [for 30s] [attempt a]     reserve-any q r     reserve-id q m1
//! change q delete:m1:r1 hide:m1:r1:30s remove:m1[:r1] renew:m1:r1 abandon:m1:r1 kick:m1
//!          release:m1:r1[:priority|-[:delay]] bury:m1:r1[:priority]
//! kick q 5 [buried|delayed]     pause-queue q 5s|forever|0 [must-exist]
//! unblock q m1 release|dead_letter|delete
//! job q m1   next q ready|delayed|buried   buried q 2 [from]   states q   best q r   locate m1 2
//! ```

use bessemer_engine::read;
use bessemer_engine::read_messages::{self, Located, MessageStatus, Peek, Stage};
use bessemer_model::{
    Action, Command, KickFrom, MessageId, Millis, Priority, QueueCommand, QueueName, Unblock,
};
use bessemer_seam::kv::Kv;

use crate::words::{after_word, long, many, message_id, millis, number, reservation_id};
use crate::world::{World, rejection_words};

fn names(words: &[&str]) -> Vec<QueueName> {
    words.iter().flat_map(|word| many(word, |name| QueueName::new(name))).collect()
}

pub fn command(world: &World, words: &[&str]) -> Option<Command> {
    let queue = QueueName::new(long(words.get(1).copied().unwrap_or_default()));
    Some(Command::Queue(match words {
        ["receive", _, count, rest @ ..] => {
            let attempt = rest.iter().position(|word| *word == "attempt");
            QueueCommand::Receive {
                queue,
                count: number(count) as u32,
                timeout: after_word(rest, "for"),
                attempt: attempt.map(|at| long(rest[at + 1]).into()),
            }
        }
        ["reserve-any", queues @ ..] => QueueCommand::ReserveAny { queues: names(queues) },
        ["reserve-id", _, message] => {
            QueueCommand::ReserveById { queue, message: message_id(world, message) }
        }
        ["change", _, changes @ ..] => {
            let changes = changes.iter().flat_map(|word| many(word, |word| change(world, word)));
            QueueCommand::Change { queue, changes: changes.collect() }
        }
        ["kick", _, count, from @ ..] => QueueCommand::Kick {
            queue,
            count: number(count) as u32,
            from: match from {
                [] => None,
                ["buried"] => Some(KickFrom::Buried),
                _ => Some(KickFrom::Delayed),
            },
        },
        ["unblock", _, message, how] => QueueCommand::Unblock {
            queue,
            message: message_id(world, message),
            how: Unblock::ALL.into_iter().find(|one| one.name() == *how)?,
        },
        ["pause-queue", _, length, rest @ ..] => QueueCommand::Pause {
            queue,
            length: if *length == "forever" { Millis::NEVER } else { millis(length) },
            must_exist: rest.contains(&"must-exist"),
        },
        _ => return None,
    }))
}

fn change(world: &World, word: &str) -> (MessageId, Action) {
    let parts: Vec<&str> = word.split(':').collect();
    let held = parts.get(2).map(|word| reservation_id(world, word));
    let reservation = || held.expect("the action needs a reservation");
    let priority =
        || parts.get(3).filter(|word| **word != "-").map(|word| Priority(number(word) as u32));
    let action = match parts[0] {
        "delete" => Action::Delete { reservation: reservation() },
        "hide" => Action::SetVisibility { reservation: reservation(), timeout: millis(parts[3]) },
        "remove" => Action::Remove { reservation: held },
        "renew" => Action::Renew { reservation: reservation() },
        "abandon" => Action::Abandon { reservation: reservation() },
        "release" => Action::Release {
            reservation: reservation(),
            priority: priority(),
            delay: parts.get(4).map_or(Millis::ZERO, |delay| millis(delay)),
        },
        "bury" => Action::Bury { reservation: reservation(), priority: priority() },
        "kick" => Action::Kick,
        other => panic!("cannot read action {other}"),
    };
    (message_id(world, parts[1]), action)
}

pub fn look(world: &mut World, words: &[&str]) -> Option<String> {
    let (view, project) = (world.engine.kv().view(), world.project.clone());
    let queue = QueueName::new(words.get(1).copied().unwrap_or_default());
    Some(match words {
        ["job", _, message] => {
            let found = read_messages::status(&view, &project, &queue, message_id(world, message));
            let now = world.engine.applied().log_time;
            found.unwrap().map_or("missing".into(), |status| status_words(&status, now))
        }
        ["next", _, which] => {
            let which = match *which {
                "ready" => Peek::Ready,
                "delayed" => Peek::Delayed,
                _ => Peek::Buried,
            };
            match read_messages::peek_next(&view, &project, &queue, which).unwrap() {
                Ok(found) => found.map_or("nothing".into(), |found| world.message_name(found.id)),
                Err(rejection) => format!("rejected {}", rejection_words(&rejection)),
            }
        }
        ["buried", _, count, from @ ..] => {
            let (count, from) = (number(count) as u32, from.first().map_or(0, |from| number(from)));
            let page =
                read_messages::buried(&view, &project, &queue, from, count).unwrap().unwrap();
            let names: Vec<String> =
                page.messages.iter().map(|message| world.message_name(message.id)).collect();
            let more = page.next.map(|next| format!(", next {next}")).unwrap_or_default();
            format!("[{}]{more}", names.join(" "))
        }
        ["states", _] => {
            let info = read::queue_info(&view, &project, &queue).unwrap().unwrap();
            let reservable = read::count_ready(&view, &project, &queue, 1000).unwrap().unwrap();
            let counts = counts([
                ("ready", info.ready()),
                ("urgent", info.urgent),
                ("reservable", reservable as u64),
                ("reserved", info.reserved),
                ("delayed", info.delayed),
                ("buried", info.buried),
                ("pauses", info.pauses),
            ]);
            if counts.is_empty() { "empty".into() } else { counts.join(", ") }
        }
        ["best", queues @ ..] => {
            let best = read_messages::best_ready(&view, &project, &names(queues)).unwrap();
            best.map_or("nothing", |at| queues[at]).into()
        }
        ["locate", message, page] => {
            let (id, page) = (message_id(world, message), number(page) as u32);
            let (mut previous, mut pages) = (String::new(), 1);
            loop {
                match read_messages::locate(&view, &project, id, &previous, page).unwrap() {
                    Located::Found(queue, _) => break format!("{queue} on page {pages}"),
                    Located::Missing => break format!("missing on page {pages}"),
                    Located::After(name) => (previous, pages) = (name.to_string(), pages + 1),
                }
            }
        }
        _ => return None,
    })
}

/// Those that are not 0.
fn counts<const N: usize>(named: [(&str, u64); N]) -> Vec<String> {
    let counted = named.into_iter().filter(|(_, count)| *count > 0);
    counted.map(|(name, count)| format!("{name} {count}")).collect()
}

fn status_words(status: &MessageStatus, now: Millis) -> String {
    let stage = match status.stage {
        Stage::Ready => "ready",
        Stage::Blocked => "blocked",
        Stage::Delayed { .. } => "delayed",
        Stage::Reserved { .. } => "reserved",
        Stage::Buried => "buried",
        Stage::Failed => "failed",
    };
    let mut words = vec![stage.to_owned(), format!("pri {}", status.priority)];
    words.extend(counts([
        ("left", status.time_left(now).0 / 1000),
        ("delay", status.delay.0 / 1000),
        ("reserves", status.reserved_count.into()),
        ("timeouts", status.counts.timeouts.into()),
        ("releases", status.counts.releases.into()),
        ("buries", status.counts.buries.into()),
        ("kicks", status.counts.kicks.into()),
    ]));
    words.extend(status.expires_at.is_none().then(|| "no expiry".to_owned()));
    words.join(", ")
}
