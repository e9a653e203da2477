//! Tables of facts and the verdicts on them.

use std::time::Duration;

use bessemer_doctor::Status::{Failure, Ok as Fine, Skipped, Warning};
use bessemer_doctor::cluster::{self, Survey};
use bessemer_doctor::machine::{self, Clock, Disk, OpenFiles, PrivatePath};
use bessemer_doctor::smoke::Trial;
use bessemer_doctor::{Check, Finding, Status, services};
use bessemer_seam::health::LogTimeOffset;
use bessemer_wire_core::v1::{
    Attempt, BackupFailure, BackupStatus, ClusterStatus, EgressAddress, EgressProblem,
    EgressProjectSummary, EgressState, GroupStatus, Health, ListEgressResponse, Member, Pool,
    QueueType, RunnerInfo, RunnerState, ScheduledBackup, Task, TaskState, list_queues_response,
};

const GIB: u64 = 1 << 30;
const DAY_S: i64 = 86_400;
const HOUR_MS: u64 = 3_600_000;

/// The worst finding has `status`, and `words` in its message or fix. Each one that needs a fix has
/// one.
#[track_caller]
fn expect(found: impl IntoIterator<Item = Finding>, status: Status, words: &str) {
    let found: Vec<Finding> = found.into_iter().collect();
    let worst = found.iter().max_by_key(|finding| finding.status).expect("a finding");
    let text = format!("{} | {}", worst.message, worst.fix());
    assert!(worst.status() == status && text.contains(words), "{status:?} {words:?}: {found:#?}");
    for finding in &found {
        match finding.status() {
            Warning | Failure => assert!(!finding.fix().is_empty(), "{finding:?}"),
            Fine => assert_eq!(finding.fix, None),
            Skipped | Status::Unspecified => {}
        }
    }
}

#[test]
fn a_message_is_split_into_fact_and_remedy() {
    for (text, fact, fix) in [
        ("a.pem is old. Renew it. Soon", "a.pem is old", "Renew it. Soon"),
        ("no key; add one", "no key", "Add one"),
        ("e.g. this; ändern", "e.g. this", "Ändern"),
        ("bare. ", "bare. ", "Default"),
    ] {
        let found = Check::CONFIG.quoting(Warning, text, "Default");
        assert_eq!((&*found.message, found.fix()), (fact, fix));
    }
}

#[test]
fn configurations() {
    expect(machine::config(Ok(&[]), &[]), Fine, "valid");
    expect(machine::config(Ok(&["clear text. Use TLS".into()]), &[]), Warning, "| Use TLS");
    expect(machine::config(Ok(&[]), &["threads".into()]), Warning, "threads are not in effect");
    expect(machine::config(Err("unknown key x"), &[]), Failure, "next start will fail: unknown");
}

#[test]
fn certificates() {
    for (left_s, status, words) in [
        (700 * DAY_S, Fine, "700 days"),
        (30 * DAY_S, Fine, "30 days"),
        (30 * DAY_S - 1, Warning, "a.pem expires in 29 days"),
        (7 * DAY_S - 1, Failure, "cluster renew"),
        (-7_200, Failure, "expired 2 hours ago"),
    ] {
        let files = [Ok(("ca.pem".into(), 900 * DAY_S)), Ok(("a.pem".into(), left_s))];
        expect(machine::certificates(&files), status, words);
    }
    expect(machine::certificates(&[]), Skipped, "no certificate");
    expect(
        machine::certificates(&[Err("a expired on Friday. Renew it".into())]),
        Failure,
        "cluster renew",
    );
    expect(machine::certificates(&[Err("no match. Install both".into())]), Failure, "| Install");
}

