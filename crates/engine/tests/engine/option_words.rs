//! Transcript words for queue options, message options, per-entry posts and move tasks.
//!
//! ```text
//! put q [sqs] [create-only] [fifo|content|per-key|forever[=off]] [size=9] [post-delay=5s]
//!       [rotate] [receive-wait=5s] [tags=a:1,b] [replace-tags] [attrs=Policy:x,Old] [expect=Policy:x]
//! post q a!pri=5!ttr=3s!forever!now!id=d!group=g!sender=s!xray=t            now: overrides_delay
//! send q a b   send-sqs q a b            a result for each message
//! move d [to q] [rate 5]   move-step d v1   move-cancel d v1
//! annotations q   options q m1   moves d   running-moves
//! ```

use bessemer_engine::{read, read_queue_admin};
use bessemer_model::{
    Command, Labels, MessageOptions, Metadata, Millis, MoveId, MoveMode, MoveTask, Posted,
    Priority, QueueAnnotations, QueueCommand, QueueName, QueueOptions, QueuePatch, Rejection,
    RoutingCommand, Rules, TextChanges, TextMap,
};
use bessemer_seam::kv::Kv;

use crate::words::{cut, long, message_id, millis, number, post};
use crate::world::{World, rejection_words};

/// Applies one word of a `put`, if it is one of this file.
pub fn setting(patch: &mut QueuePatch, word: &str) -> bool {
    let (name, value) = word.split_once('=').unwrap_or((word, ""));
    let mut options = patch.options.clone().unwrap_or_default();
    let flag = Some(value != "off");
    match name {
        "sqs" => options.rules = Rules::Sqs,
        "create-only" => options.create_only = true,
        "fifo" => options.fifo = flag,
        "content" => options.content_deduplication = flag,
        "per-key" => options.deduplicate_per_key = flag,
        "forever" => options.never_expire = flag,
        "rotate" => options.rotate_returned = flag,
        "post-delay" => options.delay = Some(millis(value)),
        "receive-wait" => options.wait = Some(millis(value)),
        "size" => options.message_bytes_max = Some(number(value) as u32),
        "replace-tags" => options.replace_tags = true,
        "tags" => options.tags = changes(value),
        "attrs" => options.attributes = changes(value),
        "expect" => options.expected_attributes = changes(value),
        _ => return false,
    }
    patch.options = Some(options);
    true
}

/// `t*3` is the tags `t0`, `t1` and `t2`.
fn changes(list: &str) -> TextChanges {
    if let Some((name, count)) = list.split_once('*') {
        return (0..number(count))
            .map(|n| (format!("{name}{n}").into(), Some("".into())))
            .collect();
    }
    let change = |(name, value): (&str, Option<&str>)| {
        (long(name).into(), value.map(|value| long(value).into()))
    };
    list.split(',').map(|item| change(cut(item, ':'))).collect()
}

/// What follows the first `!` of a message.
pub fn message_options(words: &str) -> MessageOptions {
    let (mut options, mut labels) = (MessageOptions::default(), Labels::default());
    for word in words.split('!') {
        match cut(word, '=') {
            ("pri", Some(value)) => options.priority = Priority(number(value) as u32),
            ("ttr", Some(value)) => options.time_to_run = Some(millis(value)),
            ("forever", None) => options.never_expires = true,
            ("now", None) => options.overrides_delay = true,
            ("id", Some(value)) => labels.deduplication_id = Some(long(value).into()),
            ("group", Some(value)) => labels.group = Some(long(value).into()),
            ("sender", Some(value)) => labels.sender = Some(long(value).into()),
            ("xray", Some(value)) => labels.aws_trace_header = Some(long(value).into()),
            other => panic!("cannot read option {other:?}"),
        }
    }
    MessageOptions { labels: labels.boxed(), ..options }
}

pub fn command(world: &World, words: &[&str]) -> Option<Command> {
    let queue = QueueName::new(*words.get(1)?);
    Some(match words {
        [verb @ ("send" | "send-sqs"), _, messages @ ..] => Command::Queue(QueueCommand::Post {
            queue,
            messages: messages.iter().flat_map(|message| post(message)).collect(),
            rules: if *verb == "send" { Rules::Native } else { Rules::Sqs },
        }),
        ["move", _, rest @ ..] => {
            let after = |word| rest.iter().position(|each| *each == word).map(|at| rest[at + 1]);
            Command::Routing(RoutingCommand::StartMove {
                queue,
                target: after("to").map(QueueName::new),
                per_second: after("rate").map(|rate| number(rate) as u32),
                mode: match after("from") {
                    Some(origin) => MoveMode::Origin(QueueName::new(origin)),
                    None if rest.contains(&"all") => MoveMode::All,
                    None => MoveMode::Strict,
                },
            })
        }
        ["move-step", _, id] => {
            Command::Routing(RoutingCommand::StepMove { queue, id: MoveId(world.number_of(id)) })
        }
        ["move-cancel", _, id] => {
            Command::Routing(RoutingCommand::CancelMove { queue, id: MoveId(world.number_of(id)) })
        }
        _ => return None,
    })
}

