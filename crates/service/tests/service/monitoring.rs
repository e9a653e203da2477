//! Scrapes and the list of what needs attention, within and beyond their limits.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bessemer_harness::{TestNode, TestRuntime, World};
use bessemer_model::work::{CodeSettings, NewTask, PoolSettings, Priority, Program};
use bessemer_model::{CodeName, DeadLetterPatch, Millis, PoolName, QueueName, QueuePatch, Quota};
use bessemer_service::{
    AttentionKind, ByKind, Caller, Freshness, Options, PackageChange, SeriesLimits, Service,
    WorkSamples,
};

/// Long enough for a ranking to end, and for the next one to be allowed.
const RANKING_TIME: Duration = Duration::from_secs(10);

fn world_with(series_limits: SeriesLimits) -> World {
    let node = TestNode::new();
    let project = node.create_project("p", Quota::default());
    let options = Options { series_limits, ..Options::default() };
    let (service, duty) = Service::new(vec![node.clone()], TestRuntime::shared(), options);
    tokio::spawn(duty);
    World { node, service, project }
}

async fn scrape(service: &Arc<Service>) -> WorkSamples {
    service.scrape().await.read().expect("readable")
}

/// The queues that have series, as `project/queue`, once a ranking has seen the present state.
async fn ranked_queues(service: &Arc<Service>) -> Vec<String> {
    tokio::time::sleep(RANKING_TIME).await;
    scrape(service).await;
    tokio::time::sleep(Duration::from_secs(1)).await;
    let queues = scrape(service).await.queues;
    queues.iter().map(|queue| format!("{}/{}", queue.project, queue.stats.name)).collect()
}

async fn attention(world: &World) -> (Vec<(AttentionKind, String, u64)>, bool) {
    let examination = world.service.examine(Caller::admin(), &world.project, Freshness::Current);
    let found = examination.await.expect("allowed").run().expect("readable");
    let items = found.items.into_iter().map(|item| (item.kind, item.subject, item.count));
    (items.collect(), found.is_partial)
}

/// Creates the code package if it is missing.
async fn submit(world: &World, code: &str, pool: &str, priority: Priority, count: usize) {
    let (service, project, code) = (&world.service, &world.project, CodeName::new(code));
    let settings = CodeSettings {
        program: Program { command: "true".into(), ..Program::default() },
        ..CodeSettings::default()
    };
    let package = PackageChange::Remove;
    let put = service.put_code(Caller::admin(), project, code.clone(), settings, package, None);
    put.await.expect("put");
    let task = NewTask {
        code,
        payload: Vec::new(),
        priority: Some(priority),
        timeout: Millis(1_000),
        delay: Millis::ZERO,
        pool: PoolName::new(pool),
        label: "".into(),
        trace: None,
        options: Default::default(),
    };
    service.submit(Caller::admin(), project, vec![task; count], None).await.expect("submitted");
}

#[tokio::test(start_paused = true)]
async fn a_node_that_is_not_current_reports_no_work() {
    let world = World::start();
    world.node.post(&world.project, "q", &["a", "b"]);
    world.node.pass(7_000);
    let samples = scrape(&world.service).await;
    let stats = &samples.queues[0].stats;
    assert_eq!((stats.ready, stats.oldest_age), (2, Some(Millis(7_000))));
    assert_eq!((samples.stale_groups, samples.omitted), (0, Some(ByKind::default())));
    for fault in [&world.node.no_leader, &world.node.no_majority, &world.node.stalled] {
        fault.store(true, Ordering::SeqCst);
        let samples = scrape(&world.service).await;
        assert!(samples.queues.is_empty() && samples.projects.is_empty());
        assert_eq!((samples.stale_groups, samples.omitted), (1, None));
        fault.store(false, Ordering::SeqCst);
    }
}

