//! The outside world of a replica, as one bundle: production makes one, simulation another.

use std::task::Poll;

use bessemer_engine::Told;
use bessemer_model::{GroupId, LogIndex};
use bessemer_seam::kv::Kv;
use bessemer_seam::log_disk::LogDisk;
use bessemer_seam::net::Net;
use bessemer_seam::runtime::SharedRuntime;
use bessemer_seam::state_store::StateStore;
use openraft::AsyncRuntime;

/// What a replica stands on. Cheap to clone.
pub trait World: Clone + Send + Sync + 'static {
    /// openraft's runtime: its tasks, timers, channels, blocking work.
    type Rt: AsyncRuntime;
    type Net: Net;
    type Disk: LogDisk;
    type State: StateStore;

    /// Time, tasks and chance for everything that is not openraft.
    fn runtime(&self) -> SharedRuntime;

    fn net(&self) -> Self::Net;

    /// Lets every task go first that is ready now, and where the world can tell, those for which the network has something.
    /// Waits for nothing else. Whoever gathers what others bring would else be woken by the first of them, and leave with that
    /// alone (decision 0028).
    fn after_others() -> impl Future<Output = ()> + Send {
        let mut waited = false;
        std::future::poll_fn(move |cx| {
            if std::mem::replace(&mut waited, true) {
                return Poll::Ready(());
            }
            cx.waker().wake_by_ref();
            Poll::Pending
        })
    }

    /// Sees each batch of `group` as it is applied here, with what it brought about, before either
    /// is written or told. For the record of a simulation: what it does must change nothing.
    fn applied(&self, _group: GroupId, _index: LogIndex, _batch: &[u8], _told: &Told) {}
}

/// The map of a world's state store.
pub type KvOf<W> = <<W as World>::State as StateStore>::Kv;
/// A frozen view of it.
pub type ViewOf<W> = <KvOf<W> as Kv>::View;
/// A state before it is a checkpoint, its checkpoints, and snapshots on their way in.
pub type FrozenOf<W> = <<W as World>::State as StateStore>::Frozen;
pub type CheckpointOf<W> = <<W as World>::State as StateStore>::Checkpoint;
pub type StagingOf<W> = <<W as World>::State as StateStore>::Staging;
/// The two halves of a stream.
pub type SenderOf<W> = <<W as World>::Net as Net>::Sender;
pub type ReceiverOf<W> = <<W as World>::Net as Net>::Receiver;
