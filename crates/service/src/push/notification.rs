//! What differs in the delivery of a notification: its encrypted URL, its headers, and its result.
//!
//! Invariant: a result, which is stored and shown, has no part of the URL.

use bessemer_duties::Owner;
use bessemer_engine::read_notify;
use bessemer_model::notify::{Stream, is_outbox};
use bessemer_model::push::{AttemptResult, Lease};
use bessemer_model::work::{Headers, Sensitive};
use bessemer_model::{ProjectId, QueueName};
use http::Uri;

use super::QueueKey;
use crate::service::Service;

/// The project whose Raft group, egress settings and budget apply to a queue.
pub(super) fn owner((project, queue): &QueueKey) -> ProjectId {
    let subscribed = is_outbox(project).then(|| Stream::of_queue(queue)).flatten();
    subscribed.map_or_else(|| project.clone(), |(_, owner, _)| owner)
}

/// The URL and the signing secret for a queue of the outbox. An error is a failed attempt's detail.
pub(super) fn credentials(
    service: &Service,
    queue: &QueueName,
) -> Result<(Sensitive, Option<Sensitive>), &'static str> {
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
    let url = if stream == Stream::Heartbeats { &row.heartbeat_url } else { &row.url };
    Ok((decrypt(url)?.ok_or(removed)?, decrypt(&row.signing_secret)?))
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

/// An error page may quote the path, and a TLS error the host.
pub(super) fn redact(result: &mut AttemptResult, url: &str) {
    match result {
        AttemptResult::Response { detail, .. } => *detail = Box::default(),
        AttemptResult::NoResponse { detail } => {
            let uri = url.parse::<Uri>().unwrap_or_default();
            if let Some(host) = uri.host().map(|host| host.trim_matches(['[', ']'])) {
                *detail = detail.replace(host, "HOST").replace(&host.to_lowercase(), "HOST").into();
            }
        }
        AttemptResult::NotSent => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_result_does_not_quote_the_url() {
        for mut result in [
            AttemptResult::Response { status: 404, retry_after: None, detail: "No /horse".into() },
            AttemptResult::NoResponse { detail: "Not valid for horse.test".into() },
        ] {
            redact(&mut result, "https://Horse.test/horse");
            assert!(!format!("{result:?}").contains("horse"), "{result:?}");
        }
    }
}
