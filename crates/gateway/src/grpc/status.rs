//! The one place where bad news becomes a gRPC status, or a problem inside a stream.
//!
//! Invariant: `UNAVAILABLE` means certainly not done. What is unknown says so in its details, as
//! `outcome`.

use std::collections::HashMap;
use std::time::Duration;

use bessemer_model::{NotDone, Rejection};
use bessemer_seam::consensus::MembershipError;
use bessemer_service::ServiceError;
use bessemer_wire_core::v1::Problem;
use tonic::{Code, Status};
use tonic_types::{ErrorDetails, StatusExt};

use crate::respond::Refusal;

/// Who speaks in `ErrorInfo`.
const DOMAIN: &str = "bessemer";
/// When to come back, as `Retry-After` says it in HTTP.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// What is certain after bad news.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Outcome {
    /// Not done, and the same would be refused again.
    Refused,
    /// Not done, and the same may well succeed later.
    NotDone,
    /// It may have been done, or may yet be.
    Unknown,
}

/// The status that tells of `refusal`: code, sentence, and as details `ErrorInfo` (reason, what it is
/// about, `outcome`), `Help`, and `RetryInfo` where trying again makes sense.
pub(super) fn status(refusal: &Refusal) -> Status {
    let outcome = outcome_of(refusal);
    let mut about = about(refusal);
    let word = match outcome {
        Outcome::Refused => "refused",
        Outcome::NotDone => "not_done",
        Outcome::Unknown => "unknown",
    };
    about.insert("outcome".to_owned(), word.to_owned());
    let mut details = ErrorDetails::new();
    details.set_error_info(refusal.code(), DOMAIN, about);
    details.add_help_link("Error reference", page(refusal.code()));
    if outcome == Outcome::NotDone {
        details.set_retry_info(Some(RETRY_DELAY));
    }
    Status::with_error_details(code_of(refusal), refusal.to_string(), details)
}

/// The page of the documentation about `code`.
fn page(code: &str) -> String {
    format!("docs/errors/{code}.md")
}

/// The same, inside a stream.
pub(super) fn problem(refusal: &Refusal) -> Problem {
    let outcome = outcome_of(refusal);
    Problem {
        code: refusal.code().to_owned(),
        detail: refusal.to_string(),
        unknown: outcome == Outcome::Unknown,
        retryable: outcome == Outcome::NotDone,
    }
}

/// What the library says of a request that it could not read, in our words.
pub(super) fn explained(found: Status) -> Status {
    if !found.details().is_empty() {
        return found;
    }
    match found.code() {
        // It names the limit.
        Code::OutOfRange | Code::ResourceExhausted => {
            let told = status(&Refusal::TooLarge { bytes_max: 0 });
            Status::with_details(told.code(), found.message(), told.details().to_vec().into())
        }
        Code::Unimplemented => status(&Refusal::NoRoute),
        Code::Internal | Code::Unknown => {
            status(&Refusal::Bad(format!("Cannot decode the request: {}", found.message())))
        }
        _ => found,
    }
}

/// The status of HTTP that metrics count a call with this code as.
pub(super) fn class_of_code(code: Code) -> u16 {
    match code {
        Code::Ok => 200,
        Code::Unavailable => 503,
        Code::Unknown | Code::Internal | Code::DataLoss | Code::DeadlineExceeded => 500,
        _ => 400,
    }
}

/// The same for a frame that fails with `error`.
pub(super) fn class_of_error(error: &ServiceError) -> u16 {
    class_of_code(code_of_service(error))
}

fn code_of(refusal: &Refusal) -> Code {
    match refusal {
        Refusal::Service(error) => code_of_service(error),
        Refusal::Bad(_) | Refusal::Missing(_) => Code::InvalidArgument,
        Refusal::NoResult => Code::NotFound,
        Refusal::TaskFailed(_) => Code::Aborted,
        Refusal::ProviderUnavailable => Code::Unavailable,
        Refusal::Signature(_) => Code::Unauthenticated,
        Refusal::RouteRateLimited { .. } => Code::ResourceExhausted,
        Refusal::NoLog | Refusal::NoPackage | Refusal::NoRevision(_) => Code::NotFound,
        Refusal::NotMessageId(_) | Refusal::UnknownFunction(_) => Code::NotFound,
        Refusal::Unsupported(_) | Refusal::NoRoute | Refusal::WrongVerb => Code::Unimplemented,
        Refusal::TooLarge { .. }
        | Refusal::OverRequestLimit { .. }
        | Refusal::SecretTooLarge
        | Refusal::WebhookTooLarge { .. }
        | Refusal::PackageTooLarge { .. } => Code::ResourceExhausted,
        Refusal::TooSlow | Refusal::DeadlineOver { .. } => Code::DeadlineExceeded,
    }
}

