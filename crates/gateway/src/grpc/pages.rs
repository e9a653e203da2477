//! List pages cut to what a gRPC client receives by default: 4 MiB per message.
//!
//! The other lists cannot reach that size: their entries have at most a few KiB and a page has at
//! most 100, and reserve and peek return at most `RESERVE_BYTES_MAX`. `/v1` pages are not cut.
//! Invariant: a page that was cut keeps at least one entry, and its `next` names the last one.

use bessemer_service::{Caller, Service};
use bessemer_wire::Message;
use bessemer_wire::v1::{
    ListCodesRequest, ListCodesResponse, ListPoolsRequest, ListPoolsResponse, ListRevisionsRequest,
    ListRevisionsResponse, ListSchedulesRequest, ListSchedulesResponse,
};

use crate::respond::Refusal;
use crate::work;

/// Encoded bytes of a page's entries; the rest of 4 MiB is for `next`.
const ENTRIES_BYTES_MAX: usize = (4 << 20) - (1 << 10);
/// Tag and length in front of an entry, at most.
const ENTRY_PREFIX_BYTES: usize = 5;

/// Drops the entries that do not fit. If there were any, returns the last entry that is kept.
fn cut<T: Message>(entries: &mut Vec<T>) -> Option<&T> {
    let mut bytes = 0;
    let fitting = entries.iter().take_while(|entry| {
        bytes += ENTRY_PREFIX_BYTES + entry.encoded_len();
        bytes <= ENTRIES_BYTES_MAX
    });
    let kept = fitting.count().max(1);
    if kept >= entries.len() {
        return None;
    }
    entries.truncate(kept);
    entries.last()
}

pub(super) async fn codes(
    service: &Service,
    caller: &Caller,
    body: ListCodesRequest,
) -> Result<ListCodesResponse, Refusal> {
    let mut page = work::codes::list(service, caller, body).await?;
    page.next = cut(&mut page.codes).map(|last| last.name.clone()).or(page.next);
    Ok(page)
}

pub(super) async fn revisions(
    service: &Service,
    caller: &Caller,
    body: ListRevisionsRequest,
) -> Result<ListRevisionsResponse, Refusal> {
    let mut page = work::codes::revisions(service, caller, body).await?;
    page.next = cut(&mut page.revisions).map(|last| last.revision).or(page.next);
    Ok(page)
}

pub(super) async fn schedules(
    service: &Service,
    caller: &Caller,
    body: ListSchedulesRequest,
) -> Result<ListSchedulesResponse, Refusal> {
    let mut page = work::schedules::list(service, caller, body).await?;
    page.next = cut(&mut page.schedules).map(|last| last.id.clone()).or(page.next);
    Ok(page)
}

pub(super) async fn pools(
    service: &Service,
    caller: &Caller,
    body: ListPoolsRequest,
) -> Result<ListPoolsResponse, Refusal> {
    let mut page = work::pools::list(service, caller, body).await?;
    page.next = cut(&mut page.pools).map(|last| last.name.clone());
    Ok(page)
}

#[cfg(test)]
mod tests {
    use bessemer_wire::v1::Pool;

    use super::*;

    #[test]
    fn many_small_entries_count_with_their_prefixes() {
        let pool = |number| Pool { name: format!("{number:064}"), ..Pool::default() };
        let mut pools: Vec<Pool> = (0..70_000).map(pool).collect();
        let next = cut(&mut pools).map(|last| last.name.clone());
        assert_eq!(next, Some(pool(pools.len() - 1).name));
        assert!(cut(&mut pools).is_none(), "what fits is not cut");
        assert!(ListPoolsResponse { pools, next }.encoded_len() < 4 << 20);
    }
}
