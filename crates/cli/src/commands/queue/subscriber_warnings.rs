//! Warnings for commands that replace subscribers: what the replacement dropped, and options that
//! do less than they seem to.
//!
//! Invariant: no warning has a URL or a header's value, which may be credentials.

use bessemer_connection::exit::is_unavailable;
use bessemer_connection::session::Session;
use bessemer_connection::terminal::{escaped, warn};
use bessemer_model::limits::PUSH_CONCURRENCY_DEFAULT;
use bessemer_wire_core::v1::{ListSubscribersRequest, Subscriber};

/// Empty if the queue is new, or if the token may not read it.
pub(super) async fn current(session: &mut Session, queue: &str) -> anyhow::Result<Vec<Subscriber>> {
    let request = ListSubscribersRequest { queue: queue.to_owned(), ..Default::default() };
    match session.call(request).await {
        Ok(found) => Ok(found.subscribers.into_iter().filter_map(|it| it.subscriber).collect()),
        Err(error) if is_unavailable(&error) => Err(error),
        Err(_) => Ok(Vec::new()),
    }
}

/// Reports what `old` loses if the subscribers `given` replace it.
pub(super) fn warn_of_dropped(old: &Subscriber, given: &[Subscriber]) {
    let name = &old.name;
    let Some(new) = given.iter().find(|new| new.name == *name) else {
        return warn(&format!("removed subscriber {name:?}: --subscriber replaces the whole list"));
    };
    let is_kept = |header: &str| new.headers.keys().any(|it| it.eq_ignore_ascii_case(header));
    let headers = old.headers.keys().filter(|header| !is_kept(header));
    let concurrency = old.concurrency.filter(|count| *count != PUSH_CONCURRENCY_DEFAULT);
    let secret = old.signing_secret.as_ref().filter(|_| new.signing_secret.is_none());
    let options = [
        concurrency.filter(|_| new.concurrency.is_none()).map(|it| format!("--concurrency {it}")),
        (old.rate_per_s > 0 && new.rate_per_s == 0)
            .then(|| format!("--rate-per-s {}", old.rate_per_s)),
        secret.map(|secret| format!("--signing-secret {secret}")),
    ];
    let headers = headers.map(|header| format!("--header {header}"));
    let dropped: Vec<String> = headers.chain(options.into_iter().flatten()).collect();
    if !dropped.is_empty() {
        warn(&format!(
            "dropped from subscriber {name:?}: {}. To restore that, run `bessemer queue \
             subscriber add` with all of its options",
            escaped(&dropped.join(", "))
        ));
    }
}

pub(super) fn warn_of_concurrency(given: &Subscriber) {
    if given.concurrency.is_some() && given.url.to_ascii_lowercase().starts_with("ironworker:") {
        warn(
            "--concurrency does not limit running tasks: a delivery ends when its task is queued. \
             Set --max-concurrency on the code package",
        );
    }
}
