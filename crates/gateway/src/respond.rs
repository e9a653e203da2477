//! The one place where bad news becomes a response of an HTTP door.
//!
//! Each door has its shape: `/3` says `{"msg"}`, `/v1` a problem document (RFC 9457). The status
//! is chosen here for both, from what happened alone. gRPC has its own, in `grpc/status.rs`.
//! Invariant: 503 means certainly not applied; an unknown outcome is 500 (ironmq-v3.md 2).

use std::fmt;

use axum::response::Response;
use bessemer_model::limits::BODY_BYTES_MAX;
use bessemer_model::rejection::{QuotaHint, Quotum};
use bessemer_model::units::ByteSize;
use bessemer_model::{NotDone, Rejection};
use bessemer_seam::consensus::MembershipError;
use bessemer_service::{ServiceError, SignatureError};
use http::StatusCode;

/// Which HTTP door was entered.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) enum DoorKind {
    /// `/3`, IronMQ v3.
    Iron,
    /// `/2`, IronWorker v2.
    IronWorker,
    /// `/v1`, native JSON.
    Native,
}

impl DoorKind {
    /// As metrics have it.
    pub fn name(self) -> &'static str {
        match self {
            DoorKind::Iron => "ironmq",
            DoorKind::IronWorker => "ironworker",
            DoorKind::Native => "native",
        }
    }
}

/// Why a request got no result.
#[derive(Debug)]
pub(crate) enum Refusal {
    Service(ServiceError),
    /// The request cannot be understood; the sentence says why.
    Bad(String),
    /// The request lacks what it must have; the sentence says what. Of `/2` alone.
    Missing(String),
    /// The text has no form of a message id; the sentence says so. Its code is `MessageMissing`.
    NotMessageId(String),
    /// A submit names this code package, which does not exist. Its code is `CodeMissing`.
    UnknownFunction(Box<str>),
    /// The task has no log yet.
    NoLog,
    /// The task has not ended, or wrote no result.
    NoResult,
    /// An invoked task did not complete; the sentence says how. gRPC reports that in its response.
    TaskFailed(String),
    /// The identity provider gave no usable response. Of the console alone.
    ProviderUnavailable,
    /// A request to a route lacks a valid signature.
    Signature(SignatureError),
    /// A route is over its rate limit on this node.
    RouteRateLimited {
        rate_per_s: u32,
    },
    /// The revision of the code has no package, or is not kept.
    NoPackage,
    /// The revision to roll back to is not kept; `None` is the one before the newest.
    NoRevision(Option<u32>),
    /// Over the project's quota `package_bytes_max`.
    PackageTooLarge {
        bytes_max: u64,
    },
    /// A part of the API that this version does not have.
    Unsupported(&'static str),
    TooLarge {
        bytes_max: usize,
    },
    /// As `TooLarge`, for a secret, whose own limit is the lower one.
    SecretTooLarge,
    /// As `TooLarge`, where the limit is the setting `request_bytes_max`.
    OverRequestLimit {
        bytes_max: usize,
    },
    /// The body of a webhook request, after decompression.
    WebhookTooLarge {
        bytes_max: usize,
        /// The limit is the project's quota, and not that of a message.
        is_quota: bool,
    },
    TooSlow,
    NoRoute,
    WrongVerb,
    /// The time that a gRPC client gave its call is over.
    DeadlineOver {
        /// Whether it may have been done, or may yet be.
        unknown: bool,
    },
}

impl<E: Into<ServiceError>> From<E> for Refusal {
    fn from(error: E) -> Refusal {
        Refusal::Service(error.into())
    }
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Refusal::Service(error) => error.fmt(f),
            Refusal::Bad(why)
            | Refusal::Missing(why)
            | Refusal::NotMessageId(why)
            | Refusal::TaskFailed(why) => f.write_str(why),
            Refusal::UnknownFunction(code) => write!(
                f,
                "Function {code} not found; start a worker that has it, deploy or upload it, or \
                 set accept_unknown so that the task waits for it"
            ),
            Refusal::NoResult => f.write_str(
                "The task has no result: it has not ended, it failed, or it did not write \
                 $RESULT_FILE. If it was retried, use the id in its field `again`",
            ),
            Refusal::Signature(error) => error.fmt(f),
            Refusal::ProviderUnavailable => f.write_str(
                "The identity provider is unavailable; the node's log has the cause. Try again, or \
                 sign in with a token",
            ),
            Refusal::RouteRateLimited { rate_per_s } => write!(
                f,
                "This route is limited to {rate_per_s} requests per second. Retry later, or raise \
                 the limit with `bessemer route add --rate`"
            ),
            Refusal::NoLog => f.write_str("The task has no log: it has not ended, or it never ran"),
            Refusal::NoPackage => f.write_str("That revision has no package"),
            Refusal::NoRevision(number) => {
                match number {
                    Some(number) => {
                        write!(f, "Revision {number} does not exist or is no longer retained")?
                    }
                    None => f.write_str("There is no previous revision")?,
                }
                f.write_str("; `bessemer code revisions` lists the retained revisions")
            }
            Refusal::PackageTooLarge { bytes_max } => write!(
                f,
                "The package is larger than the project's limit of {}. Make it smaller. {}",
                ByteSize(*bytes_max),
                QuotaHint::package_bytes(*bytes_max)
            ),
            Refusal::Unsupported(what) => f.write_str(what),
            Refusal::SecretTooLarge => {
                let limit = ByteSize(bessemer_model::limits::SECRET_BYTES_MAX as u64);
                write!(f, "A secret may have at most {limit}; store a key to the data instead")
            }
            Refusal::TooLarge { bytes_max } | Refusal::OverRequestLimit { bytes_max } => {
                write!(f, "The request is larger than {}", ByteSize(*bytes_max as u64))?;
                if matches!(self, Refusal::OverRequestLimit { .. }) {
                    f.write_str(", the node's request_bytes_max")?;
                }
                f.write_str("; make it smaller, or split it if it is a batch")
            }
            Refusal::WebhookTooLarge { bytes_max, is_quota: true } => write!(
                f,
                "The webhook body is larger than the limit of {}. {}",
                ByteSize(*bytes_max as u64),
                QuotaHint::webhook_bytes(*bytes_max as u64)
            ),
            Refusal::WebhookTooLarge { is_quota: false, .. } => write!(
                f,
                "The webhook body is larger than the fixed limit of {} for a message",
                ByteSize(BODY_BYTES_MAX as u64)
            ),
            Refusal::TooSlow => f.write_str("Timed out reading the request body"),
            Refusal::NoRoute => f.write_str("Not found"),
            Refusal::WrongVerb => f.write_str("Method not allowed"),
            Refusal::DeadlineOver { unknown: false } => {
                f.write_str("The deadline was exceeded; the request was not applied")
            }
            Refusal::DeadlineOver { unknown: true } => f.write_str(
                "The deadline was exceeded; the request may have been applied. Retry with the \
                 same idempotency key to get its result",
            ),
        }
    }
}