#[test]
fn file_modes() {
    for (mode, is_dir, is_reachable, status, words) in [
        (Ok(0o100600), false, true, Fine, "private"),
        (Ok(0o400), false, true, Fine, "private"),
        (Ok(0o640), false, true, Warning, "chmod 600 /k"),
        (Ok(0o644), false, false, Warning, "mode 0644"),
        (Ok(0o644), false, true, Failure, "every user can read"),
        (Ok(0o602), false, true, Failure, "every user can change"),
        (Ok(0o700), true, true, Fine, "private"),
        (Ok(0o755), true, true, Warning, "chmod 700 /k"),
        (Ok(0o777), true, true, Failure, "every user can change"),
        (Err("denied".to_owned()), false, true, Skipped, "denied"),
    ] {
        let path = PrivatePath { key: "key".into(), path: "/k".into(), is_dir, mode, is_reachable };
        expect(machine::file_modes(&[path]), status, words);
    }
}

#[test]
fn file_owners() {
    for (owner, mode, service_uid, is_found) in [
        (0, 0o600, 998, true),
        (998, 0o600, 998, false),
        (0, 0o640, 998, false),
        (5, 0o600, 0, false),
    ] {
        assert_eq!(machine::file_owner("/k", owner, mode, service_uid).is_some(), is_found);
    }
}

#[test]
fn open_files() {
    for (limit, open, connections, status, words) in [
        (65_536, Some(50), (20_000, 20_000), Fine, "20000 client"),
        (20_000, Some(50), (16_000, 20_000), Fine, "16000 client"),
        (4_096, Some(50), (3_000, 20_000), Warning, "from 20000 to 3000"),
        (4_096, Some(50), (1_000, 1_000), Fine, "4096"),
        (65_536, Some(60_000), (20_000, 20_000), Warning, "60000 are in use"),
        (256, Some(50), (16, 20_000), Failure, "LimitNOFILE=65536"),
        (256, None, (16, 20_000), Warning, "this shell's"),
        (4_096, None, (0, 0), Fine, "4096"),
        (4_096, Some(50), (3_000, u64::MAX), Warning, "to 3000"),
    ] {
        let facts = OpenFiles { limit, open, needed: 1_000, connections };
        expect([machine::open_files(facts)], status, words);
    }
}

#[test]
fn disks() {
    let disk = |free_bytes, total_gib| Disk {
        path: "/d".into(),
        free_bytes,
        total_bytes: total_gib * GIB,
        free_inodes: None,
        is_in_memory: false,
        low_water_bytes: Some(GIB),
    };
    for (facts, status, words) in [
        (disk(5 * GIB, 8), Fine, "5.0 GiB of 8.0 GiB"),
        (disk(20 * GIB, 1_000), Fine, "20.0 GiB"),
        (disk(9 * GIB, 100), Warning, "only 9.0 GiB"),
        (disk(GIB, 8), Warning, "only 1.0 GiB"),
        (disk(GIB - 1, 8), Failure, "posts are refused"),
        (Disk { free_inodes: Some(3), ..disk(5 * GIB, 8) }, Failure, "3 inodes"),
        (Disk { is_in_memory: true, ..disk(5 * GIB, 8) }, Warning, "tmpfs"),
        (Disk { low_water_bytes: None, is_in_memory: true, ..disk(GIB / 2, 1) }, Fine, "512 MiB"),
        (Disk { low_water_bytes: None, ..disk(0, 8) }, Failure, "to run tasks"),
    ] {
        expect([machine::disk(&facts)], status, words);
    }
}

#[test]
fn sync_times() {
    for (samples_ms, status, words) in [
        (vec![1, 900, 2], Fine, "median 2.0 ms, slowest 900.0 ms"),
        (vec![60, 1, 70], Warning, "SSD"),
        (vec![1_500], Failure, "1 synced write"),
        (vec![], Skipped, "no write"),
    ] {
        let samples: Vec<_> = samples_ms.iter().map(|ms| Duration::from_millis(*ms)).collect();
        expect([machine::fsync(&samples)], status, words);
    }
}

