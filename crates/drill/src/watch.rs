//! Polls the cluster's status for the timeline, and transfers leadership if the drill asks for that.

use std::time::Duration;

use bessemer_connection::single::response_of;
use bessemer_model::Millis;
use bessemer_wire_core::v1::{ClusterStatus, GetStatusRequest, Health, TransferRequest};

use crate::client::Client;
use crate::state::Drill;

const PERIOD: Duration = Duration::from_millis(250);
const TRANSFER_PERIOD: Duration = Duration::from_secs(30);
const TRANSFER_RETRY: Duration = Duration::from_secs(3);

/// Never returns.
pub async fn run(drill: &Drill<'_>) {
    let mut client = Client::new(drill, 0);
    let transfer_period = TRANSFER_PERIOD.min(drill.options.duration / 3);
    let mut transfer_at = transfer_period;
    loop {
        let status = client.call(GetStatusRequest {}).await.unwrap_or_default();
        if status.health() == Health::Healthy {
            drill.observe(|timeline, now_ms| timeline.saw(&status, now_ms));
            let log_time_max = &mut drill.record.borrow_mut().log_time_max;
            *log_time_max = Millis(status.log_time_ms).max(*log_time_max);
        } else {
            client.fail_over();
        }
        let is_due = drill.options.transfers_leader
            && drill.is_running()
            && drill.elapsed() >= transfer_at
            && !drill.record.borrow().timeline.is_in_outage();
        if let Some(node) = successor(&status).filter(|_| is_due) {
            let is_done = transfer(drill, &mut client, node).await;
            transfer_at = drill.elapsed() + if is_done { transfer_period } else { TRANSFER_RETRY };
        }
        tokio::time::sleep(PERIOD).await;
    }
}

async fn transfer(drill: &Drill<'_>, client: &mut Client<'_>, node: u64) -> bool {
    let text = format!("transferring leadership to node {node}");
    drill.observe(|timeline, now_ms| timeline.add(now_ms, text));
    let sent = client.attempt(TransferRequest { node }, "", response_of::<TransferRequest>).await;
    match &sent {
        Ok(_) => drill.record.borrow_mut().transfers += 1,
        Err(error) => drill.observe(|timeline, now_ms| {
            timeline.add(now_ms, format!("the transfer was not confirmed: {error}"));
        }),
    }
    sent.is_ok()
}

/// The voter after the leader. `None` unless every member is healthy, so that the drill never adds
/// a fault to one of the operator's.
fn successor(status: &ClusterStatus) -> Option<u64> {
    let is_healthy = status.health() == Health::Healthy
        && status.members.iter().all(|member| member.health() == Health::Healthy);
    let leader = status.leader.filter(|_| is_healthy)?;
    let others = status.members.iter().filter(|member| member.voter && member.node != leader);
    others.map(|member| member.node).min_by_key(|node| (*node < leader, *node))
}

#[cfg(test)]
mod tests {
    use bessemer_wire_core::v1::Member;

    use super::*;

    #[test]
    fn leadership_goes_round_the_voters_of_a_healthy_cluster() {
        let health = Health::Healthy.into();
        let member = |node| Member { node, voter: node != 3, health, ..Default::default() };
        let members = [1, 2, 3, 4].map(member).to_vec();
        let mut status = ClusterStatus { health, members, ..Default::default() };
        for (leader, next) in [(1, 2), (2, 4), (4, 1)] {
            status.leader = Some(leader);
            assert_eq!(successor(&status), Some(next));
        }
        status.members[1].health = Health::Unreachable.into();
        assert_eq!(successor(&status), None);
    }
}
