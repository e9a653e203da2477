//! The client for Rust programs against real doors: retries, failover, streams that are made anew.

use std::sync::atomic::Ordering;
use std::time::Duration;

use bessemer_client::{Client, Message, Outcome, latest};
use bessemer_gateway::HttpOptions;
use bessemer_harness::ADMIN;
use bessemer_model::{Failure, NotDone, Quota};

use crate::client::{Server, until};

fn client(servers: &[&Server]) -> Client {
    let endpoints = servers.iter().map(|server| format!("http://{}", server.http));
    Client::new(endpoints, ADMIN).expect("a client")
}

/// Closes a server's doors, and waits until nobody listens.
async fn close(server: &mut Server) {
    server.closing.take().expect("open").send(()).expect("it listens");
    (&mut server.closed).await.expect("well");
}

#[tokio::test]
async fn one_call_at_a_time() {
    let server = Server::start().await;
    let queue = client(&[&server]).queue("p", "q");
    let ids = queue.post(["a", "b", "c"]).await.expect("posted");
    let mut held = queue.reserve(2, Duration::ZERO).await.expect("reserved");
    assert_eq!(held.iter().map(|message| message.id).collect::<Vec<_>>(), ids[..2]);
    queue.touch(&mut held[0]).await.expect("touched");
    queue.release(&held[1], Duration::ZERO).await.expect("released");
    assert_eq!(queue.ack(&held[..1]).await.expect("acknowledged"), 1);
    let left = queue.peek(10).await.expect("seen");
    assert_eq!(left.iter().map(|message| message.id).collect::<Vec<_>>(), ids[1..]);
    queue.clear().await.expect("cleared");
    assert_eq!(queue.info().await.expect("there").size, Some(0));
    queue.delete().await.expect("deleted");
    let missing = queue.info().await.expect_err("gone");
    assert_eq!((missing.code.as_str(), missing.outcome), ("QueueMissing", Outcome::Refused));
}

#[tokio::test]
async fn any_operation_is_called_by_its_request() {
    let server = Server::start().await;
    let (client, zip) = (client(&[&server]), crate::uploads::zip_of(300_000));
    let settings = latest::CodeSettings::default().with_command("true");
    let put =
        latest::PutCodeRequest::default().with_project("p").with_code("c").with_settings(settings);
    assert_eq!(client.upload_code(put, zip.clone().into()).await.expect("uploaded").revision, 1);

    let get = latest::GetPackageRequest::default().with_project("p").with_code("c");
    let (mut parts, mut stored) = (client.stream(get).await.expect("opened"), Vec::new());
    while let Some(part) = parts.next().await.expect("a part") {
        stored.extend(part.bytes);
    }
    assert!(stored == zip);

    let submit = latest::SubmitTasksRequest::default()
        .with_project("p")
        .with_tasks([latest::NewTask::default().with_code("c")])
        .with_idempotency_key("once");
    let first = client.call(submit.clone()).await.expect("submitted");
    assert_eq!(client.call(submit).await.expect("repeated"), first);
    let delete = latest::DeletePoolRequest::default().with_pool("none");
    let missing = client.call(delete).await.expect_err("none");
    assert_eq!((missing.code.as_str(), missing.outcome), ("PoolMissing", Outcome::Refused));
}

#[tokio::test]
async fn the_methods_of_a_queue_keep_every_field() {
    let server = Server::start().await;
    let client = client(&[&server]);
    let queue = client.queue("p", "q");
    let patch = latest::QueuePatch::default().with_rotate_returned(true);
    assert!(queue.put(patch).await.expect("created").rotate_returned);
    let message = latest::NewMessage::default().with_body("a").with_ordering_key("k");
    queue.post([message.clone().with_priority(7), message]).await.expect("posted");
    let get = latest::GetQueueRequest::default().with_project("p").with_queue("q");
    let info = queue.info().await.expect("found");
    assert_eq!((info.blocked, &info), (1, &client.call(get).await.expect("found")));
    assert_eq!(queue.peek(1).await.expect("seen")[0].metadata.priority, Some(7));
    let delivery = queue.consumer(1).next().await.expect("delivered");
    assert_eq!(delivery.metadata.priority, Some(7));
}

#[tokio::test]
async fn extend_moves_the_deadline_and_is_no_delivery() {
    let server = Server::start().await;
    let queue = client(&[&server]).queue("p", "q");
    queue.post(["a"]).await.expect("posted");
    let held = queue.reserve(1, Duration::ZERO).await.expect("reserved");
    queue.extend(&held[0], Duration::from_secs(600)).await.expect("extended");
    server.world.node.pass(599_000);
    assert!(queue.peek(1).await.expect("seen").is_empty());
    server.world.node.pass(1_000);
    assert_eq!(queue.peek(1).await.expect("seen")[0].reserved_count, 1);
    let late = queue.extend(&held[0], Duration::from_secs(1)).await.expect_err("lapsed");
    assert_eq!(late.code, "ReservationStale");
}

