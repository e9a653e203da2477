//! Converts egress views to responses.

use bessemer_model::Millis;
use bessemer_model::egress::{
    Action, EgressOwner, EgressRule, EgressSource, Protocol, Provider, Verdict,
};
use bessemer_service::{
    ClusterEgress, EgressAddressView, EgressChanged, EgressCheck, EgressProjectSummary,
    EgressStatus, EgressWorker, ProjectEgress,
};
use bessemer_wire_core::v1;

fn texts<T: ToString>(items: impl IntoIterator<Item = T>) -> Vec<String> {
    items.into_iter().map(|item| item.to_string()).collect()
}

pub(super) fn change(changed: EgressChanged) -> v1::EgressChange {
    v1::EgressChange {
        addresses: texts(changed.addresses),
        released: texts(changed.released),
        pending_runners: texts(changed.pending),
        warnings: changed.warnings,
        restarting_workers: changed.restarting,
    }
}

pub(super) fn project(found: ProjectEgress) -> v1::ProjectEgress {
    let (source, set) = source(found.source);
    v1::ProjectEgress {
        addresses: found.addresses.into_iter().map(address).collect(),
        source: source.into(),
        set,
        rules: found.rules.rules.iter().map(rule).collect(),
        default_action: action(found.rules.default).into(),
        denied_connections: found.denied,
        workers: found.workers.into_iter().map(worker).collect(),
    }
}

fn worker(worker: EgressWorker) -> v1::EgressWorker {
    v1::EgressWorker {
        name: worker.name().to_owned(),
        address: worker.address.map(|address| address.to_string()),
        holder: worker.holder,
        problem: worker.problem.unwrap_or_default(),
        denied_connections: worker.denied,
    }
}

pub(super) fn cluster(found: ClusterEgress) -> v1::ListEgressResponse {
    let sets = found.sets.into_iter().map(|(name, set)| v1::EgressSet {
        name: name.into(),
        addresses: texts(set.addresses),
        projects: texts(set.projects),
    });
    let unassigned = found.unassigned.into_iter().map(|(address, runners)| {
        v1::UnassignedEgressAddress { address: address.to_string(), runners: texts(runners) }
    });
    let problems = found.problems.into_iter().map(|problem| v1::EgressProblem {
        runner: problem.runner.to_string(),
        address: problem.address.map(|address| address.to_string()),
        detail: problem.detail,
    });
    v1::ListEgressResponse {
        addresses: found.addresses.into_iter().map(address).collect(),
        sets: sets.collect(),
        projects: found.projects.into_iter().map(summary).collect(),
        unassigned: unassigned.collect(),
        problems: problems.collect(),
        warnings: found.warnings,
    }
}

pub(super) fn check(check: EgressCheck) -> v1::EgressCheck {
    v1::EgressCheck {
        address: check.address.map(|address| address.to_string()).unwrap_or_default(),
        runner: check.runner.map(|runner| runner.to_string()),
        verification: Some(verification(check.at, check.verdict)),
    }
}

fn summary(project: EgressProjectSummary) -> v1::EgressProjectSummary {
    let (source, set) = source(project.source);
    v1::EgressProjectSummary {
        project: project.id.to_string(),
        source: source.into(),
        set,
        addresses: texts(project.addresses),
        rule_count: u32::try_from(project.rules.rules.len()).unwrap_or(u32::MAX),
        default_action: action(project.rules.default).into(),
        denied_connections: project.denied,
    }
}

fn source(source: EgressSource) -> (v1::EgressSource, Option<String>) {
    match source {
        EgressSource::Host => (v1::EgressSource::Host, None),
        EgressSource::Own => (v1::EgressSource::Own, None),
        EgressSource::Set(name) => (v1::EgressSource::Set, Some(name.into())),
    }
}

fn address(view: EgressAddressView) -> v1::EgressAddress {
    let (project, set) = match view.owner {
        EgressOwner::Project(id) => (Some(id.to_string()), None),
        EgressOwner::Set(name) => (None, Some(name.into())),
    };
    let state = match view.status {
        EgressStatus::Ready => v1::EgressState::Ready,
        EgressStatus::Claiming => v1::EgressState::Claiming,
        EgressStatus::Unheld => v1::EgressState::Unheld,
        EgressStatus::Failed => v1::EgressState::Failed,
        EgressStatus::Mismatch => v1::EgressState::Mismatch,
    };
    let provider = match view.provider {
        None => v1::EgressProvider::Unspecified,
        Some(Provider::Static) => v1::EgressProvider::Static,
        Some(Provider::Aws) => v1::EgressProvider::Aws,
        Some(Provider::Local) => v1::EgressProvider::Local,
        Some(Provider::External) => v1::EgressProvider::External,
    };
    v1::EgressAddress {
        address: view.address.to_string(),
        project,
        set,
        state: state.into(),
        holder: view.holder.map(|holder| holder.to_string()),
        holders: texts(view.holders),
        standbys: texts(view.standbys),
        moving_to: view.moving_to.map(|runner| runner.to_string()),
        local_address: view.local.map(|local| local.to_string()),
        provider: provider.into(),
        detail: view.detail,
        verification: view.verification.map(|one| verification(Some(one.at), one.verdict)),
    }
}

fn verification(at: Option<Millis>, verdict: Verdict) -> v1::EgressVerification {
    let (result, seen, detail) = match verdict {
        Verdict::Match => (v1::EgressResult::Match, None, String::new()),
        Verdict::Mismatch { seen } => {
            (v1::EgressResult::Mismatch, Some(seen.to_string()), String::new())
        }
        Verdict::Inconclusive { why } => (v1::EgressResult::Inconclusive, None, why.into()),
    };
    v1::EgressVerification { time: at.map(|at| at.0), result: result.into(), seen, detail }
}

fn action(action: Action) -> v1::EgressAction {
    match action {
        Action::Allow => v1::EgressAction::Allow,
        Action::Deny => v1::EgressAction::Deny,
    }
}

fn rule(rule: &EgressRule) -> v1::EgressRule {
    let protocol = match rule.protocol {
        None => v1::EgressProtocol::Unspecified,
        Some(Protocol::Tcp) => v1::EgressProtocol::Tcp,
        Some(Protocol::Udp) => v1::EgressProtocol::Udp,
    };
    v1::EgressRule {
        action: action(rule.action).into(),
        network: rule.network.to_string(),
        protocol: protocol.into(),
        first_port: rule.ports.map(|(first, _)| first.into()),
        last_port: rule.ports.map(|(_, last)| last.into()),
    }
}
