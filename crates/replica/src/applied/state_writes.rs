//! Writes of the applied state to the store, on a blocking thread, and waiting for them.
//!
//! Not here: what is written and when it is due (`book.rs`), reads meanwhile (`staged.rs`).
//! Invariant: no runtime thread writes to the store or waits for a lock held across such a write.
//! A stalled store therefore delays only applying, views and flushes.

use std::io;
use std::pin::pin;
use std::sync::{Arc, MutexGuard};
use std::time::Duration;

use bessemer_model::LogIndex;
use bessemer_seam::cpu::Step;
use bessemer_seam::kv::Kv;
use openraft::AsyncRuntime;

use crate::applied::book::Book;
use crate::applied::staged::{StagedKv, StagedView};
use crate::event::{lock, within};
use crate::fatal::whole;
use crate::shared::Shared;
use crate::world::{KvOf, ViewOf, World};

impl<W: World> Shared<W> {
    /// The state with all that was applied before the call. Waits for at most one earlier write and
    /// the start of one snapshot.
    pub async fn view(self: &Arc<Self>) -> io::Result<StagedView<ViewOf<W>>> {
        self.stage_applied().await?;
        Ok(lock(&self.book).engine().kv().view())
    }

    /// Waits until the store has all that was applied before the call, and tells how far that is.
    pub async fn write(self: &Arc<Self>) -> io::Result<LogIndex> {
        let wanted = self.stage_applied().await?;
        Ok(self.book_when(|book| book.written() >= wanted).await?.written())
    }

    /// Starts the write of all that was applied before the call, and tells how far that is.
    pub async fn stage_applied(self: &Arc<Self>) -> io::Result<LogIndex> {
        let wanted = lock(&self.book).applied();
        let mut book = self.book_when(|book| book.staged() >= wanted || book.may_stage()).await?;
        if book.staged() < wanted {
            self.start_write(&mut book, &[])?;
        }
        Ok(wanted)
    }

    /// The book, as soon as `ready` holds: checked after each write and freeze. Fails once a write
    /// has failed.
    pub async fn book_when(
        &self,
        ready: impl Fn(&Book<W>) -> bool,
    ) -> io::Result<MutexGuard<'_, Book<W>>> {
        loop {
            let changed = self.writable.listen();
            {
                let book = lock(&self.book);
                if let Some(failure) = &book.failure {
                    return Err(io::Error::other(failure.clone()));
                }
                if ready(&book) {
                    return Ok(book);
                }
            }
            changed.await;
        }
    }

    /// Stages what `book` has applied, with `more` rows, and writes it in the background. Requires
    /// `Book::may_stage`. An error has stopped the replica.
    pub fn start_write(
        self: &Arc<Self>,
        book: &mut Book<W>,
        more: &[(&str, Vec<u8>)],
    ) -> io::Result<()> {
        let _step = Step::Apply.begin();
        if let Err(fault) = book.stage(&self.peers, more) {
            return Err(self.fail(book, &whole(&fault)));
        }
        if book.is_writing() {
            // Not one of `tasks`: shutdown writes the state after those have stopped, and waits.
            drop(W::Rt::spawn(self.clone().write_out(book.engine().kv().clone())));
        }
        Ok(())
    }

    async fn write_out(self: Arc<Self>, kv: StagedKv<KvOf<W>>) {
        let mut write = pin!(W::Rt::spawn_blocking(move || {
            let _step = Step::Apply.begin();
            kv.write_out()
        }));
        let started_at = self.runtime.elapsed();
        let stall_max = Duration::from_millis(self.options.state_stall_ms_max);
        let (mut timeout, mut warn_after) = (stall_max, Duration::ZERO);
        let written = loop {
            if let Some(written) = within(&*self.runtime, timeout, &mut write).await {
                break written.and_then(|written| written);
            }
            let stalled_for = self.runtime.elapsed().saturating_sub(started_at);
            if stalled_for >= warn_after {
                tracing::warn!(?stalled_for, "a write to the state is stalled; check the disk");
                warn_after = stalled_for + stall_max;
            }
            // An election or the balancing of groups may make this node leader again.
            timeout = stall_max.min(Duration::from_secs(1));
            if self.role.leading() {
                // A leader that cannot apply accepts no more entries, from any node.
                crate::cluster::membership::give_away(&self).await;
            }
        };
        if let Err(error) = written {
            self.fail(&mut lock(&self.book), &whole(&error));
        }
        self.writable.notify();
    }

    fn fail(&self, book: &mut Book<W>, cause: &str) -> io::Error {
        let text = format!("writing the state: {cause}");
        self.fatal.report(&text);
        book.failure = Some(text.clone());
        io::Error::other(text)
    }
}
