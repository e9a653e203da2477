//! Egress addresses, sets, problems and verifications as text.
//!
//! Invariant: text from a runner appears only in the cells of a table, which escapes it.

use bessemer_connection::terminal::escaped;
use bessemer_wire_core::reflect::Word;
use bessemer_wire_core::v1::{
    EgressAddress, EgressCheck, EgressSource, EgressVerification, ListEgressResponse, ProjectEgress,
};

use crate::commands::output::{dash_if_empty, moment, or_dash, row, table};

pub(super) fn project(found: &ProjectEgress) -> String {
    let summary = format!(
        "source: {}\nrules: {}, default {}\ndenied connections: {}",
        escaped(&source(found.source(), found.set())),
        found.rules.len(),
        found.default_action().word(),
        found.denied_connections,
    );
    let addresses = match found.source() {
        EgressSource::Host => "The project connects from the hosts' addresses.".to_owned(),
        _ if found.addresses.is_empty() => "The project has no address, so its tasks wait.".into(),
        _ => addresses(&found.addresses),
    };
    if found.workers.is_empty() {
        return format!("{addresses}\n\n{summary}");
    }
    let workers = found.workers.iter().map(|one| {
        let (address, holder) = (or_dash(one.address.as_ref()), or_dash(one.holder.as_ref()));
        row![one.name, address, holder, one.denied_connections, dash_if_empty(&one.problem)]
    });
    let workers = table(["worker", "address", "holder", "denied", "problem"], workers);
    format!("{addresses}\n\n{workers}\n\n{summary}")
}

/// The addresses, and each other table that has rows.
pub(super) fn cluster(found: &ListEgressResponse) -> String {
    let sets =
        found.sets.iter().map(|set| row![set.name, list(&set.addresses), list(&set.projects)]);
    let projects = found.projects.iter().map(|one| {
        row![
            one.project,
            source(one.source(), one.set()),
            list(&one.addresses),
            one.rule_count,
            one.default_action().word(),
            one.denied_connections,
        ]
    });
    let unassigned = found.unassigned.iter().map(|one| row![one.address, list(&one.runners)]);
    let problems = found.problems.iter().map(|one| {
        let part = if one.runner.starts_with("worker/") { "tunnel" } else { "firewall" };
        row![one.runner, one.address.as_deref().unwrap_or(part), one.detail]
    });
    let others = [
        table(["set", "addresses", "projects"], sets),
        table(["project", "source", "addresses", "rules", "default", "denied"], projects),
        table(["unassigned", "declared_by"], unassigned),
        table(["runner", "concerns", "problem"], problems),
    ];
    let mut tables = vec![addresses(&found.addresses)];
    tables.extend(others.into_iter().filter(|table| table.contains('\n')));
    tables.join("\n\n")
}

/// Empty if there are none.
pub(super) fn checks(checks: &[EgressCheck]) -> String {
    if checks.is_empty() {
        return String::new();
    }
    let rows = checks.iter().map(|check| {
        let found = check.verification.clone().unwrap_or_default();
        let (runner, seen) = (or_dash(check.runner.as_ref()), or_dash(found.seen.as_ref()));
        let address = dash_if_empty(&check.address);
        row![address, runner, found.result().word(), seen, dash_if_empty(&found.detail)]
    });
    table(["address", "runner", "result", "seen", "detail"], rows)
}

fn addresses(all: &[EgressAddress]) -> String {
    let rows = all.iter().map(|one| {
        let owner = one.set.as_ref().map_or(one.project().to_owned(), |set| format!("set {set}"));
        let verification = one.verification.as_ref();
        let detail = match verification {
            Some(verification) if one.detail.is_empty() => &verification.detail,
            _ => &one.detail,
        };
        let moving = one.moving_to.as_ref().map(|to| format!("Moving to {to}. {detail}"));
        let detail = moving.as_ref().unwrap_or(detail).trim_end();
        row![
            one.address,
            owner,
            one.state().word(),
            list(&one.holders),
            list(&one.standbys),
            dash_if_empty(one.provider().word()),
            or_dash(verification.map(result)),
            moment(verification.and_then(|verification| verification.time)),
            dash_if_empty(detail),
        ]
    });
    let columns = [
        "address",
        "owner",
        "state",
        "holder",
        "standbys",
        "provider",
        "verification",
        "verified_at",
        "detail",
    ];
    table(columns, rows)
}

fn result(verification: &EgressVerification) -> String {
    let word = verification.result().word();
    verification.seen.as_ref().map_or(word.to_owned(), |seen| format!("{word} ({seen})"))
}

fn source(source: EgressSource, set: &str) -> String {
    format!("{} {set}", source.word()).trim_end().to_owned()
}

fn list(items: &[String]) -> String {
    dash_if_empty(&items.join(",")).to_owned()
}
