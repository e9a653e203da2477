//! The runners of a machine, beside replicas or not: one of each group, with its share of the slots.
//!
//! Not here: running (crate `runner`).

use std::fmt;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bessemer_duties::Desk;
use bessemer_egress::{Agent, Options};
use bessemer_model::work::grace::KILL_TIME;
use bessemer_model::work::{Capabilities, Offer, RunnerResources};
use bessemer_model::{NodeId, PoolName, RunnerId};
use bessemer_node::Node;
use bessemer_runner::backend::Backend;
use bessemer_runner::process::{AddressHolder, PackageCache, Processes, Settings};
use bessemer_runner::{Activity, Leaving};
use bessemer_seam::dispatcher::Dispatcher;
use bessemer_seam::runtime::Runtime;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::registry::Registry;
use rustix::fs::Mode;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::Signals;
use super::egress_metrics::EgressCollector;
use super::handler_metrics::HandlerCollector;
use super::package_metrics::PackageCollector;
use crate::config::NodeConfig;
use crate::exit::{Exit, ended};
use crate::systemd;
use crate::world::real::RealWorld;
use crate::world::tokio_runtime::TokioRuntime;

/// What a node has for its workers; what is wrong with that, if it is none.
pub fn settings_of(config: &NodeConfig) -> Result<Settings, String> {
    let (limits, containers) = (config.task_limits(), config.task_containers()?);
    let (stacks, isolation) = (config.runner_stacks.stacks()?, config.task_isolation()?);
    let warm = config.warm_settings()?;
    let packages = Arc::new(PackageCache::new(config.package_cache_bytes_max));
    let (api, egress) = (Arc::default(), None);
    Ok(Settings { limits, stacks, containers, isolation, warm, packages, api, egress })
}

/// Of containers and their networks: `cluster_id`, which only nodes know, and the name of the machine's runner.
const CLUSTER_LABEL: &str = "bessemer.cluster";
pub const MACHINE_LABEL: &str = "bessemer.machine";

const OPEN_AGAIN_AFTER: Duration = Duration::from_secs(5);
/// How often the runners' activity is read, during a drain or with `idle_exit_ms`.
const ACTIVITY_PERIOD: Duration = Duration::from_millis(50);
/// How often a drain extends systemd's stop timeout. One extension cannot exceed 71 minutes.
const EXTEND_PERIOD: Duration = Duration::from_secs(30);
/// How long an interrupted task waits for the cluster to record the drain, or its own end. Without
/// a quorum, neither happens.
const CLUSTER_WAIT: Duration = Duration::from_secs(2);

/// What a machine offers.
pub struct Machine {
    pub runner: RunnerId,
    /// Of all groups together.
    pub slots: u32,
    pub resources: RunnerResources,
    pub pools: Vec<PoolName>,
    /// For its tasks, while they run.
    pub dir: PathBuf,
    pub settings: Settings,
    /// What becomes of them when this process is stopped.
    pub leaving: Leaving,
    /// The cluster forgets it after a stop.
    pub transient: bool,
    /// `None` without egress settings.
    pub egress: Option<Agent>,
}

/// Containers that the engine does not remove.
#[derive(Debug)]
struct Stuck(Arc<AtomicU64>);

impl Collector for Stuck {
    fn encode(&self, mut encoder: DescriptorEncoder) -> Result<(), fmt::Error> {
        let gauge = ConstGauge::new(self.0.load(Ordering::Relaxed) as i64);
        let (name, help) = (
            "bessemer_containers_stuck",
            "Containers that the engine failed to remove; remove them manually",
        );
        gauge.encode(encoder.encode_descriptor(name, help, None, gauge.metric_type())?)
    }
}

impl Machine {
    /// Makes private all files that this process creates from now on, and those of Bessemer's that
    /// are already in `data_dir`, which `is_own` selects by name.
    pub fn make_private(data_dir: &Path, is_own: impl Fn(&str) -> bool) {
        rustix::process::umask(Mode::RWXG | Mode::RWXO);
        if data_dir.exists()
            && let Err(error) = bessemer_storage::make_private(data_dir, is_own)
        {
            tracing::warn!(
                %error,
                dir = %data_dir.display(),
                "cannot make data_dir private. Use a dedicated directory that this user owns"
            );
        }
    }

