//! The work that one request may cause beyond its own size, by following stored settings.
//!
//! Invariants: charges depend only on replicated state, never on caches or on the node, and are
//! part of the rules of cluster version 3. The budget is checked between steps whose own work is
//! bounded, so a request exceeds it by at most one step.

use std::cell::Cell;

use bessemer_model::limits::{WORK_BYTES_MAX, WORK_ROWS_MAX};
use bessemer_model::push::Subscriber;
use bessemer_model::work::CodeSettings;
use bessemer_model::{ClusterVersion, QueueSettings};

use crate::state::State;

/// What allocating a name and a value costs, as bytes.
const PAIR_BYTES: usize = 64;

/// What has been spent. A `check` function charges it too, hence the cells.
#[derive(Default)]
pub struct Budget {
    rows: Cell<usize>,
    bytes: Cell<usize>,
}

impl Budget {
    pub fn charge(&self, rows: usize, bytes: usize) {
        self.rows.set(self.rows.get() + rows);
        self.bytes.set(self.bytes.get() + bytes);
    }

    /// Charges for reading a queue's row. Each subscriber counts as a row.
    pub fn charge_queue(&self, settings: &QueueSettings) {
        self.charge(1, 0);
        for (_, subscriber) in settings.push.iter().flat_map(|push| &push.subscribers) {
            let Subscriber { name, url, headers, .. } = subscriber;
            self.charge(1, name.len() + url.len() + bytes_of(headers));
        }
    }

    /// Charges for reading a code package's name, row and newest revision.
    pub fn charge_code(&self, settings: &CodeSettings) {
        let texts = settings.program.command.len()
            + settings.program.image.len()
            + settings.program.config.len();
        self.charge(3, texts + bytes_of(&settings.program.env));
    }

    pub fn is_spent(&self) -> bool {
        self.rows.get() > WORK_ROWS_MAX || self.bytes.get() > WORK_BYTES_MAX
    }
}

fn bytes_of(pairs: &[(Box<str>, Box<str>)]) -> usize {
    pairs.iter().map(|(name, value)| PAIR_BYTES + name.len() + value.len()).sum()
}

impl State {
    /// Whether the request being applied must not take another step.
    pub fn is_over_budget(&self) -> bool {
        self.is_at_least(ClusterVersion::V3) && self.budget.is_spent()
    }
}
