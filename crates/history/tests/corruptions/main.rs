//! How sharp the judge is: single events of a valid history are changed at random, one at a time,
//! and the share that a check, and any check, finds is printed and held above a floor.
//!
//! The floors are the shares measured, less a little; a check that gets blunter fails here. Changes
//! are made where the promise of their check is at stake. Not every one breaks it (a message that is
//! given a little earlier may still be late enough), so no share need be whole. `BESSEMER_TESTS=full` changes a thousand events a check.

mod changes;
mod work;

use bessemer_history::synthetic::{self, Dice};
use bessemer_history::{Check, Verdict, judge};
use changes::*;
use work::*;

/// A check, the changes that are its affair, and the least share of them it finds, in percent: by
/// itself, and with all others.
type Row = (Check, &'static [Change], u64, u64);

const ROWS: &[Row] = &[
    (Check::NoLoss, &[drop_ack], 98, 98),
    (Check::NoGhost, &[drop_post, other_body, no_body, other_queue], 96, 96),
    (Check::NoCopy, &[other_lane, second_id], 92, 95),
    (Check::OneHolder, &[other_count_again, given_twice, longer_timeout, early_again], 66, 92),
    (Check::AckFinal, &[early_ack], 98, 98),
    (Check::AckOnce, &[refusal_succeeds, acked_twice], 98, 98),
    (Check::Order, &[other_first], 78, 96),
    (Check::Place, &[swap_in_reply, other_return], 84, 96),
    (Check::Delay, &[longer_delay, early_delayed], 72, 86),
    (Check::Linear, &[other_count, other_message, other_span, other_read, second_id], 84, 88),
    (Check::Revoked, &[token_accepted], 98, 98),
    (Check::Tenants, &[door_opened, other_queue], 98, 98),
    (Check::SameState, &[other_chain], 96, 96),
    (Check::Agreement, &[other_sighting, other_sighting, second_leader], 86, 86),
    (Check::Liveness, &[never_drained], 98, 98),
    (Check::Posts, &[closed_queue], 98, 98),
    (Check::StartOnce, &[started_again], 98, 98),
    (Check::EndOnce, &[other_end, no_worker, endless], 98, 98),
    (Check::Capacity, &[long_run], 98, 98),
    (Check::NoOverlap, &[outlives], 98, 98),
    (Check::NoNeedlessLoss, &[killed_in_grace], 98, 98),
    (Check::Slots, &[early_slot, doubled_slot], 98, 98),
    (Check::WorkedOnce, &[worked_twice, never_worked], 98, 98),
    (Check::KeyOrder, &[other_turn], 76, 98),
    (Check::DeadLetters, &[undying], 98, 98),
    (Check::WholeTransactions, &[half_swap], 98, 98),
    (Check::FreshReads, &[other_read], 98, 98),
    (Check::HonestAnswers, &[not_done, hidden_reply], 94, 94),
    (Check::Oracle, &[other_log], 80, 96),
];

/// Size of the history that is corrupted.
const OPERATIONS: usize = 1_200;

#[test]
fn single_corruptions_are_found() {
    let full = std::env::var_os("BESSEMER_TESTS").is_some_and(|size| size == "full");
    let rounds: u64 = if full { 1_000 } else { 25 };
    let good = synthetic::run(7, OPERATIONS);
    let report = judge(&good).require(Check::ALL);
    assert_eq!(report.verdict, Verdict::Valid, "{report}");
    let mut blunt = Vec::new();
    println!("check | corruptions | found by it | found by any");
    for (check, changes, own_least, any_least) in ROWS {
        let mut dice = Dice::new(*check as u64 + 1);
        let (mut own, mut any) = (0, 0);
        for round in 0..rounds {
            let mut history = good.clone();
            let change = changes[(round % changes.len() as u64) as usize];
            assert!(change(&mut history, &mut dice), "{check} has something to change");
            let report = judge(&history);
            own += u64::from(report.broken.contains_key(check));
            any += u64::from(report.verdict == Verdict::Violation);
        }
        let percent = |count: u64| count * 100 / rounds;
        println!("{check} | {rounds} | {} % | {} %", percent(own), percent(any));
        if percent(own) < *own_least || percent(any) < *any_least {
            blunt.push(*check);
        }
    }
    assert!(blunt.is_empty(), "blunter than measured: {blunt:?}");
}

#[test]
fn valid_histories_are_valid() {
    let full = std::env::var_os("BESSEMER_TESTS").is_some_and(|size| size == "full");
    for seed in 100..if full { 200 } else { 110 } {
        let report = judge(&synthetic::run(seed, 1_500));
        assert_eq!(report.verdict, Verdict::Valid, "seed {seed}: {report}");
    }
}
