//! Bounds of the security tables, and random security requests against the oracle.

use std::collections::BTreeMap;

use bessemer_engine::{PartResult, read_logins, read_security};
use bessemer_history::model::Model;
use bessemer_model::limits::{
    AUDIT_RECORDS_MAX, OPERATOR_TOKENS_MAX, PROJECT_AUDIT_RECORDS_MAX, SECRETS_MAX,
};
use bessemer_model::{AuditClass, ClusterVersion, Outcome, ProjectId, Rejection, Request};
use bessemer_seam::kv::Kv;

use crate::model::{initialized, same};
use crate::operations::Chance;
use crate::rejections::rows_of;
use crate::security_words::CLASSES;
use crate::words::{Said, parse};
use crate::world::World;

pub fn request(world: &mut World, line: &str) -> Request {
    match parse(world, line) {
        Said::Request(request) | Said::Own(request) => *request,
        Said::Lane(..) | Said::Nothing(_) => panic!("{line} is no plain request"),
    }
}

/// Applies the lines as one entry, so that each reads what the others have not yet committed.
fn together(
    world: &mut World,
    lines: impl IntoIterator<Item = String>,
) -> Vec<Result<Outcome, Rejection>> {
    let requests: Vec<Request> = lines.into_iter().map(|line| request(world, &line)).collect();
    match world.entry(None, &requests).parts.remove(0).result {
        PartResult::Fresh(results) => results,
        other => panic!("{other:?}"),
    }
}

fn count_rows(world: &World, tag: u8) -> u64 {
    rows_of(world).iter().filter(|(_, key, _)| key[0] == tag).count() as u64
}

#[test]
fn secrets_are_bounded_per_project_and_swept_with_it() {
    let mut world = World::new();
    let results = together(&mut world, (0..=SECRETS_MAX).map(|n| format!("secret S{n} key1:a")));
    assert_eq!(results.iter().position(Result::is_err), Some(SECRETS_MAX));
    for (line, expected) in [
        ("secret MORE key1:a", "rejected OverQuota Secrets"),
        ("secret S0 key1:b", "done"),
        ("drop-secret S1", "done"),
        ("secret MORE key1:a", "done"),
        ("in other", "ok"),
        ("project", "project other"),
        ("secret S0 key1:c", "done"),
        ("in p", "ok"),
    ] {
        assert_eq!(world.say(line), expected, "{line}");
    }
    // With the queues, the project has more rows than one sweep removes.
    together(&mut world, (0..2_000).map(|n| format!("put q{n}")));
    world.say("drop-project");
    let mut sweeps = 0;
    while world.engine.garbage_left() {
        world.say("sweep");
        sweeps += 1;
        assert!(sweeps < 1_000, "the sweep ends");
    }
    assert!(sweeps > 1);
    assert_eq!(count_rows(&world, b's'), 1);
    world.say("in other");
    assert_eq!(world.say("secrets"), "key1 is active, S0 key1:c at 0 ms");
}

#[test]
fn operator_tokens_are_bounded() {
    let mut world = World::new();
    let results = together(&mut world, (0..=OPERATOR_TOKENS_MAX).map(|n| format!("operator o{n}")));
    assert_eq!(results.iter().position(Result::is_err), Some(OPERATOR_TOKENS_MAX));
    assert_eq!(world.say("operator more"), "rejected OverQuota OperatorTokens");
    assert_eq!(world.say("operator o1"), "rejected TokenExists");
    assert_eq!(world.say("revoke-operator o1"), "done");
    assert_eq!(world.say("operator more"), "token more");
}

/// The numbers of the records of `class` that are kept, ascending.
fn numbers(world: &World, class: AuditClass) -> Vec<u64> {
    let all = read_security::audit(&world.engine.kv().view(), None, u64::MAX, usize::MAX);
    let own = all.unwrap().into_iter().filter(|record| record.event.class == class);
    own.map(|record| record.number).rev().collect()
}

