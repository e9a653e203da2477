//! Redis: one unreplicated server with `appendfsync always`. A queue is a stream with one group.
//!
//! A cycle takes three round trips at any batch size: pipelined XADDs, one XREADGROUP, one XACK.

use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, ensure};
use redis::aio::MultiplexedConnection;
use redis::{AsyncConnectionConfig, Cmd, Pipeline, Value, cmd};

use crate::cluster::{self, Cluster};
use crate::load::{self, Figures, Load};

const TIMEOUT: Duration = Duration::from_secs(15);
const GROUP: &str = "workers";

/// XREADGROUP's reply for one stream: its name, and the id and fields of each entry.
type ReadReply = ((Value, Vec<(String, Value)>),);

struct Client {
    connection: MultiplexedConnection,
    stream: String,
    post: Pipeline,
    read: Cmd,
}

/// Debian's `redis-server` links to `redis-check-rdb`, which selects its mode by `argv[0]`.
fn server(program: &Path) -> Command {
    let mut command = Command::new(program);
    command.arg0("redis-server");
    command
}

pub async fn version(program: &Path) -> anyhow::Result<String> {
    let mut command = server(program);
    command.arg("--version");
    let output = cluster::output(command).await?;
    let version = output.split(' ').find_map(|word| word.strip_prefix("v="));
    Ok(version.with_context(|| format!("no Redis version in {output:?}"))?.to_owned())
}

pub async fn start(program: &Path, mut cluster: Cluster) -> anyhow::Result<Cluster> {
    let port = cluster.first_port.to_string();
    let mut command = server(program);
    command.args(["--bind", "127.0.0.1", "--port", &port, "--save", ""]);
    command.args(["--appendonly", "yes", "--appendfsync", "always"]);
    cluster.spawn("redis", &mut command)?;
    let url = format!("redis://127.0.0.1:{port}");
    cluster.wait("Redis", async || connect(&url).await.is_ok()).await?;
    cluster.urls = vec![url];
    Ok(cluster)
}

pub async fn measure(url: &str, load: Load) -> anyhow::Result<Figures> {
    let (streams, mut admin) = (load.queue_names(), connect(url).await?);
    for stream in &streams {
        let create = ["CREATE", stream, GROUP, "$", "MKSTREAM"];
        cmd("XGROUP").arg(&create).exec_async(&mut admin).await?;
    }
    // XACK does not delete, so XADD trims. Each client has at most one unread batch.
    let length_max = load.clients * usize::from(load.batch);
    let mut clients = Vec::new();
    for (consumer, stream) in streams.iter().cycle().take(load.clients).enumerate() {
        let (mut post, mut read, body) = (Pipeline::new(), cmd("XREADGROUP"), load::body());
        for _ in 0..load.batch {
            post.cmd("XADD").arg((stream, "MAXLEN", "~", length_max, "*", "body", &body[..]));
        }
        read.arg(("GROUP", GROUP, consumer, "COUNT", load.batch, "STREAMS", stream, ">"));
        let connection = connect(url).await?;
        clients.push(Client { connection, stream: stream.clone(), post, read });
    }
    let figures = load::run(load, clients).await?;
    cmd("DEL").arg(&streams).exec_async(&mut admin).await?;
    Ok(figures)
}

async fn connect(url: &str) -> anyhow::Result<MultiplexedConnection> {
    let tcp = redis::io::tcp::TcpSettings::default().set_nodelay(true);
    let client = redis::Client::open(url.parse::<redis::ConnectionInfo>()?.set_tcp_settings(tcp))?;
    let config = AsyncConnectionConfig::new()
        .set_connection_timeout(Some(TIMEOUT))
        .set_response_timeout(Some(TIMEOUT));
    Ok(client.get_multiplexed_async_connection_with_config(&config).await?)
}

impl load::Client for Client {
    async fn cycle(&mut self) -> anyhow::Result<()> {
        self.post.exec_async(&mut self.connection).await?;
        let ((_, entries),): ReadReply = self.read.query_async(&mut self.connection).await?;
        let ids: Vec<String> = entries.into_iter().map(|(id, _)| id).collect();
        let acked: usize =
            cmd("XACK").arg((&self.stream, GROUP, ids)).query_async(&mut self.connection).await?;
        ensure!(acked == self.post.len(), "acked {acked} of {} messages", self.post.len());
        Ok(())
    }
}
