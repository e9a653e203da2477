//! Egress: assign, move and release addresses, set destination rules, list and verify.

mod shown;

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::time::Duration;

use bessemer_model::egress::{Action, EgressRule, EgressRules, Ipv4Net, Protocol, Verdict};
use bessemer_model::message::shortened;
use bessemer_model::{ProjectId, RunnerId};
use bessemer_service::{AssignEgress, MoveEgress, ReleaseEgress};
use bessemer_wire_core::v1::{
    self, AssignEgressRequest, EgressFormat, GetProjectEgressRequest, ListEgressRequest,
    MoveEgressRequest, MoveEgressResponse, ReleaseEgressRequest, SetEgressRulesRequest,
    VerifyEgressRequest, VerifyEgressResponse,
};

use super::{Handled, Handler, TextForm, listed};
use crate::pipeline::Context;
use crate::respond::Refusal;

impl Handler for AssignEgressRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let asked = AssignEgress {
            project: given(self.project).map(ProjectId::new),
            set: given(self.set).map(Into::into),
            addresses: addresses(&self.addresses)?,
            replace: self.replace,
            force: self.force,
        };
        Ok(shown::change(cx.service.assign_egress(&cx.caller, asked).await?))
    }
}

impl Handler for ReleaseEgressRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let addresses = addresses(&self.addresses)?;
        let asked = match (self.all, given(self.project).map(ProjectId::new)) {
            (false, project) => ReleaseEgress::Addresses { addresses, project },
            (true, Some(project)) if addresses.is_empty() => ReleaseEgress::All(project),
            (true, _) => return Err(Refusal::Bad("all needs a project, and no addresses".into())),
        };
        Ok(shown::change(cx.service.release_egress(&cx.caller, asked).await?))
    }
}

impl Handler for MoveEgressRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let request = match (self.cancel, given(self.to)) {
            (false, to) => MoveEgress::Start(to.map(RunnerId::new)),
            (true, None) => MoveEgress::Cancel,
            (true, Some(_)) => return Err(Refusal::Bad("Give either to or cancel".into())),
        };
        let moved = cx.service.move_egress(&cx.caller, address(&self.address)?, request).await?;
        Ok(MoveEgressResponse {
            holder: moved.holder.map(|runner| runner.to_string()),
            moving_to: moved.moving_to.map(|runner| runner.to_string()),
            warnings: moved.warnings,
        })
    }
}

impl Handler for ListEgressRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        Ok(shown::cluster(cx.service.cluster_egress(&cx.caller, cx.freshness).await?))
    }
}

impl Handler for GetProjectEgressRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        Ok(shown::project(cx.service.project_egress(&cx.caller, &cx.project, cx.freshness).await?))
    }

    fn text_form(&self, accepts_only_text: impl FnOnce() -> bool) -> Option<TextForm<Self>> {
        let is_text = match self.format() {
            EgressFormat::Unspecified => accepts_only_text(),
            format => format == EgressFormat::Text,
        };
        let lines: TextForm<Self> =
            |found| found.addresses.iter().flat_map(|one| [one.address.as_str(), "\n"]).collect();
        is_text.then_some(lines)
    }
}

impl Handler for SetEgressRulesRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let rules = EgressRules {
            rules: self.rules.iter().map(rule).collect::<Result<_, _>>()?,
            default: action("default_action", self.default_action)?.unwrap_or_default(),
        };
        Ok(shown::change(cx.service.set_egress_rules(&cx.caller, &cx.project, rules).await?))
    }
}

impl Handler for VerifyEgressRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let project = given(self.project).map(ProjectId::new);
        let wait = self.wait_ms.map(Duration::from_millis);
        let checks = cx.service.verify_egress(&cx.caller, project.as_ref(), wait).await?;
        let verified = !checks.is_empty() && checks.iter().all(|one| one.verdict == Verdict::Match);
        Ok(VerifyEgressResponse {
            verified,
            checks: checks.into_iter().map(shown::check).collect(),
        })
    }
}

fn given(text: String) -> Option<String> {
    Some(text).filter(|text| !text.is_empty())
}

fn addresses(given: &[String]) -> Result<BTreeSet<Ipv4Addr>, Refusal> {
    given.iter().map(|text| address(text)).collect()
}

fn address(text: &str) -> Result<Ipv4Addr, Refusal> {
    text.parse().map_err(|_| {
        Refusal::Bad(format!(
            "{:?} is not an IPv4 address. Give each address by itself, such as 203.0.113.7",
            shortened(text)
        ))
    })
}

fn action(name: &str, given: i32) -> Result<Option<Action>, Refusal> {
    Ok(listed(name, given)?.map(|given| match given {
        v1::EgressAction::Deny => Action::Deny,
        v1::EgressAction::Allow | v1::EgressAction::Unspecified => Action::Allow,
    }))
}

fn rule(given: &v1::EgressRule) -> Result<EgressRule, Refusal> {
    let missing = || Refusal::Bad("A rule has no action. Give allow or deny".into());
    let protocol = listed("protocol", given.protocol)?.map(|given| match given {
        v1::EgressProtocol::Udp => Protocol::Udp,
        v1::EgressProtocol::Tcp | v1::EgressProtocol::Unspecified => Protocol::Tcp,
    });
    let ports = match (given.first_port, given.last_port) {
        (Some(first), last) => Some((port(first)?, port(last.unwrap_or(first))?)),
        (None, Some(_)) => return Err(Refusal::Bad("last_port needs first_port".into())),
        (None, None) => None,
    };
    let action = action("action", given.action)?.ok_or_else(missing)?;
    Ok(EgressRule { action, network: network(&given.network)?, protocol, ports })
}

fn port(given: u32) -> Result<u16, Refusal> {
    let port = u16::try_from(given).ok().filter(|port| *port > 0);
    port.ok_or_else(|| Refusal::Bad(format!("{given} is not a port. Use 1 to 65535")))
}

/// Unlike the parser of `Ipv4Net`, it refuses leading zeros, which other tools read as octal.
fn network(text: &str) -> Result<Ipv4Net, Refusal> {
    let (address, prefix) = text.split_once('/').unwrap_or((text, "32"));
    let parts = address.parse().ok().zip(prefix.parse().ok());
    parts.and_then(|(address, prefix)| Ipv4Net::new(address, prefix).ok()).ok_or_else(|| {
        Refusal::Bad(format!(
            "{:?} is not an IPv4 address or CIDR. Use a form such as 192.0.2.7 or 10.8.0.0/24",
            shortened(text)
        ))
    })
}
