//! Starts warm instances, and prepares attempts on them.
//!
//! An instance is a worker whose guard serves the Runtime API (crate `shim`).
//! Invariant: nothing of an attempt, above all its token, is in an instance's environment.

mod call;
mod egress;
mod identity;
mod loader;
mod local;
mod pool;
mod shared;

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use bessemer_model::Attribute;
use bessemer_model::limits::RESULT_BYTES_MAX;
use bessemer_model::work::{Headers, Job};
use bessemer_shim::{Order, Warm, boot_ms};
use tokio::time::{sleep, timeout};

use super::Processes;
use super::files::{HEADERS, headers_json};
use super::results::{ATTRIBUTES, attributes_json};
use super::worker::{Worker, ms};
use crate::backend::{NoPlace, Package, Place};
use crate::containers::Bind;
use call::{Call, invocation};
pub use egress::WorkerEgress;
use identity::Identity;
use loader::Loader;
pub use local::{Local, LocalProgram};
use pool::Claim;
pub(super) use pool::{MemoryShare, Pool};
pub use pool::{WarmCounts, WarmSettings};
pub(super) use shared::{Slots, adopt_shared};

/// Starts the names of instances' directories.
pub(super) const PREFIX: &str = "warm.";
const REGION: &str = "us-east-1";
/// A start may take this long even if the task's timeout is shorter.
const START_MIN: Duration = Duration::from_secs(10);
/// How often a starting standby instance gets the lease.
const RENEW_PERIOD: Duration = Duration::from_millis(500);

struct Instance {
    worker: Box<Worker>,
    started_at: Instant,
    tasks: u64,
    /// `Api::current` at its start. Its code may have kept that URL, so it cannot get another.
    endpoint: usize,
    /// The lease that its guard has.
    until: Duration,
    /// It was started for a code package with `warm_min`.
    has_minimum: bool,
    /// What its `$HEADERS_FILE` and `$ATTRIBUTES_FILE` hold.
    inputs: (Headers, Vec<Attribute>),
    /// It was drained, and gets no further attempt.
    is_spent: bool,
}

impl Instance {
    fn new(worker: Box<Worker>) -> Instance {
        Instance {
            worker,
            started_at: Instant::now(),
            tasks: 0,
            endpoint: 0,
            until: Duration::ZERO,
            has_minimum: false,
            inputs: Default::default(),
            is_spent: false,
        }
    }

    /// Returns whether its guard has the lease.
    fn renew(&mut self, until: Duration) -> bool {
        std::mem::replace(&mut self.until, until) == until
            || self.worker.shim.try_order(&Order::Until(ms(until)))
    }

    async fn write_inputs(&mut self, job: &Job) -> io::Result<()> {
        if (&job.headers, &job.attributes) != (&self.inputs.0, &self.inputs.1) {
            let attributes = (ATTRIBUTES.name, attributes_json(&job.attributes));
            self.worker.home.replace([(HEADERS, headers_json(&job.headers)), attributes]).await?;
            self.inputs = (job.headers.clone(), job.attributes.clone());
        }
        Ok(())
    }
}

/// What differs between the functions that share an instance.
fn function_variables(job: &Job) -> impl Iterator<Item = (String, String)> + use<> {
    let variables = [
        ("_HANDLER", job.program.handler.to_string()),
        ("AWS_LAMBDA_FUNCTION_NAME", job.code.to_string()),
        ("AWS_LAMBDA_FUNCTION_VERSION", job.revision.to_string()),
    ];
    let given = variables.into_iter().filter(|(_, value)| !value.is_empty());
    given.map(|(name, value)| (name.to_owned(), value))
}

