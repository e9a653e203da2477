//! Remembers the results of a pure function for its latest few arguments.
//!
//! Invariant: a result depends only on the bytes of its argument, so nothing is ever invalidated.

use std::collections::VecDeque;
use std::sync::{Mutex, PoisonError};

const ENTRIES_MAX: usize = 16;

pub struct Memo<T>(Mutex<VecDeque<(Box<[u8]>, T)>>);

impl<T> Default for Memo<T> {
    fn default() -> Memo<T> {
        Memo(Mutex::default())
    }
}

impl<T: Clone> Memo<T> {
    /// Calls `compute` unless it has the result for `argument`. An error is not remembered.
    pub fn get<E>(&self, argument: &[u8], compute: impl FnOnce() -> Result<T, E>) -> Result<T, E> {
        let mut entries = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((_, known)) = entries.iter().find(|(known, _)| **known == *argument) {
            return Ok(known.clone());
        }
        let result = compute()?;
        entries.truncate(ENTRIES_MAX - 1);
        entries.push_front((argument.into(), result.clone()));
        Ok(result)
    }
}
