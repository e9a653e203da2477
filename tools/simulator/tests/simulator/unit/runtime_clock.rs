//! Unit tests of `src/runtime/clock.rs`.

use bessemer_simulator::runtime::clock::{Clock, START_NS};

#[test]
fn a_deadline_is_never_reached_early_whatever_the_rate() {
    for drift in [-90_000, -333, -1, 0, 1, 777, 90_000] {
        let clock = Clock::new(5, drift, 0);
        for wait in [1, 999, 1_000_000, 123_456_789] {
            let deadline = clock.local_ns(START_NS + 17) + wait;
            let at = clock.true_ns(deadline);
            assert!(clock.local_ns(at) >= deadline, "{drift} {wait}");
            assert!(clock.local_ns(at - 2) < deadline, "{drift} {wait}");
        }
    }
}

#[test]
fn a_new_rate_leaves_the_present_where_it_was() {
    let mut clock = Clock::new(0, 50_000, 0);
    let now = START_NS + 1_000_000_000;
    let before = clock.local_ns(now);
    clock.set_drift(now, -50_000);
    assert_eq!(clock.local_ns(now), before);
    assert_eq!(clock.local_ns(now + 1_000_000), before + 950_000);
}

#[test]
fn a_jump_moves_the_wall_alone_and_is_set_right() {
    let mut clock = Clock::new(9, 0, 0);
    let now = START_NS + 5_000_000_000;
    let (local, wall) = (clock.local_ns(now), clock.wall_ms(now));
    clock.jump_wall(-3_000);
    assert_eq!((clock.local_ns(now), clock.wall_ms(now)), (local, wall - 3_000));
    clock.set_wall(now);
    assert_eq!(clock.wall_ms(now), wall);
}
