//! What a worker offers to the cluster: its processes, threads and pools.

use std::collections::BTreeSet;

use bessemer_connection::exit::{Exit, ended};
use bessemer_connection::random::random_hex;
use bessemer_connection::terminal::warn;
use bessemer_host::tokio_runtime::cores;
use bessemer_model::limits::{
    INSTANCE_CONCURRENCY_MAX, RUNNER_SHARED_TASKS_MAX, RUNNER_SLOTS_MAX, WORKER_POOLS_MAX,
};
use bessemer_model::work::{Capabilities, GraceRequest, Offer};
use bessemer_model::{Millis, PoolName, RunnerId};
use bessemer_seam::runtime::Runtime;

use crate::Worker;
use crate::application::{Configured, Registration};
use crate::scratch::Scratch;

/// Each process has its own copy of the application, and its own database connections.
const PROCESSES_DEFAULT_MAX: usize = 8;

pub fn process_count(worker: &Worker<'_>, configured: &Configured) -> u32 {
    let given = configured.processes.or(worker.args.processes);
    given.unwrap_or(cores().min(PROCESSES_DEFAULT_MAX) as u32)
}

pub fn offer(worker: &Worker<'_>, registration: &Registration) -> anyhow::Result<Offer> {
    let pools = match &worker.args.pools[..] {
        [] => registration.pools.clone(),
        given => given.iter().cloned().collect(),
    };
    if pools.len() > WORKER_POOLS_MAX {
        let why = format!(
            "a worker serves at most {WORKER_POOLS_MAX} pools, and this one has {}. Divide them \
             between several workers with --pools or -Q",
            pools.len()
        );
        return Err(ended(Exit::Usage, why));
    }
    let mut host = std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
    host.retain(|char| char.is_ascii_graphic());
    let name = registration.configured.name.clone().unwrap_or(format!("{host:.32}"));
    let slots = process_count(worker, &registration.configured);
    if slots > RUNNER_SLOTS_MAX {
        let why =
            format!("a worker has at most {RUNNER_SLOTS_MAX} processes, not {slots}; give -c");
        return Err(ended(Exit::Usage, why));
    }
    let threads = worker.args.threads.or(registration.configured.threads).unwrap_or(1);
    if threads > INSTANCE_CONCURRENCY_MAX || slots * threads > RUNNER_SHARED_TASKS_MAX {
        let why = format!(
            "a worker has at most {INSTANCE_CONCURRENCY_MAX} threads per process and \
             {RUNNER_SHARED_TASKS_MAX} in all, not {slots} x {threads}; start several workers"
        );
        return Err(ended(Exit::Usage, why));
    }
    let concurrencies = registration.concurrencies.iter().map(|own| own.unwrap_or(threads.into()));
    if registration.configured.has_green_threads {
        refuse_green_threads(concurrencies.clone())?;
    }
    let shared = BTreeSet::from_iter(concurrencies.filter(|concurrency| *concurrency > 1));
    let grace = worker.args.disconnect_grace_secs.map(Millis::from_secs);
    Ok(Offer {
        runner: RunnerId::new(format!("{name}-{}", random_hex::<4>()).as_str()),
        boot: worker.runtime.random(),
        slots,
        pools: pools.iter().map(|pool| PoolName::new(pool.as_str())).collect(),
        capabilities: Some(Capabilities {
            transient: true,
            concurrent_instances: true,
            threads,
            grace_request: Some(GraceRequest { grace, ..GraceRequest::default() }),
            // A mixed slot is never full, which makes placement do more work.
            mixed_concurrency: shared.len() > 1,
            ..Capabilities::default()
        }),
    })
}

/// Replaces the offer's new name with that of a killed predecessor, if there is one.
pub fn inherit_name(
    worker: &Worker<'_>,
    offer: &mut Offer,
    registration: &Registration,
    scratch: &Scratch,
) -> std::io::Result<()> {
    let (prefix, _random) = offer.runner.as_str().rsplit_once('-').unwrap_or_default();
    let (project, application) = (&worker.cluster.project, registration.version.id.application());
    let role = format!("{:?}", (project, application, prefix, &offer.pools));
    offer.runner = RunnerId::new(scratch.take_name(&role, offer.runner.to_string())?);
    Ok(())
}

/// A worker that can still run some functions only gets a warning.
fn refuse_green_threads(concurrencies: impl Iterator<Item = u64>) -> anyhow::Result<()> {
    const WHY: &str = "gevent or eventlet has replaced Python's threads, so a task that may share \
        its process fails. Remove the monkey patching, or run one task per process: without \
        --threads, -P threads and instance_concurrency";
    let (shared, alone): (Vec<_>, Vec<_>) = concurrencies.partition(|count| *count > 1);
    match (shared.is_empty(), alone.is_empty()) {
        (true, _) => {}
        (false, true) => return Err(ended(Exit::Usage, WHY)),
        (false, false) => warn(WHY),
    }
    Ok(())
}

pub fn ready_line(
    Offer { runner, slots, pools, capabilities, .. }: &Offer,
    functions: usize,
) -> String {
    let pools = Vec::from_iter(pools.iter().map(ToString::to_string)).join(",");
    let (s, es) = (if functions == 1 { "" } else { "s" }, if *slots == 1 { "" } else { "es" });
    let threads = capabilities.as_ref().map(|it| it.threads).filter(|threads| *threads > 1);
    let threads = threads.map(|threads| format!(" of {threads} threads")).unwrap_or_default();
    let size = format!("{slots} process{es}{threads}");
    format!("worker {runner} is ready: {functions} function{s}, {size}, pools {pools}")
}
