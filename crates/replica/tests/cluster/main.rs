//! Whole replicas in one process, over streams, log disks and states in memory.

mod agreement;
mod entries;
mod failover;
mod health;
mod limits;
mod load;
mod membership;
mod messages;
mod net;
mod nodes;
mod snapshots;
mod stale_tail;
mod stalls;
mod state;
mod suite;
mod workload;
mod world;
