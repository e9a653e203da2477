//! A machine's clocks, derived from true virtual time.
//!
//! Invariants: local time never goes back; wall time may jump, and only by `jump_wall`.

/// Virtual time starts one day in, so that subtracting a timeout from an instant never underflows.
pub const START_NS: u64 = 86_400 * 1_000_000_000;
/// Wall time at the start of every simulation: 2026-01-01 00:00 UTC.
const WALL_START_MS: u64 = 1_767_225_600_000;
const MILLION: i64 = 1_000_000;

/// One machine's monotonic and wall clock.
#[derive(Clone, Debug)]
pub struct Clock {
    /// True and local time of the last change of rate.
    true_ns: u64,
    local_ns: u64,
    /// Local nanoseconds that pass in a million true ones.
    rate: i64,
    /// What the wall clock shows beyond local time.
    wall_ahead_ms: i64,
    /// Local time at the start, to be subtracted where wall time is derived.
    boot_ns: u64,
}

impl Clock {
    /// A clock that shows true time.
    pub fn exact() -> Clock {
        Clock::new(0, 0, 0)
    }

    /// A clock whose machine was started `age_ms` before the simulation, which gains `drift_ppm`
    /// millionths (at most 100,000 either way), and whose wall clock is `wall_ahead_ms` ahead.
    pub fn new(age_ms: u64, drift_ppm: i64, wall_ahead_ms: i64) -> Clock {
        assert!(drift_ppm.abs() <= MILLION / 10, "a clock off by more than 10 % is no clock");
        let local_ns = START_NS + age_ms * 1_000_000;
        Clock {
            true_ns: START_NS,
            local_ns,
            rate: MILLION + drift_ppm,
            wall_ahead_ms,
            boot_ns: local_ns,
        }
    }

    /// Local monotonic time when true time is `now_ns`.
    pub fn local_ns(&self, now_ns: u64) -> u64 {
        let passed_ns = now_ns - self.true_ns;
        // For some hours without the wide division, which is slow.
        let passed_ns = match passed_ns.checked_mul(self.rate as u64) {
            Some(millionths) => millionths / MILLION as u64,
            None => (u128::from(passed_ns) * self.rate as u128 / MILLION as u128) as u64,
        };
        self.local_ns + passed_ns
    }

    /// The first true time at which local time is `local_ns` or later.
    pub fn true_ns(&self, local_ns: u64) -> u64 {
        let left_ns = local_ns.saturating_sub(self.local_ns);
        let left_ns = match left_ns.checked_mul(MILLION as u64) {
            Some(millionths) => millionths.div_ceil(self.rate as u64),
            None => {
                let millionths = u128::from(left_ns) * MILLION as u128;
                u64::try_from(millionths.div_ceil(self.rate as u128)).unwrap_or(u64::MAX)
            }
        };
        self.true_ns.saturating_add(left_ns)
    }

    pub fn wall_ms(&self, now_ns: u64) -> u64 {
        let since_boot_ms = (self.local_ns(now_ns) - self.boot_ns) / 1_000_000;
        (WALL_START_MS + since_boot_ms).saturating_add_signed(self.wall_ahead_ms)
    }

    /// From now on the clock gains `drift_ppm` millionths.
    pub fn set_drift(&mut self, now_ns: u64, drift_ppm: i64) {
        assert!(drift_ppm.abs() <= MILLION / 10, "a clock off by more than 10 % is no clock");
        self.local_ns = self.local_ns(now_ns);
        self.true_ns = now_ns;
        self.rate = MILLION + drift_ppm;
    }

    pub fn jump_wall(&mut self, by_ms: i64) {
        self.wall_ahead_ms += by_ms;
    }

    /// Sets the wall clock right, as a time server would.
    pub fn set_wall(&mut self, now_ns: u64) {
        let right_ms = WALL_START_MS + (now_ns - START_NS) / 1_000_000;
        self.wall_ahead_ms += right_ms as i64 - self.wall_ms(now_ns) as i64;
    }
}
