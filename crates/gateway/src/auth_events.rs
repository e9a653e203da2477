//! Counts failed authentication and authorization, and logs them at a bounded rate.
//!
//! Invariant: no token, and no other text of the client, is logged or used as a label.

use std::fmt::Debug;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use bessemer_seam::identity::IdentityError;
use bessemer_service::Caller;
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::registry::Registry;

use crate::client_address::ClientAddress;

const FAILURE_LOG_PERIOD: Duration = Duration::from_secs(10);
const WEBHOOK_LOG_PERIOD: Duration = Duration::from_secs(3_600);

/// The fix for a broad token in a URL, which proxies and senders store.
pub(crate) const BROAD_WEBHOOK_TOKEN: &str = "This webhook URL contains a token that can do more \
    than the webhook needs. Replace it with the URL of `bessemer code webhook NAME`, or for a queue \
    with a token of `bessemer token create --allow post:QUEUE`, and revoke the old token";

#[derive(Clone, PartialEq, Eq, Hash, Debug, EncodeLabelSet)]
struct Reason {
    reason: &'static str,
}

/// Lets one line pass per period, and counts the others.
#[derive(Default)]
struct Throttle(Mutex<(Option<Instant>, u64)>);

impl Throttle {
    /// The number of lines suppressed since the last one, if this one may be written.
    fn pass(&self, period: Duration) -> Option<u64> {
        let (last, suppressed) = &mut *self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if last.is_some_and(|last| last.elapsed() < period) {
            *suppressed += 1;
            return None;
        }
        *last = Some(Instant::now());
        Some(std::mem::take(suppressed))
    }
}

#[derive(Default)]
pub(crate) struct AuthEvents {
    failures: Family<Reason, Counter>,
    denials: Counter,
    sso_failures: Family<Reason, Counter>,
    provider_log: Throttle,
    broad_webhooks: Counter,
    failure_log: Throttle,
    webhook_log: Throttle,
}

impl AuthEvents {
    pub fn register(registry: &mut Registry) -> AuthEvents {
        let events = AuthEvents::default();
        // Series that start at zero make the first failure visible to `increase`.
        for reason in ["missing", "invalid", "signature"] {
            events.failures.get_or_create(&Reason { reason }).inc_by(0);
        }
        registry.register(
            "bessemer_auth_failures",
            "Requests with a missing token or access key, an invalid (unknown, expired or revoked) \
             one, or an invalid signature for a route or for SQS",
            events.failures.clone(),
        );
        registry.register(
            "bessemer_auth_denials",
            "Requests that a valid token was not allowed to make",
            events.denials.clone(),
        );
        registry.register(
            "bessemer_webhook_broad_tokens",
            "Webhook requests whose URL has a broad token, which only /2 and /3 accept",
            events.broad_webhooks.clone(),
        );
        for reason in ["refused", "unavailable"] {
            events.sso_failures.get_or_create(&Reason { reason }).inc_by(0);
        }
        registry.register(
            "bessemer_sso_failures",
            "Single sign-ons that failed, by reason: refused (a wrong state, code or ID token), or \
             unavailable (no usable response from the identity provider)",
            events.sso_failures.clone(),
        );
        events
    }

    pub fn failed(&self, operation: &'static str, has_token: bool, address: &ClientAddress) {
        let reason = if has_token { "invalid" } else { "missing" };
        self.failures.get_or_create(&Reason { reason }).inc();
        if let Some(suppressed) = self.failure_log.pass(FAILURE_LOG_PERIOD) {
            let address = &*address.0;
            tracing::warn!(address, operation, token = reason, suppressed, "authentication failed");
        }
    }

    pub fn bad_signature(&self, operation: &str, error: impl Debug, address: &ClientAddress) {
        self.failures.get_or_create(&Reason { reason: "signature" }).inc();
        if let Some(suppressed) = self.failure_log.pass(FAILURE_LOG_PERIOD) {
            let address = &*address.0;
            tracing::warn!(address, operation, signature = ?error, suppressed, "authentication failed");
        }
    }

    pub fn sso_failed(&self, error: &IdentityError, address: &ClientAddress) {
        let (reason, cause, log) = match error {
            IdentityError::Refused(cause) => ("refused", cause.as_str(), &self.failure_log),
            IdentityError::Unavailable(cause) => {
                ("unavailable", cause.as_str(), &self.provider_log)
            }
        };
        self.sso_failures.get_or_create(&Reason { reason }).inc();
        if let Some(suppressed) = log.pass(FAILURE_LOG_PERIOD) {
            let address = &*address.0;
            tracing::warn!(address, cause, suppressed, "single sign-on failed");
        }
    }

    pub fn denied(&self) {
        self.denials.inc();
    }

    pub fn broad_webhook(&self, caller: &Caller) {
        self.broad_webhooks.inc();
        if self.webhook_log.pass(WEBHOOK_LOG_PERIOD).is_some() {
            tracing::warn!(token = caller.actor().0, "{BROAD_WEBHOOK_TOKEN}");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_throttle_counts_what_it_suppresses() {
        let (throttle, long) = (Throttle::default(), Duration::from_secs(3_600));
        assert_eq!([(); 3].map(|()| throttle.pass(long)), [Some(0), None, None]);
        assert_eq!([(); 2].map(|()| throttle.pass(Duration::ZERO)), [Some(2), Some(0)]);
    }
}
