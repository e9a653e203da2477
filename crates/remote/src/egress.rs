//! Converts egress reports and plans between the model and the runner protocol.
//!
//! Invariant: a value that cannot be read is an error, never a default that allows more.

use core::net::Ipv4Addr;

use bessemer_model::egress::{
    Action, AddressReport, AddressState, EgressPlan, EgressReport, EgressRule, EgressRules,
    ProjectPlan, Protocol, Provider, Verdict, Verification,
};
use bessemer_model::{Millis, ProjectId};
use bessemer_wire_core::v1;

use crate::shapes::Unreadable;

const PROVIDERS: [(Provider, &str); 4] = [
    (Provider::Static, "static"),
    (Provider::Aws, "aws"),
    (Provider::Local, "local"),
    (Provider::External, "external"),
];
const STATES: [(AddressState, &str); 5] = [
    (AddressState::Standby, "standby"),
    (AddressState::Claiming, "claiming"),
    (AddressState::Ready, "ready"),
    (AddressState::Mismatch, "mismatch"),
    (AddressState::Failed, "failed"),
];
const PROTOCOLS: [(Option<Protocol>, &str); 3] =
    [(None, ""), (Some(Protocol::Tcp), "tcp"), (Some(Protocol::Udp), "udp")];

fn name<T: PartialEq>(table: &[(T, &str)], value: T) -> String {
    let found = table.iter().find(|(known, _)| *known == value);
    found.expect("the table lists every variant").1.to_owned()
}

fn named<T: Copy>(table: &[(T, &str)], name: &str, field: &'static str) -> Result<T, Unreadable> {
    let found = table.iter().find(|(_, known)| *known == name);
    found.map(|(value, _)| *value).ok_or(Unreadable(field))
}

fn action(allows: bool) -> Action {
    if allows { Action::Allow } else { Action::Deny }
}

pub(crate) fn report_of(report: EgressReport) -> v1::RunnerEgressReport {
    let EgressReport { revision, enforces, problem, addresses, denied } = report;
    let address = |AddressReport { public, local, provider, state, detail, verification }| {
        v1::RunnerEgressAddress {
            public: public.into(),
            local: local.map(u32::from),
            provider: name(&PROVIDERS, provider),
            state: name(&STATES, state),
            detail: detail.into(),
            verification: verification.map(verification_of),
        }
    };
    let count = |(project, connections)| v1::RunnerEgressDenied { project, connections };
    v1::RunnerEgressReport {
        revision,
        enforces,
        problem: problem.into(),
        addresses: addresses.into_iter().map(address).collect(),
        denied: denied.into_iter().map(count).collect(),
    }
}

pub(crate) fn report(report: v1::RunnerEgressReport) -> Result<EgressReport, Unreadable> {
    let v1::RunnerEgressReport { revision, enforces, problem, addresses, denied } = report;
    let address = |address: v1::RunnerEgressAddress| {
        Ok(AddressReport {
            public: address.public.into(),
            local: address.local.map(Ipv4Addr::from),
            provider: named(&PROVIDERS, &address.provider, "provider")?,
            state: named(&STATES, &address.state, "state")?,
            detail: address.detail.into(),
            verification: address.verification.map(verification),
        })
    };
    Ok(EgressReport {
        revision,
        enforces,
        problem: problem.into(),
        addresses: addresses.into_iter().map(address).collect::<Result<_, _>>()?,
        denied: denied.into_iter().map(|count| (count.project, count.connections)).collect(),
    })
}

pub fn verification_of(verification: Verification) -> v1::RunnerEgressVerification {
    let Verification { round, at, verdict } = verification;
    let (seen, inconclusive) = match verdict {
        Verdict::Match => (None, None),
        Verdict::Mismatch { seen } => (Some(seen.into()), None),
        Verdict::Inconclusive { why } => (None, Some(why.into())),
    };
    v1::RunnerEgressVerification { round, at_ms: at.0, seen, inconclusive }
}

pub fn verification(verification: v1::RunnerEgressVerification) -> Verification {
    let v1::RunnerEgressVerification { round, at_ms, seen, inconclusive } = verification;
    let verdict = match (seen, inconclusive) {
        (Some(seen), _) => Verdict::Mismatch { seen: seen.into() },
        (None, Some(why)) => Verdict::Inconclusive { why: why.into() },
        (None, None) => Verdict::Match,
    };
    Verification { round, at: Millis(at_ms), verdict }
}