#[tokio::test]
async fn the_default_mode_needs_no_quota_of_idempotency_keys() {
    let server = Server::start().await;
    server.world.node.create_project("tight", Quota { retry_keys_max: 0, ..Quota::default() });
    let queue = client(&[&server]).queue("tight", "q");
    server.world.node.loses_answer.store(true, Ordering::SeqCst);
    queue.post(["a"]).await.expect("posted once, at the second attempt");
    queue.producer().send("b").await.await.expect("produced");
    let held = queue.reserve(10, Duration::ZERO).await.expect("reserved");
    assert_eq!(queue.ack(&held).await.expect("acknowledged"), 2);
}

#[tokio::test]
async fn a_producer_outwaits_a_rate_limit() {
    let server = Server::start().await;
    // The backoff between these refusals adds up to more than the client's timeout.
    (0..7).for_each(|_| server.world.node.fail_next(Failure::NotDone(NotDone::RateLimited)));
    let endpoints = [format!("http://{}", server.http)];
    let client = Client::with_patience(endpoints, ADMIN, Duration::from_secs(2)).expect("a client");
    client.queue("p", "q").producer().send("a").await.await.expect("posted in the end");
    assert_eq!(server.size("q").await, 1);
}

#[tokio::test]
async fn a_keyed_change_is_tried_again_and_an_unkeyed_one_is_told() {
    let server = Server::start().await;
    let queue = client(&[&server]).queue("p", "q");
    server.world.node.fail_next(Failure::Unknown);
    server.world.node.fail_next(Failure::NotDone(NotDone::Overloaded));
    server.world.node.loses_answer.store(true, Ordering::SeqCst);
    queue.post(["a"]).await.expect("done at the third attempt, and told at the fourth");
    let queue = queue.without_keys();
    server.world.node.fail_next(Failure::NotDone(NotDone::Overloaded));
    queue.post(["b"]).await.expect("it was certainly not done");
    server.world.node.fail_next(Failure::Unknown);
    let unknown = queue.post(["c"]).await.expect_err("nobody knows");
    assert_eq!(unknown.outcome, Outcome::Unknown);
    assert_eq!(server.size("q").await, 2);
}

#[tokio::test]
async fn when_a_node_dies_the_next_one_is_asked() {
    let (mut first, second) = (Server::start().await, Server::start().await);
    let queue = client(&[&first, &second]).queue("p", "q");
    queue.post(["a"]).await.expect("by the first");
    assert_eq!(first.size("q").await, 1);
    close(&mut first).await;
    queue.post(["b"]).await.expect("by the second");
    assert_eq!(second.size("q").await, 1);
}

#[tokio::test]
async fn a_producer_that_finds_no_place_on_the_connection_says_so() {
    let server = Server::start().await;
    server.iron("PUT", "/q", "").await;
    let address = format!("http://{}", server.http);
    let client = Client::with_patience([address], ADMIN, Duration::from_secs(1));
    let queue = client.expect("a client").queue("p", "q");
    let _consumers: Vec<_> = (0..250).map(|_| queue.consumer(1)).collect();
    until(async || server.world.service.waiting() == 250).await;
    let error = queue.producer().send("a").await.await.expect_err("no place");
    assert_eq!(error.outcome, Outcome::NotDone, "{error:?}");
    assert!(error.detail.contains("create another client"), "{error:?}");
}

#[tokio::test]
async fn without_any_node_the_error_is_certain() {
    let mut server = Server::start().await;
    let address = format!("http://{}", server.http);
    close(&mut server).await;
    let client = Client::with_patience([address], ADMIN, Duration::from_millis(100));
    let error = client.expect("a client").queue("p", "q").post(["a"]).await.expect_err("nobody");
    assert_eq!(error.outcome, Outcome::NotDone, "{error:?}");
    assert!(Client::new(["no address"], ADMIN).is_err());
    assert!(Client::new(Vec::<String>::new(), ADMIN).is_err());
}

#[tokio::test]
async fn a_producer_gives_every_message_its_id() {
    let server = Server::start().await;
    let producer = client(&[&server]).queue("p", "q").producer();
    let mut receipts = Vec::new();
    for number in 0..3000 {
        receipts.push(producer.send(number.to_string()).await);
    }
    let mut ids = Vec::new();
    for receipt in receipts {
        ids.push(receipt.await.expect("posted"));
    }
    assert!(ids.is_sorted_by(|one, next| one < next), "in the order they were sent");
    assert_eq!(server.size("q").await, 3000);
}

