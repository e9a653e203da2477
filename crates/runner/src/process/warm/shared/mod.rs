//! Finds the instance of a shared slot. The cluster decides which attempts share one.
//!
//! Invariants: a slot has at most one instance that accepts attempts; it holds that instance only
//! while it has attempts, and then returns it to the pool.

mod group;
mod member;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Instant;

use bessemer_model::work::{Job, Sensitive, SharedSlot, WarmVersion};
use bessemer_shim::Assigned;

use super::Instance;
use super::call::invocation;
use super::identity::Identity;
use super::local::export;
use super::pool::Claim;
use crate::backend::{NoPlace, Package, Place};
use crate::process::Processes;
use crate::process::files::headers_json;
use crate::process::results::attributes_json;
use group::Group;
use member::Member;
pub(in crate::process) use member::adopt_shared;

/// By number. The cluster reuses the lowest numbers, so the runner's slots bound this.
#[derive(Default)]
pub(in crate::process) struct Slots(Mutex<BTreeMap<u32, Arc<Slot>>>);

/// Distinguishes successive uses of one number.
#[derive(PartialEq, Eq)]
struct Purpose {
    concurrency: u32,
    /// `None` on a worker, whose functions share processes.
    version: Option<WarmVersion>,
    env: Vec<(Box<str>, Box<str>)>,
    secrets: Vec<(Box<str>, Sensitive)>,
    config: Box<str>,
}

struct Slot {
    purpose: Purpose,
    /// Locked by the attempt that gets an instance for the others.
    holding: tokio::sync::Mutex<Holding>,
}

#[derive(Default)]
struct Holding {
    current: Option<Current>,
    /// When and why the code could last not be prepared, for the attempts that waited for that.
    failure: Option<(Instant, String)>,
}

/// The group that accepts a slot's attempts, until this is dropped.
struct Current {
    group: Arc<Group>,
    identity: Arc<Identity>,
    /// Of its instance.
    started_at: Instant,
}

impl Drop for Current {
    fn drop(&mut self) {
        self.group.close();
    }
}

impl Slots {
    fn get(&self, number: u32, purpose: Purpose) -> Arc<Slot> {
        let mut slots = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(slot) = slots.get(&number).filter(|slot| slot.purpose == purpose) {
            return slot.clone();
        }
        let slot = Arc::new(Slot { purpose, holding: Default::default() });
        slots.insert(number, slot.clone());
        slot
    }
}

impl Processes {
    /// An attempt on the instance of its slot.
    pub(super) async fn shared_place(
        &self,
        SharedSlot { number, concurrency }: SharedSlot,
        attempt: u32,
        mut job: Job,
        package: Option<Package<'_>>,
    ) -> Result<Box<dyn Place>, NoPlace> {
        let (is_local, arrived_at) = (self.sandboxes.local.is_some(), Instant::now());
        let mut invocation = invocation(attempt, &mut job);
        invocation.concurrency = concurrency;
        invocation.context.extend(take_inputs(&mut job));
        let purpose = Purpose {
            concurrency,
            version: job.warm.as_ref().map(|warm| warm.version).filter(|_| !is_local),
            env: job.program.env.clone(),
            secrets: job.secrets.clone(),
            config: job.program.config.clone(),
        };
        let slot = self.slots.get(number, purpose);
        let mut holding = slot.holding.lock().await;
        if let Some((_, why)) = holding.failure.as_ref().filter(|(at, _)| *at > arrived_at) {
            return Err(NoPlace::Task(why.clone()));
        }
        let binds = self.binds(&job).await?;
        let current = holding.current.as_ref().filter(|it| it.identity.binds == binds);
        let current = current.filter(|it| is_local || it.identity.serves(&Identity::of(&job)));
        let current = current.filter(|it| !self.instances.is_stale(it.started_at));
        let joined = current.and_then(|it| Member::join(&it.group, &invocation.assigned));
        let mut member = match joined {
            Some(member) => member,
            None => {
                holding.current = None;
                self.instances.wait_for_drains().await;
                let acquired = Box::pin(self.acquire(&job, package)).await;
                if let Err(NoPlace::Task(why)) = &acquired {
                    holding.failure = Some((Instant::now(), why.clone()));
                }
                let (instance, claim) = acquired?;
                let (identity, started_at) = (claim.identity.clone(), instance.started_at);
                let member = self.start_group(instance, claim, &invocation.assigned);
                holding.current =
                    Some(Current { group: member.group.clone(), identity, started_at });
                member
            }
        };
        member.is_unpinned = !job.program.image.contains('@');
        if is_local {
            export(&mut invocation, job, &member.group.mounted);
        }
        member.invocation = Some(invocation);
        Ok(Box::new(member))
    }

    /// An attempt that has a process of a command to itself. It is a group of one, so that it can
    /// be interrupted without ending a process that belongs to the application.
    pub(super) async fn lone_place(
        &self,
        attempt: u32,
        mut job: Job,
    ) -> Result<Box<dyn Place>, NoPlace> {
        let mut invocation = invocation(attempt, &mut job);
        invocation.context.extend(take_inputs(&mut job));
        let (instance, claim) = Box::pin(self.acquire(&job, None)).await?;
        let mut member = self.start_group(instance, claim, &invocation.assigned);
        export(&mut invocation, job, &member.group.mounted);
        member.invocation = Some(invocation);
        Ok(Box::new(member))
    }

    fn start_group(&self, instance: Box<Instance>, claim: Claim, first: &Assigned) -> Member {
        let group = Group::new(&instance, self.instances.settings.tasks_max);
        let member = Member::first(&group, first, &instance.worker);
        group.run(instance, Some(claim));
        member
    }
}

/// What `$HEADERS_FILE` and `$ATTRIBUTES_FILE` would hold, for the attempt's context.
fn take_inputs(job: &mut Job) -> impl Iterator<Item = (String, String)> + use<> {
    let (headers, attributes) =
        (std::mem::take(&mut job.headers), std::mem::take(&mut job.attributes));
    let inputs = [
        (!headers.is_empty()).then(|| ("BESSEMER_HEADERS", headers_json(&headers))),
        (!attributes.is_empty()).then(|| ("BESSEMER_ATTRIBUTES", attributes_json(&attributes))),
    ];
    inputs
        .into_iter()
        .flatten()
        .map(|(name, json)| (name.into(), String::from_utf8_lossy(&json).into()))
}