#[tokio::test(start_paused = true)]
async fn the_largest_backlogs_get_the_series_and_keep_them() {
    let world = world_with(ByKind { queues: 4, codes: 0, projects: 1 });
    let (node, service, large) = (&world.node, &world.service, &world.project);
    let small = node.create_project("small", Quota::default());
    node.post(&small, "only", &["a"]);
    for number in 0..600 {
        node.post(large, &format!("q{number}"), &["a", "b"]);
    }
    for queue in ["q300", "q599", "q99"] {
        node.post(large, queue, &["c"; 8]);
    }
    submit(&world, "code", "default", Priority::Low, 1).await;

    let unranked = scrape(service).await;
    assert_eq!(unranked.omitted, Some(ByKind { queues: 598, codes: 1, projects: 1 }));
    let first = ["p/q300", "p/q599", "p/q99", "small/only"];
    assert_eq!(ranked_queues(service).await, first);
    node.post(large, "q7", &["c"; 18]);
    assert_eq!(ranked_queues(service).await, first, "20 is not more than twice 10");
    node.post(large, "q7", &["c"]);
    assert_eq!(ranked_queues(service).await, ["p/q300", "p/q599", "p/q7", "small/only"]);
    let samples = scrape(service).await;
    assert_eq!((&samples.projects[0].project, samples.codes.len()), (large, 0));
}

#[tokio::test(start_paused = true)]
async fn more_projects_than_a_scrape_lists_are_ranked_and_counted() {
    let world = world_with(ByKind { queues: 1, codes: 1, projects: 1 });
    for number in 0..1_100 {
        world.node.create_project(&format!("a{number}"), Quota::default());
    }
    world.node.post(&world.project, "q", &["a"]);
    assert_eq!(ranked_queues(&world.service).await, ["p/q"]);
    let samples = scrape(&world.service).await;
    assert_eq!(samples.projects[0].project, world.project);
    assert_eq!(samples.omitted, Some(ByKind { queues: 0, codes: 0, projects: 1_100 }));
}

#[tokio::test(start_paused = true)]
async fn a_backlog_needs_attention_after_five_minutes() {
    let world = World::start();
    world.node.post(&world.project, "q", &["a", "b"]);
    submit(&world, "code", "default", Priority::Low, 3).await;
    world.node.pass(299_999);
    assert_eq!(attention(&world).await, (vec![], false));
    world.node.pass(1);
    let messages = (AttentionKind::OldMessages, "q".to_owned(), 2);
    let tasks = (AttentionKind::TasksWaiting, "code".to_owned(), 3);
    assert_eq!(attention(&world).await, (vec![messages, tasks], false));

    for number in 0..25 {
        world.node.post(&world.project, &format!("r{number}"), &["a"]);
    }
    world.node.pass(300_000);
    let (items, is_partial) = attention(&world).await;
    assert_eq!((items.len(), items[0].1.as_str(), is_partial), (21, "q", true));
}

#[tokio::test(start_paused = true)]
async fn a_large_project_is_partial_until_it_is_ranked() {
    let world = World::start();
    let put = async |queue: &str, patch| {
        let queue = QueueName::new(queue);
        let put = world.service.put_queue(Caller::admin(), &world.project, queue, patch, None);
        put.await.expect("put");
    };
    for number in 0..1_000 {
        put(&format!("a{number}"), QueuePatch::default()).await;
    }
    let queue = Some(QueueName::new("z-dead"));
    let dead_letter = Some(DeadLetterPatch::Set { queue, max_reservations: None });
    put("y-empty", QueuePatch { dead_letter, ..QueuePatch::default() }).await;
    world.node.post(&world.project, "z-dead", &["a"]);
    world.node.post(&world.project, "z-old", &["a", "b"]);
    world.node.pass(300_000);

    assert_eq!(attention(&world).await, (vec![], true));
    tokio::time::sleep(RANKING_TIME).await;
    let dead = (AttentionKind::DeadLetters, "z-dead".to_owned(), 1);
    let old = (AttentionKind::OldMessages, "z-old".to_owned(), 2);
    assert_eq!(attention(&world).await, (vec![dead, old], false));
}

#[tokio::test(start_paused = true)]
async fn waiting_tasks_are_counted_for_their_pools() {
    let world = World::start();
    let names = ["one", "two"].map(PoolName::new);
    for name in &names {
        let settings = PoolSettings { start_within: Some(Millis(60_000)), ..Default::default() };
        world.service.put_pool(Caller::admin(), name, settings).await.expect("put");
    }
    submit(&world, "one-pool", "one", Priority::Low, 300).await;
    submit(&world, "one-pool", "one", Priority::High, 20).await;
    submit(&world, "two-pools", "one", Priority::Low, 100).await;
    submit(&world, "two-pools", "two", Priority::Low, 70).await;
    submit(&world, "few", "two", Priority::Low, 5).await;
    let pools = world.service.pools_here().expect("readable");
    assert_eq!(names.map(|name| pools[&name].demand.waiting), [420, 75]);
}