#[tokio::test]
async fn one_wrong_message_takes_none_along() {
    let server = Server::start().await;
    let producer = client(&[&server]).queue("p", "q").producer();
    let wrong = Message { delay: Duration::from_secs(u64::MAX), ..Message::from("wrong") };
    // Behind the first frame the others gather in one.
    server.world.node.hold(true);
    let mut good = vec![producer.send("a").await, producer.send("b").await];
    let bad = producer.send(wrong).await;
    good.push(producer.send("c").await);
    server.world.node.hold(false);
    for receipt in good {
        receipt.await.expect("posted");
    }
    let refused = bad.await.expect_err("out of range");
    assert_eq!((refused.code.as_str(), refused.outcome), ("TimeOutOfRange", Outcome::Refused));
    assert_eq!(server.size("q").await, 3);
    // One that is too large ends the stream.
    let large = "x".repeat(HttpOptions::default().request_bytes_max + 1);
    let mut receipts = Vec::new();
    for body in ["d".to_owned(), large, "e".to_owned(), "f".to_owned()] {
        receipts.push(producer.send(body).await);
    }
    let mut outcomes = Vec::new();
    for receipt in receipts {
        outcomes.push(receipt.await.map(drop).map_err(|error| error.code));
    }
    assert_eq!(outcomes, [Ok(()), Err("RequestTooLarge".to_owned()), Ok(()), Ok(())]);
    assert_eq!(server.size("q").await, 6);
}

#[tokio::test]
async fn a_reserve_may_wait_longer_than_a_call_may_take() {
    let server = Server::start().await;
    let endpoint = format!("http://{}", server.http);
    let client = Client::with_patience([endpoint], ADMIN, Duration::from_millis(300));
    let queue = client.expect("a client").queue("p", "q");
    server.iron("PUT", "/q", "").await;
    let held = queue.reserve(1, Duration::from_millis(600)).await.expect("nothing came");
    assert!(held.is_empty());
}

#[tokio::test]
async fn who_leaves_while_no_node_answers_leaves_nothing_behind() {
    let alive = || tokio::runtime::Handle::current().metrics().num_alive_tasks();
    let before = alive();
    // Nobody listens there.
    let client = Client::new(["http://127.0.0.1:1"], ADMIN).expect("a client");
    let consumer = client.queue("p", "q").consumer(10);
    drop(client);
    assert!(alive() > before);
    drop(consumer);
    until(async || alive() == before).await;
}

#[tokio::test]
async fn a_producer_goes_on_at_the_next_node() {
    let (mut first, second) = (Server::start().await, Server::start().await);
    let producer = client(&[&first, &second]).queue("p", "q").producer();
    producer.send("a").await.await.expect("by the first");
    close(&mut first).await;
    for _ in 0..10 {
        producer.send("b").await.await.expect("by the second");
    }
    assert_eq!(second.size("q").await, 10);
    // Trouble that the server tells of is no end either.
    second.world.node.fail_next(Failure::NotDone(NotDone::Overloaded));
    second.world.node.loses_answer.store(true, Ordering::SeqCst);
    producer.send("c").await.await.expect("under its key");
    assert_eq!(second.size("q").await, 11);
}

#[tokio::test]
async fn a_consumer_acknowledges_much_and_leaves_nothing_reserved() {
    let server = Server::start().await;
    let queue = client(&[&server]).queue("p", "q");
    let bodies: Vec<String> = (0..500).map(|number| number.to_string()).collect();
    queue.post(bodies.clone()).await.expect("posted");
    let mut consumer = queue.consumer(50);
    let mut acks = Vec::new();
    for body in &bodies[..490] {
        let delivery = consumer.next().await.expect("a delivery");
        assert_eq!(delivery.body, body.as_bytes(), "in order");
        acks.push(delivery.ack());
    }
    for ack in acks {
        ack.await.expect("acknowledged");
    }
    let kept = consumer.next().await.expect("a delivery");
    drop(consumer.next().await.expect("a delivery"));
    drop(consumer);
    kept.ack().await.expect("what is held can be settled without the consumer");
    until(async || queue.info().await.expect("there").reserved == Some(0)).await;
    assert_eq!(server.size("q").await, 9);
}

#[tokio::test]
async fn a_consumer_goes_on_at_the_next_node() {
    let (mut first, second) = (Server::start().await, Server::start().await);
    first.post("q", "a").await;
    second.post("q", "b").await;
    let mut consumer = client(&[&first, &second]).queue("p", "q").consumer(10);
    let lost = consumer.next().await.expect("by the first");
    assert_eq!(lost.body, "a");
    close(&mut first).await;
    let next = consumer.next().await.expect("by the second");
    assert_eq!(next.body, "b");
    let stale = lost.ack().await.expect_err("its stream is gone");
    assert_eq!(stale.code, "ReservationStale");
    next.ack().await.expect("acknowledged");
    assert_eq!(second.size("q").await, 0);
}

#[tokio::test]
async fn a_consumer_without_a_right_is_told() {
    let server = Server::start().await;
    let client = Client::new([format!("http://{}", server.http)], "nobody").expect("a client");
    let mut consumer = client.queue("p", "q").consumer(1);
    for _ in 0..2 {
        let refused = consumer.next().await.err().expect("refused, for good");
        assert_eq!((refused.code.as_str(), refused.outcome), ("Unauthorized", Outcome::Refused));
    }
}
