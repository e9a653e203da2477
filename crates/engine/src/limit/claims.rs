//! Keeps a function with several shared limits from starving.
//!
//! If other functions take each of its limits the moment that it opens, they are never open
//! together. So when its turn has come, the function claims a limit that opens: the limit then stays
//! closed to the others until the function has started a task, or the claim has expired.
//!
//! A claimed limit is idle. A function therefore claims the limit that opens least often, and for at
//! most twice the time that this limit had been closed. Each unused claim halves its further claims.
//! Invariant: no function claims a limit while another has claimed one that it needs, so two
//! functions never wait for each other.

use bessemer_model::Millis;
use bessemer_model::limits::START_RATE_PERIOD_MAX;

use super::open::OpenLimit;
use crate::apply::work::OpenCode;
use crate::fault::Fault;
use crate::state::State;
use crate::tables::code_policy::Link;
use crate::tables::limit::Claim;

/// How long a claim outlasts the wait for the other limits, so that the placer can use it.
const PLACEMENT_TIME: Millis = Millis::from_secs(1);
/// After this many unused claims, the distance between claims stops doubling.
const UNUSED_MAX: u8 = 6;

/// Copies into the function's links whether their limits are closed to it, and makes or shortens
/// its claims. The caller saves the code.
pub(super) fn follow(state: &mut State, code: &mut OpenCode) -> Result<(), Fault> {
    let (id, now, has_several) = (code.id, state.now(), code.row.policy.links.len() > 1);
    let (mut limits, mut have_opened) = (Vec::new(), Vec::new());
    for link in &mut code.row.policy.links {
        let open = OpenLimit::stored(state, link.limit)?;
        let was_closed = std::mem::replace(&mut link.is_closed, open.row.is_closed_to(id));
        if has_several && link.is_closed && !was_closed {
            link.closed_at = now;
        }
        have_opened.push(was_closed && !link.is_closed);
        limits.push(open);
    }
    if !has_several {
        return Ok(());
    }
    if !code.row.waits_for_shared_limits() {
        for mut open in limits {
            let until = now.after(PLACEMENT_TIME);
            if let Some(claim) = open.row.claim.filter(|it| it.code == id && it.until > until) {
                open.set_claim(state, Some(Claim { until, ..claim }));
                open.save(state);
            }
        }
        return Ok(());
    }
    let links = &mut code.row.policy.links;
    let ends = Vec::from_iter(
        (0..links.len())
            .map(|index| claim_end(links, &limits, index, now).filter(|_| have_opened[index])),
    );
    for ((link, mut open), until) in links.iter_mut().zip(limits).zip(ends) {
        let Some(until) = until else { continue };
        link.turn = open.row.last_turn;
        link.unused_claims = UNUSED_MAX.min(link.unused_claims + 1);
        open.set_claim(state, Some(Claim { code: id, since: now, until }));
        open.save(state);
    }
    Ok(())
}

/// When a claim on the limit at `index` would expire; `None` if the function must not claim it.
fn claim_end(links: &[Link], limits: &[OpenLimit], index: usize, now: Millis) -> Option<Millis> {
    let (own, row) = (&links[index], &limits[index].row);
    // This leaves starts for the other functions, however many of them claim.
    let distance = (row.functions.len() as u64) << own.unused_claims.min(UNUSED_MAX);
    let is_due = row.last_turn.saturating_sub(own.turn) >= distance;
    let closed_ms = now.0.saturating_sub(own.closed_at.0);
    let until = now.after(Millis(2 * closed_ms.min(START_RATE_PERIOD_MAX.0)));
    let mut awaited = links.iter().zip(limits).filter(|(link, _)| link.is_closed);
    let will_open = awaited.all(|(link, OpenLimit { row, .. })| {
        link.closed_at > own.closed_at
            && !row.paused
            && row.claim.is_none()
            && row.closed_until(now).is_none_or(|opens_at| opens_at < until)
    });
    (is_due && will_open && row.claim.is_none() && now < until).then_some(until)
}
