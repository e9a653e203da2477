//! The stages of a move across two groups.

use core::net::Ipv4Addr;
use std::time::Duration;

use bessemer_engine::read_egress::AddressUse;
use bessemer_model::egress::MoveStage::{self, AwaitingPushes, AwaitingTasks, HandingOver};
use bessemer_model::egress::{AddressMoves, AddressReport, AddressState, EgressReport, Provider};
use bessemer_model::{PoolName, RunnerId};

use super::situation::{Machine, Situation};
use super::stages::{PUSH_WAIT, RETRY_PAUSE, Stages};

const ADDRESS: Ipv4Addr = Ipv4Addr::new(203, 0, 113, 7);

#[derive(Default)]
struct Case {
    found: Situation,
    stages: Stages,
    now: Duration,
    is_group_1_down: bool,
}

impl Case {
    /// The first runner is the holder, and is drained.
    fn new(names: &[&str]) -> Case {
        let mut case = Case::default();
        case.found.moves = vec![AddressMoves::default(); 2];
        for name in names {
            let addresses = vec![AddressReport {
                public: ADDRESS,
                local: Some(ADDRESS),
                provider: Provider::Aws,
                state: AddressState::Standby,
                detail: "".into(),
                verification: None,
            }];
            let report = EgressReport { addresses, ..EgressReport::default() };
            let (is_drained, pools) = (*name == names[0], vec![PoolName::new("default")]);
            case.found.machines.insert(RunnerId::new(*name), Machine { is_drained, pools, report });
        }
        case.found.uses.insert(ADDRESS, AddressUse::default());
        case.elect(names[0]);
        case
    }

    fn elect(&mut self, name: &str) {
        self.found.holders.insert(ADDRESS, Some(RunnerId::new(name)));
    }

    fn machine(&mut self, name: &str) -> &mut Machine {
        self.found.machines.get_mut(&RunnerId::new(name)).unwrap()
    }

    fn used(&mut self) -> &mut AddressUse {
        self.found.uses.get_mut(&ADDRESS).unwrap()
    }

    /// The move's target and stage, once nothing changes any more.
    fn settle(&mut self) -> Option<(&str, MoveStage)> {
        for _ in 0..20 {
            for (group, moves) in self.stages.changes(&self.found, self.now) {
                assert!(moves.version > self.found.moves[group].version);
                if group == 0 || !self.is_group_1_down {
                    self.found.moves[group] = moves;
                }
            }
        }
        assert!(self.is_group_1_down || self.stages.changes(&self.found, self.now).is_empty());
        self.found.moves().by_address.get(&ADDRESS).map(|one| (one.to.as_str(), one.stage))
    }
}

#[test]
fn a_move_waits_for_every_group_and_for_tasks_and_reports() {
    let mut case = Case { is_group_1_down: true, ..Case::new(&["a", "b"]) };
    assert_eq!(case.settle(), Some(("b", AwaitingTasks)));
    case.is_group_1_down = false;
    case.used().has_tasks = true;
    assert_eq!(case.settle(), Some(("b", AwaitingTasks)));
    case.used().has_tasks = false;
    assert_eq!(case.settle(), Some(("b", HandingOver)));
    case.elect("b");
    case.found.ready_on_source.insert(ADDRESS);
    assert_eq!(case.settle(), Some(("b", HandingOver)));
    case.found.ready_on_source.clear();
    assert_eq!(case.settle(), None);
}

#[test]
fn pushes_need_a_node_and_delay_the_move_for_a_limited_time() {
    let mut case = Case::new(&["node-1", "a", "node-2"]);
    *case.used() =
        AddressUse { has_tasks: false, has_subscribers: true, has_pushes_in_flight: true };
    case.machine("node-2").is_drained = true;
    assert_eq!(case.settle(), None);
    case.machine("node-2").is_drained = false;
    assert_eq!(case.settle(), Some(("node-2", AwaitingPushes)));
    case.now += PUSH_WAIT;
    assert_eq!(case.settle(), Some(("node-2", HandingOver)));
    assert_eq!(Case::new(&["node-1", "a"]).settle(), Some(("a", HandingOver)));
}

#[test]
fn a_drain_skips_unfit_standbys_and_its_end_cancels_the_move() {
    let mut case = Case::new(&["a", "b", "c", "d"]);
    case.used().has_tasks = true;
    case.machine("b").pools.clear();
    assert_eq!(case.settle(), Some(("c", AwaitingTasks)));
    case.machine("c").report.addresses[0].state = AddressState::Failed;
    assert_eq!(case.settle(), Some(("d", AwaitingTasks)));
    case.machine("a").is_drained = false;
    assert_eq!(case.settle(), None);
    case.machine("a").is_drained = true;
    case.machine("d").is_drained = true;
    assert_eq!(case.settle(), None);
}

#[test]
fn an_address_that_came_back_stays_for_a_while() {
    let mut case = Case::new(&["a", "b"]);
    assert_eq!(case.settle(), Some(("b", HandingOver)));
    for holder in ["b", "a"] {
        case.elect(holder);
        assert_eq!(case.settle(), None);
    }
    case.now += RETRY_PAUSE;
    assert_eq!(case.settle(), Some(("b", HandingOver)));
}

#[test]
fn a_copy_that_is_ahead_of_group_0_is_replaced() {
    let mut case = Case::new(&["a", "b"]);
    case.settle();
    case.found.moves[0] = AddressMoves::default();
    case.machine("a").is_drained = false;
    assert_eq!(case.settle(), None);
    assert!(case.found.moves[1].by_address.is_empty());
}

#[test]
fn a_broken_path_moves_the_address_at_once_but_only_to_a_working_one() {
    for is_drained in [false, true] {
        let mut case = Case::new(&["a", "b", "c"]);
        case.used().has_tasks = true;
        case.machine("a").is_drained = is_drained;
        let held = &mut case.machine("a").report.addresses[0];
        (held.state, held.detail) = (AddressState::Ready, AddressReport::PATH_BROKEN.into());
        assert_eq!(case.settle(), is_drained.then_some(("b", AwaitingTasks)));
        case.machine("c").report.addresses[0].detail = AddressReport::PATH_WORKS.into();
        assert_eq!(case.settle(), Some(("c", HandingOver)));
    }
}