impl Refusal {
    /// For a request whose tasks can have `accept_unknown`, so that the error names that setting.
    pub(crate) fn of_submit(error: ServiceError) -> Refusal {
        match error {
            ServiceError::Rejected(Rejection::CodeMissing { code }) => {
                Refusal::UnknownFunction(code)
            }
            error => error.into(),
        }
    }

    /// Stable code of what happened: a rejection's own, or one of a few more.
    pub fn code(&self) -> &'static str {
        match self {
            Refusal::Service(error) => error.code(),
            Refusal::Bad(_) => "RequestMalformed",
            Refusal::Missing(_) => "FieldMissing",
            Refusal::NotMessageId(_) => "MessageMissing",
            Refusal::UnknownFunction(_) => "CodeMissing",
            Refusal::NoLog => "LogMissing",
            Refusal::NoResult => "ResultMissing",
            Refusal::TaskFailed(_) => "TaskFailed",
            Refusal::ProviderUnavailable => "ProviderUnavailable",
            Refusal::Signature(_) => "SignatureInvalid",
            Refusal::RouteRateLimited { .. } => "RateLimited",
            Refusal::NoPackage => "CodeWithoutPackage",
            Refusal::NoRevision(_) => "RevisionMissing",
            Refusal::Unsupported(_) => "Unsupported",
            Refusal::TooLarge { .. }
            | Refusal::OverRequestLimit { .. }
            | Refusal::SecretTooLarge
            | Refusal::WebhookTooLarge { .. }
            | Refusal::PackageTooLarge { .. } => "RequestTooLarge",
            Refusal::TooSlow => "RequestTooSlow",
            Refusal::NoRoute => "RouteMissing",
            Refusal::WrongVerb => "MethodNotAllowed",
            Refusal::DeadlineOver { .. } => "DeadlineOver",
        }
    }

    pub fn is_forbidden(&self) -> bool {
        matches!(self, Refusal::Service(ServiceError::Forbidden(_)))
    }

    pub fn status(&self, door: DoorKind) -> StatusCode {
        match self {
            Refusal::Service(error) => status_of(error, door),
            Refusal::Bad(_) | Refusal::Unsupported(_) => StatusCode::BAD_REQUEST,
            Refusal::Missing(_) => StatusCode::NOT_ACCEPTABLE,
            Refusal::NoResult => StatusCode::NOT_FOUND,
            Refusal::TaskFailed(_) | Refusal::ProviderUnavailable => StatusCode::BAD_GATEWAY,
            Refusal::Signature(_) => StatusCode::UNAUTHORIZED,
            Refusal::RouteRateLimited { .. } => StatusCode::TOO_MANY_REQUESTS,
            Refusal::NoLog | Refusal::NoPackage | Refusal::NoRevision(_) => StatusCode::NOT_FOUND,
            Refusal::TooLarge { .. }
            | Refusal::OverRequestLimit { .. }
            | Refusal::SecretTooLarge
            | Refusal::WebhookTooLarge { .. }
            | Refusal::PackageTooLarge { .. } => StatusCode::PAYLOAD_TOO_LARGE,
            Refusal::TooSlow => StatusCode::REQUEST_TIMEOUT,
            Refusal::NotMessageId(_) | Refusal::UnknownFunction(_) | Refusal::NoRoute => {
                StatusCode::NOT_FOUND
            }
            Refusal::WrongVerb => StatusCode::METHOD_NOT_ALLOWED,
            Refusal::DeadlineOver { .. } => StatusCode::GATEWAY_TIMEOUT,
        }
    }
}

