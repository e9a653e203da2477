//! What belongs to the group as a whole: one row, held in memory and written at each commit.
//!
//! Not here: anything of a project.
//! Invariants: every counter only grows and is never reused; `log_time` falls only by a rewind; the chain is
//! that of the batches up to `applied`.

use bessemer_model::limits::RUNNER_LEASE;
use bessemer_model::{ClusterState, ClusterVersion, LogIndex, LoweredLease, Millis, StoreId};

use crate::codec::bytes::{Reader, Writer};
use crate::fault::DecodeError;
use crate::tables::closed::Closed;

/// Key of the row in table `Meta`.
pub(crate) const KEY: &str = "engine/core";
const VERSION: u8 = 1;
/// Tags of the fields that format 2 added.
const LEASE: u8 = 1;
const LOWERED_LEASE: u8 = 2;
const REWOUND: u8 = 3;
const NO_IMAGE_FALLBACK: u8 = 4;
const TASK_PAUSE: u8 = 5;
const PUSHES_PAUSED: u8 = 6;
/// Added by format 3.
const V3_AT: u8 = 7;
/// Added by format 6.
const ADOPTS_HISTORY: u8 = 20;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Core {
    /// Its version is 0 until `InitGroup` was applied.
    pub cluster: ClusterState,
    /// Keys the MAC of reservation ids.
    pub secret: [u8; 32],
    pub applied: LogIndex,
    pub chain: [u8; 32],
    pub log_time: Millis,
    /// The next message's sequence number, and the next position.
    pub next_sequence: u64,
    pub next_store: u64,
    pub next_generation: u64,
    pub next_project: u64,
    /// Ended stores and projects that still have rows.
    pub garbage_stores: u64,
    pub garbage_projects: u64,
    /// No ended store is below this one.
    pub garbage_from: StoreId,
    /// Outcomes kept under the number of the group itself (`tables/retry.rs`).
    pub retry_keys: u64,
    /// How long task starts were paused. Invariant: `is_now() == cluster.tasks_paused`.
    pub task_pause: Closed,
    /// Log time of the upgrade to cluster version 3; 0 without one. Invariant: `<= log_time`.
    pub v3_at: Millis,
    /// The upgrade to cluster version 6 has not visited every task yet.
    pub adopts_history: bool,
}

impl Default for Core {
    fn default() -> Core {
        Core {
            cluster: ClusterState::default(),
            secret: [0; 32],
            applied: LogIndex(0),
            chain: [0; 32],
            log_time: Millis::ZERO,
            next_sequence: 1,
            next_store: 1,
            next_generation: 1,
            next_project: 1,
            garbage_stores: 0,
            garbage_projects: 0,
            garbage_from: StoreId(0),
            retry_keys: 0,
            task_pause: Closed::default(),
            v3_at: Millis::ZERO,
            adopts_history: false,
        }
    }
}

impl Core {
    /// As `ClusterCommand::Pause`, at the present log time.
    pub fn pause(&mut self, tasks: Option<bool>, pushes: Option<bool>) {
        let cluster = &mut self.cluster;
        cluster.tasks_paused = tasks.unwrap_or(cluster.tasks_paused);
        cluster.pushes_paused = pushes.unwrap_or(cluster.pushes_paused);
        self.task_pause = self.task_pause.turn(cluster.tasks_paused, self.log_time);
    }

    pub fn encode(&self) -> Vec<u8> {
        let mut writer = Writer::with_capacity(160);
        writer.u8(VERSION);
        writer.var(u64::from(self.cluster.version.0));
        writer.raw(&self.secret);
        writer.fixed(self.applied.0);
        writer.raw(&self.chain);
        writer.fixed(self.log_time.0);
        for number in [
            self.next_sequence,
            self.next_store,
            self.next_generation,
            self.next_project,
            self.garbage_stores,
            self.garbage_projects,
            self.garbage_from.0,
            self.retry_keys,
        ] {
            writer.fixed(number);
        }
        writer.number_field(LEASE, self.cluster.lease.0, RUNNER_LEASE.0);
        writer.field(LOWERED_LEASE, self.cluster.lowered_lease, |writer, lowered| {
            writer.var(lowered.lease.0);
            writer.var(lowered.until.0);
        });
        writer.number_field(REWOUND, self.cluster.rewound.0, 0);
        writer.flag_field(NO_IMAGE_FALLBACK, !self.cluster.image_fallback);
        let task_pause = Some(self.task_pause).filter(|pause| *pause != Closed::default());
        writer.field(TASK_PAUSE, task_pause, |writer, pause| pause.put(writer));
        writer.flag_field(PUSHES_PAUSED, self.cluster.pushes_paused);
        writer.number_field(V3_AT, self.v3_at.0, 0);
        writer.flag_field(ADOPTS_HISTORY, self.adopts_history);
        writer.finish()
    }

    /// The cluster version alone, which can be read even if the rest is of a newer format.
    pub fn decode_version(bytes: &[u8]) -> Result<ClusterVersion, DecodeError> {
        let mut reader = Reader::new("core row", bytes);
        reader.version(VERSION)?;
        reader.var32().map(ClusterVersion)
    }

    pub fn decode(bytes: &[u8]) -> Result<Core, DecodeError> {
        let mut reader = Reader::new("core row", bytes);
        reader.version(VERSION)?;
        let version = ClusterVersion(reader.var32()?);
        let mut core = Core {
            secret: reader.array()?,
            applied: LogIndex(reader.fixed()?),
            chain: reader.array()?,
            log_time: Millis(reader.fixed()?),
            next_sequence: reader.fixed()?,
            next_store: reader.fixed()?,
            next_generation: reader.fixed()?,
            next_project: reader.fixed()?,
            garbage_stores: reader.fixed()?,
            garbage_projects: reader.fixed()?,
            garbage_from: StoreId(reader.fixed()?),
            retry_keys: reader.fixed()?,
            cluster: ClusterState {
                version,
                lease: Millis(reader.number_field(LEASE, RUNNER_LEASE.0)?),
                lowered_lease: reader.field(LOWERED_LEASE, |reader| {
                    Ok(LoweredLease { lease: Millis(reader.var()?), until: Millis(reader.var()?) })
                })?,
                rewound: Millis(reader.number_field(REWOUND, 0)?),
                image_fallback: !reader.flag_field(NO_IMAGE_FALLBACK)?,
                tasks_paused: false,
                pushes_paused: false,
            },
            task_pause: match reader.field(TASK_PAUSE, Closed::take)? {
                // Each value has one form.
                Some(pause) if pause == Closed::default() => return Err(reader.malformed()),
                pause => pause.unwrap_or_default(),
            },
            v3_at: Millis::ZERO,
            adopts_history: false,
        };
        core.cluster.tasks_paused = core.task_pause.is_now();
        core.cluster.pushes_paused = reader.flag_field(PUSHES_PAUSED)?;
        core.v3_at = Millis(reader.number_field(V3_AT, 0)?);
        core.adopts_history = reader.flag_field(ADOPTS_HISTORY)?;
        reader.end()?;
        Ok(core)
    }
}