impl Processes {
    pub(super) async fn warm_place(
        &self,
        attempt: u32,
        mut job: Job,
        package: Option<Package<'_>>,
    ) -> Result<Box<dyn Place>, NoPlace> {
        let local = self.sandboxes.local.as_ref();
        local.map_or(Ok(()), |local| local.select(&mut job))?;
        // An attempt that must run alone gets a client that asks for one event at a time.
        job.program.instance_concurrency = job.shared.map(|slot| slot.concurrency);
        if let Some(slot) = job.shared {
            return self.shared_place(slot, attempt, job, package).await;
        }
        if local.is_some_and(|local| local.is_command()) {
            return self.lone_place(attempt, job).await;
        }
        let mut invocation = invocation(attempt, &mut job);
        let (instance, claim) = self.acquire(&job, package).await?;
        let is_unpinned = !job.program.image.contains('@');
        if local.is_some() {
            local::export(&mut invocation, job, &instance.worker.home.mounted());
        }
        Ok(Box::new(Call::new(instance, claim, invocation, is_unpinned)))
    }

    /// An idle instance with the job's files, or else a new one.
    async fn acquire(
        &self,
        job: &Job,
        package: Option<Package<'_>>,
    ) -> Result<(Box<Instance>, Claim), NoPlace> {
        if let Some(local) = &self.sandboxes.local {
            return self.acquire_local(local, job).await;
        }
        let (identity, binds) = (Identity::of(job), self.binds(job).await?);
        while let Some((mut instance, claim)) = self.instances.take(&identity).await {
            // An earlier attempt may have put something in the way of the inputs.
            if claim.identity.binds == binds && instance.write_inputs(job).await.is_ok() {
                return Ok((instance, claim));
            }
            instance.worker.remove().await;
        }
        sleep(self.instances.backoff(identity.version())).await;
        let mut claim = self.instances.admit(identity);
        let start_max = Duration::from_millis(job.timeout.0).max(START_MIN);
        let instance = Box::pin(self.instance(&mut claim, job, package, start_max)).await?;
        Ok((instance, claim))
    }

    /// As `Containers::binds`.
    async fn binds(&self, job: &Job) -> Result<Vec<Bind>, NoPlace> {
        match &self.containers {
            Some(containers) => containers.binds(&job.program).await.map_err(NoPlace::Machine),
            None => Ok(Vec::new()),
        }
    }

    /// As `Backend::warm_up`.
    pub(super) async fn start_standby(&self, job: &Job, package: Option<Package<'_>>) -> bool {
        // A standby instance takes no device away from another one.
        let mut devices = self.containers.iter().map(|containers| containers.devices());
        if devices.any(|all| all.acquire(&job.program.devices).is_err()) {
            return false;
        }
        let Some(mut claim) = self.instances.admit_standby(job) else { return false };
        let started = self.ready_instance(&mut claim, job, package).await;
        claim.note_start(started.is_ok());
        match started {
            Ok(instance) => claim.release(instance).await,
            Err(NoPlace::Task(why) | NoPlace::Machine(why)) => {
                tracing::warn!(code = %job.code, why, "cannot start an instance for warm_min");
                return false;
            }
        }
        true
    }

    async fn ready_instance(
        &self,
        claim: &mut Claim,
        job: &Job,
        package: Option<Package<'_>>,
    ) -> Result<Box<Instance>, NoPlace> {
        let mut instance = Box::pin(self.instance(claim, job, package, Duration::MAX)).await?;
        let started = async {
            self.admit(job.task, job.project).await?;
            instance.worker.start(self.instances.lease().unwrap_or_default()).await;
            while self.instances.lease().is_some_and(|until| instance.renew(until)) {
                if let Ok(ready) = timeout(RENEW_PERIOD, instance.worker.ready()).await {
                    return ready.map_err(NoPlace::Task);
                }
            }
            Err(NoPlace::Machine("the runner is stopping, or the instance was killed".to_owned()))
        };
        let mut started = started.await;
        if let Some(local) = &self.sandboxes.local {
            local.show_startup(&instance.worker.home).await;
            started =
                started.and_then(|()| local.admit(&mut instance.worker).map_err(NoPlace::Task));
        }
        if let Err(why) = started {
            instance.worker.remove().await;
            return Err(why);
        }
        Ok(instance)
    }