    /// Adds an egress agent if there are `settings`. `listener` is the API's, on a node.
    pub fn with_egress(
        self,
        settings: Option<bessemer_egress::Settings>,
        listener: Option<SocketAddr>,
        runtime: &Arc<TokioRuntime>,
    ) -> Result<Machine, String> {
        let Some(settings) = settings else { return Ok(self) };
        let mut api = self.settings.api.direct_endpoints();
        api.extend(listener.map(|listener| match listener.ip().is_unspecified() {
            true => format!("0.0.0.0:{}", listener.port()),
            false => listener.to_string(),
        }));
        let keeps_tasks = self.leaving == Leaving::Keep;
        let api_fallback = self.settings.api.direct_fallback();
        let options = Options {
            dir: self.dir.clone(),
            api,
            api_fallback,
            keeps_tasks,
            runtime: runtime.clone(),
        };
        Ok(Machine { egress: Some(Agent::new(settings, options)?), ..self })
    }

    /// Adds what there is to count of its workers.
    pub fn register(&self, registry: &mut Registry) {
        registry.register_collector(Box::new(PackageCollector(self.settings.packages.clone())));
        registry.register_collector(Box::new(HandlerCollector(self.settings.warm.counts.clone())));
        if let Some(containers) = &self.settings.containers {
            registry.register_collector(Box::new(Stuck(containers.stuck.clone())));
        }
        if let Some(agent) = &self.egress {
            registry.register_collector(Box::new(EgressCollector(agent.clone())));
        }
    }
}

/// Refuses, with `Exit::Usage`, a node in a container from which it cannot run container tasks.
pub async fn check_container(config: &NodeConfig) -> anyhow::Result<()> {
    let archives = &config.container_images_dir;
    let containers = config.container_images.containers(&config.container_engine, archives);
    match containers.map_err(anyhow::Error::msg)? {
        Some(containers) if config.runner_slots > 0 => {
            let checked = containers.check_nesting(&config.data_dir.join("runner")).await;
            checked.map_err(|why| ended(Exit::Usage, why))
        }
        _ => Ok(()),
    }
}

/// What a node offers, and where its runners ask.
pub fn of_node(
    config: &NodeConfig,
    node: &Node<RealWorld>,
    runtime: &Arc<TokioRuntime>,
) -> anyhow::Result<(Machine, Vec<Arc<dyn Dispatcher>>)> {
    let runner = RunnerId::of_node(NodeId(config.node_id));
    // A node without slots needs no account for `task_user`.
    let idle = NodeConfig { task_user: String::new(), insecure_tasks: true, ..config.clone() };
    let mut settings = settings_of(if config.runner_slots > 0 { config } else { &idle })
        .map_err(anyhow::Error::msg)?;
    config.connect_tasks(&mut settings).map_err(anyhow::Error::msg)?;
    if let Some(containers) = &mut settings.containers {
        let cluster = (CLUSTER_LABEL, config.cluster_id.clone());
        containers.labels = vec![cluster, (MACHINE_LABEL, runner.to_string())];
    }
    let machine = Machine {
        runner,
        slots: config.runner_slots,
        resources: config.task_resources(),
        pools: config.runner_pools.iter().map(|pool| PoolName::new(&**pool)).collect(),
        dir: config.data_dir.join("runner"),
        settings,
        leaving: config.tasks_on_stop.into(),
        transient: false,
        egress: None,
    };
    let machine = config
        .egress()
        .and_then(|egress| machine.with_egress(egress, Some(config.http_listen), runtime));
    let machine = machine.map_err(|why| ended(Exit::Usage, why))?;
    let replicas = node.replicas().iter();
    let desks = replicas.map(|replica| -> Arc<dyn Dispatcher> {
        let desk = Desk::new(replica.clone(), runtime.clone(), node.service().keyring().clone());
        Arc::new(desk.exporting_spans(config.exports_spans()))
    });
    Ok((machine, desks.collect()))
}

