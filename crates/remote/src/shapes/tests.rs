//! Each message of the runner protocol reads back as it was written.

use bessemer_model::work::{Resource, Resources, RunnerResources, VolumeGrant};

use bessemer_model::work::{Ahead, GrantedGrace, HeldTask};

use super::*;

fn runner() -> RunnerId {
    RunnerId::new("a")
}

fn start() -> v1::RunnerStart {
    v1::RunnerStart { group: 1, runner: "a".into(), boot: 7 }
}

#[test]
fn what_is_offered_and_held_reads_back_as_it_was() {
    let pools = ["default", "gpu"].map(PoolName::new).into();
    let capabilities = Some(Capabilities {
        containers: true,
        stacks: vec!["ruby".into()],
        egress: Some(Default::default()),
        version: "1.2.3".into(),
        worker: None,
        handlers: true,
        resources: Some(RunnerResources {
            total: Resources::from_iter([
                (Resource::Memory, 900),
                (Resource::Cpu, 2_000),
                (Resource::Disk, 70),
                (Resource::Device("gpu".into()), 2),
            ]),
            task_max: TaskLimits { memory_mib: Some(300), disk_mib: Some(60) },
            task_cpus_max: Some(Cpus::ONE),
        }),
        volumes: Some(vec![VolumeGrant { volume: "a".into(), project: Some(ProjectId::new("p")) }]),
        stopping: true,
        transient: true,
        concurrent_instances: true,
        threads: 8,
        architecture: Some(Architecture::Aarch64),
        lambda_compat: true,
        mixed_concurrency: true,
        graces: Some(GraceDefaults { rerun: Millis(1), at_most_once: Millis(2) }),
        grace_request: Some(GraceRequest { clock: Millis(5), grace: Some(Millis(6)) }),
    });
    let given = Offer { runner: runner(), boot: 8, slots: 3, pools, capabilities };
    assert_eq!(offer(runner(), join_of(given.clone(), start(), true)), Ok(given));
    let held = |cancelled| HeldTask {
        task: TaskId(1),
        attempt: 2,
        incarnation: 3,
        cancelled,
        evicted: !cancelled,
        terms: Terms {
            confirms_start: cancelled,
            grace: Millis(4),
            granted: Some(GrantedGrace {
                min: Millis(1),
                max: Millis(2),
                run_max: Millis(3),
                started_at: Some(Millis(5)),
            }),
            ahead: cancelled.then_some(Ahead { number: 6, places: 7 }),
        },
        slot: cancelled.then_some(0),
    };
    let tasks = vec![held(true), held(false)];
    assert_eq!(list(list_of(tasks.clone())), tasks);
}

#[test]
fn a_job_reads_back_as_it_was() {
    let full = Program {
        image: "image".into(),
        command: "command".into(),
        runtime: "sh".into(),
        file_name: "a.sh".into(),
        old_flags: true,
        package: Some(PackageId(4)),
        config: "config".into(),
        env: vec![("A".into(), "b".into())],
        reuse: true,
        stack: "ruby-2.1".into(),
        writable_root: true,
        instance_concurrency: Some(9),
        lambda_compat: true,
        memory_mib: Some(20),
        cpus: Some(Cpus(500)),
        disk_mib: Some(30),
        shm_mib: Some(10),
        devices: vec!["gpu=2".parse().unwrap()],
        volumes: Volumes::new(ProjectId::new("p"), vec!["a:/a:ro".parse().unwrap()]),
        ..Program::default()
    };
    for program in [full, Program::default()] {
        let given = Job {
            project: 8,
            task: TaskId(1),
            code: CodeName::new("code"),
            revision: 2,
            program,
            terms: Terms::default(),
            at_most_once: true,
            warm_min: 5,
            payload: b"\xff".into(),
            timeout: Millis(3),
            may_defer_start: true,
            splits_successor: true,
            planned_stops: 7,
            shared: Some(SharedSlot { number: 1, concurrency: 9 }),
            limits: TaskLimits { memory_mib: Some(20), disk_mib: Some(30) },
            login: Some(Login { user: "user".into(), password: "password".into() }),
            schedule: Some(ScheduleId(9)),
            headers: vec![("x-event".into(), "push".into())],
            attributes: vec![Attribute::text("kind", "order")],
            secrets: vec![("KEY".into(), Sensitive("value".into()))],
            credential: Some(TaskCredential {
                project: ProjectId::new("p"),
                token: Sensitive("token".into()),
                for_iron: true,
            }),
            problem: Some(JobProblem::Node("why".into())),
            warm: None,
            package_digest: None,
        };
        assert_eq!(job(job_of(given.clone())), Ok(given));
    }
    assert_eq!(job(v1::Job::default()), Err(Unreadable("settings")));
}

#[test]
fn reports_read_back_as_they_were() {
    let [code, create, release, run] = [1, 2, 3, 4].map(Millis);
    let took = Took {
        code,
        create,
        release,
        run,
        is_cold_start: true,
        clock: Some(Millis(9)),
        usage: Default::default(),
    };
    let result = TaskResult {
        body: vec![255],
        status: 201,
        content_type: "a/b".into(),
        headers: vec![("etag".into(), "1".into())],
        ..TaskResult::default()
    };
    let ran = |end| {
        let result = (end != End::Cancelled).then(|| Box::new(result.clone()));
        let retry = match end {
            End::Error => Some(RetryHint::Never),
            End::TimedOut => Some(RetryHint::After(Millis::ZERO)),
            End::Complete | End::Cancelled => None,
        };
        Event::Ended(Ran { end, message: "message".into(), took, result, retry, cause: None })
    };
    let events = vec![
        Event::Preparing,
        Event::Awaiting("message".into()),
        Event::Pinned("app:1@sha256:0f".into()),
        Event::Running(took),
        Event::Logged { from: 1, bytes: b"log".into() },
        ran(End::Complete),
        ran(End::Error),
        ran(End::TimedOut),
        ran(End::Cancelled),
        Event::Lost,
        Event::LostBy(LossCause::Lease),
        Event::LostBy(LossCause::Instance),
        Event::LostBy(LossCause::Tunnel),
        Event::Unstarted(6),
    ];
    let of =
        |event| Report { task: TaskId(1), attempt: 2, runner: runner(), incarnation: 3, event };
    let given: Vec<Report> = events.into_iter().map(of).collect();
    let told = reports_of(given.clone(), Some(start())).reports;
    assert_eq!(reports(&runner(), told), Ok(given));
    let unknown = v1::AttemptReport::default();
    assert_eq!(reports(&runner(), vec![unknown.clone()]), Err(Unreadable("event")));
    assert_eq!(reports(&runner(), vec![unknown; 101]), Err(Unreadable("reports")));
}
