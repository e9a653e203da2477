//! Starts an application's processes, and registers its functions.
//!
//! The SDK's `describe` lists the functions of modules before their loaders start, whereas the
//! processes of a command announce theirs.

use std::io::Write;
use std::sync::Arc;
use std::time::Duration;

use bessemer_connection::exit::{Exit, ended};
use bessemer_host::systemd;
use bessemer_model::work::Offer;
use bessemer_runner::backend::Backend;
use bessemer_runner::process::{Local, LocalProgram, Processes};

use crate::Worker;
use crate::application::{Configured, Found, Launch, ModuleReader, Modules, Registration};
use crate::describe::describe;
use crate::hello::Announcements;
use crate::offer::{offer, process_count};
use crate::parent::Parent;
use crate::scratch::Scratch;

pub struct Started {
    pub offer: Offer,
    pub registration: Registration,
    pub processes: Processes,
    /// Set if the application is preloaded.
    pub parent: Option<Parent>,
}

pub async fn start_loaders(
    worker: &Worker<'_>,
    found: &Found,
    modules: &Modules,
    scratch: &Scratch,
) -> anyhow::Result<Started> {
    systemd::starting(start_max(worker));
    let (described, mut parent) = describe(worker, &found.launch, modules, scratch.path()).await?;
    let mut registration = found.described(&described)?;
    registration.modules = Some(ModuleReader::new(worker, &found.launch, scratch.path()));
    let (offer, registration) = register(worker, registration).await?;
    if let Some(parent) = &mut parent {
        systemd::starting(start_max(worker));
        parent.start(start_max(worker)).await?;
    }
    let program = LocalProgram::Loader {
        runtime: registration.runtime.clone(),
        modules: modules.names.clone(),
        handlers: registration.handlers.clone(),
    };
    let processes =
        open(worker, &found.launch, (program, parent.is_some()), &registration.configured, scratch)
            .await?;
    systemd::starting(start_max(worker));
    if let Err(why) = processes.start_local().await {
        processes.stop().await;
        if let Some(parent) = parent {
            parent.stop().await;
        }
        return Err(ended(
            Exit::Failure,
            format!("a process of the application did not start: {why}"),
        ));
    }
    Ok(Started { offer, registration, processes, parent })
}

pub async fn start_command(
    worker: &Worker<'_>,
    found: &Found,
    scratch: &Scratch,
) -> anyhow::Result<Started> {
    if worker.args.preload {
        return Err(ended(
            Exit::Usage,
            "--preload is for Python modules, not for a command. Remove it",
        ));
    }
    let announcements = Arc::new(Announcements::default());
    let checking = announcements.clone();
    let program = LocalProgram::Command { admit: Box::new(move |hello| checking.admit(hello)) };
    let processes =
        open(worker, &found.launch, (program, false), &Configured::default(), scratch).await?;
    systemd::starting(start_max(worker));
    let registered = async {
        processes.start_local().await.map_err(|why| {
            ended(
                Exit::Usage,
                format!("the command {} did not start: {why}", found.launch.words[0]),
            )
        })?;
        let hello = announcements.first().expect("each process that started was admitted");
        register(worker, found.announced(hello)?).await
    };
    match registered.await {
        Ok((offer, registration)) => Ok(Started { offer, registration, processes, parent: None }),
        Err(error) => {
            processes.stop().await;
            Err(error)
        }
    }
}

async fn register(
    worker: &Worker<'_>,
    mut registration: Registration,
) -> anyhow::Result<(Offer, Registration)> {
    let offer = offer(worker, &registration)?;
    registration.register(&mut worker.cluster.session.clone(), &offer.pools).await?;
    Ok((offer, registration))
}

async fn open(
    worker: &Worker<'_>,
    Launch { dir, words, env, .. }: &Launch,
    (program, is_forked): (LocalProgram, bool),
    configured: &Configured,
    scratch: &Scratch,
) -> std::io::Result<Processes> {
    let [tasks_max, resident_kib_max] = [
        worker.args.max_tasks_per_child.or(configured.tasks_per_process_max),
        worker.args.max_memory_per_child.or(configured.resident_kib_max),
    ]
    .map(|limit| limit.filter(|limit| *limit > 0));
    let local = Local {
        dir: dir.clone(),
        words: words.clone(),
        program,
        parent: is_forked.then(|| scratch.path().to_owned()),
        env: env.clone(),
        token: worker.cluster.token.clone(),
        tasks_max,
        resident_kib_max,
        on_startup_output,
        egress: worker.egress.clone(),
    };
    let size = (process_count(worker, configured) as usize, start_max(worker));
    Processes::open_local(scratch.path(), worker.shim.clone(), local, size).await
}

pub fn start_max(worker: &Worker<'_>) -> Duration {
    Duration::from_secs(worker.args.start_timeout_secs.into())
}

pub fn on_startup_output(output: &[u8]) {
    // There is nowhere to report a failure.
    let _ = std::io::stderr().write_all(output);
}
