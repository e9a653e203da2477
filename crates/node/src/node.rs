//! The start and stop order of a node.
//!
//! Start: log (by the caller, with its driver) → replicas → service and its duty.
//! Stop: long polls → doors (by the caller) → pushes → replicas → duty → log driver (by the caller).
//! Invariant: nothing is proposed before the replicas run, and nothing waits after they stopped.

use std::pin::pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use bessemer_duties::egress_moves::move_addresses;
use bessemer_duties::{advance_moves, once_served, place, plan, trim_histories};
use bessemer_log::Log;
use bessemer_replica::{Replica, ReplicaOptions, StartError, World};
use bessemer_seam::BoxFuture;
use bessemer_seam::consensus::{Consensus, Member};
use bessemer_service::{Options as ServiceOptions, Service};
use futures_channel::oneshot;
use futures_util::future::{join_all, select, select_all};

/// How long a stopping node waits for its push attempts in flight.
const PUSH_DRAIN: Duration = Duration::from_secs(2);
/// How long it waits for its last report of tokens and consumers.
const ACTIVITY_DRAIN: Duration = Duration::from_millis(500);
/// How long it waits for new leaders before it goes on with its drain.
const STEP_DOWN: Duration = Duration::from_secs(1);

/// What a node is made with.
#[derive(Clone, Debug)]
pub struct NodeOptions {
    pub replica: ReplicaOptions,
    pub service: ServiceOptions,
    /// The nodes the cluster begins with, the same on each; `None` for a node that joins later.
    /// Not looked at once the node has a log.
    pub members: Option<Vec<Member>>,
}

/// A running node.
pub struct Node<W: World> {
    /// One of each group, in their order.
    replicas: Vec<Arc<Replica<W>>>,
    service: Arc<Service>,
    /// Completes when the service's duty has ended; taken by `stop`.
    duty_ended: Mutex<Option<oneshot::Receiver<()>>>,
}

impl<W: World> Node<W> {
    /// Starts a node on an open log, which someone drives, and the state of each group: see
    /// `Replica::start`. Returns once the local log was replayed; the cluster may still be without a
    /// leader.
    pub async fn start(
        world: W,
        options: NodeOptions,
        log: Log<W::Disk>,
        states: Vec<W::State>,
    ) -> Result<Node<W>, StartError> {
        let (runtime, low_water_bytes) = (world.runtime(), log.low_water_bytes());
        let replicas = Replica::start(world, options.replica, log, states, options.members).await?;
        let replicas: Vec<Arc<Replica<W>>> = replicas.into_iter().map(Arc::new).collect();
        let groups: Vec<_> = replicas.iter().map(|it| it.clone() as Arc<dyn Consensus>).collect();
        let spawn_duty = |group: &Arc<dyn Consensus>, duty: BoxFuture<'static, ()>| {
            runtime.spawn(Box::pin(once_served(group.clone(), runtime.clone(), duty)));
        };
        // Each duty ends with the effects of its replica.
        spawn_duty(&groups[0], Box::pin(move_addresses(groups.clone(), runtime.clone())));
        for group in &groups {
            spawn_duty(group, Box::pin(place(group.clone(), runtime.clone())));
            spawn_duty(group, Box::pin(plan(group.clone(), runtime.clone())));
            spawn_duty(group, Box::pin(advance_moves(group.clone(), runtime.clone())));
            let trim = trim_histories(group.clone(), runtime.clone(), low_water_bytes);
            spawn_duty(group, Box::pin(trim));
        }
        let (service, duty) = Service::new(groups, runtime.clone(), options.service);
        let (ended, duty_ended) = oneshot::channel::<()>();
        let reporter = service.clone();
        runtime.spawn(Box::pin(async move {
            select(duty, pin!(reporter.report_activity())).await;
            drop(ended);
        }));
        Ok(Node { replicas, service, duty_ended: Mutex::new(Some(duty_ended)) })
    }

    /// The use cases, for the doors.
    pub fn service(&self) -> &Arc<Service> {
        &self.service
    }

    /// This node's part in each group, in their order.
    pub fn replicas(&self) -> &[Arc<Replica<W>>] {
        &self.replicas
    }

    /// Completes with the cause when the node cannot go on, which may be never. The owner then
    /// ends the process: a node never limps on.
    pub async fn failed(&self) -> String {
        select_all(self.replicas.iter().map(|replica| Box::pin(replica.fatal()))).await.0
    }

    /// Hands over the leadership of its groups and goes on serving, so that a supervisor that kills
    /// the node during a long drain causes no election.
    pub async fn step_down(&self) {
        join_all(self.replicas.iter().map(|replica| replica.step_down(STEP_DOWN))).await;
    }

    /// First step of a stop: long polls end, so that the doors can close.
    pub fn drain(&self) {
        self.service.drain();
    }

    /// Lets push attempts in flight end and be reported, for `PUSH_DRAIN` at most. `stop` does it
    /// too; calling this earlier overlaps the wait with others.
    pub async fn finish_pushes(&self) {
        self.service.finish_pushing(PUSH_DRAIN).await;
    }

    /// Hands leadership over, makes state and log durable, ends every task of the node. The
    /// doors are closed by now. A second call does nothing more.
    pub async fn stop(&self) {
        self.finish_pushes().await;
        self.service.flush_activity(ACTIVITY_DRAIN).await;
        // The first group's replica answers peers for all of them.
        join_all(self.replicas[1..].iter().map(|replica| replica.shutdown())).await;
        self.replicas[0].shutdown().await;
        let duty_ended = self.duty_ended.lock().unwrap_or_else(PoisonError::into_inner).take();
        if let Some(ended) = duty_ended {
            // Always canceled: the sender is dropped when the duty ends, with the effects.
            let _canceled = ended.await;
        }
    }
}
