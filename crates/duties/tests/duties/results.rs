//! A new runner's results in a cluster that is not upgraded yet.

use bessemer_engine::read_work;
use bessemer_harness::TestNode;
use bessemer_model::limits::RESULT_V3_BYTES_MAX;
use bessemer_model::work::{End, Event, Offer, Ran, Report, TaskResult, TaskState, Took};
use bessemer_model::{ClusterVersion, PoolName, RunnerId};
use bessemer_seam::consensus::Consensus;
use bessemer_seam::dispatcher::Dispatcher;

use crate::duties::World;

#[tokio::test(start_paused = true)]
async fn at_version_3_a_large_result_fails_its_task_and_an_exception_is_dropped() {
    let world = World::on(TestNode::at_version(ClusterVersion::V3));
    let (runner, pools) = (RunnerId::new("a"), vec![PoolName::new("default")]);
    let offer = Offer { runner: runner.clone(), boot: 1, slots: 1, pools, capabilities: None };
    world.desk.join(offer).await.unwrap();
    for (end, bytes, content_type, message) in [
        (End::Complete, RESULT_V3_BYTES_MAX + 1, "", "needs cluster version 4"),
        (End::Error, 2, TaskResult::ERROR_CONTENT_TYPE, "its own"),
    ] {
        let task = world.submit(1)[0];
        world.held("a", 1).await;
        let (body, content_type) = (vec![0; bytes], content_type.into());
        let result = Some(Box::new(TaskResult { body, content_type, ..TaskResult::default() }));
        let ran =
            Ran { end, message: "its own".into(), took: Took::default(), result, retry: None };
        let (runner, event) = (runner.clone(), Event::Ended(ran));
        let report = Report { task, attempt: 1, runner, incarnation: 1, event };
        assert_eq!(world.desk.report(vec![report]).await, Ok(vec![true]));
        let group: &dyn Consensus = &*world.node;
        let view = group.find(|rows| read_work::task(rows, &world.project, task)).unwrap().unwrap();
        assert_eq!((view.state, view.result_bytes), (TaskState::Ended(End::Error), None));
        assert!(view.message.contains(message), "{}", view.message);
    }
}