pub(crate) fn plan_of(plan: &EgressPlan) -> v1::RunnerEgressPlan {
    let EgressPlan { revision, holds, verify_round, projects } = plan;
    let rule = |&EgressRule { action, network, protocol, ports }| {
        let (first, last) = ports.unwrap_or_default();
        v1::RunnerEgressRule {
            allows: action == Action::Allow,
            network: network.to_string(),
            protocol: name(&PROTOCOLS, protocol),
            port_first: first.into(),
            port_last: last.into(),
        }
    };
    let projects = projects.iter().map(|(number, ProjectPlan { id, addresses, rules })| {
        v1::RunnerEgressProject {
            number: *number,
            id: id.to_string(),
            uses_host: addresses.is_none(),
            addresses: addresses.iter().flatten().copied().map(u32::from).collect(),
            rules: rules.rules.iter().map(rule).collect(),
            allows_others: rules.default == Action::Allow,
        }
    });
    v1::RunnerEgressPlan {
        revision: *revision,
        holds: holds.iter().copied().map(u32::from).collect(),
        verify_round: *verify_round,
        projects: projects.collect(),
    }
}

pub(crate) fn plan(plan: v1::RunnerEgressPlan) -> Result<EgressPlan, Unreadable> {
    let v1::RunnerEgressPlan { revision, holds, verify_round, projects } = plan;
    let projects = projects.into_iter().map(|project| {
        let v1::RunnerEgressProject { number, id, uses_host, addresses, rules, allows_others } =
            project;
        let addresses = (!uses_host).then(|| addresses.into_iter().map(Ipv4Addr::from).collect());
        let rules = rules.into_iter().map(rule).collect::<Result<_, _>>()?;
        let rules = EgressRules { rules, default: action(allows_others) };
        rules.check().map_err(|_| Unreadable("rules"))?;
        Ok((number, ProjectPlan { id: ProjectId::new(id), addresses, rules }))
    });
    Ok(EgressPlan {
        revision,
        holds: holds.into_iter().map(Ipv4Addr::from).collect(),
        verify_round,
        projects: projects.collect::<Result<_, _>>()?,
    })
}

fn rule(rule: v1::RunnerEgressRule) -> Result<EgressRule, Unreadable> {
    let v1::RunnerEgressRule { allows, network, protocol, port_first, port_last } = rule;
    let port = |port| u16::try_from(port).map_err(|_| Unreadable("port"));
    Ok(EgressRule {
        action: action(allows),
        network: network.parse().map_err(|_| Unreadable("network"))?,
        protocol: named(&PROTOCOLS, &protocol, "protocol")?,
        ports: Some((port(port_first)?, port(port_last)?)).filter(|ports| *ports != (0, 0)),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const ADDRESS: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 1);

    #[test]
    fn a_report_arrives_as_it_was_sent() {
        let why = "no echo URL".into();
        let verdicts =
            [Verdict::Match, Verdict::Mismatch { seen: ADDRESS }, Verdict::Inconclusive { why }];
        let addresses = STATES.iter().enumerate().map(|(at, (state, _))| AddressReport {
            public: ADDRESS,
            local: (at > 0).then_some(Ipv4Addr::new(10, 0, 0, 1)),
            provider: PROVIDERS[at % PROVIDERS.len()].0,
            state: *state,
            detail: "detail".into(),
            verification: verdicts.get(at).cloned().map(|verdict| Verification {
                round: 2,
                at: Millis(3),
                verdict,
            }),
        });
        let sent = EgressReport {
            revision: 4,
            enforces: true,
            problem: "problem".into(),
            addresses: addresses.collect(),
            denied: vec![(5, 6)],
        };
        assert_eq!(report(report_of(sent.clone())), Ok(sent));
    }

    #[test]
    fn a_plan_arrives_as_it_was_sent_or_not_at_all() {
        let network = "10.0.0.0/8".parse().unwrap();
        let rules = vec![
            EgressRule { action: Action::Deny, network, protocol: None, ports: None },
            EgressRule {
                action: Action::Allow,
                network,
                protocol: Some(Protocol::Udp),
                ports: Some((53, 54)),
            },
        ];
        let project = |addresses, default| ProjectPlan {
            id: ProjectId::new("shop"),
            addresses,
            rules: EgressRules { rules: rules.clone(), default },
        };
        let projects = [
            (1, project(None, Action::Deny)),
            (2, project(Some(Vec::new()), Action::Allow)),
            (3, project(Some(vec![ADDRESS]), Action::Allow)),
        ];
        let sent = EgressPlan {
            revision: 2,
            holds: vec![ADDRESS],
            verify_round: 3,
            projects: projects.into(),
        };
        let mut message = plan_of(&sent);
        assert_eq!(plan(message.clone()), Ok(sent));
        message.projects[0].rules[0].protocol = "sctp".to_owned();
        assert_eq!(plan(message), Err(Unreadable("protocol")));
    }
}
