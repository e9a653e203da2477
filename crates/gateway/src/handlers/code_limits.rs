//! The limits of a code package, and its busiest keys.

use bessemer_model::work::{LimitsPatch, PolicyPatch, Rate};
use bessemer_model::{Millis, Rejection};
use bessemer_service::{CodeView, KeyLimit, KeyView};
use bessemer_wire_core::v1::{
    CodeKey, CodeLimits, ListCodeKeysRequest, ListCodeKeysResponse, SetCodeLimitsRequest,
};

use super::codes::named;
use super::{Handled, Handler};
use crate::names::number;
use crate::pipeline::Context;

const KEYS_DEFAULT: u32 = 30;
const KEYS_MAX: u32 = 100;

pub(super) fn patch(given: Option<CodeLimits>) -> Result<LimitsPatch, Rejection> {
    let given = given.unwrap_or_default();
    let unless_zero = |count: u32| (count > 0).then_some(count);
    let patch = LimitsPatch {
        concurrency_max: given.concurrency_max.map(unless_zero),
        key_concurrency: given.key_concurrency.map(unless_zero),
        rate: rate("", given.rate.as_deref(), given.burst)?,
        key_rate: rate("key_", given.key_rate.as_deref(), given.key_burst)?,
    };
    // The engine checks this too, but only after an upload has stored its package.
    patch.check().map_err(Rejection::setting)?;
    Ok(patch)
}

pub(super) fn policy(given: Option<&CodeLimits>) -> Result<PolicyPatch, Rejection> {
    let Some(given) = given else { return Ok(PolicyPatch::default()) };
    let age = |ms: u64| (ms > 0).then_some(Millis(ms));
    let patch = PolicyPatch {
        shortens_ended: false,
        limit: given.limit.as_deref().map(limit_names),
        unfinished_max: given.unfinished_max.map(|count| (count > 0).then_some(count.into())),
        keep_successes: given.keep_successes_ms.map(age),
        keep_failures: given.keep_failures_ms.map(age),
    };
    patch.check().map_err(Rejection::setting)?;
    Ok(patch)
}

/// Drops the spaces around each name.
fn limit_names(text: &str) -> Option<Box<str>> {
    (text != "none").then(|| Vec::from_iter(text.split(',').map(str::trim)).join(",").into())
}

/// `prefix` begins the names of both fields.
pub(super) fn rate(
    prefix: &str,
    text: Option<&str>,
    burst: Option<u32>,
) -> Result<Option<Option<Rate>>, Rejection> {
    match text {
        None | Some("none") if burst.is_some() => {
            Err(Rejection::setting(format!("{prefix}burst requires {prefix}rate; send both")))
        }
        None => Ok(None),
        Some("none") => Ok(Some(None)),
        Some(text) => {
            let invalid = |why| Rejection::setting(format!("{prefix}rate is invalid. {why}"));
            let rate: Rate = text.parse().map_err(invalid)?;
            Ok(Some(Some(Rate { burst: burst.unwrap_or(rate.burst), ..rate })))
        }
    }
}

/// The default is omitted, so that a client that edits only the rate gets the new rate's default.
pub(super) fn own_burst(rate: Rate) -> Option<u32> {
    (rate != Rate::new(rate.count, rate.period)).then_some(rate.burst)
}

pub(super) fn shown(CodeView { settings, limits, policy, .. }: &CodeView) -> CodeLimits {
    CodeLimits {
        concurrency_max: settings.scheduling.concurrency_max,
        key_concurrency: limits.key_concurrency,
        rate: limits.rate.map(|rate| rate.to_string()),
        burst: limits.rate.and_then(own_burst),
        key_rate: limits.key_rate.map(|rate| rate.to_string()),
        key_burst: limits.key_rate.and_then(own_burst),
        limit: policy.limit.as_deref().map(String::from),
        unfinished_max: policy.unfinished_max.map(|count| count.try_into().unwrap_or(u32::MAX)),
        keep_successes_ms: policy.keep_successes.map(|age| age.0),
        keep_failures_ms: policy.keep_failures.map(|age| age.0),
    }
}

impl Handler for SetCodeLimitsRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let (code, policy) = (named(&self.code), policy(self.limits.as_ref())?);
        let patch = (patch(self.limits)?, policy);
        let changed = cx.service.set_code_limits(&cx.caller, &cx.project, code, patch, cx.key());
        Ok(shown(&changed.await?))
    }
}

fn shown_key(
    KeyView { key, waiting, running, limit, is_shared, is_inherited }: KeyView,
) -> CodeKey {
    let limited_by = match limit {
        None => "",
        Some(KeyLimit::Concurrency) => "key_concurrency",
        Some(KeyLimit::Rate { .. }) => "key_rate",
        Some(KeyLimit::Paused) => "paused",
        Some(KeyLimit::Batch { .. }) => "batch_wait",
        Some(KeyLimit::Backoff { .. }) => "backoff",
    };
    CodeKey {
        key: key.into(),
        waiting,
        running,
        limited_by: limited_by.into(),
        is_shared,
        is_inherited,
    }
}

impl Handler for ListCodeKeysRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let count = number("count", self.count, KEYS_DEFAULT, KEYS_MAX)? as usize;
        let code = named(&self.code);
        let (keys, total) =
            cx.service.busiest_keys(&cx.caller, &cx.project, &code, count, cx.freshness).await?;
        Ok(ListCodeKeysResponse { keys: keys.into_iter().map(shown_key).collect(), total })
    }
}
