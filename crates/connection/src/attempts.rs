//! What the attempts to send one request have shown: whether to retry, and how to report failure.
//!
//! Not here: sending and waiting (`session.rs`).
//! Invariant: once an attempt may have been applied, only a decision of the log ends that doubt.

use hyper::StatusCode;

use super::errors::refusal;
use super::http::{CallError, Reply};
use crate::exit::{Ended, Exit, ended};

/// The error for a cluster that elects no leader.
pub const NO_QUORUM: &str = "the cluster has lost quorum: it has no leader, and a majority of its \
    nodes is down or unreachable. Start or reconnect them; `bessemer cluster status` lists them";

/// The code of the error when TLS failed at every node.
pub const TLS_FAILED: &str = "TlsFailed";

/// Errors decided before the idempotency key is looked up: they say nothing of earlier attempts.
const BEFORE_THE_LOG: &[&str] = &["Unauthorized", "Forbidden", "RequestTooLarge", "RequestTooSlow"];

/// What sending a request twice does.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Repeat {
    /// It changes nothing.
    Read,
    /// The second gets the outcome of the first.
    Keyed,
    /// It takes no idempotency key, so the second may be refused because the first was applied.
    Unkeyed,
}

/// The failed attempts of one request. A round tries each node once.
pub struct Attempts {
    repeat: Repeat,
    /// Why the latest attempt without a known outcome has none.
    unknown: Option<String>,
    round: Round,
    /// Whether any attempt got as far as a connection.
    connected: bool,
}

#[derive(Default)]
struct Round {
    /// Why each node that was not reached was not.
    unreachable: Vec<String>,
    /// How many of those failed in TLS.
    tls_failures: usize,
    /// The last 503, with its message.
    unavailable: Option<String>,
    no_leader: bool,
    disk_full: bool,
}

impl Attempts {
    pub fn new(repeat: Repeat) -> Attempts {
        Attempts { repeat, unknown: None, round: Round::default(), connected: false }
    }

    pub fn start_round(&mut self) {
        self.round = Round::default();
    }

    /// Records one attempt. Returns the result of the request if this attempt decides it.
    pub fn record(&mut self, result: Result<Reply, CallError>) -> Option<anyhow::Result<Reply>> {
        self.connected |= !matches!(result, Err(CallError::NotSent(_) | CallError::Tls(_)));
        self.round.tls_failures += usize::from(matches!(result, Err(CallError::Tls(_))));
        let reply = match result {
            Ok(reply) => reply,
            Err(CallError::NotSent(why) | CallError::Tls(why) | CallError::Incomplete(why)) => {
                self.round.unreachable.push(why);
                return None;
            }
            Err(CallError::Lost(why)) => {
                self.unknown = Some(why);
                return None;
            }
        };
        if reply.status().is_success() {
            return Some(Ok(reply));
        }
        let Ended { code, message, .. } = refusal(&reply);
        match reply.status() {
            // Not a node's JSON: a proxy also sends 503 when a node dies during the request.
            StatusCode::SERVICE_UNAVAILABLE if !reply.body().starts_with(b"{") => {
                self.unknown = Some(message);
            }
            StatusCode::SERVICE_UNAVAILABLE => {
                self.round.no_leader |= code == "NoLeader";
                self.round.disk_full |= code == "DiskFull";
                self.round.unavailable = Some(message);
            }
            StatusCode::INTERNAL_SERVER_ERROR if code == "OutcomeUnknown" => {
                self.unknown = Some("a node timed out before it knew the outcome".to_owned());
            }
            // From a load balancer.
            StatusCode::BAD_GATEWAY | StatusCode::GATEWAY_TIMEOUT if code != "TaskFailed" => {
                self.unknown = Some(message)
            }
            status => {
                let decided = self.repeat == Repeat::Keyed
                    && status != StatusCode::TOO_MANY_REQUESTS
                    && !BEFORE_THE_LOG.contains(&code.as_str());
                return Some(match self.doubt() {
                    Some(why) if !decided => Err(unknown(&format!("{message}. Earlier, {why}"))),
                    Some(_) | None => Ok(reply),
                });
            }
        }
        None
    }

    /// Whether another round may succeed soon. A wrong address or a full disk is reported at once.
    pub fn is_transient(&self) -> bool {
        self.connected && (!self.round.disk_full || self.is_in_doubt())
    }

    /// Whether an attempt may have changed something.
    pub fn is_in_doubt(&self) -> bool {
        self.doubt().is_some()
    }

    /// Why a change may have been applied.
    fn doubt(&self) -> Option<&str> {
        self.unknown.as_deref().filter(|_| self.repeat != Repeat::Read)
    }

    /// Why the latest round has failed.
    pub fn state(&self) -> String {
        let told = self.round.unavailable.as_ref().or(self.unknown.as_ref());
        Vec::from_iter(told.into_iter().chain(&self.round.unreachable).map(String::as_str))
            .join("; ")
    }

