//! Bounds of the egress tables, and random egress requests against the oracle and the invariants of
//! holders, plans and placement.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use bessemer_engine::{read_egress, read_work};
use bessemer_history::model::Model;
use bessemer_model::egress::{AddressState, EgressPlan, EgressReport, Provider};
use bessemer_model::limits::EGRESS_PROJECTS_MAX;
use bessemer_model::{ClusterVersion, ProjectId, RunnerId, TaskId};
use bessemer_seam::kv::Kv;

use crate::model::{initialized, same};
use crate::operations::Chance;
use crate::rejections::rows_of;
use crate::security::request;
use crate::world::World;

const RUNNERS: [&str; 3] = ["a", "b", "c"];

#[test]
fn projects_with_settings_are_bounded_and_deleted_ones_count_until_they_are_old() {
    let mut world = World::new();
    for number in 0..EGRESS_PROJECTS_MAX {
        world.project = ProjectId::new(format!("p{number}"));
        world.say("project");
        assert_eq!(world.say("source own"), "done | tasks waiting");
    }
    for (line, is_accepted) in [
        ("rules deny", true),
        ("drop-project", true),
        ("in p", true),
        ("source own", false),
        ("rules deny", false),
        ("source host", true),
        ("at 7199s source own", false),
        ("at 2h source own", true),
    ] {
        let answer = world.say(line);
        assert_eq!(!answer.starts_with("rejected"), is_accepted, "{line}: {answer}");
    }
}

/// A random line that names nothing which the world must have seen.
pub fn random_line(chance: &mut Chance) -> String {
    let (address, set) =
        (1 + chance.below(4), chance.pick(&["set:s", "set:s", "set:t", "set:a/b"]));
    let more = chance.pick(&["", "", "", "", "2", "3", "127.0.0.1"]);
    match chance.below(24) {
        0..=2 => format!("assign {} {address} {more}", chance.pick(&["p", "p", "other", set])),
        3 => format!("unassign {address} {more}"),
        4 | 5 => {
            let source = chance.pick(&["host", "own", "own", set, set]);
            format!("source {source} {}", chance.pick(&["", "replace"]))
        }
        6 => {
            let rules =
                ["", "deny", "allow,10.0.0.0/8 deny,0.0.0.0/0,25-300,tcp", "deny,10.0.0.1/8"];
            format!("rules {}", chance.pick(&rules))
        }
        7 => "verify".into(),
        _ => random_offer(chance),
    }
}

fn random_offer(chance: &mut Chance) -> String {
    let mut line = format!("offer {}", chance.pick(&RUNNERS));
    line += chance.pick(&["", "", " rev=0", " rev=0", " denied=300"]);
    line += chance.pick(&["", "", "", "", "", "", " broken", " processes"]);
    for (address, provider) in [(1, ""), (2, ":local"), (3, ":static"), (4, ":external")] {
        let states = ["ready", "ready", "ready", "standby", "claiming", "mismatch", "failed"];
        if !chance.one_in(6) {
            line += &format!(" {address}:{}{provider}", chance.pick(&states));
        }
    }
    line
}

/// Submits, places and gives back the newest of `tasks` tasks, and loses runners.
fn line_of_tasks(world: &World, chance: &mut Chance, tasks: u64) -> String {
    let view = world.engine.kv().view();
    let runners = read_work::runners(&view).unwrap();
    let Some(runner) = runners.get(chance.below(3) as usize) else { return "code hello".into() };
    let (id, incarnation) = (&runner.id, runner.incarnation);
    match chance.below(12) {
        0 => "code hello".into(),
        1 => format!("lose {id} {}", runner.joins),
        2 => format!("engine {id} 9"),
        3..=5 => "submit hello a".into(),
        _ => format!("place t{tasks}@{id}/{incarnation}"),
    }
}

/// What runners can see of the state.
struct Seen {
    revision: u64,
    holders: BTreeMap<Ipv4Addr, RunnerId>,
    /// Of runners that are not lost.
    reports: BTreeMap<RunnerId, EgressReport>,
    plans: BTreeMap<RunnerId, EgressPlan>,
}

impl Seen {
    fn of(world: &World) -> Seen {
        let view = world.engine.kv().view();
        let assignments = read_egress::assignments(&view).unwrap();
        let holders = assignments.addresses.into_iter();
        let runners = || RUNNERS.into_iter().map(RunnerId::new);
        let report = |id| Some((read_egress::report(&view, &id).unwrap()?, id));
        let plan = |id| Some((read_egress::plan(&view, &id).unwrap()?, id));
        Seen {
            revision: assignments.revision,
            holders: holders.filter_map(|one| Some((one.address, one.holder?))).collect(),
            reports: runners().filter_map(report).map(|(report, id)| (id, report)).collect(),
            plans: runners().filter_map(plan).map(|(plan, id)| (id, plan)).collect(),
        }
    }