#[test]
fn clocks() {
    for (offset_ms, is_wrong, log_time_ms, status, words) in [
        (Some(3), false, -9_000, Fine, "majority"),
        (Some(900), true, 0, Failure, "900 ms"),
        (Some(3), false, 60_000, Warning, "rewind-clock"),
        (None, false, -90_000, Skipped, "quorum"),
    ] {
        let log_time = LogTimeOffset(log_time_ms);
        let facts = Clock { offset_ms, is_wrong, is_only_voter: false, log_time };
        expect([machine::clock(facts)], status, words);
    }
    // A slow response is no offset.
    for node_ms in [95_000, 100_000, 112_000, 117_000] {
        assert_eq!(machine::clock_against_own(node_ms, 100_000, 112_000), None);
    }
    expect(machine::clock_against_own(40_000, 100_000, 112_000), Warning, "60 seconds behind");
    expect(machine::clock_against_own(120_000, 100_000, 112_000), Warning, "8 seconds ahead");
}

const SERVED: u32 = bessemer_model::ClusterVersion::OLDEST_SERVED.0;

/// One letter per node. `h`: healthy. `d`: down. `f`: healthy, but behind a firewall for this
/// machine. `p`: partitioned from its peers. `c`: catching up. `s`: stalled.
fn survey(nodes: &str) -> Survey {
    let nodes = || (1..).zip(nodes.chars());
    let has_quorum = 2 * nodes().filter(|(_, it)| "hfs".contains(*it)).count() > nodes().count();
    let member = |(node, state): (u64, char)| Member {
        node,
        voter: true,
        health: match state {
            'd' | 'p' => Health::Unreachable,
            'c' => Health::CatchingUp,
            's' => Health::NotReplicating,
            _ => Health::Healthy,
        }
        .into(),
        program_version: Some("1.2.3".into()),
        cluster_version_max: Some(SERVED),
        ..Member::default()
    };
    let mut survey = Survey::default();
    for (me, state) in nodes() {
        let members: Vec<Member> = nodes().map(member).collect();
        let is_led = has_quorum && state != 'p';
        let health = if is_led { member((me, state)).health } else { Health::NoLeader.into() };
        let mut status =
            ClusterStatus { me, leader: is_led.then_some(1), applied: 7, ..Default::default() };
        status.cluster_version = SERVED;
        (status.health, status.members) = (health, members.clone());
        status.groups = vec![GroupStatus { health, members, ..GroupStatus::default() }];
        match state {
            'd' | 'f' => drop(survey.errors.insert(me, "refused".into())),
            _ => drop(survey.statuses.insert(me, status)),
        }
    }
    survey
}

#[test]
fn quorums() {
    for (nodes, status, words) in [
        ("h", Warning, "only 1 voter"),
        ("hhh", Fine, "survives 1 failure"),
        ("hff", Fine, "3 of 3"),
        ("hhhhd", Fine, "survives 1 failure"),
        ("hhhh", Warning, "4 voters survive no more failures than 3"),
        ("hhd", Warning, "one more failure"),
        ("hhp", Warning, "one more failure"),
        ("hdd", Failure, "1 of 3 voters responded, and it takes 2"),
        ("ppp", Failure, "peer port"),
    ] {
        expect(cluster::quorum(&survey(nodes)), status, words);
    }
    let mut diverged = survey("hhh");
    diverged.statuses.get_mut(&3).unwrap().chain = "other".into();
    expect(cluster::quorum(&diverged), Failure, "nodes 1 and 3 have different states");
    let mut second_group = survey("hhh");
    for status in second_group.statuses.values_mut() {
        status.groups.push(GroupStatus { health: Health::NoLeader.into(), ..Default::default() });
    }
    expect(cluster::quorum(&second_group), Failure, "1 of 2 Raft groups");
    let unjoined = Survey { statuses: [(4, ClusterStatus::default())].into(), ..Survey::default() };
    expect(cluster::quorum(&unjoined), Failure, "cluster join");
}

