//! Codes, tasks, schedules and pools in the protocol's own words: what `/v1` and gRPC do alike.
//!
//! Not here: JSON, statuses, streams. Each use case takes the request of its rpc, and gives its answer.

pub(crate) mod codes;
pub(crate) mod following;
pub(crate) mod pools;
pub(crate) mod revisions;
pub(crate) mod schedules;
pub(crate) mod tasks;

use bessemer_model::work::Priority;
use bessemer_service::{Freshness, Page};
use bessemer_wire::v1;

use crate::respond::Refusal;

/// What follows `after` in a list.
fn page<K>(after: Option<K>, per_page: u32) -> Result<Page<K>, Refusal> {
    Ok(Page { after, skip: 0, count: crate::names::per_page(per_page)? as usize })
}

/// The last entry of a full page: more may follow it.
fn last_of_full<'a, K, T>(page: &Page<K>, entries: &'a [T]) -> Option<&'a T> {
    entries.last().filter(|_| entries.len() == page.count)
}

fn freshness(stale: bool) -> Freshness {
    if stale { Freshness::Stale } else { Freshness::Current }
}

/// One of a list, or nothing for 0.
fn listed<T: TryFrom<i32> + Default + PartialEq>(
    name: &str,
    given: i32,
) -> Result<Option<T>, Refusal> {
    match T::try_from(given) {
        Ok(none) if none == T::default() => Ok(None),
        Ok(one) => Ok(Some(one)),
        Err(_) => Err(Refusal::Bad(format!("{name} has no number {given}"))),
    }
}

fn priority(given: i32) -> Result<Option<Priority>, Refusal> {
    Ok(listed("priority", given)?.map(|given| match given {
        v1::Priority::Unspecified | v1::Priority::Low => Priority::Low,
        v1::Priority::Medium => Priority::Medium,
        v1::Priority::High => Priority::High,
    }))
}

fn shown_priority(priority: Priority) -> i32 {
    let shown = match priority {
        Priority::Low => v1::Priority::Low,
        Priority::Medium => v1::Priority::Medium,
        Priority::High => v1::Priority::High,
    };
    shown.into()
}
