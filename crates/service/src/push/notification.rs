//! What differs in the delivery of a notification: its encrypted URL and keys, its headers, and its
//! result.
//!
//! Invariant: a result, which is stored and shown, has no part of the URL or of a key.

use bessemer_duties::Owner;
use bessemer_engine::read_notify;
use bessemer_model::notify::{NotifyFormat, Stream, is_outbox};
use bessemer_model::push::{AttemptResult, Lease};
use bessemer_model::work::{Headers, Sensitive};
use bessemer_model::{ProjectId, QueueName};
use http::Uri;

use super::QueueKey;
use super::reason::without_secrets;
use crate::notify::{PAGERDUTY_URL, with_routing_key};
use crate::service::Service;

/// The project whose Raft group, egress settings and budget apply to a queue.
pub(super) fn owner((project, queue): &QueueKey) -> ProjectId {
    let subscribed = is_outbox(project).then(|| Stream::of_queue(queue)).flatten();
    subscribed.map_or_else(|| project.clone(), |(_, owner, _)| owner)
}

/// The decrypted settings with which a queue of the outbox is delivered.
pub(super) struct Credentials {
    pub url: Sensitive,
    pub signing_secret: Option<Sensitive>,
    routing_key: Option<Sensitive>,
}

/// An error is a failed attempt's detail.
pub(super) fn credentials(
    service: &Service,
    queue: &QueueName,
) -> Result<Credentials, &'static str> {
    let removed = "The URL was removed";
    let (stream, project, name) = Stream::of_queue(queue).ok_or(removed)?;
    let row = service.look(&project, |rows| read_notify::subscription(rows, &project, name));
    let row = row.ok().flatten().ok_or(removed)?;
    let decrypt = |ciphertext: &[u8]| {
        let owner = Owner::Subscription { project: &project, name };
        match service.keyring.decrypt(owner, ciphertext) {
            None if !ciphertext.is_empty() => Err(UNREADABLE),
            value => Ok(value.map(Sensitive)),
        }
    };
    let url = match (stream, row.format) {
        (Stream::Heartbeats, _) => decrypt(&row.heartbeat_url)?,
        (_, NotifyFormat::PagerDuty) if row.url.is_empty() => Some(Sensitive(PAGERDUTY_URL.into())),
        (_, NotifyFormat::Discord) => decrypt(&row.url)?.map(|url| with_confirmation(&url.0)),
        _ => decrypt(&row.url)?,
    };
    Ok(Credentials {
        url: url.ok_or(removed)?,
        signing_secret: decrypt(&row.signing_secret)?,
        routing_key: decrypt(&row.routing_key)?,
    })
}

/// Without `wait=true`, Discord reports success even for a message that it does not save.
fn with_confirmation(url: &str) -> Sensitive {
    let url = url.split_once('#').map_or(url, |(start, _fragment)| start);
    let (path, query) = url.split_once('?').unwrap_or((url, ""));
    let others = query.split('&').filter(|pair| !pair.is_empty() && !pair.starts_with("wait="));
    let query = Vec::from_iter(others.chain(["wait=true"])).join("&");
    Sensitive(format!("{path}?{query}").into())
}

const UNREADABLE: &str = "A node cannot decrypt the URL or the signing secret. Ask the operator to \
                          check its encryption_key_file";

pub(super) fn headers(lease: &Lease) -> Headers {
    vec![
        ("User-Agent".into(), "bessemer".into()),
        ("Content-Type".into(), "application/json".into()),
        ("Bessemer-Attempt".into(), lease.attempt.to_string().into()),
    ]
}

impl Credentials {
    /// Completes a stored body.
    pub fn body(&self, stored: Vec<u8>) -> Vec<u8> {
        match &self.routing_key {
            Some(key) => with_routing_key(stored, &key.0),
            None => stored,
        }
    }

    /// An error page may quote the path or the request, and a TLS error the host.
    pub fn redact(&self, result: &mut AttemptResult) {
        match result {
            AttemptResult::Response { detail, .. } => {
                let secrets = self.signing_secret.iter().chain(&self.routing_key);
                *detail =
                    without_secrets(detail, secrets.chain([&self.url]).map(|it| &*it.0)).into();
            }
            AttemptResult::NoResponse { detail } => {
                let uri = self.url.0.parse::<Uri>().unwrap_or_default();
                if let Some(host) = uri.host().map(|host| host.trim_matches(['[', ']'])) {
                    *detail =
                        detail.replace(host, "HOST").replace(&host.to_lowercase(), "HOST").into();
                }
            }
            AttemptResult::NotSent => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn notify_asks_discord_for_a_confirmation() {
        for (query, expected) in [
            ("", "?wait=true"),
            ("?#part", "?wait=true"),
            ("?wait=false&thread_id=7", "?thread_id=7&wait=true"),
        ] {
            let url = with_confirmation(&format!("https://chat.test/1/a{query}"));
            assert_eq!(*url.0, format!("https://chat.test/1/a{expected}"));
        }
    }

    #[test]
    fn a_result_does_not_quote_the_url() {
        let url = Sensitive("https://Horse.test/horse".into());
        let credentials = Credentials { url, signing_secret: None, routing_key: None };
        for mut result in [
            AttemptResult::Response { status: 404, retry_after: None, detail: "No /horse".into() },
            AttemptResult::NoResponse { detail: "Not valid for horse.test".into() },
        ] {
            credentials.redact(&mut result);
            assert!(!format!("{result:?}").contains("horse"), "{result:?}");
        }
    }
}
