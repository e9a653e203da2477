//! How long tasks could not begin, whatever slots there were: a part of the rows of codes and projects.
//!
//! Not here: why. Invariant: a task that was in line meanwhile has waited for that, and for no slot.

use bessemer_model::Millis;

use crate::codec::bytes::{Reader, Writer};
use crate::fault::DecodeError;

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Closed {
    /// Up to `since`: since then none can.
    before: Millis,
    since: Option<Millis>,
}

impl Closed {
    /// In all up to `now`, whether a task waited or not.
    pub fn until(self, now: Millis) -> Millis {
        let since = self.since.map_or(0, |since| now.0.saturating_sub(since.0));
        self.before.after(Millis(since))
    }

    pub fn is_now(self) -> bool {
        self.since.is_some()
    }

    /// From `now` on it is closed, or not.
    pub fn turn(self, is_closed: bool, now: Millis) -> Closed {
        match self.since {
            Some(_) if is_closed => self,
            Some(_) | None => Closed { before: self.until(now), since: is_closed.then_some(now) },
        }
    }

    pub fn put(self, writer: &mut Writer) {
        writer.var(self.before.0);
        writer.option_var(self.since.map(|since| since.0));
    }

    pub fn take(reader: &mut Reader<'_>) -> Result<Closed, DecodeError> {
        Ok(Closed { before: Millis(reader.var()?), since: reader.option_var()?.map(Millis) })
    }
}
