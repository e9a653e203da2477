//! Many slots of schedules while clocks jump, leaders change and the cluster is off: none comes twice, none
//! early, and none is left out where all are made up for.
//!
//! Not here: tasks that run (`seeds.rs`). Nobody runs these: they wait, and say which slot made them, and when.
//! Clocks that jump together take log time with them once another node leads: so days pass in seconds.
//! `BESSEMER_TESTS=full` waits for a hundred thousand slots.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bessemer_engine::read_work::{self, Page, ScheduleView, TaskView};
use bessemer_model::limits::{SCHEDULE_CAUGHT_UP_MAX, SCHEDULES_DEFAULT};
use bessemer_model::work::{CatchUp, NewSchedule, NewTask, Overlap, Timetable};
use bessemer_model::{CodeName, Millis, NodeId, PoolName};
use bessemer_seam::consensus::Consensus;
use bessemer_service::Caller;
use bessemer_simulator::cluster::{Cluster, Death};
use bessemer_simulator::node::PATIENCE;
use bessemer_simulator::queues::{TENANTS, project_of};
use bessemer_simulator::run::Plan;
use bessemer_simulator::runtime::{ClockChange, Life, SimRuntime};
use bessemer_simulator::seed::Rng;
use bessemer_simulator::trace::TraceTo;
use bessemer_simulator::workload::Workload;
use bessemer_simulator::{membership, tasks};
use openraft_rt::AsyncRuntime;

const SLOTS: usize = 10_000;
const SLOTS_FULL: usize = 100_000;
const MINUTE_MS: u64 = 60_000;
/// Longest jump. Log time follows clocks when a leadership begins, so it may follow two jumps at once: together they
/// are as many slots as are made up for, but for those that come before another node leads.
const JUMP_MINUTES_MAX: u64 = SCHEDULE_CAUGHT_UP_MAX as u64 / 2 - 5;
/// Peers' clocks are heard of within this.
const HEARD: Duration = Duration::from_secs(7);

/// What one schedule shall have made of each minute.
fn schedule(number: u64, start: Millis) -> NewSchedule {
    let zones = ["UTC", "Asia/Kolkata", "America/St_Johns", "Pacific/Chatham"];
    let cron = |expression: &str| Timetable::Cron {
        expression: expression.into(),
        time_zone: zones[number as usize % zones.len()].into(),
    };
    NewSchedule {
        name: "".into(),
        requested_start: None,
        task: NewTask {
            code: CodeName::new("code-0"),
            payload: Vec::new(),
            priority: None,
            timeout: Millis(1_000),
            delay: Millis::ZERO,
            pool: PoolName::new("default"),
            label: "".into(),
            trace: None,
            options: Default::default(),
        },
        // Not on a second, and not together.
        start: start.after(Millis(number * 617)),
        timetable: match number % 5 {
            0 | 1 => Timetable::Every(Millis(MINUTE_MS)),
            2 | 3 => cron("* * * * *"),
            _ => cron("*/7 * * * *"),
        },
        end: None,
        runs_max: None,
        overlap: Overlap::Allow,
        catch_up: match number % 10 {
            8 => CatchUp::One,
            9 => CatchUp::Never,
            _ => CatchUp::All,
        },
    }
}

async fn make_schedules(cluster: &Cluster) {
    for tenant in 0..TENANTS {
        loop {
            cluster.sim.sleep(Duration::from_millis(100)).await;
            let Some(leader) = membership::leader(cluster) else { continue };
            // What is past would begin at another time.
            let start = leader.log_time.after(Millis(10_000));
            let schedules = (0..SCHEDULES_DEFAULT).map(|number| schedule(number, start)).collect();
            let Some(door) = cluster.doors.door(leader.me) else { continue };
            let made = cluster.doors.call(door, PATIENCE, move |node| {
                let service = node.service().clone();
                Box::pin(async move {
                    let (caller, project) = (Caller::admin().clone(), project_of(tenant));
                    service.create_schedules(&caller, &project, schedules, Some("slots")).await
                })
            });
            if let Some(Ok(ids)) = made.await {
                assert_eq!(ids.len(), SCHEDULES_DEFAULT as usize);
                break;
            }
        }
    }
}

/// Lets time jump, together or not, and another node lead.
async fn disturb(cluster: &Cluster, rng: &mut Rng) {
    let forward = rng.between(10_000, JUMP_MINUTES_MAX * MINUTE_MS) as i64;
    // Back, too: log time takes no part in that.
    let by_ms = if rng.chance(150_000) { -forward } else { forward };
    for node in cluster.nodes() {
        let alone_ms = rng.between(0, 200) as i64 - 100;
        let change = ClockChange::JumpWall { by_ms: by_ms + alone_ms };
        cluster.sim.change_clock(node, change);
    }
    cluster.sim.sleep(HEARD).await;
    let down = Duration::from_millis(rng.between(50, 3_000));
    let nodes = cluster.nodes();
    match rng.below(4) {
        0 => nodes.iter().for_each(|node| cluster.kill(*node, Death::Power, down)),
        1 | 2 => {
            let leader = membership::leader(cluster).map_or(NodeId(1), |leader| leader.me);
            cluster.kill(leader, Death::Power, down);
        }
        _ => membership::hand_over(cluster, *rng.pick(&nodes), Duration::from_secs(2)),
    }
    cluster.sim.sleep(Duration::from_secs(8)).await;
}

