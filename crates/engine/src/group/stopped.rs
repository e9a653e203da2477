//! Sets the cluster-wide pause in a state that no engine has open, such as a restored one.
//!
//! Not here: the command that does so in a running cluster (`cluster.rs`).

use bessemer_model::ClusterVersion;
use bessemer_seam::kv::{Kv, Table, WriteBatch};

use crate::fault::Fault;
use crate::state::core::{self, Core};
use crate::tables::read;

/// Pauses task starts and push deliveries in one group's state; `false` keeps the present setting.
///
/// The pause needs cluster version 2, so pausing raises an older state to it. The result depends
/// only on the state and the arguments: call it alike for every replica, before `Engine::open`.
/// The caller flushes `kv`. Fails if `kv` holds no initialized group.
pub fn pause_stopped<K: Kv>(kv: &K, tasks: bool, pushes: bool) -> Result<(), Fault> {
    if !tasks && !pushes {
        return Ok(());
    }
    let stored = read(kv, Table::Meta, core::KEY.as_bytes(), Core::decode)?;
    let Some(mut row) = stored.filter(|row| row.cluster.version >= ClusterVersion::V1) else {
        return Err(Fault::corrupt("the state is of no initialized group", core::KEY.as_bytes()));
    };
    row.cluster.version = row.cluster.version.max(ClusterVersion::V2);
    row.pause(tasks.then_some(true), pushes.then_some(true));
    let mut batch = WriteBatch::default();
    batch.put(Table::Meta, core::KEY, row.encode());
    Ok(kv.write(batch)?)
}
