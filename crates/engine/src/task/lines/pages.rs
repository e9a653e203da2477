//! Inserts heads into their lists, and removes them.
//!
//! Invariants: no stored list or page is empty; a change reads one list and at most one page.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use bessemer_seam::kv::{KvRead, Table};

use crate::fault::Fault;
use crate::state::State;
use crate::tables::line::{self, Head, LinesRow, List, ListRow};
use crate::tables::read;

/// A page with more heads is split.
const PAGE_HEADS_MAX: usize = 32;

/// The lists that are being changed, by their keys.
#[derive(Default)]
pub(super) struct Lists(BTreeMap<Vec<u8>, OpenList>);

struct OpenList {
    key: Vec<u8>,
    was_stored: bool,
    row: ListRow,
    /// Those that have changed, by their bounds.
    pages: BTreeMap<Head, Vec<Head>>,
}

impl Lists {
    /// Replaces the listings of a code package. Returns whether a line has one that had none.
    pub fn replace(
        &mut self,
        rows: &dyn KvRead,
        before: Option<&LinesRow>,
        after: Option<&LinesRow>,
    ) -> Result<bool, Fault> {
        let listings = |row: &LinesRow| {
            let all =
                row.listings().map(|(line, it)| (line.clone(), (row.list(line, it), it.head)));
            BTreeMap::from_iter(all)
        };
        let [before, after] = [before, after].map(|row| row.map(listings).unwrap_or_default());
        for (_, (list, head)) in before.iter().filter(|(line, it)| after.get(*line) != Some(*it)) {
            self.open(rows, list)?.remove(rows, *head)?;
        }
        for (_, (list, head)) in after.iter().filter(|(line, it)| before.get(*line) != Some(*it)) {
            self.open(rows, list)?.insert(rows, *head)?;
        }
        Ok(after.keys().any(|line| !before.contains_key(line)))
    }

    fn open(&mut self, rows: &dyn KvRead, list: &List) -> Result<&mut OpenList, Fault> {
        Ok(match self.0.entry(list.key()) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => {
                let key = new.key().clone();
                let row = read(rows, Table::Index, &key, ListRow::decode)?;
                let (was_stored, row) = (row.is_some(), row.unwrap_or_default());
                new.insert(OpenList { key, was_stored, row, pages: BTreeMap::new() })
            }
        })
    }

    pub fn save(self, state: &mut State) {
        for OpenList { key, was_stored, row, pages } in self.0.into_values() {
            for (bound, last) in pages {
                let (key, page) = (line::page_key(&key, &bound), ListRow { bounds: vec![], last });
                match page.last.is_empty() {
                    true => state.rows.delete(Table::Row, key),
                    false => state.rows.put(Table::Row, key, page.encode()),
                }
            }
            match (was_stored, row == ListRow::default()) {
                (_, true) => state.rows.delete(Table::Index, key),
                (true, false) => state.rows.put(Table::Index, key, row.encode()),
                (false, false) => state.rows.insert(Table::Index, key, row.encode()),
            }
        }
    }
}

impl OpenList {
    /// The page to which the head belongs, with its index.
    fn page(&mut self, rows: &dyn KvRead, head: Head) -> Result<(usize, &mut Vec<Head>), Fault> {
        let index = self.row.bounds.partition_point(|bound| *bound < head);
        let Some(bound) = self.row.bounds.get(index) else {
            return Ok((index, &mut self.row.last));
        };
        let page = match self.pages.entry(*bound) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => new.insert(line::get_page(rows, &self.key, bound)?),
        };
        Ok((index, page))
    }

    fn insert(&mut self, rows: &dyn KvRead, head: Head) -> Result<(), Fault> {
        let (index, page) = self.page(rows, head)?;
        page.insert(page.partition_point(|other| *other < head), head);
        if page.len() > PAGE_HEADS_MAX {
            let lower = Vec::from_iter(page.drain(..PAGE_HEADS_MAX / 2));
            let bound = *lower.last().expect("it is half a page");
            self.row.bounds.insert(index, bound);
            self.pages.insert(bound, lower);
        }
        Ok(())
    }

    fn remove(&mut self, rows: &dyn KvRead, head: Head) -> Result<(), Fault> {
        let (index, page) = self.page(rows, head)?;
        let Ok(place) = page.binary_search(&head) else {
            return Err(Fault::corrupt("a head is not in its list", &self.key));
        };
        page.remove(place);
        if page.is_empty() && index < self.row.bounds.len() {
            self.row.bounds.remove(index);
        }
        Ok(())
    }
}