/// All schedules and tasks of both projects, once no slot is due any more, and the log time then.
async fn settled(cluster: &Cluster) -> (Millis, Vec<ScheduleView>, Vec<TaskView>) {
    let limit = cluster.sim.now() + Duration::from_secs(60);
    loop {
        cluster.sim.sleep(Duration::from_millis(500)).await;
        assert!(cluster.sim.now() < limit, "slots stay away");
        let Some(leader) = membership::leader(cluster) else { continue };
        let Some(door) = cluster.doors.door(leader.me) else { continue };
        let replica = door.node.replicas()[0].clone();
        let (view, now) = (replica.view(PATIENCE).await.unwrap(), replica.log_time());
        let all = Page::first(usize::MAX);
        let of = |tenant| read_work::list_schedules(&*view, &project_of(tenant), &all).unwrap();
        let schedules: Vec<_> = (0..TENANTS).flat_map(of).collect();
        if schedules.iter().any(|schedule| schedule.next.is_none_or(|next| next <= now)) {
            continue;
        }
        let (all, any) = (Page::first(usize::MAX), |_: &TaskView| true);
        let of = |tenant| {
            read_work::list_tasks(&*view, &project_of(tenant), &any, &all, usize::MAX).unwrap().0
        };
        let tasks = (0..TENANTS).flat_map(of).collect();
        return (now, schedules, tasks);
    }
}

/// Slots of a schedule from its first up to `now`, by nothing but arithmetic.
fn expected(schedule: &ScheduleView, now: Millis) -> BTreeSet<Millis> {
    let every_ms = match &schedule.asked.timetable {
        Timetable::Cron { expression, .. } if &**expression != "* * * * *" => {
            // Every seventh minute of an hour, in a time zone: its own slots must do.
            return BTreeSet::new();
        }
        Timetable::Cron { .. } => {
            assert_eq!(schedule.asked.start.0 % MINUTE_MS, 0, "a full minute in every time zone");
            MINUTE_MS
        }
        _ => MINUTE_MS,
    };
    let first = schedule.asked.start.0;
    (first..=now.0).step_by(every_ms as usize).map(Millis).collect()
}

/// Gives how many slots came.
fn check(now: Millis, schedules: &[ScheduleView], tasks: &[TaskView]) -> usize {
    let (mut seen, mut doubled, mut early) = (BTreeSet::new(), 0, 0);
    for task in tasks {
        let (schedule, slot) = task.schedule.zip(task.slot).expect("a slot made it");
        doubled += usize::from(!seen.insert((schedule, slot)));
        early += usize::from(task.created_at < slot);
    }
    assert_eq!((doubled, early), (0, 0), "doubled and early slots of {}", tasks.len());
    for schedule in schedules {
        let slots = (schedule.id, Millis::ZERO)..=(schedule.id, Millis(u64::MAX));
        let came: BTreeSet<Millis> = seen.range(slots).map(|(_, slot)| *slot).collect();
        let expected = expected(schedule, now);
        if expected.is_empty() {
            continue;
        }
        assert!(came.is_subset(&expected), "{:?} has slots of its own", schedule.asked);
        let missed: Vec<_> = expected.difference(&came).collect();
        let all = schedule.asked.catch_up == CatchUp::All;
        assert!(!all || missed.is_empty(), "{:?} has missed {missed:?}", schedule.asked);
    }
    seen.len()
}

#[test]
fn no_slot_comes_twice_or_early_while_clocks_jump() {
    let full = std::env::var_os("BESSEMER_TESTS").is_some_and(|size| size == "full");
    let wanted = if full { SLOTS_FULL } else { SLOTS };
    let mut runtime = SimRuntime::with_seed(1, TraceTo::Hash);
    let sim = runtime.sim();
    runtime.block_on(async move {
        let mut settings = Plan::of(1).settings;
        (settings.nodes, settings.groups, settings.slots) = (3, 1, 0);
        settings.wall_off_ms_max = 50;
        settings.snapshot_every_bytes = 4 << 20;
        settings.log_bytes_max = 4 << 20;
        let cluster = Cluster::new(&sim, settings);
        sim.spawn(Life::HARNESS, cluster.clone().supervise());
        let (workload, mut rng): (Arc<Workload>, _) =
            (Workload::new(&cluster, u64::MAX), sim.fork_rng());
        workload.set_up(&mut rng).await;
        tasks::set_up(&workload, &mut rng).await;
        make_schedules(&cluster).await;
        let began = membership::leader(&cluster).map_or(Millis::ZERO, |leader| leader.log_time);
        loop {
            disturb(&cluster, &mut rng).await;
            let (now, schedules, tasks) = settled(&cluster).await;
            let slots = check(now, &schedules, &tasks);
            if slots >= wanted {
                let (hours, virtual_s) = ((now.0 - began.0) / 3_600_000, sim.now().as_secs());
                let (deaths, _) = cluster.turnover();
                println!(
                    "{slots} slots in {hours} hours of log time and {virtual_s} virtual seconds, \
                     {deaths} deaths: 0 doubled, 0 early"
                );
                return;
            }
        }
    });
}