pub fn look(world: &mut World, words: &[&str]) -> Option<String> {
    let (view, project) = (world.engine.kv().view(), world.project.clone());
    let queue = QueueName::new(words.get(1).copied().unwrap_or_default());
    let found: Result<Vec<String>, Rejection> = match words {
        ["annotations", _] => read_queue_admin::queue_annotations(&view, &project, &queue)
            .unwrap()
            .map(|annotations| vec![annotations_words(&annotations)]),
        ["options", _, message] => {
            read::get_message(&view, &project, &queue, message_id(world, message))
                .unwrap()
                .map(|message| vec![metadata_words(&message.metadata)])
        }
        ["moves", _] => read_queue_admin::move_tasks(&view, &project, &queue)
            .unwrap()
            .map(|tasks| tasks.iter().map(|task| world.name_of('v', task.id.0)).collect()),
        ["running-moves"] => Ok(read_queue_admin::running_moves(&view)
            .unwrap()
            .iter()
            .map(|(project, task)| format!("{project}: {}", move_task(world, task)))
            .collect()),
        _ => return None,
    };
    Some(match found {
        Ok(found) if found.is_empty() => "none".into(),
        Ok(found) => found.join(", "),
        Err(rejection) => format!("rejected {}", rejection_words(&rejection)),
    })
}

fn annotations_words(annotations: &QueueAnnotations) -> String {
    let time = |time: Option<Millis>| time.map_or("-".into(), |time| time.to_string());
    let map = |map: &TextMap| {
        map.iter().map(|(name, value)| format!("{name}:{value}")).collect::<Vec<_>>().join(",")
    };
    format!(
        "created {}, modified {}, tags [{}], attributes [{}]",
        time(annotations.created_at),
        time(annotations.modified_at),
        map(&annotations.tags),
        map(&annotations.attributes)
    )
}

fn metadata_words(metadata: &Metadata) -> String {
    let mut text = format!("pri={}", metadata.priority);
    text.extend(metadata.time_to_run.map(|time| format!(" ttr={time}")));
    let labels = metadata.labels.clone().unwrap_or_default();
    for (name, value) in [
        ("id", labels.deduplication_id),
        ("group", labels.group),
        ("sender", labels.sender),
        ("xray", labels.aws_trace_header),
    ] {
        text.extend(value.map(|value| format!(" {name}={value}")));
    }
    text
}

pub fn posted(world: &mut World, results: &[Posted]) -> String {
    let words = results.iter().map(|result| match *result {
        Posted::Stored(id) => world.message_name(id),
        Posted::Duplicate(id) => format!("duplicate of {}", world.message_name(id)),
        Posted::TooLarge { bytes_max } => format!("larger than {bytes_max}"),
        Posted::DelayRefused => "delay refused".into(),
    });
    words.collect::<Vec<_>>().join(", ")
}

pub fn move_task(world: &mut World, task: &MoveTask) -> String {
    let MoveTask { status, moved, total, next_step_at, .. } = task;
    let mut text = format!("{} {status:?} {moved}/{total}", world.name_of('v', task.id.0));
    for (count, reason) in [
        (task.left.other_origin, "of others"),
        (task.left.reserved, "reserved"),
        (task.left.origin_unknown, "without origin"),
        (task.left.target_missing, "without target"),
        (task.left.subscribers_missing, "without subscribers"),
    ] {
        text.extend((count > 0).then(|| format!(", {count} {reason}")));
    }
    text.extend(task.per_second.map(|_| format!(", next at {next_step_at}")));
    text
}

/// The options that differ from the default.
pub fn settings(options: &QueueOptions) -> String {
    let default = QueueOptions::default();
    let pause = options.pause.map(|pause| match pause.until {
        Millis::NEVER => "paused".to_owned(),
        until => format!("paused until {until}"),
    });
    let words = [
        (options.fifo, "fifo".to_owned()),
        (options.content_deduplication, "content".to_owned()),
        (options.deduplicate_per_key, "per-key".to_owned()),
        (options.rotate_returned, "rotate".to_owned()),
        (options.never_expire, "forever".to_owned()),
        (options.delay != default.delay, format!("delay {}", options.delay)),
        (options.wait != default.wait, format!("wait {}", options.wait)),
        (
            options.message_bytes_max != default.message_bytes_max,
            format!("size {}", options.message_bytes_max),
        ),
        (pause.is_some(), pause.unwrap_or_default()),
    ];
    words.iter().filter(|(is_set, _)| *is_set).map(|(_, word)| format!(", {word}")).collect()
}