fn code_of_service(error: &ServiceError) -> Code {
    match error {
        ServiceError::Unauthorized => Code::Unauthenticated,
        ServiceError::Forbidden(_) => Code::PermissionDenied,
        ServiceError::RunnerTaken { .. } => Code::AlreadyExists,
        ServiceError::Rejected(rejection) => code_of_rejection(rejection),
        ServiceError::NotDone(NotDone::TooLarge | NotDone::RateLimited) => Code::ResourceExhausted,
        ServiceError::NotDone(_) | ServiceError::NodeRejected => Code::Unavailable,
        ServiceError::Unknown => Code::Unknown,
        ServiceError::Damaged(_) => Code::DataLoss,
        ServiceError::TooManyBackups { .. } => Code::Unavailable,
        ServiceError::TooManyWaiters { .. } => Code::ResourceExhausted,
        ServiceError::WaitOutOfRange { .. } => Code::InvalidArgument,
        ServiceError::NoAdminToken
        | ServiceError::KeyMissing(_)
        | ServiceError::UpgradeBlocked(_)
        | ServiceError::ClockUnconfirmed { .. } => Code::FailedPrecondition,
        ServiceError::Membership(error) => match error {
            MembershipError::UnknownNode { .. } => Code::NotFound,
            MembershipError::Unknown => Code::Unknown,
            MembershipError::NotLeader { leader: None } => Code::Unavailable,
            MembershipError::NotLeader { leader: Some(_) }
            | MembershipError::NodeTooOld { .. }
            | MembershipError::AddressUnconfirmed { .. }
            | MembershipError::WrongNode { .. }
            | MembershipError::LastVoter => Code::FailedPrecondition,
            MembershipError::NodeExists { .. } | MembershipError::AddressDiffers { .. } => {
                Code::AlreadyExists
            }
            MembershipError::InProgress => Code::Aborted,
        },
    }
}

fn code_of_rejection(rejection: &Rejection) -> Code {
    match rejection {
        Rejection::ProjectMissing { .. }
        | Rejection::TokenMissing { .. }
        | Rejection::QueueMissing { .. }
        | Rejection::MessageMissing { .. }
        | Rejection::CodeMissing { .. }
        | Rejection::TaskMissing { .. }
        | Rejection::TaskGroupMissing { .. }
        | Rejection::LimitMissing { .. }
        | Rejection::VersionMissing { .. }
        | Rejection::ScheduleMissing { .. }
        | Rejection::ApplicationMissing { .. }
        | Rejection::PoolMissing { .. }
        | Rejection::RunnerMissing { .. }
        | Rejection::SecretMissing { .. }
        | Rejection::NotificationMissing { .. }
        | Rejection::RouteUnknown { .. }
        | Rejection::EgressAddressMissing { .. }
        | Rejection::EgressSetMissing { .. }
        | Rejection::MoveMissing { .. }
        | Rejection::PackageMissing { .. } => Code::NotFound,
        Rejection::ProjectExists { .. } | Rejection::TokenExists { .. } => Code::AlreadyExists,
        Rejection::ReservationRequired { .. }
        | Rejection::ReservationStale { .. }
        | Rejection::TaskEnded { .. }
        | Rejection::TaskSuspending { .. }
        | Rejection::WaitTimedOut { .. }
        | Rejection::RunBusy { .. }
        | Rejection::TaskGroupExists { .. }
        | Rejection::TaskGroupClosed { .. }
        | Rejection::TaskGroupBusy { .. }
        | Rejection::ScheduleBusy { .. }
        | Rejection::RunnerConnected { .. }
        | Rejection::ScheduleNameTaken { .. }
        | Rejection::ApplicationLocked { .. }
        | Rejection::ApplicationLockLost { .. }
        | Rejection::ResourceOwned { .. }
        | Rejection::QueueNotEmpty { .. }
        | Rejection::PoolTooSmall { .. }
        | Rejection::PoolRestricted { .. }
        | Rejection::GroupInitialized
        | Rejection::EncryptionKeyChanged { .. }
        | Rejection::QueueTypeFixed { .. }
        | Rejection::EgressAddressTaken { .. }
        | Rejection::QueueDiffers { .. }
        | Rejection::MessageUnavailable { .. }
        | Rejection::MoveRunning { .. }
        | Rejection::ClusterUpgraded
        | Rejection::UpgradeRequired { .. } => Code::FailedPrecondition,
        Rejection::TimetableInvalid { .. }
        | Rejection::LengthOutOfRange { .. }
        | Rejection::CountOutOfRange { .. }
        | Rejection::TimeOutOfRange { .. }
        | Rejection::DeadLetterUnnamed { .. }
        | Rejection::DeadLetterLoop { .. }
        | Rejection::SecretInvalid { .. }
        | Rejection::RetryKeyMismatch
        | Rejection::AttributeInvalid { .. }
        | Rejection::SettingInvalid { .. }
        | Rejection::StepInvalid { .. }
        | Rejection::StreamInvalid { .. }
        | Rejection::MultiplyingLoop { .. }
        | Rejection::TransactionTooExpensive { .. }
        | Rejection::DeliveryLoop { .. }
        | Rejection::OrderingKeyRequired { .. }
        | Rejection::DeduplicationIdRequired { .. }
        | Rejection::TransactionMember => Code::InvalidArgument,
        Rejection::AttemptEnded { .. } => Code::Unauthenticated,
        Rejection::OverQuota { .. } => Code::ResourceExhausted,
    }
}

