//! The Rust client for Bessemer, over gRPC.
//!
//! It uses one node at a time and fails over to the next. A write with an unknown outcome is
//! retried only with its idempotency key. Every error has an [`Outcome`]: rejected, not applied, or
//! unknown.
//!
//! The module [`tasks`] defines, submits and runs background jobs.
//!
//! The module [`latest`] has the protocol's requests, responses and settings.
//!
//! ```no_run
//! use std::time::Duration;
//! use bessemer_client::{Client, Error, latest};
//!
//! # async fn example() -> Result<(), Error> {
//! let nodes = ["https://mq1:8080", "https://mq2:8080", "https://mq3:8080"];
//! // `Client::new(nodes, "the token")` trusts the system's CAs instead.
//! let client = Client::builder(nodes, "the token").ca_file("ca.pem").build()?;
//! let queue = client.queue("shop", "orders");
//!
//! // One call at a time.
//! queue.post(["a", "b"]).await?;
//! let messages = queue.reserve(10, Duration::from_secs(5)).await?;
//! queue.ack(&messages).await?;
//!
//! // Any other operation, by its request.
//! let task = latest::NewTask::default().with_code("report");
//! let submit = latest::SubmitTasksRequest::default().with_project("shop").with_tasks([task]);
//! println!("submitted {:?}", client.call(submit).await?.ids);
//!
//! // High throughput: messages are batched and pipelined over streams.
//! let producer = queue.producer();
//! let receipt = producer.send("c").await;
//! println!("posted as {}", receipt.await?);
//!
//! let mut consumer = queue.consumer(100);
//! loop {
//!     let delivery = consumer.next().await?;
//!     println!("{:?}", delivery.body);
//!     delivery.ack();
//! }
//! # }
//! ```

mod client;
mod consumer;
mod convert;
mod message;
mod queue;
pub mod tasks;

pub use bessemer_client_core::{
    Envelope, Error, Message, MessageId, Outcome, Producer, Receipt, Responses, Settled,
};
pub use bessemer_wire_core::operation::{Operation, ServerStreaming, Unary};
pub use client::{Client, ClientBuilder};
pub use consumer::{Consumer, Delivery};
pub use message::Reserved;
pub use queue::Queue;

/// Package `bessemer.v1` as of this release. Its types gain fields and variants, so they are
/// non-exhaustive. Build a message from its default, with the `with_` methods or by assignment.
///
/// ```
/// use bessemer_client::latest::{DeadLetterPatch, QueuePatch};
///
/// let mut patch = QueuePatch::default()
///     .with_tags([("team", "shop")])
///     .with_dead_letter(DeadLetterPatch::default().with_queue("failed"));
/// patch.delay_ms = Some(500);
/// ```
///
/// A new field would break a struct literal, and could remove `Copy`, `Eq` and `Hash`. So these do
/// not compile:
///
/// ```compile_fail,E0639
/// let _ = bessemer_client::latest::QueuePatch { fifo: None, ..Default::default() };
/// ```
///
/// ```compile_fail,E0277
/// fn hashable(_: impl std::hash::Hash) {}
/// hashable(bessemer_client::latest::GetGroupsRequest::default());
/// ```
pub mod latest {
    include!(concat!(env!("OUT_DIR"), "/latest.rs"));
}
