//! NATS JetStream: a work queue is a stream of three replicas in files, with one durable pull consumer.
//!
//! A post is confirmed by its `PubAck`, an acknowledgement by the answer to it (`AckSync`).

use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use async_nats::jetstream::consumer::{AckPolicy, PullConsumer, pull};
use async_nats::jetstream::{self, stream};
use async_nats::{Client as Connection, ConnectOptions, Subject, Subscriber};
use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::future::{join_all, try_join_all};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::cluster::{self, Cluster, NODES};
use crate::load::{self, Figures, Load};

/// Longest wait for one answer.
const PATIENCE: Duration = Duration::from_secs(15);
const CREATE_PAUSE: Duration = Duration::from_millis(200);
/// As long as Bessemer's clients of the bench reserve.
const RESERVED: Duration = Duration::from_secs(60);
const CONSUMER: &str = "workers";
const ACK: Bytes = Bytes::from_static(b"+ACK");

/// One subscription serves all its fetches, and one all answers: the library's `batch` and `double_ack`
/// make a new one each time, which all nodes must hear of.
struct Client {
    connection: Connection,
    inbox: Subject,
    received: Subscriber,
    jetstream: jetstream::Context,
    consumer: PullConsumer,
    subject: String,
    batch: usize,
    body: Bytes,
}

pub async fn version(program: &Path) -> anyhow::Result<String> {
    let mut command = Command::new(program);
    command.arg("--version");
    Ok(cluster::output(command).await?.trim().trim_start_matches("nats-server: v").to_owned())
}

/// Whether that `version` knows `sync_interval`.
pub fn can_sync(version: &str) -> bool {
    version.split('.').map_while(|number| number.parse::<u32>().ok()).ge([2, 10])
}

/// Nodes that `sync` each write, or do as they come.
pub async fn start(program: &Path, sync: bool, mut cluster: Cluster) -> anyhow::Result<Cluster> {
    let first = cluster.first_port;
    let [clients, routes, monitors] = [0, 1, 2].map(|kind| {
        let address = |i| format!("127.0.0.1:{}", first + kind * NODES + i);
        (0..NODES).map(address).collect::<Vec<_>>()
    });
    let urls = |all: &[String]| all.iter().map(|one| format!("nats://{one}")).collect::<Vec<_>>();
    for i in 0..clients.len() {
        let name = format!("nats-{i}");
        let mut config = json!({
            "server_name": name,
            "listen": clients[i],
            "http": monitors[i],
            "jetstream": { "store_dir": cluster.dir.join(&name) },
            "cluster": { "name": "peers", "listen": routes[i], "routes": urls(&routes) },
        });
        if sync {
            config["jetstream"]["sync_interval"] = "always".into();
        }
        let path = cluster.dir.join(format!("{name}.json"));
        std::fs::write(&path, format!("{config:#}"))?;
        cluster.spawn(&name, Command::new(program).arg("--config").arg(path))?;
    }
    let is_ready = async || {
        let seen = join_all(monitors.iter().map(|monitor| meta_cluster(monitor))).await;
        let is_whole = |meta: &Value| meta["leader"].is_string() && meta["cluster_size"] == NODES;
        seen.iter().all(|meta| meta.as_ref().is_some_and(is_whole))
    };
    cluster.wait("NATS", is_ready).await?;
    cluster.urls = urls(&clients);
    Ok(cluster)
}

/// What a node knows of its cluster.
async fn meta_cluster(monitor: &str) -> Option<Value> {
    let (mut stream, mut answer) = (TcpStream::connect(monitor).await.ok()?, String::new());
    stream.write_all(b"GET /jsz HTTP/1.0\r\n\r\n").await.ok()?;
    tokio::time::timeout(PATIENCE, stream.read_to_string(&mut answer)).await.ok()?.ok()?;
    let mut all: Value = serde_json::from_str(answer.split_once("\r\n\r\n")?.1).ok()?;
    all.get_mut("meta_cluster").map(Value::take)
}

pub async fn measure(urls: &[String], load: Load) -> anyhow::Result<Figures> {
    let queues = load.queue_names();
    let (_, jetstream) = connect(&urls[0]).await?;
    for queue in &queues {
        // Nodes that know their leader may not yet count as places for a stream.
        let began = Instant::now();
        while let Err(error) = create(&jetstream, queue).await {
            ensure!(began.elapsed() < PATIENCE, error);
            tokio::time::sleep(CREATE_PAUSE).await;
        }
    }
    let mut clients = Vec::new();
    for i in 0..load.clients {
        let queue = &queues[i % queues.len()];
        let (connection, jetstream) = connect(&urls[i % urls.len()]).await?;
        let consumer = jetstream.get_consumer_from_stream(CONSUMER, queue).await?;
        let inbox = Subject::from(connection.new_inbox());
        let received = connection.subscribe(inbox.clone()).await?;
        clients.push(Client {
            connection,
            inbox,
            received,
            jetstream,
            consumer,
            subject: queue.clone(),
            batch: load.batch.into(),
            body: load::body(),
        });
    }
    let figures = load::run(load, clients).await?;
    for queue in &queues {
        jetstream.delete_stream(queue).await?;
    }
    Ok(figures)
}

async fn connect(url: &str) -> anyhow::Result<(Connection, jetstream::Context)> {
    let options = ConnectOptions::new().request_timeout(Some(PATIENCE)).ignore_discovered_servers();
    let connection = options.connect(url).await?;
    let jetstream = jetstream::context::ContextBuilder::new().timeout(PATIENCE);
    Ok((connection.clone(), jetstream.build(connection)))
}

/// Makes a stream whose only subject has its name, and the consumer that all clients share.
async fn create(jetstream: &jetstream::Context, queue: &str) -> anyhow::Result<()> {
    let config = stream::Config {
        name: queue.to_owned(),
        subjects: vec![queue.to_owned()],
        retention: stream::RetentionPolicy::WorkQueue,
        storage: stream::StorageType::File,
        num_replicas: 3,
        ..Default::default()
    };
    let stream = jetstream.create_stream(config).await.context("cannot make a stream")?;
    let config = pull::Config {
        durable_name: Some(CONSUMER.to_owned()),
        ack_policy: AckPolicy::Explicit,
        ack_wait: RESERVED,
        ..Default::default()
    };
    stream.create_consumer(config).await.context("cannot make a consumer")?;
    Ok(())
}

impl load::Client for Client {
    async fn cycle(&mut self) -> anyhow::Result<()> {
        let mut receipts = Vec::with_capacity(self.batch);
        for _ in 0..self.batch {
            receipts.push(self.jetstream.publish(self.subject.clone(), self.body.clone()).await?);
        }
        try_join_all(receipts.into_iter().map(IntoFuture::into_future)).await?;

        let wanted =
            pull::BatchConfig { batch: self.batch, expires: Some(PATIENCE), ..Default::default() };
        self.consumer.request_batch(wanted, self.inbox.clone()).await?;
        let mut receipts = Vec::with_capacity(self.batch);
        for _ in 0..self.batch {
            let message = self.received.next().await.context("the connection is closed")?;
            ensure!(message.status.is_none(), "no message came: {:?}", message.status);
            receipts.push(message.reply.context("a message without a reply subject")?);
        }

        let acks = receipts.into_iter().map(|to| self.connection.request(to, ACK));
        try_join_all(acks).await?;
        Ok(())
    }
}
