//! What the removal of a node means for workers, runners and other clients.
//!
//! Each node knows only the workers and runners that renew their leases at it, so all are asked,
//! before the change.

use std::collections::BTreeMap;
use std::time::Duration;

use bessemer_connection::access::Target;
use bessemer_connection::session::Session;
use bessemer_connection::terminal::{escaped, warn};
use bessemer_wire_core::v1::{ListRunnerAddressesRequest, Member, RunnerAddresses};
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::commands::output::{dash_if_empty, row, table};

const RESPONSE_TIME_MAX: Duration = Duration::from_secs(3);

/// The removal of one member. Addresses are `host:port` of the API.
pub struct Removal {
    old: String,
    new: Option<String>,
    remaining: Vec<String>,
    /// By project and name.
    runners: BTreeMap<(String, String), RunnerAddresses>,
    /// Remaining members that did not list their runners.
    unasked: Vec<String>,
}

impl Removal {
    /// `None` if the change takes no address away. `new` is that of the replacement.
    pub async fn survey(
        target: &Target,
        members: &[Member],
        node: u64,
        new: Option<&str>,
    ) -> anyhow::Result<Option<Removal>> {
        let Some(old) = members.iter().find(|member| member.node == node) else { return Ok(None) };
        let others = members.iter().filter(|member| member.node != node);
        let remaining = others.map(|member| &*member.http_address).chain(new);
        let remaining = Vec::from_iter(remaining.map(str::to_owned));
        if remaining.contains(&old.http_address) {
            return Ok(None);
        }
        let (token, mut requests) = (target.admin_token()?, JoinSet::new());
        for Member { node, http_address, .. } in members {
            let session = Session::new(&[target.member_address(http_address)], &token);
            let (node, mut session) = (*node, session.trusting(&target.trust).without_retries());
            requests.spawn(async move {
                let asked = session.call(ListRunnerAddressesRequest {});
                (node, timeout(RESPONSE_TIME_MAX, asked).await.ok().and_then(Result::ok))
            });
        }
        let (mut all, mut unasked) = (Vec::new(), Vec::new());
        for (member, response) in requests.join_all().await {
            match response {
                Some(response) => all.extend(response.runners),
                None if member != node => unasked.push(member.to_string()),
                None => {}
            }
        }
        // The newest join of each comes last, and stays.
        all.sort_by_key(|runner| std::cmp::Reverse(runner.last_contact_ms));
        let runners = all.into_iter().map(|it| ((it.project.clone(), it.name.clone()), it));
        unasked.sort();
        let (old, new) = (old.http_address.clone(), new.map(str::to_owned));
        Ok(Some(Removal { old, new, remaining, runners: runners.collect(), unasked }))
    }

    /// An address that is no member's, but works, is that of a load balancer or a shared name.
    fn is_stranded(&self, runner: &RunnerAddresses) -> bool {
        let is_direct = runner.used == self.old || self.remaining.contains(&runner.used);
        is_direct && !runner.configured.iter().any(|address| self.remaining.contains(address))
    }

    fn stranded_table(&self) -> Option<String> {
        let listed =
            Vec::from_iter(self.runners.values().filter(|runner| self.is_stranded(runner)));
        let rows = listed.iter().map(|RunnerAddresses { name, project, configured, .. }| {
            let kind = if project.is_empty() { "runner" } else { "worker" };
            let configured = configured.join(",");
            row![kind, name, dash_if_empty(project), dash_if_empty(&configured)]
        });
        (!listed.is_empty()).then(|| table(["kind", "name", "project", "configured"], rows))
    }

    /// Writes to standard error what the operator must do now that the node is gone.
    pub fn report(&self) {
        if let Some(listing) = self.stranded_table() {
            warn(&format!(
                "these workers and runners are configured with no remaining node. They continue at \
                 addresses that they have learned, if they can reach those, but may not find the \
                 cluster after a restart. Update their BESSEMER_URL or `nodes`:\n{listing}"
            ));
        }
        if !self.unasked.is_empty() {
            warn(&format!(
                "workers and runners that use node {} were not checked, because it is unreachable \
                 from here",
                self.unasked.join(" or ")
            ));
        }
        let old = escaped(&self.old);
        let change = match &self.new {
            Some(new) => format!("Replace {old} by {} in", escaped(new)),
            None => format!("Remove {old} from"),
        };
        eprintln!(
            "Other clients use only the addresses that they were given. {change} the cluster's \
             DNS name, in its load balancer, and in every BESSEMER_URL and context that lists it."
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_runner_without_a_remaining_node_or_a_shared_address_is_stranded() {
        let list = |text: &str| Vec::from_iter(text.split_whitespace().map(str::to_owned));
        let (old, remaining) = ("c".to_owned(), list("d e f"));
        let removal =
            Removal { old, new: None, remaining, runners: BTreeMap::new(), unasked: Vec::new() };
        for (configured, used, is_stranded) in [
            ("a b c", "c", true),
            ("a b", "d", true),
            ("c d", "c", false),
            ("lb", "lb", false),
            ("", "", false),
        ] {
            let (configured, used) = (list(configured), used.to_owned());
            let runner = RunnerAddresses { configured, used, ..Default::default() };
            assert_eq!(removal.is_stranded(&runner), is_stranded, "{runner:?}");
        }
    }
}
