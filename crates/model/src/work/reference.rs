//! References: names that a caller chooses for a task, a value and a set of parts. They need
//! cluster version 4.

use crate::units::Millis;

/// Of a reference's name, a part's name and a `once` value.
pub const NAME_BYTES_MAX: usize = 255;
/// Of a reference's value, and of each part.
pub const VALUE_BYTES_MAX: usize = 1 << 20;
pub const TTL_DEFAULT: Millis = Millis::from_secs(86_400);
pub const TTL_MAX: Millis = Millis::from_secs(366 * 86_400);
/// A project's written references and their parts. References of finished tasks have the same
/// allowance again, over which they are evicted instead of refused.
pub const ROWS_MAX: u64 = 2_000_000;
/// As `ROWS_MAX`, for their values.
pub const BYTES_MAX: u64 = 2 << 30;
/// References in one read, and parts in one page.
pub const READ_COUNT_MAX: usize = 1000;
/// Values and results in one read or page.
pub const READ_BYTES_MAX: usize = 4 << 20;

/// A write creates a missing reference. Each `ttl` is 1 ms..=`TTL_MAX`: `Put` replaces the
/// reference's, and the others only raise it.
///
/// Rejects: `ProjectMissing`, `LengthOutOfRange`, `SettingInvalid`, `TimeOutOfRange`, `OverQuota`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ReferenceChange {
    /// → `Done`.
    Put { value: Vec<u8>, is_final: bool, ttl: Millis },
    /// The first write of a part wins. → `PartAdded`.
    AddPart { part: Box<str>, value: Vec<u8>, ttl: Millis },
    /// Cancels its unfinished task, and later ones. With `keep_running`, a task that a runner holds
    /// continues, but does not run again. → `Done`.
    Cancel { keep_running: bool, ttl: Millis },
    /// Its task continues. → `Done`, also if it is missing.
    Delete,
}