/// Runners that run. Dropped, they end, and their tasks with their lease.
pub struct Runners {
    running: JoinSet<()>,
    stop: watch::Sender<bool>,
    activities: Vec<Arc<Activity>>,
    leaving: Leaving,
    egress: Option<Agent>,
}

/// A group's part of the slots; each has one at least, unless there are none.
fn part_of(slots: u32, group: u32, groups: u32) -> u32 {
    (slots / groups + u32::from(group < slots % groups)).max(slots.min(1))
}

/// Tries until it has them: an engine of containers may begin later, or hang.
async fn open(dir: &Path, program: &Path, settings: &Settings) -> Processes {
    loop {
        match Processes::open(dir, program.to_owned(), settings.clone()).await {
            Ok(processes) => return processes,
            Err(error) => tracing::error!(%error, "cannot run tasks on this machine; retrying"),
        }
        tokio::time::sleep(OPEN_AGAIN_AFTER).await;
    }
}

impl Runners {
    /// Starts one for the desk of each group; none when the machine has neither slots nor egress
    /// addresses.
    pub fn start(
        machine: &Machine,
        desks: Vec<Arc<dyn Dispatcher>>,
        runtime: &Arc<TokioRuntime>,
    ) -> anyhow::Result<Runners> {
        let (stop, _) = watch::channel(false);
        let (mut running, mut activities) = (JoinSet::new(), Vec::new());
        let program =
            crate::shim::program(machine.slots > 0 && machine.settings.containers.is_some())?;
        let mut limits = machine.settings.limits.clone();
        if machine.slots > 0 && limits.cgroup.is_empty() {
            limits.cgroup = crate::tasks_unit::prepare(limits.cpu_weight).unwrap_or_default();
        }
        let groups = desks.len() as u32;
        let egress = machine.egress.as_ref().map(|agent| agent.start(desks.len())).transpose();
        let mut egress = egress.map_err(|why| ended(Exit::Usage, why))?.into_iter().flatten();
        for (group, desk) in desks.into_iter().enumerate() {
            if machine.slots == 0 && machine.egress.is_none() {
                break;
            }
            let total = machine.resources.total.iter();
            let total =
                total.map(|(it, amount)| (it.clone(), part_of(amount, group as u32, groups)));
            let resources = RunnerResources { total: total.collect(), ..machine.resources };
            let total_mib = resources.total.memory_mib();
            let offer = Offer {
                runner: machine.runner.clone(),
                boot: runtime.random(),
                slots: part_of(machine.slots, group as u32, groups),
                pools: machine.pools.clone(),
                capabilities: Some(Capabilities {
                    resources: Some(resources),
                    transient: machine.transient,
                    ..Capabilities::default()
                }),
            };
            let (dir, mut settings) =
                (machine.dir.join(group.to_string()), machine.settings.clone());
            settings.limits = limits.clone();
            settings.egress = egress.next();
            settings.warm.memory_mib_max = total_mib;
            settings.warm.instances_max =
                part_of(settings.warm.instances_max as u32, group as u32, groups) as usize;
            if let Some(containers) = &mut settings.containers {
                containers.labels.extend(crate::tasks_unit::label());
                containers.devices.divide(group, groups as usize);
                containers.origins_dir = Some(machine.dir.join("origins"));
            } else {
                // It is that of all processes together, and each runner has its own.
                settings.limits.cpu_weight = settings.limits.cpu_weight.div_ceil(groups.into());
            }
            let (program, runtime) = (program.clone(), runtime.clone());
            let leaving = machine.leaving;
            let activity = Arc::new(Activity::default());
            activities.push(activity.clone());
            let mut stopped = stop.subscribe();
            running.spawn(async move {
                let backend: Arc<dyn Backend> = match settings.egress.clone() {
                    Some(group) if offer.slots == 0 => Arc::new(AddressHolder(group)),
                    _ => tokio::select! {
                        processes = open(&dir, &program, &settings) => Arc::new(processes),
                        // An error means that the sender is gone: the same as stopped.
                        _ = stopped.wait_for(|stop| *stop) => return,
                    },
                };
                let stop = async move {
                    let _ = stopped.wait_for(|stop| *stop).await;
                    leaving
                };
                bessemer_runner::run(offer, runtime, backend, desk, activity, stop).await;
            });
        }
        Ok(Runners {
            running,
            stop,
            activities,
            leaving: machine.leaving,
            egress: machine.egress.clone(),
        })
    }

