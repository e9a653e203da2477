//! What a worker writes, on its way into its log.
//!
//! Invariant: the worker has a pipe. One that opens `/dev/stderr` again, as `tee` does, would cut off a file.
//!   Secrets are masked before they reach the file, so no reader of the log can see them.

use std::fs::File;
use std::io::{PipeReader, Read, Write};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;
use std::time::Duration;

use crate::disk;
use crate::mask::Masker;

/// For what is still in the pipe when all who could write are gone. Somebody else may have been given it.
const LAST_WORDS: Duration = Duration::from_secs(1);

/// Copies from a thread of its own; ends when nobody can write any more.
pub(crate) struct Copying {
    copied: Receiver<()>,
    /// `None` once the log is complete.
    log: Arc<Mutex<Option<(File, Masker)>>>,
}

impl Copying {
    /// Calls `on_close` when every writer has closed the pipe.
    pub fn start(
        from: PipeReader,
        log: File,
        masker: Masker,
        on_close: impl FnOnce() + Send + 'static,
    ) -> Copying {
        let (copying, copied) = channel();
        let log = Arc::new(Mutex::new(Some((log, masker))));
        let shared = log.clone();
        thread::spawn(move || {
            copy(from, &shared, copying);
            on_close();
        });
        Copying { copied, log }
    }

    /// Returns when the log has all that was written, followed by `note`.
    pub fn finish(self, note: &str) {
        let _ = self.copied.recv_timeout(LAST_WORDS);
        let log = self.log.lock().unwrap_or_else(PoisonError::into_inner).take();
        if let Some((mut log, mut masker)) = log {
            let _ = log.write_all(&[masker.push(note.as_bytes()), masker.finish()].concat());
        }
    }
}

/// `_copying` is dropped at the end.
fn copy(mut from: PipeReader, log: &Mutex<Option<(File, Masker)>>, _copying: Sender<()>) {
    let (mut part, mut news) = (vec![0; 1 << 16], 0);
    while let Ok(length @ 1..) = from.read(&mut part) {
        let mut log = log.lock().unwrap_or_else(PoisonError::into_inner);
        let Some((log, masker)) = &mut *log else { return };
        // On a full disk the log ends; the worker goes on.
        let _ = log.write_all(&masker.push(&part[..length]));
        news += length as u64;
        if news >= disk::LOG_BYTES_KEPT {
            disk::shorten(log);
            news = 0;
        }
    }
}