#[test]
fn a_busy_project_evicts_only_its_own_oldest_audit_records_of_one_class() {
    let (mut world, max) = (World::new(), PROJECT_AUDIT_RECORDS_MAX);
    for line in ["in other", "project", "audit resources/quiet record", "in p"] {
        world.say(line);
    }
    world.say(&format!("audit credentials/b,resources/x*{max} record"));
    let kept = numbers(&world, AuditClass::Resources);
    assert!(kept.into_iter().eq([1].into_iter().chain(3..3 + max)), "it is full, and lost nothing");
    world.restart();
    // Evicts stored records, and then ones that this very entry wrote.
    world.say(&format!("audit resources/y*{AUDIT_RECORDS_MAX} record"));
    let end = 3 + max + AUDIT_RECORDS_MAX;
    let kept = numbers(&world, AuditClass::Resources);
    assert!(kept.into_iter().eq([1].into_iter().chain(end - max..end)));
    assert_eq!(numbers(&world, AuditClass::Credentials), [2]);
}

#[test]
fn a_full_audit_class_evicts_its_oldest_records_and_all_their_rows() {
    let (mut world, max) = (World::new(), AUDIT_RECORDS_MAX);
    world.say(&format!("audit failures/x*{} record", PROJECT_AUDIT_RECORDS_MAX + 1));
    world.say("in missing");
    world.say(&format!("audit failures/y*{} record", max - 1));
    let last = PROJECT_AUDIT_RECORDS_MAX + max;
    assert!(numbers(&world, AuditClass::Failures).into_iter().eq(last - max + 1..=last));
    world.restart();
    world.say("audit failures/z record");
    assert!(numbers(&world, AuditClass::Failures).into_iter().eq(last - max + 2..=last + 1));
    // The project's list is gone; that of the class has a sentinel.
    assert_eq!([b'a', b'e'].map(|tag| count_rows(&world, tag)), [max, max + 1]);
}

#[test]
fn the_fence_sees_earlier_requests_of_the_same_entry() {
    for end in ["report t1.1@a/1 complete", "report t1.1@a/1 lost", "lose a 1", "join a#2 1"] {
        let mut world = World::new();
        for line in ["code hello", "submit hello a", "join a 1"] {
            world.say(line);
        }
        let post = "as t1.1 post q a";
        let results = together(&mut world, [post, "place t1@a/1", post, end, post].map(Into::into));
        let codes: Vec<_> =
            results.iter().map(|one| one.as_ref().err().map(Rejection::code)).collect();
        assert_eq!(codes, [Some("AttemptEnded"), None, None, None, Some("AttemptEnded")], "{end}");
    }
}

#[test]
fn the_oracle_objects_to_a_post_that_was_applied_after_its_attempt_was_lost() {
    let (mut world, mut oracle) = initialized(ClusterVersion::NEWEST);
    for line in ["project", "code hello", "submit hello a", "join a 1", "place t1@a/1", "lose a 1"]
    {
        let request = request(&mut world, line);
        let answer = world.request(request.clone()).0;
        world.outcome(&oracle.apply(world.now(), &request, &answer).unwrap());
    }
    let (fenced, plain) =
        (request(&mut world, "as t1.1 post q a"), request(&mut world, "post q a"));
    let posted = world.request(plain).0;
    assert!(posted.is_ok());
    let expected = oracle.apply(world.now(), &fenced, &posted);
    assert_eq!(expected.map_err(|rejection| rejection.code()), Err("AttemptEnded"));
}

/// A random line that names nothing which the world must have seen.
pub fn random_line(chance: &mut Chance) -> String {
    let (name, id) = (chance.pick(&["A", "B", "C", "1x"]), chance.pick(&["o1", "o2", "o3"]));
    let texts = ["key1:a", "key1:b", "key2:a", "key2:b"];
    let (from, to) = (chance.pick(&texts), chance.pick(&texts));
    let login = chance.pick(&[from, "old"]);
    let mut line = match chance.below(14) {
        0..=2 => format!("secret {name} {to}"),
        3 => format!("drop-secret {name}"),
        4 => format!("activate key{} key{}", 1 + chance.below(2), 1 + chance.below(2)),
        5 | 6 => format!("reencrypt {name} {from} {to}"),
        7 => format!("login r.io me {login}"),
        8 => format!("reencrypt-login r.io {login} {to}"),
        9 => format!("operator {id}"),
        10 => format!("revoke-operator {id}"),
        11 => format!("token {id} allow=post:a*,manage:b"),
        12 => format!("code other secrets={name} allow=invoke:*"),
        _ => chance.pick(&["record", "logout r.io", "revoke o1"]).into(),
    };
    if chance.one_in(2) {
        line = format!("audit {}/{id}*{} {line}", chance.pick(&CLASSES).0, 1 + chance.below(2));
    }
    if chance.one_in(6) {
        line = format!("key k{}/{} {line}", chance.below(10), chance.below(2));
    }
    line
}

