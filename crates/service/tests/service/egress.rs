//! Egress changes across three groups: partial failures, slow runners, and push hints.

use std::net::Ipv4Addr;
use std::sync::Arc;

use bessemer_engine::read_egress;
use bessemer_harness::{TestNode, TestRuntime};
use bessemer_model::egress::{
    AddressReport, AddressState, EgressOwner, EgressReport, EgressSource, Provider, Verdict,
};
use bessemer_model::work::Capabilities;
use bessemer_model::{
    Command, EgressCommand, Failure, NotDone, PoolName, ProjectId, Quota, Request, RunnerId,
    WorkCommand,
};
use bessemer_seam::consensus::Consensus;
use bessemer_service::{
    AssignEgress, Caller, EgressChanged, Freshness, Options, ReleaseEgress, Service, ServiceError,
    group_of,
};

const ADDRESS: Ipv4Addr = Ipv4Addr::new(203, 0, 113, 7);
const NO_LEADER: Failure = Failure::NotDone(NotDone::NoLeader);

struct Cluster {
    groups: Vec<Arc<TestNode>>,
    service: Arc<Service>,
    /// In group 1.
    project: ProjectId,
}

impl Cluster {
    fn start() -> Cluster {
        let groups = vec![TestNode::new(), TestNode::new(), TestNode::new()];
        let mut ids = (0..).map(|number| ProjectId::new(format!("p{number}")));
        let id = ids.find(|id| group_of(id, 3) == 1).unwrap();
        let project = groups[1].create_project(id.as_str(), Quota::default());
        let all = groups.iter().map(|group| group.clone() as Arc<dyn Consensus>).collect();
        let (service, _) = Service::new(all, TestRuntime::shared(), Options::default());
        Cluster { groups, service, project }
    }

    fn apply(&self, group: usize, command: Command) {
        let request = Request { project: ProjectId::new(""), retry: None, origin: None, command };
        self.groups[group].apply(request).unwrap();
    }

    /// The runner declares `ADDRESS` in every group, once.
    fn join(&self, runner: &str, state: AddressState) {
        let address = AddressReport {
            public: ADDRESS,
            local: Some(ADDRESS),
            provider: Provider::Static,
            state,
            detail: "".into(),
            verification: None,
        };
        // The revision of a group without assignments.
        let report = EgressReport { revision: 1, ..EgressReport::default() };
        let egress = Some(EgressReport { addresses: vec![address], ..report });
        let join = WorkCommand::JoinRunner {
            capabilities: Some(Capabilities { egress, ..Capabilities::default() }),
            runner: RunnerId::new(runner),
            boot: 1,
            seen: 0,
            slots: 1,
            pools: vec![PoolName::new("default")],
        };
        (0..3).for_each(|group| self.apply(group, Command::Work(join.clone())));
    }

    async fn assign(&self) -> Result<EgressChanged, ServiceError> {
        let (project, addresses) = (Some(self.project.clone()), [ADDRESS].into());
        let asked = AssignEgress { project, addresses, ..AssignEgress::default() };
        self.service.assign_egress(Caller::admin(), asked).await
    }

    async fn release(&self) -> Result<EgressChanged, ServiceError> {
        let asked = ReleaseEgress::Addresses { addresses: [ADDRESS].into(), project: None };
        self.service.release_egress(Caller::admin(), asked).await
    }

    /// The number of addresses in each group.
    fn copies(&self) -> Vec<usize> {
        let read =
            |group: &Arc<TestNode>| (&**group as &dyn Consensus).find(read_egress::assignments);
        self.groups.iter().map(|group| read(group).unwrap().addresses.len()).collect()
    }

    async fn source(&self) -> EgressSource {
        let found = self.service.project_egress(Caller::admin(), &self.project, Freshness::Current);
        found.await.unwrap().source
    }

    async fn warnings(&self) -> String {
        let found = self.service.cluster_egress(Caller::admin(), Freshness::Current).await;
        found.unwrap().warnings.join("\n")
    }
}

