//! RabbitMQ: quorum queues, publisher confirms, prefetch of one batch.
//!
//! AMQP has no answer to an acknowledgement: the client goes on when it is sent.

use std::fs::Permissions;
use std::net::TcpStream;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, ensure};
use bytes::Bytes;
use futures_util::TryStreamExt;
use futures_util::future::try_join_all;
use lapin::options::{
    BasicAckOptions, BasicConsumeOptions, BasicPublishOptions, BasicQosOptions,
    ConfirmSelectOptions, QueueDeclareOptions, QueueDeleteOptions,
};
use lapin::types::{AMQPValue, FieldTable};
use lapin::{BasicProperties, Channel, Connection, ConnectionProperties, Consumer};

use crate::cluster::{self, Cluster, NODES};
use crate::load::{self, Figures, Load};

struct Client {
    /// Held, for it closes when dropped.
    _connection: Connection,
    channel: Channel,
    consumer: Consumer,
    queue: String,
    batch: usize,
    body: Bytes,
}

/// From the name of the server's own plugin, which lies beside `scripts`.
pub fn version(scripts: &Path) -> String {
    let plugins = std::fs::read_dir(scripts.join("../plugins")).into_iter().flatten().flatten();
    let mut versions = plugins.filter_map(|plugin| {
        let name = plugin.file_name().into_string().ok()?;
        Some(name.strip_prefix("rabbit-")?.trim_end_matches(".ez").to_owned())
    });
    versions.next().unwrap_or_else(|| "of unknown version".to_owned())
}

/// With a port mapper (epmd) of its own, so that one of the system is left in peace.
pub async fn start(scripts: &Path, mut cluster: Cluster) -> anyhow::Result<Cluster> {
    let (dir, epmd) = (cluster.dir.clone(), cluster.first_port);
    let cookie = dir.join(".erlang.cookie");
    std::fs::write(&cookie, format!("{:016x}{:016x}", cluster::random(), cluster::random()))?;
    std::fs::set_permissions(cookie, Permissions::from_mode(0o400))?;
    std::fs::write(dir.join("enabled_plugins"), "[].\n")?;
    let member = |i| format!("cluster_formation.classic_config.nodes.{i} = rabbit-{i}@localhost\n");
    std::fs::write(dir.join("rabbitmq.conf"), (0..NODES).map(member).collect::<String>())?;
    let listens = |port| TcpStream::connect(("127.0.0.1", port)).is_ok();
    let words = ["-port", &epmd.to_string(), "-address", "127.0.0.1"];
    cluster.spawn("epmd", Command::new("epmd").args(words))?;
    cluster.wait("Erlang's port mapper", async || listens(epmd)).await?;
    // The first alone, so that the others find a cluster to join.
    for nodes in [0..1, 1..NODES] {
        for i in nodes.clone() {
            let mut server = command(&scripts.join("rabbitmq-server"), &dir, epmd, i);
            cluster.spawn(&format!("rabbit-{i}"), &mut server)?;
            cluster.urls.push(format!("amqp://guest:guest@127.0.0.1:{}/%2f", epmd + 1 + i));
        }
        let is_ready = async || {
            let mut ask = command(&scripts.join("rabbitmqctl"), &dir, epmd, 0);
            ask.args(["--timeout", "60", "await_online_nodes", &nodes.end.to_string()]);
            (epmd + 1..=epmd + nodes.end).all(listens) && cluster::output(ask).await.is_ok()
        };
        cluster.wait("RabbitMQ", is_ready).await?;
    }
    Ok(cluster)
}

