//! Joins of runners that race with the upgrade to cluster version 3.

use std::pin::pin;

use bessemer_duties::{Desk, Keyring};
use bessemer_engine::read_work;
use bessemer_harness::{TestNode, TestRuntime};
use bessemer_model::work::{Capabilities, Offer};
use bessemer_model::{
    ClusterCommand, ClusterVersion, Command, Failure, PoolName, ProjectId, Request, RunnerId,
};
use bessemer_seam::consensus::Consensus;
use bessemer_seam::dispatcher::Dispatcher;
use futures_util::FutureExt;

fn offer(boot: u64) -> Offer {
    let capabilities = Some(Capabilities { handlers: true, ..Default::default() });
    let (runner, pools) = (RunnerId::new("a"), vec![PoolName::new("default")]);
    Offer { runner, boot, slots: 1, pools, capabilities }
}

#[tokio::test]
async fn a_stale_join_that_the_upgrade_overtakes_does_not_replace_a_newer_start() {
    let node = TestNode::at_version(ClusterVersion::V2);
    let desk = Desk::new(node.clone(), TestRuntime::shared(), Keyring::default());
    let mut stale = pin!(desk.join(offer(1)));
    assert!(stale.as_mut().now_or_never().is_none(), "it is proposed, but not applied");

    desk.join(offer(2)).await.unwrap();
    let command = Command::Cluster(ClusterCommand::Upgrade { to: ClusterVersion::V3 });
    node.apply(Request { project: ProjectId::new(""), retry: None, origin: None, command })
        .unwrap();

    assert!(matches!(stale.await, Err(Failure::Unknown)));
    let group: &dyn Consensus = &*node;
    let boot = group.find(|rows| read_work::boot_of(rows, &RunnerId::new("a")));
    assert_eq!(boot.unwrap(), Some(2));
}
