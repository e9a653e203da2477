//! Changes to a queue's sorted indexes, which keep their fronts and windows in step.
//!
//! Not here: which message belongs into which index (`queue/placement.rs`). Callers save the queue.

use bessemer_seam::kv::Table;

use crate::fault::Fault;
use crate::state::State;
use crate::state::window::WINDOW_READ;
use crate::tables::flow::{Entry, Sorted};
use crate::tables::queue::QueueRow;

impl State {
    /// Adds an entry that is not in the index.
    pub fn insert_sorted(&mut self, queue: &mut QueueRow, index: Sorted, entry: Entry) {
        self.insert_sorted_with(queue, index, entry, Vec::new());
    }

    /// `insert_sorted` for an index whose rows have a value.
    pub fn insert_sorted_with(
        &mut self,
        queue: &mut QueueRow,
        index: Sorted,
        entry: Entry,
        value: Vec<u8>,
    ) {
        let id = (queue.store, index);
        self.rows.insert(Table::Index, entry.key(queue.store, index), value);
        self.sorted.with(id, |window| window.put(entry));
        self.sorted.shrink(id);
        let front = queue.flow.front_mut(index);
        front.count += 1;
        front.first = Some(front.first.map_or(entry, |first| first.min(entry)));
        if index == Sorted::Priority {
            queue.flow.rewind_cursor(entry);
        }
    }

    /// Removes an entry that is in the index.
    pub fn remove_sorted(
        &mut self,
        queue: &mut QueueRow,
        index: Sorted,
        entry: Entry,
    ) -> Result<(), Fault> {
        self.rows.delete(Table::Index, entry.key(queue.store, index));
        self.sorted.with((queue.store, index), |window| window.remove(&entry));
        let front = queue.flow.front_mut(index);
        front.count -= 1;
        if front.first != Some(entry) {
            return Ok(());
        }
        // Until the next one is known, this is a lower bound.
        front.first = (front.count > 0).then(|| entry.successor());
        if index == Sorted::Priority {
            queue.flow.advance_cursor(entry.successor());
        }
        let first = self.fill_sorted(queue, index)?;
        queue.flow.front_mut(index).first = first;
        Ok(())
    }

    /// The first entry from `from` on that has the same order.
    pub fn next_sorted(
        &mut self,
        queue: &QueueRow,
        index: Sorted,
        from: Entry,
    ) -> Result<Option<Entry>, Fault> {
        let Some(first) = self.fill_sorted(queue, index)? else { return Ok(None) };
        let (id, end) = ((queue.store, index), Entry::start_of(from.order + 1));
        match self.sorted.open(id, first).first_from(&from) {
            Ok(next) => Ok(next.filter(|next| *next < end)),
            Err(from) => Ok(queue.flow.scan(&self.rows, id, (from, end), 1)?.pop()),
        }
    }

    /// Refills the index's window if it is empty, and returns the first entry.
    fn fill_sorted(&mut self, queue: &QueueRow, index: Sorted) -> Result<Option<Entry>, Fault> {
        let (id, front) = ((queue.store, index), queue.flow.front(index));
        let Some(bound) = front.first else { return Ok(None) };
        let missing = || Fault::corrupt("a counted entry is missing", bound.key(id.0, index));
        let horizon = match self.sorted.open(id, bound).first() {
            Ok(first) => return first.copied().map(Some).ok_or_else(missing),
            Err(horizon) => *horizon,
        };
        let entries = queue.flow.scan(&self.rows, id, (horizon, Entry::END), WINDOW_READ)?;
        let first = entries.first().copied().ok_or_else(missing)?;
        let has_more = (entries.len() as u64) < front.count;
        let next = entries.last().filter(|_| has_more).map(|last| last.successor());
        self.sorted.with(id, |window| window.extend(entries, next));
        self.sorted.shrink(id);
        Ok(Some(first))
    }
}
