//! A queue's history and consumers, and the times of tokens: transcript words and bounds.
//!
//! ```text
//! seen t q/ann q/bob-5s     token t, and consumers of q; bob 5 s ago
//! consumers q   token-times   queue-chart q hour|day
//! ```

use bessemer_engine::{read, read_activity, read_security};
use bessemer_model::activity::{CONSUMERS_MAX, Consumer, Seen, Sighting};
use bessemer_model::stats::StatsRange;
use bessemer_model::{Millis, ProjectId, QueueName, SecurityCommand, TokenId};
use bessemer_seam::kv::Kv;

use crate::leftovers::say_all;
use crate::words::millis;
use crate::world::World;

pub fn command(words: &[&str]) -> SecurityCommand {
    let sightings = words.iter().map(|word| {
        let (what, ago) = word.split_once('-').unwrap_or((word, "0"));
        let what = match what.split_once('/') {
            None => Seen::Token(TokenId::new(what)),
            Some((queue, name)) => {
                let [actor, name, protocol, address] = ["task", name, "sqs", "::1"].map(Box::from);
                let consumer = Consumer { actor, name, protocol, address };
                Seen::Consumer(QueueName::new(queue), Box::new(consumer))
            }
        };
        Sighting { what, ago: millis(ago) }
    });
    SecurityCommand::RecordActivity { sightings: sightings.collect() }
}

fn time(label: &str, at: Option<Millis>) -> String {
    at.map(|at| format!(" {label} {}s", at.0 / 1000)).unwrap_or_default()
}

pub fn look(world: &World, words: &[&str]) -> Option<String> {
    let (project, now) = (&world.project, world.engine.applied().log_time);
    let view = || world.engine.kv().view();
    let mut parts = Vec::new();
    match words {
        ["consumers", queue] => {
            let found = read_activity::consumers(&view(), project, &QueueName::new(*queue));
            let Some(found) = found.unwrap() else { return Some("unknown".into()) };
            parts.push(format!("{} active{}", found.active(now), time("since", Some(found.since))));
            for seen in found.recent {
                parts.push(format!("{}{}", seen.consumer.name, time("at", Some(seen.at))));
            }
        }
        ["token-times"] => {
            let tokens = read::list_tokens(&view(), project, "", 100).unwrap().unwrap();
            let operators = read_security::operators(&view()).unwrap();
            for (project, records) in [(project, tokens), (&ProjectId::new(""), operators)] {
                for one in read_activity::with_times(&view(), project, records).unwrap() {
                    let created = time("created", one.created_at);
                    let used = time("used", one.used_at) + &time("unused since", one.unused_since);
                    parts.push(format!("{}{created}{used}", one.record.id));
                }
            }
        }
        ["queue-chart", queue, range] => {
            let range = if *range == "day" { StatsRange::Day } else { StatsRange::Hour };
            let queue = QueueName::new(*queue);
            let found = read_activity::queue_history(&view(), project, &queue, range, now);
            let Some(found) = found.unwrap() else { return Some("unknown".into()) };
            for point in found.points {
                let (at, counts, size) = (point.at.0 / 1000, point.activity, point.messages);
                parts.push(format!("{at}s: +{} -{} ={size}", counts.posted, counts.acked));
            }
        }
        _ => return None,
    }
    Some(parts.join(", "))
}

#[test]
fn a_queue_keeps_its_newest_consumers() {
    let mut world = World::new();
    world.say("put q");
    for number in 1..=CONSUMERS_MAX + 8 {
        world.say(&format!("at {number}s seen q/c{number}"));
    }
    let found = world.say("consumers q");
    assert!(found.starts_with("32 active since 0s, c40 at 40s") && found.ends_with("c9 at 9s"));
}

#[test]
fn full_rings_are_swept_after_their_queues_are_deleted() {
    let mut world = World::new();
    let times = (1..=250).map(|step| step * 15).chain((5..105).map(|step| step * 900));
    for seconds in times {
        world.say(&format!("at {seconds}s tx post a x ; post b x ; post c x ; post d x"));
    }
    assert!(world.rows().contains("~ 1344"), "{}", world.rows());
    let before = world.engine.rows_touched();
    say_all(&mut world, "clear a | delete a | delete b | delete c");
    assert!(world.engine.rows_touched() - before < 50);
    while world.engine.garbage_left() {
        world.say("sweep");
    }
    assert!(world.rows().contains("~ 336"), "{}", world.rows());
}
