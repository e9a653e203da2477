//! Bounded pictures of the front of an ordered index: a cache, and nothing else.
//!
//! Not here: the index itself. Clearing a window changes no outcome and no row.
//! Invariants: a window holds exactly the live keys below its horizon; no live key is below where
//! it began to read unless it was put since; each set of `Windows` holds at most
//! `READY_ITEMS_MAX` keys, save the one in use.

use std::collections::{BTreeMap, BTreeSet};

use bessemer_model::{Position, StoreId};

/// Keys kept by one window.
pub const WINDOW_ITEMS_MAX: usize = 4096;
/// Keys read from the index at once.
pub(crate) const WINDOW_READ: usize = 256;
/// Keys kept by the windows of all queues: some 16 MiB.
const READY_ITEMS_MAX: usize = 1 << 18;
/// Windows kept, empty ones included.
pub const READY_WINDOWS_MAX: usize = 1 << 14;

/// The front of one index.
#[derive(Debug)]
pub struct Window<T> {
    pub items: BTreeSet<T>,
    /// Keys from here on are not known; `None` when all are.
    pub horizon: Option<T>,
}

impl<T: Ord + Clone> Window<T> {
    /// An empty window over an index without a live key below `from`.
    pub fn new(from: T) -> Window<T> {
        Window { items: BTreeSet::new(), horizon: Some(from) }
    }

    /// The first live key, when it is known. `Err` gives where to read on.
    pub fn first(&self) -> Result<Option<&T>, &T> {
        match (self.items.first(), &self.horizon) {
            (Some(item), _) => Ok(Some(item)),
            (None, None) => Ok(None),
            (None, Some(horizon)) => Err(horizon),
        }
    }

    /// The first live key from `from` on, when it is known. `Err` gives where to read on.
    pub fn first_from(&self, from: &T) -> Result<Option<T>, T> {
        match (self.items.range::<T, _>(from..).next(), &self.horizon) {
            (Some(item), _) => Ok(Some(item.clone())),
            (None, None) => Ok(None),
            (None, Some(horizon)) => Err(horizon.max(from).clone()),
        }
    }

    /// Takes in what was read from the horizon on; `next` is the new horizon.
    pub fn extend(&mut self, items: impl IntoIterator<Item = T>, next: Option<T>) {
        self.items.extend(items);
        self.horizon = next;
    }

    /// A key was put into the index.
    pub fn put(&mut self, item: T) {
        if self.horizon.as_ref().is_none_or(|horizon| item < *horizon) {
            self.items.insert(item);
            if self.items.len() > WINDOW_ITEMS_MAX {
                self.horizon = self.items.pop_last();
            }
        }
    }

    /// A key left the index.
    pub fn remove(&mut self, item: &T) {
        self.items.remove(item);
    }
}

/// The windows of the indexes that were used last. `K` names an index.
#[derive(Debug)]
pub struct Windows<K, T> {
    pub windows: BTreeMap<K, Used<T>>,
    /// Windows by last use, oldest first.
    order: BTreeMap<u64, K>,
    uses: u64,
    pub items: usize,
    /// While a transaction is open: indexes whose windows changed.
    touched: Option<BTreeSet<K>>,
}

pub type ReadyWindows = Windows<StoreId, Position>;

#[derive(Debug)]
pub struct Used<T> {
    window: Window<T>,
    last_use: u64,
}

impl<K, T> Default for Windows<K, T> {
    fn default() -> Self {
        let (windows, order) = (BTreeMap::new(), BTreeMap::new());
        Windows { windows, order, uses: 0, items: 0, touched: None }
    }
}

impl<K: Ord + Copy, T: Ord + Clone> Windows<K, T> {
    /// Applies `change` to the window of `store` if there is one.
    pub fn with(&mut self, store: K, change: impl FnOnce(&mut Window<T>)) {
        let Some(used) = self.windows.get_mut(&store) else { return };
        let before = used.window.items.len();
        change(&mut used.window);
        self.items = self.items - before + used.window.items.len();
        if let Some(touched) = &mut self.touched {
            touched.insert(store);
        }
    }

    /// The window of `store`, made to read on from `from` if there is none, and marked as used.
    pub fn open(&mut self, store: K, from: T) -> &Window<T> {
        let used = self
            .windows
            .entry(store)
            .or_insert_with(|| Used { window: Window::new(from), last_use: 0 });
        // A reserve opens the same window for each of its messages.
        if used.last_use == 0 || used.last_use != self.uses {
            self.uses += 1;
            self.order.remove(&used.last_use);
            used.last_use = self.uses;
            self.order.insert(self.uses, store);
        }
        &used.window
    }

    /// Drops the windows used longest ago until the budget holds; `in_use` stays.
    pub fn shrink(&mut self, in_use: K) {
        while self.items > READY_ITEMS_MAX || self.windows.len() > READY_WINDOWS_MAX {
            match self.order.first_key_value() {
                Some((_, &oldest)) if oldest != in_use => self.forget(oldest),
                Some(_) | None => return,
            }
        }
    }

    pub fn has(&self, store: K) -> bool {
        self.windows.contains_key(&store)
    }

    /// Drops the window of one store.
    pub fn forget(&mut self, store: K) {
        if let Some(used) = self.windows.remove(&store) {
            self.order.remove(&used.last_use);
            self.items -= used.window.items.len();
        }
    }

    pub fn clear(&mut self) {
        self.windows.clear();
        self.order.clear();
        self.items = 0;
    }

    pub fn mark(&mut self) {
        self.touched = Some(BTreeSet::new());
    }

    pub fn keep(&mut self) {
        self.touched = None;
    }

    /// Drops every window that changed since the mark.
    pub fn rollback(&mut self) {
        for store in self.touched.take().unwrap_or_default() {
            self.forget(store);
        }
    }
}
