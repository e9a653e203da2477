//! Requests that a node prepares at cluster version 5, while `cluster upgrade` commits.

use bessemer_harness::World;
use bessemer_model::push::{PushPatch, Subscriber, SubscribersPatch};
use bessemer_model::{
    ClusterCommand, ClusterVersion, Command, ProjectId, QueueName, QueuePatch, QueueSettings,
    Request,
};
use bessemer_service::Caller;

/// Creates a push queue with one subscriber. The upgrade commits after the node has proposed the
/// request, and before the log applies it.
async fn overtaken_put(caller: &Caller, delivered_on_202: Option<bool>) -> QueueSettings {
    let world = World::at_version(ClusterVersion::V5);
    let subscriber =
        Subscriber { delivered_on_202, ..Subscriber::new("s", "http://receiver.test") };
    let subscribers = Some(SubscribersPatch::Add(vec![subscriber]));
    let push = Some(Box::new(PushPatch { subscribers, ..PushPatch::default() }));
    let patch = QueuePatch { push, ..QueuePatch::default() };
    let put =
        world.service.put_queue(caller, &world.project, QueueName::new("q"), patch, Some("k"));
    let upgrade = async {
        while world.node.proposals.load(std::sync::atomic::Ordering::SeqCst) == 0 {
            tokio::task::yield_now().await;
        }
        let command = Command::Cluster(ClusterCommand::Upgrade { to: ClusterVersion::V6 });
        let request = Request { project: ProjectId::new(""), retry: None, origin: None, command };
        world.node.apply(request).unwrap();
    };
    let (put, ()) = tokio::join!(biased; put, upgrade);
    let (settings, is_created) = put.unwrap();
    assert!(is_created);
    settings
}

fn is_delivered_on_202(settings: &QueueSettings) -> bool {
    settings.push.as_ref().unwrap().subscribers[0].1.is_delivered_on_202()
}

#[tokio::test]
async fn a_subscriber_that_acknowledges_later_keeps_that_setting() {
    assert!(!is_delivered_on_202(&overtaken_put(Caller::admin(), Some(false)).await));
}

#[tokio::test]
async fn a_queue_of_the_ironmq_api_gets_the_defaults_of_that_api() {
    let mut caller = Caller::admin().clone();
    caller.is_ironmq = true;
    let settings = overtaken_put(&caller, None).await;
    assert!(!is_delivered_on_202(&settings));
    assert!(!settings.options.never_expire);
}

#[tokio::test]
async fn a_native_queue_gets_the_defaults_of_version_6() {
    let settings = overtaken_put(Caller::admin(), None).await;
    assert!(is_delivered_on_202(&settings));
    assert!(settings.options.never_expire);
}