fn outcome_of(refusal: &Refusal) -> Outcome {
    match refusal {
        Refusal::Service(error) => match error {
            ServiceError::Unknown | ServiceError::Membership(MembershipError::Unknown) => {
                Outcome::Unknown
            }
            ServiceError::NotDone(NotDone::TooLarge) => Outcome::Refused,
            // Another node may well read its state.
            ServiceError::NotDone(_)
            | ServiceError::NodeRejected
            | ServiceError::Damaged(_)
            | ServiceError::TooManyWaiters { .. }
            | ServiceError::TooManyBackups { .. }
            | ServiceError::Membership(
                MembershipError::NotLeader { leader: None } | MembershipError::InProgress,
            ) => Outcome::NotDone,
            ServiceError::Unauthorized
            | ServiceError::Forbidden(_)
            | ServiceError::RunnerTaken { .. }
            | ServiceError::Rejected(_)
            | ServiceError::WaitOutOfRange { .. }
            | ServiceError::NoAdminToken
            | ServiceError::KeyMissing(_)
            | ServiceError::UpgradeBlocked(_)
            | ServiceError::ClockUnconfirmed { .. }
            | ServiceError::Membership(
                MembershipError::NotLeader { leader: Some(_) }
                | MembershipError::UnknownNode { .. }
                | MembershipError::NodeExists { .. }
                | MembershipError::NodeTooOld { .. }
                | MembershipError::AddressDiffers { .. }
                | MembershipError::AddressUnconfirmed { .. }
                | MembershipError::WrongNode { .. }
                | MembershipError::LastVoter,
            ) => Outcome::Refused,
        },
        Refusal::DeadlineOver { unknown: true } => Outcome::Unknown,
        Refusal::DeadlineOver { unknown: false }
        | Refusal::TooSlow
        | Refusal::ProviderUnavailable
        | Refusal::RouteRateLimited { .. } => Outcome::NotDone,
        Refusal::Bad(_)
        | Refusal::Missing(_)
        | Refusal::NotMessageId(_)
        | Refusal::UnknownFunction(_)
        | Refusal::NoLog
        | Refusal::NoResult
        | Refusal::TaskFailed(_)
        | Refusal::Signature(_)
        | Refusal::NoPackage
        | Refusal::NoRevision(_)
        | Refusal::PackageTooLarge { .. }
        | Refusal::Unsupported(_)
        | Refusal::TooLarge { .. }
        | Refusal::OverRequestLimit { .. }
        | Refusal::SecretTooLarge
        | Refusal::WebhookTooLarge { .. }
        | Refusal::NoRoute
        | Refusal::WrongVerb => Outcome::Refused,
    }
}

/// What a refusal is about, by name.
fn about(refusal: &Refusal) -> HashMap<String, String> {
    let pairs = match refusal {
        Refusal::Service(ServiceError::Rejected(rejection)) => about_rejection(rejection),
        Refusal::Service(ServiceError::TooManyWaiters { limit }) => {
            vec![("limit", limit.to_string())]
        }
        Refusal::UnknownFunction(code) => vec![("code", code.to_string())],
        Refusal::PackageTooLarge { bytes_max } => vec![("limit", bytes_max.to_string())],
        Refusal::Service(ServiceError::RunnerTaken { runner }) => {
            vec![("runner", runner.to_string())]
        }
        _ => Vec::new(),
    };
    pairs.into_iter().map(|(name, value)| (name.to_owned(), value)).collect()
}

