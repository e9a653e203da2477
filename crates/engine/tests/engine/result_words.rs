//! The result in a transcript's report: `result=BODY`, `location=URL` and `failed=m1,m2`.
//! Its retry hint: `retry=never` or `retry=SECONDS`; that of a message: `failed=m1:never`.
//! `raised` makes the result a handler's exception. `next=CODE:TASK` is a successor,
//! whose reference is its code's name. `cause=throttled` is the cause of a failure, and
//! `throttled=m1,m2` lists the failed messages that have it. `items=BODY,!,!never,!throttled` are the
//! ends of a batch's tasks, where `!` is a failure.

use bessemer_model::work::{Cause, End, Ran, RetryHint, TaskResult, Took};
use bessemer_seam::retry_hint;

use crate::words::{long, message_id};
use crate::world::World;

const PARTS: [&str; 5] = ["result=", "location=", "failed=", "next=", "items="];

pub fn is_part(word: &str) -> bool {
    PARTS.iter().any(|part| word.starts_with(part))
        || word.starts_with("retry=")
        || word.starts_with("cause=")
        || word.starts_with("throttled=")
        || word == "raised"
}

pub fn result(world: &World, words: &[&str]) -> Option<Box<TaskResult>> {
    let [body, location, failed, next, items] =
        PARTS.map(|part| words.iter().find_map(|word| word.strip_prefix(part)));
    body.or(location).or(failed).or(next).or(items)?;
    let successor = next.and_then(|word| word.split_once(':')).map(|(code, word)| {
        let mut task = Box::new(crate::work_words::task(code, word));
        task.options.reference = code.into();
        task
    });
    let failed = failed.into_iter().flat_map(|list| list.split(','));
    let failed = failed.map(|item| {
        let (name, hint) = item.split_once(':').unwrap_or((item, ""));
        (message_id(world, name), retry_hint::parse(hint))
    });
    let content_type = if words.contains(&"raised") { TaskResult::ERROR_CONTENT_TYPE } else { "" };
    Some(Box::new(TaskResult {
        content_type: content_type.into(),
        body: body.map(long).unwrap_or_default().into(),
        headers: Vec::from_iter(location.map(|url| ("location".into(), long(url).into()))),
        failed_messages: failed.clone().map(|(id, _)| id).collect(),
        retry_hints: failed.filter_map(|(id, hint)| Some((id, hint?))).collect(),
        throttled_messages: words
            .iter()
            .filter_map(|word| word.strip_prefix("throttled="))
            .flat_map(|list| list.split(','))
            .map(|name| message_id(world, name))
            .collect(),
        successor,
        items: items.into_iter().flat_map(|list| list.split(',')).map(item).collect(),
        ..TaskResult::default()
    }))
}

fn item(word: &str) -> Ran {
    let failure = word.strip_prefix('!');
    let cause = failure.map(|name| Cause::of_handler(name).unwrap_or(Cause::Raised));
    let result = TaskResult { body: long(word).into(), ..TaskResult::default() };
    Ran {
        end: if failure.is_some() { End::Error } else { End::Complete },
        message: "".into(),
        took: Took::default(),
        result: failure.is_none().then(|| Box::new(result)),
        retry: failure.and_then(retry_hint::parse),
        cause,
    }
}

pub fn cause(words: &[&str]) -> Option<Cause> {
    let name = words.iter().find_map(|word| word.strip_prefix("cause="))?;
    let is_named = |cause: &Cause| format!("{cause:?}").eq_ignore_ascii_case(name);
    Some(Cause::ALL.into_iter().find(is_named).expect("a cause"))
}

pub fn retry_hint(words: &[&str]) -> Option<RetryHint> {
    words.iter().find_map(|word| retry_hint::parse(word.strip_prefix("retry=")?))
}