#[test]
fn the_last_member() {
    for (nodes, status, words, is_settled) in [
        ("hhh", Fine, "healthy", true),
        ("hhf", Skipped, "peers report it healthy", false),
        ("hhc", Warning, "catching up", false),
        ("ddh", Warning, "Leave it running", false),
        ("hhd", Failure, "down or unreachable: refused", true),
        ("hhp", Failure, "no contact with the leader", false),
        ("hhs", Failure, "do not reach it", false),
    ] {
        let survey = survey(nodes);
        expect([cluster::member(&survey, &survey.members()[2])], status, words);
        assert_eq!(survey.is_settled(), is_settled, "{nodes}");
    }
}

#[test]
fn versions() {
    let fine = format!("1.2.3 on nodes 1, 2, 3; cluster version {SERVED}");
    expect(cluster::versions(&survey("hhd")), Fine, &fine);
    let changed = |nodes: &str, count: usize, change: fn(&mut Member)| {
        let mut survey = survey(nodes);
        for status in survey.statuses.values_mut() {
            status.members.iter_mut().take(count).for_each(change);
        }
        cluster::versions(&survey)
    };
    let rolling = changed("hhh", 1, |it| it.program_version = Some("1.3.0".into()));
    expect(rolling, Warning, "1.2.3 on nodes 2, 3; 1.3.0 on node 1");
    expect(changed("dhh", 1, |it| it.program_version = None), Skipped, "node 1 is unknown");
    let raise = |member: &mut Member| member.cluster_version_max = Some(SERVED + 1);
    expect(changed("hhh", 3, raise), Warning, "cluster upgrade");
    let between = format!("1.2.3 (up to cluster version {}) on node 1", SERVED + 1);
    expect(changed("hhh", 1, raise), Warning, &between);
}

#[test]
fn a_cluster_below_the_oldest_served_version_fails() {
    let below = |nodes| {
        let mut survey = survey(nodes);
        survey.statuses.values_mut().for_each(|status| status.cluster_version = SERVED - 1);
        survey
    };
    let found = cluster::versions(&below("hhh"));
    assert_eq!(found.len(), 1);
    expect(found, Failure, "serve nothing until it is upgraded | Run `bessemer cluster upgrade`");
    assert!(!below("hdd").needs_upgrade());
    let mut lagging = survey("hhc");
    lagging.statuses.get_mut(&3).unwrap().cluster_version = SERVED - 1;
    assert!(!lagging.needs_upgrade());
}

#[test]
fn only_other_warnings_of_the_status_are_repeated() {
    let mut survey = survey("hdd");
    let status = survey.statuses.get_mut(&1).unwrap();
    let health = bessemer_seam::health::Health::NoLeader.to_string();
    status.warnings = vec![health, LogTimeOffset(60_000).to_string(), "no key; add it".into()];
    assert_eq!(cluster::warnings(status), [Check::CLUSTER.warning("no key", "Add it")]);
}

#[test]
fn daily_backups() {
    let now_ms = 1_000 * HOUR_MS;
    let ago = |hours: u64| now_ms - hours * HOUR_MS;
    let node = |success: Option<u64>, error: Option<u64>, running| BackupStatus {
        node: 1,
        target: "/b".into(),
        interval_ms: 24 * HOUR_MS,
        last_success: success
            .map(|it| ScheduledBackup { created_at_ms: ago(it), ..Default::default() }),
        last_error: error
            .map(|it| BackupFailure { at_ms: ago(it), message: "full. Add space".into() }),
        running,
        ..BackupStatus::default()
    };
    let unscheduled = BackupStatus { node: 2, ..BackupStatus::default() };
    for (nodes, status, words) in [
        (vec![node(Some(3), None, 0)], Fine, "3 hours old"),
        (vec![node(Some(25), None, 0)], Fine, "25 hours old"),
        (vec![node(Some(31), None, 1)], Fine, "31 hours old"),
        (vec![node(Some(90), Some(50), 0), node(Some(3), None, 0)], Fine, "3 hours old"),
        (vec![node(None, None, 1)], Skipped, "running"),
        (vec![unscheduled.clone()], Warning, "no backups are scheduled"),
        (vec![node(None, None, 0)], Warning, "no scheduled backup yet"),
        (vec![node(Some(31), None, 0)], Warning, "due every 24 hours"),
        (vec![node(Some(3), Some(2), 0)], Warning, "node 1: full | Add space"),
        (vec![node(Some(3), None, 0), unscheduled], Warning, "not set on node 2"),
        (vec![node(Some(25), Some(1), 0)], Failure, "full"),
        (vec![node(None, Some(1), 1)], Failure, "full"),
        (vec![node(Some(72), None, 1)], Failure, "3 days old"),
    ] {
        expect(services::backup(&nodes, now_ms), status, words);
    }
}

