//! The delivery loop of one node under faults of consensus, in virtual time.

use std::sync::atomic::Ordering::SeqCst;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bessemer_engine::read;
use bessemer_harness::World;
use bessemer_model::push::{AttemptResult, PushPatch, Subscriber, SubscribersPatch};
use bessemer_model::{
    ClusterVersion, Command, Failure, NewMessage, NodeId, NotDone, QueueName, QueuePatch, Request,
};
use bessemer_seam::BoxFuture;
use bessemer_seam::consensus::Consensus;
use bessemer_seam::health::MemberCheck;
use bessemer_seam::outbound::{Outbound, OutboundRequest};
use bessemer_service::{Caller, PushOptions};
use tokio::time::sleep;

/// Answers 200 after one second.
#[derive(Default)]
struct Receiver {
    requests: Mutex<Vec<OutboundRequest>>,
}

impl Outbound for Receiver {
    fn post(&self, request: OutboundRequest) -> BoxFuture<'_, AttemptResult> {
        self.requests.lock().unwrap().push(request);
        Box::pin(async {
            sleep(Duration::from_secs(1)).await;
            AttemptResult::Response { status: 200, retry_after: None, detail: "".into() }
        })
    }
}

struct Pushing {
    world: World,
    receiver: Arc<Receiver>,
}

impl Pushing {
    /// With the push queue `q`, and the loop past its first scan.
    async fn start() -> Pushing {
        let pushing = Pushing { world: World::start(), receiver: Arc::default() };
        pushing.create("q");
        pushing.world.service.start_pushing(pushing.receiver.clone(), PushOptions::default());
        pass_ms(10).await;
        pushing
    }

    fn create(&self, queue: &str) {
        self.subscribe(queue, "https://example.com");
    }

    fn subscribe(&self, queue: &str, url: &str) {
        let subscribers = SubscribersPatch::Add(vec![Subscriber::new("s", url)]);
        let push = PushPatch { subscribers: Some(subscribers), ..PushPatch::default() };
        let patch = QueuePatch { push: Some(Box::new(push)), ..QueuePatch::default() };
        let command = Command::PutQueue { queue: QueueName::new(queue), patch };
        let project = self.world.project.clone();
        self.world.node.apply(Request { project, retry: None, origin: None, command }).unwrap();
    }

    fn post(&self, queue: &str, count: usize) {
        self.world.node.post(&self.world.project, queue, &vec!["m"; count]);
    }

    fn sent(&self) -> usize {
        self.receiver.requests.lock().unwrap().len()
    }

    fn size(&self) -> u64 {
        let (node, queue): (Arc<dyn Consensus>, _) = (self.world.node.clone(), QueueName::new("q"));
        node.find(|rows| read::queue_info(rows, &self.world.project, &queue)).unwrap().unwrap().size
    }

    fn proposals(&self) -> u64 {
        self.world.node.proposals.load(SeqCst)
    }
}

async fn pass_ms(ms: u64) {
    sleep(Duration::from_millis(ms)).await;
}

#[tokio::test(start_paused = true)]
async fn a_message_takes_two_proposals_and_an_idle_queue_none() {
    let pushing = Pushing::start().await;
    pushing.post("q", 1);
    pass_ms(60_000).await;
    assert_eq!((pushing.sent(), pushing.size(), pushing.proposals()), (1, 0, 2));
}

#[tokio::test(start_paused = true)]
async fn a_lease_that_arrives_late_is_returned_unsent() {
    let pushing = Pushing::start().await;
    pushing.world.node.hold(true);
    pushing.post("q", 1);
    pass_ms(4_500).await;
    pushing.world.node.hold(false);
    pass_ms(5_000).await;
    assert_eq!((pushing.sent(), pushing.size(), pushing.proposals()), (1, 0, 3));
    assert_eq!(pushing.receiver.requests.lock().unwrap()[0].header("bessemer-attempt"), Some("1"));
}

#[tokio::test(start_paused = true)]
async fn a_report_is_resent_with_backoff_until_the_log_has_it() {
    let pushing = Pushing::start().await;
    pushing.post("q", 1);
    pass_ms(500).await;
    for failure in [Failure::Unknown, Failure::NotDone(NotDone::NoLeader)] {
        (0..10).for_each(|_| pushing.world.node.fail_next(failure.clone()));
    }
    pass_ms(3_000).await;
    assert!(pushing.size() == 1 && pushing.proposals() < 15, "{}", pushing.proposals());
    pass_ms(30_000).await;
    assert_eq!((pushing.sent(), pushing.size()), (1, 0));
}

#[tokio::test(start_paused = true)]
async fn a_node_without_a_leader_takes_no_lease() {
    let pushing = Pushing::start().await;
    pushing.world.node.no_leader.store(true, SeqCst);
    pushing.post("q", 1);
    pass_ms(10_000).await;
    assert_eq!(pushing.proposals(), 0);
    pushing.world.node.no_leader.store(false, SeqCst);
    pass_ms(500).await;
    assert_eq!(pushing.sent(), 1);
}

#[tokio::test(start_paused = true)]
async fn work_is_found_without_its_effect() {
    let pushing = Pushing::start().await;
    pushing.world.node.deaf.store(true, SeqCst);
    let queues: Vec<String> = (0..250).map(|number| format!("q{number}")).collect();
    queues.iter().for_each(|queue| pushing.create(queue));
    queues.iter().for_each(|queue| pushing.post(queue, 1));
    pushing.world.node.lag();
    pass_ms(900).await;
    assert_eq!(pushing.sent(), 250, "after lost effects, every page is read at once");
    pass_ms(5_000).await;
    queues.iter().for_each(|queue| pushing.post(queue, 1));
    pass_ms(5_000).await;
    assert_eq!(pushing.sent(), 500, "the patrol reaches every page");
}

#[tokio::test(start_paused = true)]
async fn a_node_takes_its_share_and_then_what_the_others_leave() {
    let pushing = Pushing::start().await;
    let peer = |node| MemberCheck {
        node: NodeId(node),
        voter: true,
        cluster_version_max: Some(ClusterVersion::NEWEST),
        clock_agrees: true,
    };
    *pushing.world.node.peers.lock().unwrap() = vec![peer(2), peer(3)];
    pushing.post("q", 100);
    pass_ms(50).await;
    assert!(pushing.sent() <= 11, "{}", pushing.sent());
    pass_ms(500).await;
    assert_eq!(pushing.sent(), 32);
}

#[tokio::test(start_paused = true)]
async fn a_draining_node_reports_its_attempts_and_starts_no_more() {
    let pushing = Pushing::start().await;
    pushing.post("q", 40);
    pass_ms(500).await;
    pushing.world.service.drain();
    pushing.world.service.finish_pushing(Duration::from_secs(60)).await;
    assert_eq!((pushing.sent(), pushing.size()), (32, 8));
}

#[tokio::test(start_paused = true)]
async fn a_queue_of_another_cluster_gets_push_headers_as_its_webhook_takes_them() {
    let pushing = Pushing::start().await;
    pushing.subscribe("q", "ironmq://far:token@mq.example/q");
    let (world, mut message) = (&pushing.world, NewMessage::default());
    message.extras.push_headers = vec![("X-Trace".into(), "7".into())];
    let queue = QueueName::new("q");
    world.service.post(Caller::admin(), &world.project, queue, vec![message], None).await.unwrap();
    pass_ms(500).await;
    let request = &pushing.receiver.requests.lock().unwrap()[0];
    assert_eq!(request.header("x-subscribers-x-trace"), Some("7"));
    assert_eq!(request.header("x-trace"), None);
}
