//! The limits on tasks and schedules that cluster version 4 widened.

use crate::cluster::ClusterVersion;
use crate::limits::{
    DELAY_MAX, PAYLOAD_BYTES_MAX, RESULT_BYTES_MAX, RESULT_V3_BYTES_MAX, SCHEDULE_EVERY_MIN,
    SCHEDULE_EVERY_V3_MIN, TASK_DELAY_MAX, WORK_TEXT_BYTES_MAX,
};
use crate::rejection::{Named, Rejection, Timed};
use crate::units::Millis;
use crate::work::Timetable;

/// One set of these limits. All are inclusive.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Bounds {
    pub payload_bytes_max: usize,
    pub result_bytes_max: usize,
    pub delay_max: Millis,
    pub every_min: Millis,
}

impl Bounds {
    /// Up to cluster version 3, and for requests to `/2` at any version.
    pub const V3: Bounds = Bounds {
        payload_bytes_max: WORK_TEXT_BYTES_MAX,
        result_bytes_max: RESULT_V3_BYTES_MAX,
        delay_max: DELAY_MAX,
        every_min: SCHEDULE_EVERY_V3_MIN,
    };
    const V4: Bounds = Bounds {
        payload_bytes_max: PAYLOAD_BYTES_MAX,
        result_bytes_max: RESULT_BYTES_MAX,
        delay_max: TASK_DELAY_MAX,
        every_min: SCHEDULE_EVERY_MIN,
    };

    pub fn at(version: ClusterVersion) -> Bounds {
        if version >= ClusterVersion::V4 { Bounds::V4 } else { Bounds::V3 }
    }

    /// Rejects: `LengthOutOfRange`.
    pub fn check_payload(self, payload: &[u8]) -> Result<(), Rejection> {
        let (bytes, bytes_max) = (payload.len() as u64, self.payload_bytes_max as u64);
        if bytes > bytes_max {
            return Err(Rejection::LengthOutOfRange { what: Named::Payload, bytes, bytes_max });
        }
        Ok(())
    }

    /// Rejects: `TimeOutOfRange`.
    pub fn check_delay(self, given: Millis) -> Result<(), Rejection> {
        let (min, max) = (Millis::ZERO, self.delay_max);
        if given > max {
            return Err(Rejection::TimeOutOfRange { what: Timed::Delay, given, min, max });
        }
        Ok(())
    }

    /// Rejects: `TimeOutOfRange`.
    pub fn check_interval(self, timetable: &Timetable) -> Result<(), Rejection> {
        let (min, max) = (self.every_min, Millis(u64::MAX));
        match *timetable {
            Timetable::Every(given) if given < min => {
                Err(Rejection::TimeOutOfRange { what: Timed::ScheduleEvery, given, min, max })
            }
            Timetable::Every(_) | Timetable::Once | Timetable::Cron { .. } => Ok(()),
        }
    }
}