/// For node `i`. After the port of `epmd` come those of clients, then those between nodes.
fn command(script: &Path, dir: &Path, epmd: u16, i: u16) -> Command {
    let (mut command, data) = (Command::new(script), dir.join(format!("data-{i}")));
    command
        .env_clear()
        .envs(std::env::var_os("PATH").map(|path| ("PATH", path)))
        .env("LANG", "C.UTF-8")
        .env("HOME", dir)
        .env("ERL_EPMD_PORT", epmd.to_string())
        .env("RABBITMQ_NODENAME", format!("rabbit-{i}@localhost"))
        .env("RABBITMQ_NODE_IP_ADDRESS", "127.0.0.1")
        .env("RABBITMQ_NODE_PORT", (epmd + 1 + i).to_string())
        .env("RABBITMQ_DIST_PORT", (epmd + 1 + NODES + i).to_string())
        .env("RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS", "-kernel inet_dist_use_interface {127,0,0,1}")
        .env("RABBITMQ_CONFIG_FILE", dir.join("rabbitmq.conf"))
        .env("RABBITMQ_CONF_ENV_FILE", "/dev/null")
        .env("RABBITMQ_ENABLED_PLUGINS_FILE", dir.join("enabled_plugins"))
        .env("RABBITMQ_LOG_BASE", data.join("log"))
        .env("RABBITMQ_MNESIA_BASE", data);
    command
}

pub async fn measure(urls: &[String], load: Load) -> anyhow::Result<Figures> {
    let queues = load.queue_names();
    for (i, queue) in queues.iter().enumerate() {
        // A queue's leader is the node that was asked: so they are spread.
        let (_connection, channel) = connect(&urls[i % urls.len()]).await?;
        create(&channel, queue).await?;
    }
    let mut clients = Vec::new();
    for i in 0..load.clients {
        clients.push(client(urls, load, i, &queues[i % queues.len()]).await?);
    }
    let figures = load::run(load, clients).await?;
    let (_connection, channel) = connect(&urls[0]).await?;
    for queue in &queues {
        channel.queue_delete(queue.as_str().into(), QueueDeleteOptions::default()).await?;
    }
    Ok(figures)
}

async fn connect(url: &str) -> anyhow::Result<(Connection, Channel)> {
    let connection = Connection::connect(url, ConnectionProperties::default()).await?;
    let channel = connection.create_channel().await?;
    Ok((connection, channel))
}

async fn create(channel: &Channel, queue: &str) -> anyhow::Result<()> {
    let mut arguments = FieldTable::default();
    arguments.insert("x-queue-type".into(), AMQPValue::LongString("quorum".into()));
    let durable = QueueDeclareOptions::durable();
    channel.queue_declare(queue.into(), durable, arguments).await.context("cannot make a queue")?;
    Ok(())
}

async fn client(urls: &[String], load: Load, number: usize, queue: &str) -> anyhow::Result<Client> {
    let (connection, channel) = connect(&urls[number % urls.len()]).await?;
    channel.confirm_select(ConfirmSelectOptions::default()).await?;
    channel.basic_qos(load.batch, BasicQosOptions::default()).await?;
    let options = BasicConsumeOptions::default();
    let consumer =
        channel.basic_consume(queue.into(), "".into(), options, FieldTable::default()).await?;
    Ok(Client {
        _connection: connection,
        channel,
        consumer,
        queue: queue.to_owned(),
        batch: load.batch.into(),
        body: load::body(),
    })
}

impl load::Client for Client {
    async fn cycle(&mut self) -> anyhow::Result<()> {
        let mut receipts = Vec::with_capacity(self.batch);
        for _ in 0..self.batch {
            let (options, persistent) =
                (BasicPublishOptions::default(), BasicProperties::default().with_delivery_mode(2));
            let queue = self.queue.as_str().into();
            let post =
                self.channel.basic_publish("".into(), queue, options, &self.body, persistent);
            receipts.push(post.await?);
        }
        for confirmed in try_join_all(receipts).await? {
            ensure!(confirmed.is_ack(), "a post was not confirmed");
        }

        let mut last = None;
        for _ in 0..self.batch {
            last = self.consumer.try_next().await?;
            ensure!(last.is_some(), "the consumer was ended");
        }

        // One for all that this client holds.
        let last = last.context("a batch has at least one message")?;
        last.ack(BasicAckOptions { multiple: true }).await?;
        Ok(())
    }
}
