//! Refuses to replace subscribers where that would drop options or deliveries unasked.
//!
//! Invariant: no error has a URL or a header's value, which may be credentials.

use bessemer_connection::exit::{Exit, ended, is_unavailable};
use bessemer_connection::session::Session;
use bessemer_connection::terminal::escaped;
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

/// Gives each of `given` the options of its namesake in `old`, all of which it must name.
pub(super) fn keep_options(old: Vec<Subscriber>, given: &mut [Subscriber]) -> anyhow::Result<()> {
    for old in old {
        let Some(new) = given.iter_mut().find(|new| new.name == old.name) else {
            let why = format!(
                "--subscriber must name every subscriber, but {:?} is missing. Name it too, or \
                 remove it and its waiting deliveries with `bessemer queue subscriber remove`",
                old.name
            );
            return Err(ended(Exit::Usage, why));
        };
        if new.url == old.url {
            *new = old;
        } else if let Some(options) = dropped(&old, new) {
            // Its headers may be credentials for the old URL.
            let why = format!(
                "subscriber {:?} would lose {options}. Change its URL with `bessemer queue \
                 subscriber add`",
                old.name
            );
            return Err(ended(Exit::Usage, why));
        }
    }
    Ok(())
}

pub(super) fn refuse_drops(old: &[Subscriber], new: &Subscriber) -> anyhow::Result<()> {
    let old = old.iter().find(|old| old.name == new.name);
    let Some(options) = old.and_then(|old| dropped(old, new)) else { return Ok(()) };
    let why = format!(
        "subscriber {:?} would lose {options}. Repeat these options, or drop them with --replace",
        new.name
    );
    Err(ended(Exit::Usage, why))
}

/// The options of `old` that `new` lacks.
fn dropped(old: &Subscriber, new: &Subscriber) -> Option<String> {
    let is_kept = |header: &str| new.headers.keys().any(|it| it.eq_ignore_ascii_case(header));
    let headers = old.headers.keys().filter(|header| !is_kept(header));
    let concurrency = old.concurrency.filter(|count| *count != PUSH_CONCURRENCY_DEFAULT);
    let concurrency = concurrency.filter(|_| new.concurrency.is_none() && !starts_tasks(new));
    let secret = old.signing_secret.as_ref().filter(|_| new.signing_secret.is_none());
    let options = [
        concurrency.map(|count| format!("--concurrency {count}")),
        (old.rate_per_s > 0 && new.rate_per_s == 0)
            .then(|| format!("--rate-per-s {}", old.rate_per_s)),
        secret.map(|secret| format!("--signing-secret {secret}")),
    ];
    let headers = headers.map(|header| format!("--header {header}"));
    let dropped: Vec<String> = headers.chain(options.into_iter().flatten()).collect();
    (!dropped.is_empty()).then(|| escaped(&dropped.join(", ")).to_string())
}

pub(super) fn starts_tasks(subscriber: &Subscriber) -> bool {
    subscriber.url.to_ascii_lowercase().starts_with("ironworker:")
}