fn status_of(error: &ServiceError, door: DoorKind) -> StatusCode {
    match error {
        ServiceError::Unauthorized => StatusCode::UNAUTHORIZED,
        ServiceError::Forbidden(_) => StatusCode::FORBIDDEN,
        // Of gRPC alone.
        ServiceError::RunnerTaken { .. } => StatusCode::CONFLICT,
        ServiceError::Rejected(rejection) => status_of_rejection(rejection, door),
        ServiceError::NotDone(NotDone::TooLarge) => StatusCode::PAYLOAD_TOO_LARGE,
        // Iron's clients retry 503 and nothing else.
        ServiceError::NotDone(NotDone::RateLimited) if door == DoorKind::Native => {
            StatusCode::TOO_MANY_REQUESTS
        }
        ServiceError::NotDone(_) | ServiceError::NodeRejected => StatusCode::SERVICE_UNAVAILABLE,
        ServiceError::Unknown | ServiceError::Damaged(_) => StatusCode::INTERNAL_SERVER_ERROR,
        ServiceError::TooManyBackups { .. } => StatusCode::SERVICE_UNAVAILABLE,
        // A plan's limit is 403 in the IronMQ API.
        ServiceError::TooManyWaiters { .. } => match door {
            DoorKind::Iron | DoorKind::IronWorker => StatusCode::FORBIDDEN,
            DoorKind::Native => StatusCode::TOO_MANY_REQUESTS,
        },
        ServiceError::WaitOutOfRange { .. } | ServiceError::NoAdminToken => StatusCode::BAD_REQUEST,
        ServiceError::Membership(MembershipError::UnknownNode { .. }) => StatusCode::NOT_FOUND,
        ServiceError::Membership(MembershipError::Unknown) => StatusCode::INTERNAL_SERVER_ERROR,
        ServiceError::Membership(MembershipError::NotLeader { leader: None }) => {
            StatusCode::SERVICE_UNAVAILABLE
        }
        ServiceError::Membership(
            MembershipError::NotLeader { leader: Some(_) }
            | MembershipError::NodeExists { .. }
            | MembershipError::NodeTooOld { .. }
            | MembershipError::AddressDiffers { .. }
            | MembershipError::AddressUnconfirmed { .. }
            | MembershipError::WrongNode { .. }
            | MembershipError::LastVoter
            | MembershipError::InProgress,
        )
        | ServiceError::KeyMissing(_)
        | ServiceError::UpgradeBlocked(_)
        | ServiceError::ClockUnconfirmed { .. } => StatusCode::CONFLICT,
    }
}

