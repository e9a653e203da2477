//! Runs the SDK's `describe` in the application's directory and environment.
//!
//! Invariant: its process group is killed when the call ends or is dropped, unless it is returned.

use std::fs::{self, File};
use std::io;
use std::path::Path;
use std::process::{ExitStatus, Stdio};

use bessemer_connection::exit::{Exit, ended};
use bessemer_runner::process::WorkerEgress;
use rustix::process::{Pid, Signal, kill_process_group, set_parent_process_death_signal};
use tokio::process::Command;

use crate::Worker;
use crate::application::{Launch, Modules};
use crate::egress::Egress;
use crate::parent::Parent;
use crate::start::{on_startup_output, start_max};

enum End {
    Exited(ExitStatus),
    Stays(Box<Parent>),
}

struct ProcessGroup(Pid);

impl Drop for ProcessGroup {
    fn drop(&mut self) {
        // It is usually empty.
        let _ = kill_process_group(self.0, Signal::KILL);
    }
}

/// Returns its JSON, and its process if that stays as the application's parent. The output goes to
/// files in `scratch`, since a child could keep a pipe open.
pub async fn describe(
    worker: &Worker<'_>,
    Launch { dir, words: interpreter, env, .. }: &Launch,
    Modules { names: modules, describe }: &Modules,
    scratch: &Path,
) -> anyhow::Result<(Vec<u8>, Option<Parent>)> {
    let (program, [output, errors]) =
        (&interpreter[0], ["described", "errors"].map(|it| scratch.join(it)));
    let (must_stay, celery) = (worker.args.preload, worker.args.application.celery.as_deref());
    if must_stay && program == "node" {
        return Err(ended(Exit::Usage, "--preload is for Python modules, not for Node. Remove it"));
    }
    let may_stay = must_stay || celery.is_some();
    let mut command = Command::new(if may_stay { &worker.shim } else { Path::new(program) });
    if may_stay {
        command.args(["shim", "keep", program]).env("PWD", dir);
    }
    command.args(&interpreter[1..]).args(describe).args(modules).current_dir(dir).process_group(0);
    command.envs(env.iter().cloned()).env_remove("NOTIFY_SOCKET");
    command.stdout(File::create(&output)?).stderr(File::create(&errors)?);
    let running = async {
        match may_stay {
            true => run_as_parent(worker, command, scratch, must_stay).await,
            false => run(&worker.egress, command).await.map(End::Exited),
        }
    };
    let time_max = start_max(worker);
    let end = tokio::time::timeout(time_max, running).await.ok().transpose().map_err(|error| {
        ended(Exit::Usage, format!("cannot run {program}: {error}. Install it, or add it to PATH"))
    })?;
    let why = match end {
        Some(End::Stays(parent)) => {
            on_startup_output(&fs::read(errors)?);
            return Ok((fs::read(output)?, Some(*parent)));
        }
        Some(End::Exited(status)) if status.success() && must_stay => {
            let why = format!(
                "the Python SDK is too old for --preload. Upgrade the package bessemer for \
                 {program}, or remove --preload"
            );
            return Err(ended(Exit::Usage, why));
        }
        Some(End::Exited(status)) if status.success() => return Ok((fs::read(output)?, None)),
        Some(End::Exited(status)) => status.to_string(),
        None => format!("still importing after {time_max:?}; see --start-timeout-secs"),
    };
    let (modules, errors) = (celery.map_or(modules.join(", "), str::to_owned), fs::read(errors)?);
    let errors = String::from_utf8_lossy(&errors);
    Err(ended(
        Exit::Usage,
        format!("cannot load {modules} with {program} ({why})\n{errors}").trim(),
    ))
}

pub(crate) async fn run(egress: &Egress, mut command: Command) -> io::Result<ExitStatus> {
    // SAFETY: the call between fork and exec neither allocates nor locks.
    unsafe {
        command.pre_exec(|| Ok(set_parent_process_death_signal(Some(Signal::KILL))?));
    }
    command.stdin(Stdio::null());
    let mut child = egress.spawn(command)?;
    let _group = child.id().and_then(|id| Pid::from_raw(id as i32)).map(ProcessGroup);
    child.wait().await
}

async fn run_as_parent(
    worker: &Worker<'_>,
    keeper: Command,
    scratch: &Path,
    must_stay: bool,
) -> io::Result<End> {
    let mut parent = Parent::spawn(&*worker.egress, keeper, scratch, must_stay)?;
    let Some(status) = parent.next().await? else { return Ok(End::Stays(Box::new(parent))) };
    parent.kill().await;
    Ok(End::Exited(status))
}
