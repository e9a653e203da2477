//! The Rust client for Bessemer, over gRPC.
//!
//! It uses one node at a time and fails over to the next. A write with an unknown outcome is
//! retried only with its idempotency key. Every error has an [`Outcome`]: rejected, not applied, or
//! unknown.
//!
//! ```no_run
//! use std::time::Duration;
//! use bessemer_client::{Client, Error, v1};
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
//! let tasks = vec![v1::NewTask { code: "report".into(), ..Default::default() }];
//! let submit = v1::SubmitTasksRequest { project: "shop".into(), tasks, ..Default::default() };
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

mod builder;
mod client;
mod consumer;
mod endpoints;
mod error;
mod gather;
mod message;
mod operations;
mod producer;
mod queue;
mod runner;

pub use bessemer_wire::v1;
pub use builder::ClientBuilder;
pub use client::Client;
pub use consumer::{Consumer, Delivery, Settled};
pub use error::{Error, Outcome};
pub use message::{Envelope, Message, MessageId, Reserved};
pub use operations::Responses;
pub use producer::{Producer, Receipt};
pub use queue::Queue;
pub use runner::{Runner, RunnerLists, RunnerParts};