    /// An instance whose process has not been started yet.
    async fn instance(
        &self,
        claim: &mut Claim,
        job: &Job,
        package: Option<Package<'_>>,
        start_max: Duration,
    ) -> Result<Box<Instance>, NoPlace> {
        let loader = Loader::of(&job.program).map_err(NoPlace::Task)?;
        let name = format!("{PREFIX}{}.{}", boot_ms(), claim.number);
        let mut template = Job { payload: Vec::new(), schedule: None, ..job.clone() };
        template.program.env.extend(function_variables(job).map(|(a, b)| (a.into(), b.into())));
        loader.inspect(|loader| loader.apply(&mut template.program));
        let settings = &self.instances.settings;
        let warm = Warm {
            loader: loader.map(|loader| loader.entry().to_owned()),
            default_env: self.lambda_variables(job, &name),
            start_ms_max: start_max.min(settings.start_max).as_millis() as u64,
            result_bytes_max: RESULT_BYTES_MAX,
            concurrency: job.program.instance_concurrency.filter(|count| *count > 1).unwrap_or(0),
            is_command: self.sandboxes.local.as_ref().is_some_and(|local| local.is_command()),
        };
        let endpoint = self.api.current();
        let mut environment = self.environment(&template).await?;
        let is_forked = self.sandboxes.local.as_ref().is_some_and(|local| local.parent.is_some());
        let files = loader.iter().filter(|_| !is_forked).flat_map(|loader| loader.files);
        environment.files.extend(files.map(|(path, source)| (*path, source.as_bytes().to_vec())));
        environment.warm = Some(warm);
        if let Some(local) = &self.sandboxes.local {
            template.program.env.retain(|(name, _)| !name.starts_with("AWS_"));
            local.equip(&mut environment);
        }
        let binds = self.binds(job).await?;
        let worker = self.worker((&name, 0), &template, package, environment).await?;
        settings.counts.starts.fetch_add(1, Ordering::Relaxed);
        let identity = Arc::make_mut(&mut claim.identity);
        (identity.layout, identity.binds) = (worker.home.layout.clone(), binds);
        if let Some(image) = &worker.pinned {
            identity.pin(image);
        }
        Ok(Box::new(Instance {
            endpoint,
            has_minimum: job.warm_min > 0,
            inputs: (template.headers, template.attributes),
            ..Instance::new(worker)
        }))
    }

    /// What clients of the Runtime API and the AWS SDKs expect to find.
    fn lambda_variables(&self, job: &Job, instance: &str) -> Vec<(String, String)> {
        const REGIONS: [&str; 2] = ["AWS_REGION", "AWS_DEFAULT_REGION"];
        let memory_mib =
            job.limits.memory_bytes().unwrap_or(self.sandboxes.limits.memory_bytes) >> 20;
        let mut variables = vec![
            ("AWS_LAMBDA_FUNCTION_MEMORY_SIZE", memory_mib.to_string()),
            ("AWS_LAMBDA_LOG_GROUP_NAME", "bessemer".to_owned()),
            ("AWS_LAMBDA_LOG_STREAM_NAME", instance.to_owned()),
        ];
        if job.program.lambda_compat {
            variables.push(("_BESSEMER_LAMBDA_COMPAT", "1".to_owned()));
        }
        // SDKs differ in which of the two they read, so a default must not contradict the other.
        if !job.secrets.iter().any(|(name, _)| REGIONS.contains(&&**name)) {
            let own = job.program.env.iter().find(|(name, _)| REGIONS.contains(&&**name));
            let region = own.map_or(REGION, |(_, value)| value);
            variables.extend(REGIONS.map(|name| (name, region.to_owned())));
        }
        variables.into_iter().map(|(name, value)| (name.to_owned(), value)).collect()
    }
}
