//! The audit log: its rate of failures, and paging over several groups.

use std::sync::Arc;
use std::time::Duration;

use bessemer_harness::{TestNode, TestRuntime, World};
use bessemer_model::{AuditRecord, Failure, ProjectId, QueueName, QueuePatch, Quota, Role};
use bessemer_seam::consensus::Consensus;
use bessemer_service::{Caller, NewToken, Options, Service, ServiceError, group_of};

async fn put(
    service: &Service,
    caller: &Caller,
    project: &ProjectId,
    queue: &str,
) -> Result<(), ServiceError> {
    let (queue, patch) = (QueueName::new(queue), QueuePatch::default());
    service.put_queue(caller, project, queue, patch, None).await.map(drop)
}

/// All records, newest first, read in pages of `count`.
async fn records(service: &Service, project: Option<&ProjectId>, count: usize) -> Vec<AuditRecord> {
    let (mut all, mut cursor) = (Vec::new(), Some(Vec::new()));
    while let Some(from) = cursor {
        let page;
        (page, cursor) =
            service.audit_records(Caller::admin(), project, from, count).await.unwrap();
        assert!(page.len() == count || cursor.is_none(), "only the last page is short");
        all.extend(page.into_iter().map(|(_, record)| record));
        assert!(all.len() < 1_000, "the list does not end");
    }
    all
}

#[tokio::test(start_paused = true)]
async fn denials_are_recorded_at_a_bounded_rate_and_changes_always() {
    let World { service, project, .. } = World::start();
    let new = NewToken::new("reader", Role::Reader);
    let token = service.create_token(Caller::admin(), &project, new, None).await.unwrap().token;
    let reader = service.authenticate(Some(&token)).await.unwrap();
    let count = async |result: &str| {
        let all = records(&service, None, 100).await;
        all.iter().filter(|record| &*record.event.result == result).count()
    };
    for _ in 0..130 {
        assert_eq!(put(&service, &reader, &project, "q").await.unwrap_err().code(), "Forbidden");
    }
    assert_eq!((count("Forbidden").await, service.audit_records_dropped()), (100, 30));
    put(&service, Caller::admin(), &project, "q").await.unwrap();
    assert_eq!(count("ok").await, 2);
    tokio::time::advance(Duration::from_secs(60)).await;
    put(&service, &reader, &project, "q").await.unwrap_err();
    assert_eq!((count("Forbidden").await, service.audit_records_dropped()), (101, 30));
}

#[tokio::test]
async fn a_change_and_its_record_exist_together_or_not_at_all() {
    let World { service, project, node } = World::start();
    node.fail_next(Failure::Unknown);
    put(&service, Caller::admin(), &project, "lost").await.unwrap_err();
    node.loses_answer.store(true, std::sync::atomic::Ordering::SeqCst);
    put(&service, Caller::admin(), &project, "applied").await.unwrap_err();
    let all = records(&service, None, 10).await;
    let seen: Vec<_> = all.iter().map(|one| (&*one.event.target, &*one.event.result)).collect();
    assert_eq!(seen, [("applied", "ok")]);
}

#[tokio::test]
async fn pages_merge_the_groups_by_time_and_miss_nothing() {
    let nodes = [(); 3].map(|()| TestNode::new());
    let groups = nodes.iter().map(|node| node.clone() as Arc<dyn Consensus>).collect();
    let (service, _duty) = Service::new(groups, TestRuntime::shared(), Options::default());
    let projects = [0, 1, 2].map(|group| {
        let mut ids = (0..100).map(|number| ProjectId::new(format!("p{number}")));
        let id = ids.find(|id| group_of(id, 3) == group).expect("one of them");
        nodes[group].create_project(id.as_str(), Quota::default())
    });
    let groups = [0, 1, 2, 2, 2, 2, 2, 0, 1, 1, 0, 2];
    for (number, group) in groups.into_iter().enumerate() {
        nodes.iter().for_each(|node| node.pass(1));
        put(&service, Caller::admin(), &projects[group], &number.to_string()).await.unwrap();
    }
    let numbers = |records: Vec<AuditRecord>| -> Vec<usize> {
        records.iter().map(|record| record.event.target.parse().unwrap()).collect()
    };
    for count in [1, 2, 5, 12, 100] {
        assert_eq!(numbers(records(&service, None, count).await), Vec::from_iter((0..12).rev()));
        assert_eq!(numbers(records(&service, Some(&projects[1]), count).await), [9, 8, 1]);
    }

    // A record that is written between two pages shifts nothing.
    let list =
        async |cursor| service.audit_records(Caller::admin(), None, cursor, 3).await.unwrap();
    let (_, cursor) = list(Vec::new()).await;
    put(&service, Caller::admin(), &projects[0], "12").await.unwrap();
    let (second, _) = list(cursor.expect("more")).await;
    assert_eq!(numbers(second.into_iter().map(|(_, record)| record).collect()), [8, 7, 6]);
}