    /// Whether the runner is live, declares the address and has not reported a plan without it.
    /// `planned` is the newest revision at which its plan had the address.
    fn may_use(&self, runner: &RunnerId, address: Ipv4Addr, planned: u64) -> bool {
        let report = self.reports.get(runner);
        report.is_some_and(|report| report.address(address).is_some() && report.revision <= planned)
    }

    fn check_plans(&self, before: &Seen) {
        assert!(self.revision >= before.revision);
        let mut held = BTreeSet::new();
        for (runner, plan) in &self.plans {
            let report = &self.reports[runner];
            for address in &plan.holds {
                let provider = report.address(*address).expect("it is declared").provider;
                assert!(provider == Provider::External || held.insert(*address), "{address} twice");
            }
            if self.revision == before.revision && before.reports.get(runner) == Some(report) {
                assert_eq!(before.plans.get(runner), Some(plan), "a revision has one plan");
            }
        }
    }
}

/// The newest attempt is on a runner that reports one of the project's addresses, and records it.
/// Returns whether the project has addresses of its own.
fn check_placement(world: &World, oracle: &Model, seen: &Seen, task: TaskId) -> bool {
    let view = world.engine.kv().view();
    let find = |id| Some((id, read_work::task(&view, id, task).unwrap()?));
    let (id, task) = oracle.projects.keys().find_map(find).expect("it was just placed");
    let attempt = task.attempts.last().unwrap();
    let Some(allowed) = oracle.egress.addresses_of(id) else {
        assert_eq!(attempt.egress_address, None);
        return false;
    };
    let address = attempt.egress_address.expect("the attempt has an address");
    assert!(allowed.contains(&address), "{address} is not one of {allowed:?}");
    let report = &seen.reports[&attempt.runner];
    assert_eq!(report.address(address).map(|it| it.state), Some(AddressState::Ready));
    assert_ne!(report.revision, 0, "the runner has a plan");
    true
}

#[test]
fn random_egress_requests_match_the_oracle_and_keep_the_invariants() {
    let mut met: BTreeMap<&str, u64> = BTreeMap::new();
    for seed in 0..crate::rounds(6, 200) {
        let (mut world, mut oracle) = initialized(ClusterVersion::OLDEST_SERVED);
        let (mut chance, mut tasks) = (Chance(seed), 0);
        // The runner and revision of the newest plan with each address.
        let mut last_holders = BTreeMap::new();
        for step in 0..1_000 {
            world.project = ProjectId::new(if chance.one_in(4) { "other" } else { "p" });
            let line = match chance.below(200) {
                _ if step == 30 => format!("upgrade {}", ClusterVersion::NEWEST),
                0 => "drop-project".into(),
                1 | 2 => "sweep".into(),
                3..=14 => "project".into(),
                15..=120 => random_line(&mut chance),
                _ => line_of_tasks(&world, &mut chance, tasks),
            };
            let (request, rows, before) =
                (request(&mut world, &line), rows_of(&world), Seen::of(&world));
            let (answer, _) = world.request(request.clone());
            let expected = oracle.apply(world.now(), &request, &answer);
            assert!(same(&answer, &expected), "{seed}/{step} {line}: {answer:?} {expected:?}");
            let mut count = |kind| *met.entry(kind).or_default() += 1;
            let outcome = match &answer {
                Ok(outcome) => world.outcome(outcome),
                Err(rejection) => {
                    assert!(rows == rows_of(&world), "{seed}/{step} {line} changed a row");
                    count(rejection.code());
                    continue;
                }
            };
            if step % 50 == 49 {
                world.restart();
            }
            tasks += u64::from(line.starts_with("submit"));
            let seen = Seen::of(&world);
            seen.check_plans(&before);
            for (runner, plan) in &seen.plans {
                for address in plan.holds.iter().filter(|it| seen.holders.contains_key(it)) {
                    let old = last_holders.insert(*address, (runner.clone(), plan.revision));
                    if let Some((old, planned)) = old.filter(|(old, _)| old != runner) {
                        let was_held = before.holders.get(address) == Some(&old);
                        let is_in_use = was_held && seen.may_use(&old, *address, planned);
                        assert!(!is_in_use, "{seed}/{step} {line}");
                        count("moved");
                    }
                }
            }
            if outcome.starts_with("attempt") {
                let task = TaskId(world.number_of(&format!("t{tasks}")));
                let is_restricted = check_placement(&world, &oracle, &seen, task);
                count(if is_restricted { "placed on a holder" } else { "placed anywhere" });
            }
            let assigned = read_egress::assignments(&world.engine.kv().view()).unwrap().addresses;
            assert!(
                assigned.iter().map(|one| (&one.address, &one.owner)).eq(&oracle.egress.owners)
            );
        }
    }
    for kind in [
        "moved",
        "placed on a holder",
        "placed anywhere",
        "EgressAddressTaken",
        "EgressSetMissing",
        "ProjectMissing",
        "SettingInvalid",
    ] {
        assert!(met.get(kind).is_some_and(|times| *times >= 10), "{kind}: {met:?}");
    }
}