#[test]
fn egress() {
    expect(services::egress(&ListEgressResponse::default()), Skipped, "no project");
    for (state, status, words) in [
        (EgressState::Ready, Fine, "1 of 1"),
        (EgressState::Claiming, Warning, "claiming"),
        (EgressState::Unheld, Failure, "egress_addresses"),
        (EgressState::Mismatch, Failure, "mismatch"),
        (EgressState::Failed, Failure, "failed"),
    ] {
        let addresses = vec![EgressAddress { state: state.into(), ..EgressAddress::default() }];
        expect(
            services::egress(&ListEgressResponse { addresses, ..Default::default() }),
            status,
            words,
        );
    }
    let problems =
        vec![EgressProblem { runner: "r".into(), address: None, detail: "no nft".into() }];
    let list = ListEgressResponse { problems, ..Default::default() };
    expect(services::egress(&list), Failure, "runner r cannot use its firewall: no nft");
}

#[test]
fn pools() {
    for (slots, waiting, status, words) in
        [(4, 90, Fine, "1 pool"), (0, 0, Skipped, "no runner"), (0, 2, Warning, "2 waiting tasks")]
    {
        expect(
            services::runners(&[Pool { slots, waiting, ..Pool::default() }], &[]),
            status,
            words,
        );
    }
}

#[test]
fn runners() {
    for (name, state, contact_ms, count, status, words) in [
        ("a", RunnerState::Active, 0, 1, Fine, "1 pool"),
        ("a", RunnerState::Stopped, 60_000, 1, Fine, "1 pool"),
        ("a", RunnerState::Lost, 2 * HOUR_MS, 1, Fine, "1 pool"),
        ("node-1", RunnerState::Unavailable, 0, 1, Fine, "1 pool"),
        ("node-1", RunnerState::Drained, 0, 1, Warning, "1 runner drained: node-1"),
        ("a", RunnerState::Draining, 0, 1, Fine, "1 pool"),
        ("a", RunnerState::Unavailable, 0, 1, Warning, "without slots"),
        ("a", RunnerState::Lost, 60_000, 50, Warning, "50 runners lost: a, a, a, a, a, ... |"),
    ] {
        let drained = state == RunnerState::Drained;
        let (name, state, last_contact_ms) = (name.into(), state.into(), Some(contact_ms));
        let runner = RunnerInfo { name, state, drained, last_contact_ms, ..RunnerInfo::default() };
        let pools = [Pool { slots: 4, ..Pool::default() }];
        expect(services::runners(&pools, &vec![runner; count]), status, words);
    }
}

#[test]
fn a_member_that_does_not_know_the_token() {
    let mut survey = survey("hhd");
    survey.unverified.insert(3);
    expect([cluster::member(&survey, &survey.members()[2])], Failure, "with the admin token");
    survey.errors.insert(3, bessemer_seam::health::REJECTED_BY_PEER.into());
    expect([cluster::member(&survey, &survey.members()[2])], Failure, "| Replace it");
}

#[test]
fn a_diverged_member_keeps_its_data() {
    let mut survey = survey("hhh");
    survey.statuses.get_mut(&3).unwrap().warnings.push(bessemer_seam::health::DIVERGED.into());
    expect([cluster::member(&survey, &survey.members()[2])], Failure, "| Keep its data");
}