    /// Completes when no group has had a task for `time`.
    pub async fn idle_for(&self, time: Duration, runtime: &TokioRuntime) {
        let is_long_ago = |since| runtime.elapsed().saturating_sub(since) >= time;
        self.until_all(|it| it.idle_since().is_some_and(is_long_ago)).await;
    }

    async fn until_all(&self, holds: impl Fn(&Activity) -> bool) {
        while !self.activities.iter().all(|it| holds(it)) {
            sleep(ACTIVITY_PERIOD).await;
        }
    }

    /// Withdraws the slots, and completes when every assigned task has ended. No group leaves before
    /// that, because the tasks of all groups use the egress addresses of the first.
    pub async fn drain(&self) {
        self.activities.iter().for_each(|it| it.drain());
        self.until_all(Activity::is_drained).await;
    }

    /// The first step of a stop, unless the tasks are kept: `drain` for at most `drain_on_stop_ms`,
    /// and then `interrupt`. A signal ends either wait. The drain also waits for `others`, which are
    /// tasks elsewhere that depend on this machine.
    pub async fn end_tasks(
        &self,
        drain_on_stop_ms: u64,
        others: impl Future<Output = ()>,
        signals: &mut Signals,
    ) {
        if self.leaving == Leaving::Keep {
            return;
        }
        let is_running = || self.activities.iter().any(|it| it.is_running());
        let ending = async {
            if drain_on_stop_ms > 0 {
                if is_running() {
                    tracing::info!(
                        drain_on_stop_ms,
                        "waiting for running tasks; a second signal stops them"
                    );
                }
                let drained = async { tokio::join!(self.drain(), others) };
                tokio::select! {
                    _ = timeout(Duration::from_millis(drain_on_stop_ms), drained) => {}
                    _ = signals.next() => {}
                }
            }
            if is_running() {
                tracing::warn!(
                    "stopping the tasks that are still running; another signal kills them"
                );
                tokio::select! {
                    () = self.interrupt() => {}
                    _ = signals.next() => {}
                }
            }
        };
        let extend = async {
            loop {
                systemd::stopping(2 * EXTEND_PERIOD);
                sleep(EXTEND_PERIOD).await;
            }
        };
        tokio::select! {
            biased;
            () = extend => {}
            () = ending => {}
        }
    }

    /// Sends SIGTERM to the running tasks, and waits until they have exited and were given back.
    /// After a timeout, `stop` kills what is left.
    async fn interrupt(&self) {
        self.activities.iter().for_each(|it| it.drain());
        let _ = timeout(CLUSTER_WAIT, self.until_all(Activity::is_withdrawn)).await;
        self.activities.iter().for_each(|it| it.interrupt());
        let exit_max = Duration::from_millis(KILL_TIME.0) + CLUSTER_WAIT;
        let _ = timeout(exit_max, self.until_all(|it| !it.is_running())).await;
        let _ = timeout(CLUSTER_WAIT, self.until_all(Activity::is_drained)).await;
    }

    /// Starts what `stop` does, without waiting for it.
    pub fn leave(&self) {
        self.stop.send_replace(true);
    }

    /// Ends them, with the tasks they run, unless those are kept: others have them soon.
    pub async fn stop(mut self) {
        self.leave();
        while self.running.join_next().await.is_some() {}
        if let Some(agent) = &self.egress {
            agent.stop().await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_slot_is_one_groups() {
        for groups in 1..=16 {
            for slots in groups..40 {
                let parts = (0..groups).map(|group| part_of(slots, group, groups));
                assert_eq!(parts.sum::<u32>(), slots, "{groups} groups");
            }
        }
    }
}