    /// The error to give up with. `waited` says that an election would have ended by now.
    pub fn error(&self, waited: bool) -> anyhow::Error {
        let Round { unreachable, tls_failures, unavailable, no_leader, .. } = &self.round;
        let is_tls = *tls_failures == unreachable.len();
        let unreachable = unreachable.join("; ");
        let state = match unavailable {
            Some(_) if *no_leader && waited && unreachable.is_empty() => NO_QUORUM.to_owned(),
            Some(_) if *no_leader && waited => {
                format!("{NO_QUORUM} (no connection to {unreachable})")
            }
            Some(message) => message.clone(),
            None => {
                return match &self.unknown {
                    Some(why) => unknown(why),
                    None if is_tls => {
                        let message = format!("TLS failed, and nothing was sent: {unreachable}");
                        Ended { exit: Exit::Unreachable, code: TLS_FAILED.into(), message }.into()
                    }
                    None => {
                        ended(Exit::Unreachable, format!("no node is reachable: {unreachable}"))
                    }
                };
            }
        };
        match self.doubt() {
            Some(why) => unknown(&format!("{state}. Earlier, {why}")),
            None => {
                let code = if *no_leader { "NoLeader" } else { "" }.to_owned();
                Ended { exit: Exit::NotDone, code, message: state }.into()
            }
        }
    }
}

fn unknown(why: &str) -> anyhow::Error {
    ended(Exit::Unknown, format!("{why}; the request may or may not have been applied"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::exit::code_of;

    fn attempt(name: &str) -> Result<Reply, CallError> {
        let (status, code) = match name.split_once(' ') {
            Some(response) => response,
            None if name == "tls" => return Err(CallError::Tls("c:1: expired".into())),
            None if name == "down" => return Err(CallError::NotSent("a:1: refused".into())),
            None => return Err(CallError::Lost("b:1 broke off".into())),
        };
        let body = format!(r#"{{"code": "{code}", "detail": "{code}"}}"#).into();
        Ok(hyper::Response::builder().status(status).body(body).unwrap())
    }

    /// Exit code and message after one round of `names`, and whether a retry would follow.
    fn outcome(repeat: Repeat, names: &[&str]) -> (Exit, String, bool) {
        let mut attempts = Attempts::new(repeat);
        let (error, retries) = match names.iter().find_map(|name| attempts.record(attempt(name))) {
            Some(Ok(reply)) if reply.status().is_success() => {
                return (Exit::Success, String::new(), false);
            }
            Some(result) => {
                (result.map_or_else(|error| error, |reply| refusal(&reply).into()), false)
            }
            None => (attempts.error(true), attempts.is_transient()),
        };
        (code_of(&error), error.to_string(), retries)
    }

    #[test]
    fn not_sent_and_unknown_stay_apart() {
        use Repeat::{Keyed, Read, Unkeyed};
        let table: &[(Repeat, &[&str], Exit, &str, bool)] = &[
            (Keyed, &["down", "down"], Exit::Unreachable, "no node is reachable", false),
            (Keyed, &["tls", "tls"], Exit::Unreachable, "nothing was sent: c:1: expired", false),
            (Keyed, &["tls", "200 Ok"], Exit::Success, "", false),
            (Keyed, &["lost", "tls"], Exit::Unknown, "may or may not", true),
            (Keyed, &["503 NoLeader", "down"], Exit::NotDone, "lost quorum", true),
            (Keyed, &["down", "503 NoLeader"], Exit::NotDone, "a:1: refused", true),
            (Keyed, &["lost", "503 NoLeader"], Exit::Unknown, "lost quorum", true),
            (Keyed, &["500 OutcomeUnknown", "down"], Exit::Unknown, "may or may not", true),
            (Keyed, &["502 Proxy"], Exit::Unknown, "may or may not", true),
            (Keyed, &["503 ShuttingDown"], Exit::NotDone, "ShuttingDown", true),
            (Keyed, &["503 DiskFull"], Exit::NotDone, "DiskFull", false),
            (Keyed, &["lost", "200 Ok"], Exit::Success, "", false),
            (Keyed, &["lost", "404 QueueMissing"], Exit::NotFound, "QueueMissing", false),
            (Keyed, &["lost", "401 Unauthorized"], Exit::Unknown, "Unauthorized", false),
            (Keyed, &["lost", "429 OverQuota"], Exit::Unknown, "OverQuota", false),
            (Keyed, &["down", "401 Unauthorized"], Exit::Unauthorized, "Unauthorized", false),
            (Unkeyed, &["lost", "404 PoolMissing"], Exit::Unknown, "PoolMissing", false),
            (Read, &["lost", "503 NoLeader"], Exit::NotDone, "lost quorum", true),
            (Read, &["lost", "401 Unauthorized"], Exit::Unauthorized, "Unauthorized", false),
        ];
        for (repeat, names, exit, text, retries) in table {
            let found = outcome(*repeat, names);
            assert_eq!((found.0, found.2), (*exit, *retries), "{names:?}: {found:?}");
            assert!(found.1.contains(text), "{names:?}: {found:?}");
        }
    }
}