/// Submits, assigns, ends and loses the two newest of `tasks` tasks, and sends as their attempts.
fn line_of_tasks(chance: &mut Chance, tasks: u64, joins: u64, incarnation: u64) -> String {
    let task = tasks.saturating_sub(chance.below(2));
    let attempt = format!("t{task}.{}", chance.pick(&[1, 1, 1, 2, 2, 3]));
    match chance.below(40) {
        0 => "submit hello a".into(),
        1 => "code hello".into(),
        2 | 3 => format!("join a#{} 50", u8::from(chance.one_in(8))),
        4 if chance.one_in(3) => format!("lose a {joins}"),
        4 => format!("cancel t{task}"),
        5..=12 => format!("place t{task}@a/{incarnation}"),
        13..=15 => {
            let event = chance.pick(&["lost", "running", "complete"]);
            format!("report {attempt}@a/{incarnation} {event}")
        }
        16..=23 => format!("as {attempt} {}", random_line(chance)),
        24..=29 => format!("as {attempt} audit resources/q tx put q ; post q a"),
        _ => format!("as {attempt} post q a"),
    }
}

fn compare(world: &World, oracle: &Model) {
    let (view, security) = (world.engine.kv().view(), &oracle.security);
    assert_eq!(read_security::active_key(&view).unwrap(), security.active_key);
    let operators = read_security::operators(&view).unwrap();
    assert!(operators.iter().map(|token| &token.id).eq(&security.operators));
    let records = read_security::audit(&view, None, u64::MAX, usize::MAX).unwrap();
    assert!(records.iter().rev().map(|record| &record.event).eq(&security.audit));
    for (id, project) in &oracle.projects {
        let secrets = read_security::secrets(&view, id, "", SECRETS_MAX).unwrap();
        assert!(secrets.iter().map(|row| (&row.name, &row.ciphertext)).eq(&project.secrets));
        let logins = read_logins::logins(&view, id).unwrap();
        assert!(logins.iter().map(|row| (&row.registry, &row.sealed)).eq(&project.logins));
    }
}

#[test]
fn random_security_requests_match_the_oracle_and_a_rejected_one_changes_no_row() {
    let mut met: BTreeMap<&str, u64> = BTreeMap::new();
    for seed in 0..crate::rounds(6, 200) {
        let (mut world, mut oracle) = initialized(ClusterVersion::OLDEST_SERVED);
        let (mut chance, mut tasks, mut joins, mut incarnation) = (Chance(seed), 0, 0, 1);
        for step in 0..1_200 {
            world.project = ProjectId::new(if chance.one_in(8) { "other" } else { "p" });
            let line = match chance.below(400) {
                _ if step == 100 => format!("upgrade {}", ClusterVersion::NEWEST),
                0 => "drop-project".into(),
                1..=4 => "sweep".into(),
                5..=24 => "project".into(),
                25..=150 => random_line(&mut chance),
                _ => line_of_tasks(&mut chance, tasks, joins, incarnation),
            };
            let (request, before) = (request(&mut world, &line), rows_of(&world));
            let (answer, _) = world.request(request.clone());
            let expected = oracle.apply(world.now(), &request, &answer);
            assert!(same(&answer, &expected), "{seed}/{step} {line}: {answer:?} {expected:?}");
            let kind = match &answer {
                Ok(outcome) => {
                    let words = world.outcome(outcome);
                    tasks += u64::from(line.starts_with("submit"));
                    if let Some(number) = words.strip_prefix("incarnation ") {
                        (joins, incarnation) = (joins + 1, number.parse().unwrap());
                    }
                    if line.starts_with("as ") { "of a current attempt" } else { "applied" }
                }
                Err(rejection) => {
                    assert!(before == rows_of(&world), "{seed}/{step} {line} changed a row");
                    rejection.code()
                }
            };
            *met.entry(kind).or_default() += 1;
            if step % 50 == 49 {
                world.restart();
                compare(&world, &oracle);
            }
        }
    }
    for kind in [
        "of a current attempt",
        "AttemptEnded",
        "EncryptionKeyChanged",
        "SecretInvalid",
        "SecretMissing",
        "TokenExists",
        "TokenMissing",
        "RetryKeyMismatch",
    ] {
        assert!(met.get(kind).is_some_and(|times| *times >= 10), "{kind}: {met:?}");
    }
}
