//! Bessemer itself: `bessemer dev` under `bessemer bench queue`.

use std::path::Path;
use std::process::Command;

use serde_json::Value;

use crate::cluster::{self, Cluster};
use crate::load::{BODY_BYTES, Figures, Load, WARMUP_SECS};

pub async fn start(program: &Path, mut cluster: Cluster) -> anyhow::Result<Cluster> {
    let (dir, port) = (cluster.dir.clone(), cluster.first_port);
    cluster.spawn("dev", &mut command(program, &dir, &format!("dev --http-port {port}")))?;
    let answers = async || cluster::output(command(program, &dir, "queue list")).await.is_ok();
    cluster.wait("Bessemer", answers).await?;
    Ok(cluster)
}

pub async fn measure(
    program: &Path,
    cluster: &Cluster,
    grpc: bool,
    Load { clients, batch, queues, secs }: Load,
) -> anyhow::Result<Figures> {
    let words = format!(
        "bench queue --json --clients {clients} --batch {batch} --queues {queues} \
         --size {BODY_BYTES} --secs {secs} --warmup-secs {WARMUP_SECS}"
    );
    let mut bench = command(program, &cluster.dir, &words);
    bench.args(grpc.then_some("--grpc"));
    let said: Value = serde_json::from_str(&cluster::output(bench).await?)?;
    let errors = said["errors"].as_object().into_iter().flat_map(|kinds| kinds.values());
    Ok(Figures {
        per_s: serde_json::from_value(said["messages_per_s"].clone())?,
        errors: errors.filter_map(Value::as_u64).sum(),
    })
}

/// Without the user's environment, which may name another cluster.
fn command(program: &Path, dir: &Path, words: &str) -> Command {
    let mut command = Command::new(program);
    command.env_clear().args(words.split(' ')).arg("--dir").arg(dir.join("data"));
    command
}
