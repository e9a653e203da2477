//! The queue attributes that restrict access: `Policy`, `KmsMasterKeyId` and `RedriveAllowPolicy`.
//!
//! Invariant: a restriction is either enforced or refused. One that was only stored would leave a
//! queue open that its owner believes to be closed.

use bessemer_model::{DeadLetterPatch, QueueName, QueuePatch, Rejection};
use bessemer_service::{Freshness, ServiceError};
use serde_json::{Map, Value};

use super::Call;
use super::address::split_arn;
use super::error::Error;
use super::settings::json_object;
use crate::pipeline::Context;

pub(super) const REDRIVE_ALLOW_POLICY: &str = "RedriveAllowPolicy";
/// On AWS, this key admits every caller of the account.
const UNRESTRICTED_KEY: &str = "alias/aws/sqs";

/// An `Allow` grants nothing here, so its conditions cannot be violated.
pub(super) fn check_policy(policy: &Map<String, Value>) -> Result<(), &'static str> {
    let statements = members(policy, "Statement").flat_map(|value| match value {
        Value::Array(statements) => statements.as_slice(),
        statement => std::slice::from_ref(statement),
    });
    let mut effects = statements.filter_map(Value::as_object).flat_map(|it| members(it, "Effect"));
    match effects.all(|effect| effect.as_str().is_some_and(|it| it.eq_ignore_ascii_case("Allow"))) {
        true => Ok(()),
        false => {
            Err("Bessemer does not enforce policies, so a Deny would protect nothing. Remove \
            each statement whose Effect is not Allow, and limit callers with scoped access keys")
        }
    }
}

/// A misspelled name must not hide a restriction.
fn members<'a>(object: &'a Map<String, Value>, name: &'a str) -> impl Iterator<Item = &'a Value> {
    object.iter().filter(move |(key, _)| key.eq_ignore_ascii_case(name)).map(|(_, value)| value)
}

pub(super) fn check_kms_key(key: &str) -> Result<(), &'static str> {
    match key.is_empty() || key.ends_with(UNRESTRICTED_KEY) {
        true => Ok(()),
        false => Err("Bessemer does not use KMS, so this key would neither encrypt messages nor \
            limit who reads them. Remove the attribute, encrypt the nodes' disks, and limit \
            callers with scoped access keys"),
    }
}

/// The source queues that a `RedriveAllowPolicy` admits.
pub(super) enum Sources<'a> {
    All,
    /// The account and the name of each.
    Only(Vec<(&'a str, &'a str)>),
}

pub(super) fn redrive_sources(policy: &Map<String, Value>) -> Result<Sources<'_>, &'static str> {
    let arns = policy.get("sourceQueueArns").and_then(Value::as_array);
    let arns = arns.map_or(&[][..], Vec::as_slice).iter();
    match policy.get("redrivePermission").and_then(Value::as_str) {
        None if policy.is_empty() => Ok(Sources::All),
        Some("allowAll") => Ok(Sources::All),
        Some("denyAll") => Ok(Sources::Only(Vec::new())),
        Some("byQueue") => {
            let sources: Option<_> = arns.map(|arn| split_arn(arn.as_str()?)).collect();
            sources.map(Sources::Only).ok_or("sourceQueueArns must list the ARNs of queues")
        }
        _ => Err("redrivePermission must be allowAll, denyAll or byQueue"),
    }
}

/// Refuses a `patch` whose dead-letter queue does not admit the queue of `call`. As on AWS, a later
/// change of that policy does not affect existing sources.
pub(super) async fn check_redrive(call: &Call<'_>, patch: &QueuePatch) -> Result<(), Error> {
    let Some(DeadLetterPatch::Set { queue: Some(target), .. }) = &patch.dead_letter else {
        return Ok(());
    };
    let Context { service, caller, project, .. } = call.cx;
    let found = service.describe_queue_fully(caller, project, target, Freshness::Current);
    let attributes = match Box::pin(found).await {
        Ok((_, annotations)) => annotations.attributes,
        // The change itself is refused for these, with the errors that AWS has.
        Err(
            ServiceError::Forbidden(_) | ServiceError::Rejected(Rejection::QueueMissing { .. }),
        ) => {
            return Ok(());
        }
        Err(error) => return Err(error.into()),
    };
    let policy = attributes.get(REDRIVE_ALLOW_POLICY).and_then(|text| json_object(text));
    let arn = call.site.arn(&call.queue);
    match policy.as_ref().map(redrive_sources) {
        Some(Ok(Sources::Only(sources)))
            if !sources.iter().any(|it| Some(*it) == split_arn(&arn)) =>
        {
            Err(not_admitted(target, &arn))
        }
        _ => Ok(()),
    }
}

fn not_admitted(target: &QueueName, arn: &str) -> Error {
    Error::invalid(format!(
        "The {REDRIVE_ALLOW_POLICY} of the dead-letter queue {target} does not allow {arn}. Add \
         this ARN to its sourceQueueArns, or choose another dead-letter queue."
    ))
}
