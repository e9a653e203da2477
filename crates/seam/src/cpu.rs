//! What the process spends processor time for: estimates, from a sample of the stretches of work that say what they are.
//!
//! Not here: the clock; until one is given nothing is counted, as in the simulation.
//! Invariants: nothing is decided by these counts; a stretch inside another counts for the inner one alone.

use std::cell::Cell;
use std::marker::PhantomData;
use std::pin::Pin;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// Few stretches are timed: a thread's clock is read by a call of the kernel. They come in a row, since the first call
/// finds its way cold, and is where the kernel notices that another thread's turn has come.
const TIMED_IN_A_ROW: u64 = 32;
/// Of so many. A prime, since steps come in a rhythm.
const TIMED_OF: u64 = 2039;

/// A step on a message's way through a node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Step {
    /// All that a client's connection does and no other step names: reading, parsing, the use case.
    Parse,
    /// Encoding requests, and gathering them into parts and entries.
    Propose,
    /// Writing and syncing the log.
    Append,
    /// The sockets between nodes.
    Network,
    /// The engine, and writing the state.
    Apply,
    /// Making JSON, and writing to a client's socket.
    Respond,
}

impl Step {
    /// Each with its name in metrics.
    pub const ALL: [(Step, &str); 6] = [
        (Step::Parse, "parse"),
        (Step::Propose, "propose"),
        (Step::Append, "append"),
        (Step::Network, "network"),
        (Step::Apply, "apply"),
        (Step::Respond, "respond"),
    ];

    /// Counts for this step what the thread does until the result is dropped.
    #[must_use]
    pub fn begin(self) -> Stretch {
        let outer = DOING.get();
        DOING.set(match outer {
            Doing::Nothing if is_drawn() => Doing::Timed(self, thread_time()),
            Doing::Nothing | Doing::Untimed => Doing::Untimed,
            Doing::Timed(step, since) => Doing::Timed(self, step.count(since)),
        });
        Stretch { outer, _of_this_thread: PhantomData }
    }

    /// `future`, with each of its polls counted for this step.
    pub fn during<F: Future + Unpin>(self, mut future: F) -> impl Future<Output = F::Output> {
        std::future::poll_fn(move |context| {
            let _stretch = self.begin();
            Pin::new(&mut future).poll(context)
        })
    }

    /// Of all threads since `count_by`; never goes back.
    pub fn spent(self) -> Duration {
        Duration::from_nanos(SPENT_NS[self as usize].load(Ordering::Relaxed))
    }

    /// Counts the thread's time from `since` until now, and tells that.
    fn count(self, since: Duration) -> Duration {
        let now = thread_time();
        let reading = CLOCK.get().map_or(Duration::ZERO, |clock| clock.reading_takes);
        let nanos = now.saturating_sub(since + reading).as_nanos() as u64;
        SPENT_NS[self as usize].fetch_add(nanos * TIMED_OF / TIMED_IN_A_ROW, Ordering::Relaxed);
        now
    }
}

/// Work of one step without an await.
pub struct Stretch {
    outer: Doing,
    _of_this_thread: PhantomData<*const ()>,
}

impl Drop for Stretch {
    fn drop(&mut self) {
        if let Doing::Timed(step, since) = DOING.get() {
            let now = step.count(since);
            if let Doing::Timed(_, outer_since) = &mut self.outer {
                *outer_since = now;
            }
        }
        DOING.set(self.outer);
    }
}

#[derive(Clone, Copy)]
enum Doing {
    Nothing,
    Untimed,
    /// Since when, by the thread's clock.
    Timed(Step, Duration),
}

struct Clock {
    read: fn() -> Duration,
    reading_takes: Duration,
}

static CLOCK: OnceLock<Clock> = OnceLock::new();
static SPENT_NS: [AtomicU64; Step::ALL.len()] = [const { AtomicU64::new(0) }; Step::ALL.len()];

thread_local! {
    static DOING: Cell<Doing> = const { Cell::new(Doing::Nothing) };
    static STRETCHES: Cell<u64> = const { Cell::new(0) };
}

/// Begins to count. `clock` tells the processor time of the thread that calls it; the first one given stays.
pub fn count_by(clock: fn() -> Duration) {
    CLOCK.get_or_init(|| {
        let times: [Duration; 102] = std::array::from_fn(|_| clock());
        let mut between: Vec<Duration> = times.windows(2).map(|two| two[1] - two[0]).collect();
        between.sort_unstable();
        Clock { read: clock, reading_takes: between[between.len() / 2] }
    });
}

fn thread_time() -> Duration {
    CLOCK.get().map_or(Duration::ZERO, |clock| (clock.read)())
}

/// The last of each round: what a thread does first is not what it usually does.
fn is_drawn() -> bool {
    STRETCHES.set((STRETCHES.get() + 1) % TIMED_OF);
    STRETCHES.get() >= TIMED_OF - TIMED_IN_A_ROW
}

#[cfg(test)]
mod tests {
    use std::task::{Context, Poll, Waker};

    use super::*;

    thread_local!(static NOW: Cell<Duration> = const { Cell::new(Duration::ZERO) });

    fn work(micros: u64) {
        NOW.set(NOW.get() + Duration::from_micros(micros));
    }

    #[test]
    fn each_step_is_told_its_own_time_without_that_of_inner_ones_of_waiting_or_of_the_clock() {
        count_by(|| {
            work(1);
            NOW.get()
        });
        let mut connection = std::pin::pin!(Step::Parse.during(std::future::poll_fn(|_| {
            work(1);
            let inner = Step::Respond.begin();
            work(2);
            drop(inner);
            work(3);
            Poll::<()>::Pending
        })));
        for _ in 0..1_000_000 {
            assert!(connection.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
            work(100);
            let _apply = Step::Apply.begin();
            work(8);
        }
        let seconds = Step::ALL.map(|(step, _)| step.spent().as_secs_f64().round() as u64);
        assert_eq!(seconds, [4, 0, 0, 0, 8, 2]);
    }
}
