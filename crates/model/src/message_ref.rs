//! A message id as a user gives it: in the form of the native API and `/3`, of SQS, or of beanstalkd.
//!
//! Invariant: no text has two meanings. A job id has at most 16 digits, and a message id has 19.

use std::fmt;
use std::str::FromStr;

use crate::ids::{GroupId, MESSAGE_ID_MIN, MESSAGE_SEQ_BITS, MessageId};
use crate::message::shortened;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum MessageRef {
    Id(MessageId),
    /// A beanstalkd job id: the `MessageId::sequence`, below 2^50.
    Job(u64),
}

impl MessageRef {
    /// `group` is that of the message's project.
    pub fn resolve(self, group: impl FnOnce() -> GroupId) -> MessageId {
        match self {
            MessageRef::Id(id) => id,
            MessageRef::Job(sequence) => MessageId::new(group(), sequence),
        }
    }

    fn parse(text: &str) -> Option<MessageRef> {
        let id = match text.parse::<MessageId>() {
            // Job ids have no leading zeros: the end of a cut-off id must not name a message.
            Ok(MessageId(number)) if number < 1 << MESSAGE_SEQ_BITS => {
                return (text == "0" || !text.starts_with('0')).then_some(MessageRef::Job(number));
            }
            Ok(id) => id,
            Err(()) => {
                let groups = text.split_once("-0000-4000-8000-");
                let (first, last) = groups.filter(|(a, b)| a.len() == 8 && b.len() == 12)?;
                format!("{first}{last}").parse().ok()?
            }
        };
        (id.0 >= MESSAGE_ID_MIN).then_some(MessageRef::Id(id))
    }
}

/// The error is a sentence for the user.
impl FromStr for MessageRef {
    type Err = String;

    fn from_str(text: &str) -> Result<MessageRef, String> {
        MessageRef::parse(text).ok_or_else(|| {
            format!(
                "{:?} is not a message id. Use the 19-digit id, the SQS message id or the \
                 beanstalkd job id",
                shortened(text)
            )
        })
    }
}

impl fmt::Display for MessageRef {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            MessageRef::Id(id) => id.fmt(f),
            MessageRef::Job(sequence) => sequence.fmt(f),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_form_names_the_same_message() {
        for text in ["1001125899906842666", "01001125-0000-4000-8000-899906842666", "42"] {
            let given: MessageRef = text.parse().unwrap();
            assert_eq!(given.resolve(|| GroupId(1)), MessageId::new(GroupId(1), 42));
            assert_eq!(given.to_string().parse(), Ok(given));
        }
    }

    #[test]
    fn a_damaged_id_names_nothing() {
        for text in [
            "",
            "+42",
            "000000000000000042",
            "100000000000000004",
            "00000000-0000-4000-8000-000000000042",
            "1000000-0000-4000-8000-000000000042",
            "5fea7756-0ea4-451a-a703-a558b933e274",
        ] {
            assert!(text.parse::<MessageRef>().is_err(), "{text}");
        }
    }
}
