//! The bundle of seams a production node stands on.

use std::sync::Arc;

use bessemer_replica::World;
use bessemer_seam::runtime::SharedRuntime;
use bessemer_storage::RocksStore;
use bessemer_storage::disk::FileDisk;
use bessemer_transport::tcp_net::TcpNet;

use super::raft_runtime::RaftRuntime;
use super::tokio_runtime::TokioRuntime;

/// tokio, TCP, real files, RocksDB.
#[derive(Clone)]
pub struct RealWorld {
    runtime: Arc<TokioRuntime>,
    net: TcpNet,
}

impl RealWorld {
    pub fn new(runtime: Arc<TokioRuntime>, net: TcpNet) -> RealWorld {
        RealWorld { runtime, net }
    }
}

impl World for RealWorld {
    type Rt = RaftRuntime;
    type Net = TcpNet;
    type Disk = FileDisk;
    type State = RocksStore;

    fn runtime(&self) -> SharedRuntime {
        self.runtime.clone()
    }

    fn net(&self) -> TcpNet {
        self.net.clone()
    }

    /// tokio looks at the sockets first, which it does not for a task that wakes itself.
    fn after_others() -> impl Future<Output = ()> + Send {
        tokio::task::yield_now()
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncReadExt;
    use tokio::net::UnixStream;

    use super::*;

    #[tokio::test]
    async fn what_has_arrived_at_a_socket_goes_first() {
        let (client, mut door) = UnixStream::pair().unwrap();
        let reading = tokio::spawn(async move { door.read_u8().await });
        let gathering = tokio::spawn(async move {
            client.writable().await.unwrap();
            client.try_write(b"x").unwrap();
            assert!(!reading.is_finished());
            RealWorld::after_others().await;
            assert!(reading.is_finished());
        });
        gathering.await.unwrap();
    }
}