fn about_rejection(rejection: &Rejection) -> Vec<(&'static str, String)> {
    match rejection {
        Rejection::ProjectMissing { project } | Rejection::ProjectExists { project } => {
            vec![("project", project.to_string())]
        }
        Rejection::TokenMissing { token } | Rejection::TokenExists { token } => {
            vec![("token", token.to_string())]
        }
        Rejection::QueueMissing { queue }
        | Rejection::DeadLetterUnnamed { queue }
        | Rejection::QueueTypeFixed { queue, .. }
        | Rejection::QueueDiffers { queue, .. }
        | Rejection::OrderingKeyRequired { queue }
        | Rejection::DeduplicationIdRequired { queue }
        | Rejection::MoveRunning { queue, .. }
        | Rejection::QueueNotEmpty { queue }
        | Rejection::DeadLetterLoop { queue } => vec![("queue", queue.to_string())],
        Rejection::MessageMissing { message }
        | Rejection::MessageUnavailable { message }
        | Rejection::ReservationRequired { message }
        | Rejection::ReservationStale { message } => vec![("message", message.to_string())],
        Rejection::LengthOutOfRange { what, bytes, bytes_max } => vec![
            ("what", what.to_string()),
            ("bytes", bytes.to_string()),
            ("bytes_max", bytes_max.to_string()),
        ],
        Rejection::CountOutOfRange { what, count, count_max } => vec![
            ("what", what.to_string()),
            ("count", count.to_string()),
            ("count_max", count_max.to_string()),
        ],
        Rejection::TimeOutOfRange { what, given, min, max } => vec![
            ("what", what.to_string()),
            ("given_ms", given.0.to_string()),
            ("min_ms", min.0.to_string()),
            ("max_ms", max.0.to_string()),
        ],
        Rejection::OverQuota { what, limit } => {
            vec![("what", what.to_string()), ("limit", limit.to_string())]
        }
        Rejection::CodeMissing { code } => vec![("code", code.to_string())],
        Rejection::TaskMissing { task }
        | Rejection::TaskEnded { task }
        | Rejection::TaskSuspending { task }
        | Rejection::RunBusy { task }
        | Rejection::AttemptEnded { task } => {
            vec![("task", task.to_string())]
        }
        Rejection::ScheduleBusy { schedule, task } => {
            vec![("schedule", schedule.to_string()), ("task", task.to_string())]
        }
        Rejection::ScheduleMissing { schedule } => vec![("schedule", schedule.to_string())],
        Rejection::ScheduleNameTaken { name } => vec![("schedule", name.to_string())],
        Rejection::ApplicationMissing { application }
        | Rejection::ApplicationLocked { application, .. }
        | Rejection::ApplicationLockLost { application }
        | Rejection::ResourceOwned { application, .. } => {
            vec![("application", application.to_string())]
        }
        Rejection::PoolMissing { pool } | Rejection::PoolRestricted { pool } => {
            vec![("pool", pool.to_string())]
        }
        Rejection::RunnerMissing { runner } | Rejection::RunnerConnected { runner } => {
            vec![("runner", runner.to_string())]
        }
        Rejection::PoolTooSmall { pool, slots, slots_max } => vec![
            ("pool", pool.to_string()),
            ("slots", slots.to_string()),
            ("slots_max", slots_max.to_string()),
        ],
        Rejection::PackageMissing { package } => vec![("package", package.to_string())],
        Rejection::UpgradeRequired { required, current } => {
            vec![("required", required.to_string()), ("current", current.to_string())]
        }
        Rejection::VersionMissing { version } => vec![
            ("application", version.application().to_owned()),
            ("version", version.name().to_owned()),
        ],
        Rejection::LimitMissing { limit } => vec![("limit", limit.to_string())],
        Rejection::TaskGroupMissing { group }
        | Rejection::TaskGroupExists { group }
        | Rejection::TaskGroupClosed { group, .. }
        | Rejection::TaskGroupBusy { group } => vec![("task_group", group.to_string())],
        Rejection::WaitTimedOut { name } => vec![("step", name.to_string())],
        Rejection::MoveMissing { id } => vec![("move_task", id.to_string())],
        Rejection::NotificationMissing { name } => vec![("notification", name.to_string())],
        Rejection::RouteUnknown { route } => vec![("route", route.to_string())],
        Rejection::EgressAddressTaken { address, .. }
        | Rejection::EgressAddressMissing { address } => vec![("address", address.to_string())],
        Rejection::EgressSetMissing { set } => vec![("set", set.to_string())],
        Rejection::SecretMissing { name } => vec![("secret", name.to_string())],
        Rejection::EncryptionKeyChanged { active } => vec![("key_id", active.to_string())],
        Rejection::TimetableInvalid { .. }
        | Rejection::SecretInvalid { .. }
        | Rejection::ClusterUpgraded
        | Rejection::RetryKeyMismatch
        | Rejection::TransactionMember
        | Rejection::AttributeInvalid { .. }
        | Rejection::SettingInvalid { .. }
        | Rejection::StepInvalid { .. }
        | Rejection::StreamInvalid { .. }
        | Rejection::MultiplyingLoop { .. }
        | Rejection::TransactionTooExpensive { .. }
        | Rejection::DeliveryLoop { .. }
        | Rejection::GroupInitialized => Vec::new(),
    }
}
