//! A flag for work that runs at most once at a time, and that is refused rather than queued.
//!
//! Invariant: the flag is set exactly while one `Claim` exists.

use std::sync::atomic::{AtomicBool, Ordering};

#[derive(Default)]
pub(crate) struct Exclusive(AtomicBool);

/// Clears the flag when it is dropped.
pub(crate) struct Claim<'a>(&'a AtomicBool);

impl Exclusive {
    /// `None` while another claim exists.
    pub fn begin(&self) -> Option<Claim<'_>> {
        // Not `then_some`: dropping its unused claim would clear the other holder's flag.
        if self.0.swap(true, Ordering::SeqCst) { None } else { Some(Claim(&self.0)) }
    }

    pub fn is_claimed(&self) -> bool {
        self.0.load(Ordering::SeqCst)
    }
}

impl Drop for Claim<'_> {
    fn drop(&mut self) {
        self.0.store(false, Ordering::SeqCst);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refused_claim_leaves_the_first_in_place() {
        let flag = Exclusive::default();
        let first = flag.begin().unwrap();
        assert!(flag.begin().is_none());
        assert!(flag.is_claimed());
        assert!(flag.begin().is_none());
        drop(first);
        assert!(!flag.is_claimed());
        assert!(flag.begin().is_some());
    }
}
