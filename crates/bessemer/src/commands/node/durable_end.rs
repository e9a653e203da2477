//! Keeps the file `durable-end` about a second behind the synced log.
//!
//! Invariant: no write to the log waits for it.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use bessemer_log::{DurableEnd, Log, Position};
use bessemer_model::DataId;
use bessemer_storage::disk::FileDisk;
use bessemer_storage::log_end::{self, LogEnd};

const INTERVAL: Duration = Duration::from_secs(1);

/// The default if none is recorded. `data` is the identity of `dir`.
pub fn read(dir: &Path, data: DataId) -> io::Result<DurableEnd> {
    let LogEnd { segment, offset, segment_bytes, later_segment_bytes } =
        log_end::read(dir, data)?.unwrap_or_default();
    Ok(DurableEnd { position: Position { segment, offset }, segment_bytes, later_segment_bytes })
}

fn write(dir: &Path, data: DataId, end: DurableEnd) -> io::Result<()> {
    let DurableEnd { position: Position { segment, offset }, segment_bytes, later_segment_bytes } =
        end;
    log_end::write(dir, data, LogEnd { segment, offset, segment_bytes, later_segment_bytes })
}

/// The thread that rewrites the file.
pub struct EndRecorder {
    running: mpsc::Sender<()>,
    thread: JoinHandle<()>,
}

impl EndRecorder {
    /// Blocks until the current end is recorded.
    pub fn start(dir: PathBuf, data: DataId, log: Log<FileDisk>) -> io::Result<EndRecorder> {
        let mut recorded = log.durable_end();
        write(&dir, data, recorded)?;
        let (running, stopped) = mpsc::channel();
        let thread = thread::Builder::new().name("log-end".to_owned()).spawn(move || {
            let (mut is_running, mut is_failing) = (true, false);
            while is_running {
                is_running = stopped.recv_timeout(INTERVAL) == Err(RecvTimeoutError::Timeout);
                let end = log.durable_end();
                if end == recorded {
                    continue;
                }
                // An older end is still true, so a full disk need not stop the node.
                match write(&dir, data, end) {
                    Ok(()) => (recorded, is_failing) = (end, false),
                    Err(_) if is_failing => {}
                    Err(error) => {
                        tracing::warn!(%error, "cannot record the end of the log; check the disk");
                        is_failing = true;
                    }
                }
            }
        })?;
        Ok(EndRecorder { running, thread })
    }

    /// Records the end once more. Blocks.
    pub fn stop(self) {
        drop(self.running);
        self.thread.join().expect("a panic aborts the process");
    }
}
