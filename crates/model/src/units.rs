//! Units of time and size. Log time is decided by the log, never by a clock of this process.

use std::fmt;

/// Milliseconds: a length of time, or a point of log time since the Unix epoch.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct Millis(pub u64);

impl Millis {
    pub const ZERO: Millis = Millis(0);
    /// A point that log time never reaches, or a length without an end.
    pub const NEVER: Millis = Millis(u64::MAX);

    /// `seconds` as milliseconds; saturates at `u64::MAX`.
    pub const fn from_secs(seconds: u64) -> Millis {
        Millis(seconds.saturating_mul(1000))
    }

    /// The point `length` later; saturates, so a far deadline never wraps into the past.
    pub const fn after(self, length: Millis) -> Millis {
        Millis(self.0.saturating_add(length.0))
    }
}

impl fmt::Display for Millis {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ms", self.0)
    }
}

/// Shows a length of time in the largest unit that divides it, as in `90 seconds`.
#[derive(Clone, Copy, Debug)]
pub struct TimeSpan(pub Millis);

impl fmt::Display for TimeSpan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let TimeSpan(Millis(ms)) = *self;
        let units =
            [(86_400_000, "day"), (3_600_000, "hour"), (60_000, "minute"), (1_000, "second")];
        match units.into_iter().find(|(unit, _)| ms > 0 && ms.is_multiple_of(*unit)) {
            Some((unit, name)) if ms == unit => write!(f, "1 {name}"),
            Some((unit, name)) => write!(f, "{} {name}s", ms / unit),
            None => write!(f, "{ms} ms"),
        }
    }
}

/// Shows a size as in `1.5 KiB (1536 bytes)`. Settings take the exact number.
#[derive(Clone, Copy, Debug)]
pub struct ByteSize(pub u64);

impl fmt::Display for ByteSize {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let bytes = self.0;
        let units: [(u64, &str); 4] =
            [(1 << 40, "TiB"), (1 << 30, "GiB"), (1 << 20, "MiB"), (1 << 10, "KiB")];
        let Some((unit, name)) = units.into_iter().find(|(unit, _)| bytes >= *unit) else {
            return write!(f, "{bytes} bytes");
        };
        match (bytes / unit, bytes % unit * 10 / unit) {
            (whole, 0) => write!(f, "{whole} {name} ({bytes} bytes)"),
            (whole, tenths) => write!(f, "{whole}.{tenths} {name} ({bytes} bytes)"),
        }
    }
}