fn status_of_rejection(rejection: &Rejection, door: DoorKind) -> StatusCode {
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
        | Rejection::MoveMissing { .. }
        | Rejection::EgressAddressMissing { .. }
        | Rejection::EgressSetMissing { .. }
        | Rejection::PackageMissing { .. } => StatusCode::NOT_FOUND,
        // The IronWorker API has no 409.
        Rejection::TaskEnded { .. }
        | Rejection::RunBusy { .. }
        | Rejection::PoolTooSmall { .. }
        | Rejection::PoolRestricted { .. }
            if door == DoorKind::IronWorker =>
        {
            StatusCode::BAD_REQUEST
        }
        Rejection::AttemptEnded { .. } => StatusCode::UNAUTHORIZED,
        Rejection::ReservationStale { .. } => StatusCode::FORBIDDEN,
        Rejection::QueueTypeFixed { .. } if door == DoorKind::Iron => StatusCode::FORBIDDEN,
        Rejection::ProjectExists { .. }
        | Rejection::TokenExists { .. }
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
        | Rejection::QueueDiffers { .. }
        | Rejection::MessageUnavailable { .. }
        | Rejection::MoveRunning { .. }
        | Rejection::EgressAddressTaken { .. }
        | Rejection::ClusterUpgraded
        | Rejection::UpgradeRequired { .. } => StatusCode::CONFLICT,
        Rejection::ReservationRequired { .. }
        | Rejection::LengthOutOfRange { .. }
        | Rejection::CountOutOfRange { .. }
        | Rejection::TimeOutOfRange { .. }
        | Rejection::TimetableInvalid { .. }
        | Rejection::DeadLetterUnnamed { .. }
        | Rejection::DeadLetterLoop { .. }
        | Rejection::SecretInvalid { .. }
        | Rejection::AttributeInvalid { .. }
        | Rejection::SettingInvalid { .. }
        | Rejection::StepInvalid { .. }
        | Rejection::StreamInvalid { .. }
        | Rejection::MultiplyingLoop { .. }
        | Rejection::TransactionTooExpensive { .. }
        | Rejection::DeliveryLoop { .. }
        | Rejection::OrderingKeyRequired { .. }
        | Rejection::DeduplicationIdRequired { .. }
        | Rejection::TransactionMember => StatusCode::BAD_REQUEST,
        // Keys go by themselves: later there is room. In the IronMQ API every limit is 403.
        Rejection::OverQuota {
            what: Quotum::RetryKeys | Quotum::ShortKeys | Quotum::OutboxKeys,
            ..
        } if door == DoorKind::Native => StatusCode::TOO_MANY_REQUESTS,
        Rejection::OverQuota { .. } => StatusCode::FORBIDDEN,
        Rejection::RetryKeyMismatch => match door {
            // The Iron APIs have no 422.
            DoorKind::Iron | DoorKind::IronWorker => StatusCode::BAD_REQUEST,
            DoorKind::Native => StatusCode::UNPROCESSABLE_ENTITY,
        },
    }
}

/// The response of an HTTP door to a request that `verb` refused. Logs what a person should know.
pub(crate) fn refuse(door: DoorKind, verb: &'static str, refusal: &Refusal) -> Response {
    log(verb, refusal);
    let status = refusal.status(door);
    let mut response = match door {
        DoorKind::Iron | DoorKind::IronWorker => crate::iron::errors::response(status, refusal),
        DoorKind::Native => crate::native::problem::response(status, refusal),
    };
    let headers = response.headers_mut();
    let is_rate_limited = matches!(
        refusal,
        Refusal::Service(ServiceError::NotDone(NotDone::RateLimited))
            | Refusal::RouteRateLimited { .. }
    );
    if status == StatusCode::SERVICE_UNAVAILABLE || is_rate_limited {
        headers.insert(http::header::RETRY_AFTER, http::HeaderValue::from_static("1"));
    }
    if status == StatusCode::UNAUTHORIZED && !matches!(refusal, Refusal::Signature(_)) {
        let challenge = http::HeaderValue::from_static("Bearer");
        headers.insert(http::header::WWW_AUTHENTICATE, challenge);
    }
    response
}

/// Tells the operator of a refusal, as loudly as it concerns him.
pub(crate) fn log(verb: &'static str, refusal: &Refusal) {
    match refusal {
        Refusal::Service(ServiceError::Damaged(fault)) => {
            let cause = std::error::Error::source(fault).map(ToString::to_string);
            tracing::error!(verb, %fault, cause, "cannot read this node's state");
        }
        Refusal::Service(ServiceError::Unknown) => {
            tracing::warn!(verb, "a request ended with an unknown outcome");
        }
        // The client's own affair, or told by the metrics.
        _ => tracing::debug!(verb, code = refusal.code(), "request refused"),
    }
}
