//! Unit tests of `src/seed.rs`.

use bessemer_simulator::seed::Rng;

#[test]
fn the_same_seed_gives_the_same_numbers_and_another_does_not() {
    let draw = |seed| -> Vec<u64> {
        let mut rng = Rng::new(seed);
        (0..8).map(|_| rng.draw()).collect()
    };
    assert_eq!(draw(7), draw(7));
    assert_ne!(draw(7), draw(8));
}

#[test]
fn every_number_below_the_bound_is_drawn_and_none_above() {
    let mut rng = Rng::new(1);
    let mut seen = [0u32; 5];
    for _ in 0..1000 {
        seen[rng.below(5) as usize] += 1;
    }
    assert!(seen.iter().all(|&count| count > 100), "{seen:?}");
}