#[tokio::test]
async fn an_interrupted_assignment_restricts_the_project_and_can_be_repeated() {
    let cluster = Cluster::start();
    cluster.groups[1].fail_next(NO_LEADER);
    assert!(matches!(cluster.assign().await, Err(ServiceError::NotDone(_))));
    assert_eq!((cluster.source().await, cluster.copies()), (EgressSource::Host, vec![0, 0, 0]));

    cluster.groups[2].fail_next(NO_LEADER);
    assert!(matches!(cluster.assign().await, Err(ServiceError::Unknown)));
    assert_eq!((cluster.source().await, cluster.copies()), (EgressSource::Own, vec![1, 1, 0]));
    assert!(cluster.warnings().await.contains("has not reached every Raft group"));

    assert_eq!(cluster.assign().await.unwrap().addresses, [ADDRESS]);
    assert_eq!((cluster.copies(), cluster.warnings().await), (vec![1, 1, 1], String::new()));
}

#[tokio::test]
async fn an_interrupted_release_keeps_the_address_in_group_0_and_can_be_repeated() {
    let cluster = Cluster::start();
    cluster.assign().await.unwrap();
    cluster.groups[1].fail_next(NO_LEADER);
    assert!(matches!(cluster.release().await, Err(ServiceError::Unknown)));
    assert_eq!(cluster.copies(), [1, 1, 0]);
    assert_eq!(cluster.release().await.unwrap().released, [ADDRESS]);
    assert_eq!((cluster.source().await, cluster.copies()), (EgressSource::Own, vec![0, 0, 0]));
}

#[tokio::test]
async fn an_address_left_in_another_group_is_taken_until_it_is_released() {
    let cluster = Cluster::start();
    let (owner, addresses) = (EgressOwner::Set("left".into()), vec![ADDRESS]);
    cluster.apply(2, Command::Egress(EgressCommand::Assign { owner, addresses }));
    assert_eq!(cluster.assign().await.unwrap_err().code(), "EgressAddressTaken");
    assert_eq!((cluster.source().await, cluster.copies()), (EgressSource::Host, vec![0, 0, 1]));
    cluster.release().await.unwrap();
    cluster.assign().await.unwrap();
    assert_eq!(cluster.copies(), [1, 1, 1]);
}

#[tokio::test(start_paused = true)]
async fn waits_for_a_silent_runner_end_and_name_it() {
    let cluster = Cluster::start();
    cluster.join("silent", AddressState::Standby);
    assert_eq!(cluster.assign().await.unwrap().pending, [RunnerId::new("silent")].into());
    cluster.join("silent", AddressState::Ready);
    let checks = cluster.service.verify_egress(Caller::admin(), None, None).await.unwrap();
    let [check] = &checks[..] else { panic!("{checks:?}") };
    assert_eq!(check.runner, Some(RunnerId::new("silent")));
    assert!(matches!(&check.verdict, Verdict::Inconclusive { why } if why.contains("in time")));
}

#[tokio::test(start_paused = true)]
async fn a_released_address_is_not_assigned_while_its_holder_lags() {
    let cluster = Cluster::start();
    cluster.join("silent", AddressState::Ready);
    cluster.assign().await.unwrap();
    cluster.release().await.unwrap();
    let refused = cluster.assign().await.unwrap_err();
    assert!(format!("{refused:?}").contains("Runner silent may still use"), "{refused:?}");
    assert_eq!(cluster.copies(), [0, 0, 0]);
}

#[tokio::test(start_paused = true)]
async fn push_deliveries_need_a_node_with_a_ready_address() {
    let cluster = Cluster::start();
    let hint = || cluster.service.push_egress_hint(&cluster.project).unwrap();
    assert_eq!(hint(), None);
    cluster.assign().await.unwrap();
    cluster.join("remote", AddressState::Ready);
    cluster.join("node-1", AddressState::Standby);
    assert!(hint().unwrap().contains("no node holds"));
    cluster.join("node-1", AddressState::Ready);
    assert_eq!(hint(), None);
}
