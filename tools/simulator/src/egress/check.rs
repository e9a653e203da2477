//! Checks sources, holders and owners in an egress history.
//!
//! A machine may follow outdated settings until the change is confirmed or its lease ends, and may
//! drop a project's connections at any time. Anything else is a violation.

use core::net::Ipv4Addr;
use std::time::Duration;

use bessemer_history::event::Tenant;
use bessemer_model::egress::EgressOwner;

use super::history::{Attempt, Handover, History, Source, Span, Use};
use super::machine::GATEWAY;
use crate::proofs::Proofs;

/// For how long a machine may follow outdated settings: the longest lease that the simulation sets,
/// a worker's grace period, and a margin for the list of held tasks and for clock drift.
pub const STALE_MAX: Duration = Duration::from_secs(16 + 2 + 4);

#[derive(Debug, Default)]
pub struct Findings {
    pub proofs: Proofs,
    pub violations: Vec<String>,
}

impl Findings {
    pub(super) fn count(&mut self, proof: &'static str) {
        *self.proofs.entry(proof).or_default() += 1;
    }
}

pub fn check(history: &History) -> Findings {
    let mut findings = Findings::default();
    for (index, span) in history.spans.iter().enumerate() {
        let earlier = &history.spans[..index];
        match span.what {
            Use::Holds(GATEWAY) => {}
            Use::Holds(address) => one_holder(address, span, earlier, &mut findings),
            Use::Routes(..) if history.unconfigured.contains(&span.machine) => {}
            Use::Routes(tenant, source) => {
                confirmed_source(history, span, (tenant, source), &mut findings);
                one_owner(history, span, earlier, &mut findings);
            }
        }
    }
    history.attempts.iter().for_each(|attempt| placement(history, attempt, &mut findings));
    history.handovers.iter().for_each(|one| idle_handover(history, *one, &mut findings));
    match history.unheld.as_deref() {
        Some([]) => findings.count("egress settled"),
        Some(unheld) => findings.violations.push(format!("nobody holds {unheld:?} in the end")),
        None => findings.violations.push("the egress operator did not finish".into()),
    }
    findings
}

/// A planned move waits for the workers that have had the address since their assignment.
fn idle_handover(
    history: &History,
    Handover { address, machine, at }: Handover,
    findings: &mut Findings,
) {
    findings.count("addresses handed over");
    for attempt in history.attempts.iter().filter(|attempt| attempt.machine == machine) {
        let Attempt { task, tenant, assigned, started, ended, .. } = *attempt;
        // A worker that had not ended when the run did is left to the checks of tasks.
        let is_running = started <= at && at < ended && ended != Duration::from_nanos(u64::MAX);
        let mut settings = history.in_force(tenant, assigned, at);
        if is_running && settings.all(|one| one.addresses.contains(&address)) {
            findings.violations.push(format!(
                "machine {machine} hands {address} over at {at:?}, while task {task} uses it"
            ));
        }
    }
}

/// No two machines have a movable address attached at once.
fn one_holder(address: Ipv4Addr, span: &Span, earlier: &[Span], findings: &mut Findings) {
    let same = || earlier.iter().filter(|other| other.what == span.what);
    for other in same().filter(|other| other.machine != span.machine) {
        if let Some((at, _)) = other.overlap(span.from, span.until) {
            let (first, second) = (other.machine, span.machine);
            let text = format!("machines {first} and {second} both hold {address} at {at:?}");
            findings.violations.push(text);
        }
    }
    if let Some(last) = same().next_back().filter(|last| last.machine != span.machine) {
        findings.count(match last.has_failed {
            true => "addresses moved after a failure",
            false => "addresses moved after a lease",
        });
    }
}

/// A machine's source for a project is never older than a lease or than a confirmed change.
fn confirmed_source(
    history: &History,
    span: &Span,
    (tenant, source): (Tenant, Source),
    findings: &mut Findings,
) {
    let confirmations = history.confirmations.iter().filter(|one| one.tenant == tenant);
    let confirmed = confirmations.filter(|one| one.at < span.until);
    let confirmed = confirmed.map(|one| (one.since, one.at.max(span.from)));
    let leased = [span.from, span.until].map(|at| (at.saturating_sub(STALE_MAX), at));
    for (since, at) in confirmed.chain(leased) {
        if !history.in_force(tenant, since, at).any(|settings| settings.allows(source)) {
            return findings.violations.push(format!(
                "machine {} gives tenant {tenant} the source {source:?} at {at:?}, which no \
                 settings since {since:?} allow",
                span.machine
            ));
        }
    }
    if history.confirmations.iter().any(|one| one.tenant == tenant && one.at < span.until) {
        findings.count("sources checked after a confirmation");
    }
}

/// An address is not the source of two projects at once, unless they share it through a set.
/// Groups apply a change one after the other, so across groups only a confirmed release ensures this.
fn one_owner(history: &History, span: &Span, earlier: &[Span], findings: &mut Findings) {
    let Use::Routes(tenant, source @ Source::Address(address)) = span.what else { return };
    if address == GATEWAY || history.groups > 1 {
        return;
    }
    let owners = |tenant, at: Duration| -> Vec<&EgressOwner> {
        let all = history.in_force(tenant, at.saturating_sub(STALE_MAX), at);
        all.filter(|one| one.allows(source)).filter_map(|one| one.owner.as_ref()).collect()
    };
    for other in earlier {
        let Use::Routes(first, same) = other.what else { continue };
        if first == tenant || same != source {
            continue;
        }
        findings.count("addresses used by both projects");
        if let Some((at, _)) = other.overlap(span.from, span.until) {
            let (ours, theirs) = (owners(tenant, at), owners(first, at));
            if !ours.iter().any(|owner| theirs.contains(owner)) {
                let text = format!("{address} is used for {theirs:?} and {ours:?} at {at:?}");
                findings.violations.push(text);
            }
        }
    }
}

/// A restricted project's attempt starts only on a machine that has held one of its addresses, and
/// never has a source from before its assignment. No attempt outlasts a change by more than a lease.
fn placement(history: &History, attempt: &Attempt, findings: &mut Findings) {
    let Attempt { task, tenant, machine, assigned, started, ended } = *attempt;
    let settings = || history.in_force(tenant, assigned, assigned);
    let spans = || history.spans.iter().filter(|span| span.machine == machine);
    let is_restricted = settings().all(|settings| settings.owner.is_some());
    if is_restricted {
        findings.count("attempts of restricted projects");
        let is_own = |address| settings().any(|one| one.addresses.contains(&address));
        let mut held = spans().filter(|span| span.from <= started);
        if !held.any(|span| matches!(span.what, Use::Holds(address) if is_own(address))) {
            let text = format!("task {task} starts on machine {machine}, which is no holder");
            return findings.violations.push(text);
        }
    }
    let oldest = if is_restricted { assigned } else { Duration::ZERO };
    // A worker that had not ended when the run did is left to the checks of tasks.
    let ended = if ended == Duration::from_nanos(u64::MAX) { started } else { ended };
    for span in spans() {
        let Use::Routes(of, source) = span.what else { continue };
        let Some((from, until)) = span.overlap(started, ended).filter(|_| of == tenant) else {
            continue;
        };
        for at in [from, until] {
            let since = oldest.max(at.saturating_sub(STALE_MAX));
            if !history.in_force(tenant, since, at).any(|settings| settings.allows(source)) {
                return findings.violations.push(format!(
                    "task {task} has the source {source:?} on machine {machine} at {at:?}, which \
                     no settings since {since:?} allow"
                ));
            }
        }
    }
}
