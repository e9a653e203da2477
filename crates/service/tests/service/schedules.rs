//! Schedules as use cases see them: cron expressions are read here, and nowhere behind.

use bessemer_harness::World;
use bessemer_model::work::{
    CatchUp, CodeSettings, NewSchedule, NewTask, Overlap, Timetable, WorkCommand,
};
use bessemer_model::{CodeName, Command, Millis, PoolName, Rejection, Request, ScheduleId};
use bessemer_service::{Caller, Freshness, ServiceError};

/// The first full minute of a test node's log time, 2023-11-14 22:13:20 UTC.
const MINUTE: Millis = Millis(1_700_000_040_000);

fn start() -> World {
    let world = World::start();
    let settings = Box::new(CodeSettings::default());
    let command = Command::Work(WorkCommand::PutCode {
        name: CodeName::new("hello"),
        settings,
        upload: Box::default(),
    });
    let request = Request { project: world.project.clone(), retry: None, origin: None, command };
    world.node.apply(request).expect("a code");
    world
}

fn cron(expression: &str, time_zone: &str) -> NewSchedule {
    let task = NewTask {
        code: CodeName::new("hello"),
        payload: Vec::new(),
        priority: None,
        timeout: Millis(1_000),
        delay: Millis::ZERO,
        pool: PoolName::new("default"),
        label: "".into(),
        trace: None,
        options: Default::default(),
    };
    NewSchedule {
        name: "".into(),
        requested_start: None,
        task,
        start: Millis::ZERO,
        timetable: Timetable::Cron { expression: expression.into(), time_zone: time_zone.into() },
        end: None,
        runs_max: None,
        overlap: Overlap::Skip,
        catch_up: CatchUp::One,
    }
}

async fn create(
    world: &World,
    schedule: NewSchedule,
    key: Option<&str>,
) -> Result<ScheduleId, Rejection> {
    let (service, project) = (&world.service, &world.project);
    match service.create_schedules(Caller::admin(), project, vec![schedule], key).await {
        Ok(ids) => Ok(ids[0]),
        Err(ServiceError::Rejected(rejection)) => Err(rejection),
        Err(other) => panic!("{other}"),
    }
}

async fn next(world: &World, id: ScheduleId) -> Option<Millis> {
    let (service, project) = (&world.service, &world.project);
    service.schedule(Caller::admin(), project, id, Freshness::Current).await.expect("there").next
}

#[tokio::test]
async fn a_cron_expression_begins_with_its_first_slot() {
    let world = start();
    let id = create(&world, cron("* * * * *", "UTC"), None).await.unwrap();
    assert_eq!(next(&world, id).await, Some(MINUTE));
    let later = NewSchedule { start: MINUTE.after(Millis(1)), ..cron("* * * * *", "UTC") };
    let id = create(&world, later, None).await.unwrap();
    assert_eq!(next(&world, id).await, Some(MINUTE.after(Millis(60_000))));
    // 22:13 UTC is 23:13 in Berlin.
    let id = create(&world, cron("14 23 * * *", "Europe/Berlin"), None).await.unwrap();
    assert_eq!(next(&world, id).await, Some(MINUTE));
}

#[tokio::test]
async fn what_is_sent_again_is_the_same_though_a_slot_has_passed() {
    let world = start();
    let id = create(&world, cron("* * * * *", "UTC"), Some("k")).await;
    world.node.pass(600_000);
    assert_eq!(create(&world, cron("* * * * *", "UTC"), Some("k")).await, id);
    let other = create(&world, cron("*/2 * * * *", "UTC"), Some("k")).await;
    assert_eq!(other, Err(Rejection::RetryKeyMismatch));
}

#[tokio::test]
async fn what_never_comes_is_refused() {
    let world = start();
    let ended = NewSchedule { end: Some(Millis(MINUTE.0 - 1)), ..cron("* * * * *", "UTC") };
    let (long, zone) = ("*".repeat(300), "z".repeat(65));
    for (schedule, code) in [
        (cron("0 0 30 2 *", "UTC"), "TimetableInvalid"),
        (cron("* * * * * *", "UTC"), "TimetableInvalid"),
        (cron("* * * * *", "Mars/Base"), "TimetableInvalid"),
        (ended, "TimetableInvalid"),
        (cron(&long, "UTC"), "LengthOutOfRange"),
        (cron("* * * * *", &zone), "LengthOutOfRange"),
    ] {
        let shown = format!("{:?}", schedule.timetable);
        assert_eq!(create(&world, schedule, None).await.unwrap_err().code(), code, "{shown}");
    }
}
