//! Metrics about the work, and the list of what needs attention.
//!
//! Not here: metric names and formats (crate `gateway`), the counters (crate `engine`).
//! Invariant: the cost of a scrape or a request does not grow with the number of queues or tasks.
//! Both take a view first and read it in a blocking call, for which the caller picks the thread.

mod attention;
mod attention_history;
mod attention_releases;
mod explain;
mod queue_routes;
mod ranking;
mod scrape;
mod selection;
mod storage;

pub use attention::{Attention, AttentionItem, AttentionKind, Examination};
pub use explain::{Blocker, QueueExplanation, WaitCause, WaitKind};
pub use queue_routes::{QueueRoute, QueueRoutes};
pub(crate) use ranking::Rankings;
pub use scrape::{CodeSample, PeerSample, ProjectSample, QueueSample, Scrape, WorkSamples};

/// Queues that one request for what needs attention reads. Larger projects rely on the ranking.
const QUEUES_EXAMINED_MAX: usize = 1_000;
/// Tasks of one function that are counted because their arguments do not fit it.
const UNFIT_TASKS_COUNTED_MAX: usize = 1_000;

/// One value for each kind of thing that has its own metric series.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct ByKind<T> {
    pub queues: T,
    pub codes: T,
    pub projects: T,
}

/// The most queues, code packages and projects with their own series; 0 for none.
pub type SeriesLimits = ByKind<usize>;

impl SeriesLimits {
    pub const DEFAULT: SeriesLimits = ByKind { queues: 1_000, codes: 200, projects: 200 };
}
