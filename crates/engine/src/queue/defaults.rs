//! The settings that a new queue starts with, which depend on the protocol that creates it.
//!
//! Invariant: from cluster version 6, native defaults delete no message that was not consumed.

use bessemer_model::limits::{
    MESSAGE_EXPIRATION_MAX, SQS_EXPIRATION_DEFAULT, SQS_EXPIRATION_MAX, SQS_TIMEOUT_DEFAULT,
};
use bessemer_model::notify::is_outbox;
use bessemer_model::{ClusterVersion, Millis, ProjectId, QueueSettings, Rules};

use crate::state::State;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Defaults {
    /// Also those of beanstalkd, whose jobs do not expire either.
    Native,
    IronMq,
    Sqs,
}

impl Defaults {
    /// For a queue that the current request names.
    pub fn of_request(state: &State, project: &ProjectId, rules: Rules) -> Defaults {
        match rules {
            Rules::Sqs => Defaults::Sqs,
            // Nobody can redrive a notification, so the queues of notifications must not keep any.
            Rules::Native if state.is_ironmq || is_outbox(project) => Defaults::IronMq,
            Rules::Native => Defaults::of_engine(state),
        }
    }

    /// For a queue that the engine creates when it passes a message on.
    pub fn of_engine(state: &State) -> Defaults {
        if state.is_at_least(ClusterVersion::V6) { Defaults::Native } else { Defaults::IronMq }
    }

    pub fn settings(self) -> QueueSettings {
        let mut settings = QueueSettings::default();
        match self {
            Defaults::Native => settings.options.never_expire = true,
            Defaults::IronMq => {}
            Defaults::Sqs => {
                settings.message_timeout = SQS_TIMEOUT_DEFAULT;
                settings.message_expiration = SQS_EXPIRATION_DEFAULT;
            }
        }
        settings
    }

    /// The expiration that the protocol shows for a queue without one. A client that writes back
    /// what it has read does not ask for messages to expire.
    pub fn shown_as_never(self, state: &State) -> Option<Millis> {
        match self {
            _ if !state.is_at_least(ClusterVersion::V6) => None,
            Defaults::Native => None,
            Defaults::IronMq => Some(MESSAGE_EXPIRATION_MAX),
            Defaults::Sqs => Some(SQS_EXPIRATION_MAX),
        }
    }
}
