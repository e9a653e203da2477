//! The cause of a task's failure: its code package, its state, and its message without the numbers
//! and ids that differ from task to task. Of a stack trace, only the exception's line counts.
//!
//! A cause is computed when it is read and never stored, so a release may refine it.

use std::fmt;

use bessemer_engine::read_work::TaskView;
use bessemer_model::work::{End, HANDLER_ERROR, TaskState, failure};

/// The number that follows one of these at the start of a message is part of the cause.
const STATUSES: [&str; 2] = ["exit code ", "killed by signal "];
/// Stands for a number or an id.
const ANY: char = '#';

/// Displayed as 16 hex digits.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Cause(u64);

impl Cause {
    /// `None` unless the task ended with an error or timed out.
    pub fn of(task: &TaskView) -> Option<Cause> {
        let TaskState::Ended(end @ (End::Error | End::TimedOut)) = task.state else { return None };
        let code = task.code_name.as_str();
        let mut hasher = blake3::Hasher::new();
        hasher.update(&(code.len() as u64).to_be_bytes()).update(code.as_bytes());
        hasher.update(&[u8::from(end == End::Error)]).update(essence(&task.message).as_bytes());
        let hash = hasher.finalize();
        Some(Cause(u64::from_be_bytes(*hash.as_bytes().first_chunk().expect("it has 32 bytes"))))
    }

    pub fn parse(text: &str) -> Option<Cause> {
        let is_id = text.len() == 16 && text.bytes().all(|byte| byte.is_ascii_hexdigit());
        u64::from_str_radix(text, 16).ok().filter(|_| is_id).map(Cause)
    }
}

impl fmt::Display for Cause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

fn is_digit(char: char) -> bool {
    char.is_ascii_digit()
}

fn essence(message: &str) -> String {
    let Some((reason, line)) = failure::exception(message) else { return normalized(message) };
    format!("{}: {}", normalized(reason), normalized(&format!("{HANDLER_ERROR}{line}")))
}

/// A handler's error gives `Type: message`, with the digits of its type, as in `Http404`.
fn normalized(message: &str) -> String {
    let status = STATUSES.into_iter().find_map(|start| message.strip_prefix(start));
    let (message, mut rest) = match message.strip_prefix(HANDLER_ERROR) {
        Some(error) => (error, error.trim_start_matches(|char| char != ':' && char != ' ')),
        None => (message, status.map_or(message, |rest| rest.trim_start_matches(is_digit))),
    };
    let mut text = message[..message.len() - rest.len()].to_owned();
    let in_word = |char: char| char.is_ascii_alphanumeric() || char == '-';
    while let Some(start) = rest.find(in_word) {
        text.push_str(&rest[..start]);
        rest = &rest[start..];
        let (word, after) = rest.split_at(rest.find(|char| !in_word(char)).unwrap_or(rest.len()));
        push_word(&mut text, word);
        rest = after;
    }
    text + rest
}

/// `word` has letters, digits and hyphens.
fn push_word(text: &mut String, word: &str) {
    if !word.contains(is_digit) {
        text.push_str(word);
    } else if is_id(word) {
        push_any(text);
    } else if let Some((first, rest)) = word.split_once('-') {
        push_word(text, first);
        text.push('-');
        push_word(text, rest);
    } else {
        for char in word.chars() {
            if is_digit(char) { push_any(text) } else { text.push(char) }
        }
    }
}

/// A number, a date, hex digits, a UUID, or a mix of letters and several numbers.
fn is_id(word: &str) -> bool {
    let numbers = word.split(|char| !is_digit(char)).filter(|run| !run.is_empty());
    word.bytes().all(|byte| byte.is_ascii_hexdigit() || byte == b'-')
        || (!word.contains('-') && numbers.count() > 1)
}

/// `1.5`, `1,000` and `10.0.0.1:80` each become one placeholder.
fn push_any(text: &mut String) {
    if text.strip_suffix(['.', ',', ':']).is_some_and(|before| before.ends_with(ANY)) {
        text.pop();
    } else if !text.ends_with(ANY) {
        text.push(ANY);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_and_ids_are_replaced_and_statuses_are_kept() {
        for (message, expected) in [
            ("", ""),
            ("exit code 3", "exit code 3"),
            ("killed by signal 11", "killed by signal 11"),
            ("exit code 1: order 17 has exit code 4", "exit code 1: order # has exit code #"),
            ("exceeded its timeout of 1.5 s", "exceeded its timeout of # s"),
            ("job-550e8400-e29b-abcd-a716-446655440000 lost", "job-# lost"),
            ("cus_9sKx2LmQ at 0x7ffe after 250ms", "cus_# at # after #ms"),
            ("handler error: Http404: no order 17", "Http404: no order #"),
            ("handler error: Http500", "Http500"),
            ("dial 10.0.0.1:5432: refused", "dial #: refused"),
            ("S3Error: a faded café, 日本 7.", "S#Error: a faded café, 日本 #."),
        ] {
            assert_eq!(normalized(message), expected);
        }
    }

    #[test]
    fn output_and_frames_are_no_part_of_an_exception() {
        let message = "exit code 1: hello Ada\n  File \"a.py\", line 3\nHttp404: no order 17";
        assert_eq!(essence(message), "exit code 1: Http404: no order #");
    }

    #[test]
    fn an_id_reads_back_and_nothing_else_is_one() {
        assert_eq!(Cause::parse(&Cause(0xab).to_string()), Some(Cause(0xab)));
        for wrong in ["", "ab", "+00000000000000a", "000000000000000g"] {
            assert_eq!(Cause::parse(wrong), None, "{wrong}");
        }
    }
}