#[test]
fn images() {
    let (local, unpulled, missing) = ((true, false), (false, true), (false, false));
    for (shell, other, status, words) in [
        (local, local, Fine, "2 images"),
        (local, unpulled, Fine, "first use: b"),
        (unpulled, local, Skipped, "--smoke"),
        (missing, unpulled, Warning, "need a cannot start"),
        (local, missing, Warning, "need b cannot start"),
    ] {
        let image = |name: &str, (is_local, may_pull)| machine::Image {
            name: name.into(),
            is_local,
            may_pull,
        };
        expect([machine::images(&[image("a", shell), image("b", other)])], status, words);
    }
}

#[test]
fn pushes_need_a_node_as_holder() {
    let held = |address: &str, holder: &str| EgressAddress {
        address: address.into(),
        holders: vec![holder.into()],
        ..Default::default()
    };
    let project = |addresses: &str| EgressProjectSummary {
        project: addresses.into(),
        addresses: addresses.chars().map(String::from).collect(),
        ..Default::default()
    };
    let list = ListEgressResponse {
        addresses: vec![held("a", "node-1"), held("b", "gpu")],
        projects: ["", "a", "ab", "b"].map(project).into(),
        ..Default::default()
    };
    assert_eq!(services::projects_without_push(&list).collect::<Vec<_>>(), ["b"]);
    let with = |kind: QueueType, size| {
        let queue = list_queues_response::Entry {
            r#type: kind.into(),
            size: Some(size),
            ..Default::default()
        };
        services::blocked_pushes("b", &[queue])
    };
    assert_eq!(with(QueueType::Pull, 5), None);
    expect(with(QueueType::Unicast, 0), Warning, "b cannot push");
    expect(with(QueueType::Multicast, 5), Failure, "5 messages in 1 push queue");
}

#[test]
fn smoke_tasks() {
    use TaskState::{Complete, Error, Preparing, Running, Waiting};
    let trial = |state: TaskState, message: &str, ran_on: Option<&str>| {
        let runner = RunnerInfo {
            name: "a".into(),
            slots: 2,
            pools: vec!["p".into()],
            ..Default::default()
        };
        let mut trial = Trial { runner, has_output: true, ..Trial::default() };
        let attempts =
            Vec::from_iter(ran_on.map(|it| Attempt { runner: it.into(), ..Attempt::default() }));
        trial.observe(Task {
            state: state.into(),
            message: message.into(),
            attempts,
            ..Task::default()
        });
        trial
    };
    for (trial, status, words) in [
        (trial(Complete, "", Some("a")), Fine, "runner a: ran"),
        (Trial { has_output: false, ..trial(Complete, "", Some("a")) }, Failure, "payload"),
        (trial(Complete, "", Some("b")), Skipped, "gave its task to b"),
        (trial(Error, "No sh. Install it", Some("a")), Failure, "No sh | Install it"),
        (trial(Preparing, "Fetching image x", Some("a")), Skipped, "--smoke-timeout-secs"),
        (trial(Preparing, "No image", Some("a")), Failure, "did not start: No image"),
        (trial(Running, "", Some("a")), Failure, "still running"),
        (trial(Waiting, "", None), Failure, "idle"),
    ] {
        expect([trial.verdict().unwrap_or_else(|| trial.overdue(&[], ""))], status, words);
    }
    let mut waiting = trial(Waiting, "", None);
    expect([waiting.overdue(&[], "Paused. Resume")], Skipped, "Paused | Resume");
    let pool =
        Pool { name: "p".into(), slots: 2, reserved: [("x".into(), 2)].into(), ..Pool::default() };
    expect([waiting.overdue(&[pool], "")], Skipped, "reserved");
    waiting.runner.used = 2;
    expect([waiting.overdue(&[], "")], Skipped, "in use");
    waiting.runner.set_state(RunnerState::Draining);
    expect([waiting.overdue(&[], "")], Skipped, "shutting down");
    waiting.runner.drained = true;
    expect([waiting.overdue(&[], "")], Skipped, "undrain a");
}
