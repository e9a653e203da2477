//! One row per refusal of each verb, in the order in which they are checked.
//!
//! Each row breaks its own rule and, where words allow, every later one: so the rows show the
//! order, too. The last row of a verb breaks none.

use bessemer_engine::Fault;
use bessemer_model::{Command, LogIndex, ProjectId, Request};
use bessemer_seam::kv::Table;

use crate::world::{SECRET, World};

/// A full project with queue `q`: m1 reserved as r1 (touched: r2), m2 free and once reserved as
/// r3, m3 gone; and token `t`.
const QUEUES: &[&str] = &[
    "token t",
    "put e",
    "post q a b c",
    "reserve q 2",
    "touch q m1 r1",
    "release q m2 r2",
    "ack q m3",
    "key k/1 reserve e 1",
    "quota bytes=2 messages=2 queues=2 keys=1 tokens=1",
];

/// A code of which t1 runs, t2 waits and t3 has ended; a deleted one, c2; and a schedule.
const WORK: &[&str] = &[
    "code hello",
    "code gone",
    "submit hello a b c",
    "cancel t3",
    "drop-code c2",
    "join a 1",
    "place t1@a/1",
    "schedule hello x from 1h",
];

fn check(verb: &str, rows: &[(&str, &str, &str)]) {
    check_after(QUEUES, verb, rows);
}

fn check_after(set_up: &[&str], verb: &str, rows: &[(&str, &str, &str)]) {
    for (name, words, expected) in rows {
        let mut world = World::new();
        for line in set_up {
            let answer = world.say(line);
            assert!(!answer.contains("rejected"), "setting up: {line}: {answer}");
        }
        let (mut answer, mut before) = (String::new(), Vec::new());
        for line in words.split(" / ") {
            before = rows_of(&world);
            answer = world.say(line);
        }
        let untouched = before == rows_of(&world);
        let answer = answer.split(" | ").next().unwrap();
        // A row may end in `…` instead of the rest of a message.
        let is_meant =
            |answer: &str| expected.strip_suffix('…').is_some_and(|it| answer.starts_with(it));
        let rejection = answer.strip_prefix("rejected ");
        let rejection = rejection.map(|answer| if is_meant(answer) { expected } else { answer });
        assert_eq!(rejection.unwrap_or("ok"), *expected, "{verb}: {name}: {words}");
        assert!(untouched || rejection.is_none(), "{verb}: {name}: {words}: a row has changed");
    }
}

/// All rows but those that every entry moves on: the group's and the lane's.
pub fn rows_of(world: &World) -> Vec<(Table, Vec<u8>, Vec<u8>)> {
    let mut rows = world.engine.kv().dump();
    rows.retain(|(table, key, _)| *table != Table::Meta && !key.starts_with(b"L"));
    rows
}

/// The same verb with a reservation of another project's message;
fn foreign(line: &str) -> String {
    format!("in other / project / post q d / reserve q 1 / in p / {line}")
}

#[test]
fn post_is_refused_in_this_order() {
    check(
        "post",
        &[
            ("unknown project", "in x / post %0 a*1001", "ProjectMissing"),
            ("empty name", "post %0 a*1001", "LengthOutOfRange QueueName"),
            ("long name", "post n%256 a*1001", "LengthOutOfRange QueueName"),
            ("too many", "post n%255 a+8d~0*1001", "CountOutOfRange Messages"),
            ("long body", "post n a%1048577+8d", "LengthOutOfRange Body"),
            ("long delay", "post n aaa+604801s~0", "TimeOutOfRange Delay"),
            ("no life", "post n aaa@%0~999ms", "TimeOutOfRange MessageExpiration"),
            ("long life", "post n aaa@%0~2592001s", "TimeOutOfRange MessageExpiration"),
            ("empty key", "post n aaa@%0", "LengthOutOfRange OrderingKey"),
            ("long key", "post n aaa@k%129", "LengthOutOfRange OrderingKey"),
            ("one queue too many", "post n aaa", "OverQuota Queues"),
            ("one message too many", "post q aaa", "OverQuota Messages"),
            ("one byte too many", "ack q m2 / post q aa", "OverQuota Bytes"),
            ("all at their limits", "ack q m2 / post q a@k%128+604800s~2592000s", "ok"),
        ],
    );
}

#[test]
fn put_is_refused_in_this_order() {
    check(
        "put",
        &[
            ("unknown project", "in x / put %0 timeout=0", "ProjectMissing"),
            ("empty name", "put %0 timeout=0", "LengthOutOfRange QueueName"),
            ("no timeout", "put n timeout=999ms life=0", "TimeOutOfRange MessageTimeout"),
            ("long timeout", "put n timeout=86401s life=0", "TimeOutOfRange MessageTimeout"),
            ("no life", "put n life=999ms dead=%0", "TimeOutOfRange MessageExpiration"),
            ("long life", "put n life=2592001s dead=%0", "TimeOutOfRange MessageExpiration"),
            ("empty target", "put n dead=%0/0", "LengthOutOfRange QueueName"),
            ("long target", "put n dead=n%256/0", "LengthOutOfRange QueueName"),
            ("zero reservations", "put n dead=/0", "CountOutOfRange MaxReservations"),
            ("many reservations", "put n dead=n/1001", "CountOutOfRange MaxReservations"),
            ("no target yet", "put n dead=/5", "DeadLetterUnnamed"),
            ("itself", "put n dead=n/5", "DeadLetterLoop"),
            ("one queue too many", "put n", "OverQuota Queues"),
            ("one target too many", "put q dead=n", "OverQuota Queues"),
            ("a queue that is there", "put q dead=e/1000 timeout=1s life=30d", "ok"),
        ],
    );
}

#[test]
fn reserve_is_refused_in_this_order() {
    check(
        "reserve",
        &[
            ("unknown project", "in x / reserve n 0", "ProjectMissing"),
            ("none", "reserve n 0 for 0", "CountOutOfRange Reservations"),
            ("too many", "reserve n 101 for 0", "CountOutOfRange Reservations"),
            ("no time", "reserve n 1 for 999ms", "TimeOutOfRange MessageTimeout"),
            ("long time", "reserve n 1 for 86401s", "TimeOutOfRange MessageTimeout"),
            ("unknown queue", "reserve n 1", "QueueMissing"),
            ("at its limits", "reserve q 100 for 86400s", "ok"),
        ],
    );
}

#[test]
fn ack_is_refused_in_this_order() {
    check(
        "ack",
        &[
            ("unknown project", "in x / ack n m3", "ProjectMissing"),
            ("unknown queue", "ack n m3", "QueueMissing"),
            ("unknown message", "ack q m0", "MessageMissing"),
            ("already acknowledged", "ack q m3 r1", "MessageMissing"),
            ("of another queue", "ack e m2", "MessageMissing"),
            ("no reservation", "ack q m1", "ReservationRequired"),
            ("foreign reservation", "ack q m1 r2", "ReservationStale"),
            ("forged reservation", "ack q m1 r1!", "ReservationStale"),
            ("of a free message", "ack q m2 r2", "ReservationStale"),
            ("of a reservation before", "reserve q 1 / ack q m2 r2", "ReservationStale"),
            ("of another project", &foreign("ack q m1 r4"), "ReservationStale"),
            ("of another project's message", &foreign("ack q m4 r4"), "MessageMissing"),
            ("held", "ack q m1 r1", "ok"),
            ("held, by the id after a touch", "ack q m1 r3", "ok"),
            ("free", "ack q m2", "ok"),
        ],
    );
}

#[test]
fn acks_are_refused_in_this_order() {
    check(
        "acks",
        &[
            ("unknown project", "in x / acks n m1*101", "ProjectMissing"),
            ("too many", "acks n m1*101", "CountOutOfRange Deletes"),
            ("unknown queue", "acks n m1", "QueueMissing"),
            ("first bad handle", "acks q m2 m3 m1 m2:r2", "ReservationRequired"),
            ("first bad handle", "acks q m2 m3 m2:r2 m1", "ReservationStale"),
            ("foreign reservation", "acks q m2 m1:r2", "ReservationStale"),
            ("forged reservation", "acks q m2 m1:r1!", "ReservationStale"),
            ("one before", "reserve q 1 / acks q m1:r1 m2:r2", "ReservationStale"),
            ("of another project", &foreign("acks q m2 m1:r4"), "ReservationStale"),
            ("another project's message", &foreign("acks q m4:r4"), "MessageMissing"),
            ("all gone", "acks q m3 m0", "MessageMissing"),
            ("some gone", "acks q m3 m1:r1 m2 m0", "ok"),
            ("none", "acks q", "ok"),
            ("none of a missing queue", "acks n", "QueueMissing"),
        ],
    );
}

#[test]
fn touch_is_refused_in_this_order() {
    check(
        "touch",
        &[
            ("unknown project", "in x / touch n m3 r1 for 0", "ProjectMissing"),
            ("no time", "touch n m3 r1 for 999ms", "TimeOutOfRange MessageTimeout"),
            ("long time", "touch n m3 r1 for 86401s", "TimeOutOfRange MessageTimeout"),
            ("unknown queue", "touch n m3 r1", "QueueMissing"),
            ("gone", "touch q m3 r1", "MessageMissing"),
            ("free", "touch q m2 r2", "ReservationStale"),
            ("foreign", "touch q m1 r2", "ReservationStale"),
            ("forged", "touch q m1 r1!", "ReservationStale"),
            ("never told", "touch q m1 r0", "ReservationStale"),
            ("one before", "reserve q 1 / touch q m2 r2", "ReservationStale"),
            ("of another project", &foreign("touch q m1 r4"), "ReservationStale"),
            ("another project's message", &foreign("touch q m4 r4"), "MessageMissing"),
            ("held", "touch q m1 r1 for 86400s", "ok"),
        ],
    );
}

#[test]
fn release_is_refused_in_this_order() {
    check(
        "release",
        &[
            ("unknown project", "in x / release n m3 r1 after 8d", "ProjectMissing"),
            ("long delay", "release n m3 r1 after 604801s", "TimeOutOfRange Delay"),
            ("unknown queue", "release n m3 r1", "QueueMissing"),
            ("gone", "release q m3 r1", "MessageMissing"),
            ("free", "release q m2 r2", "ReservationStale"),
            ("foreign", "release q m1 r2", "ReservationStale"),
            ("forged", "release q m1 r1!", "ReservationStale"),
            ("never told", "release q m1 r0", "ReservationStale"),
            ("one before", "reserve q 1 / release q m2 r2", "ReservationStale"),
            ("of another project", &foreign("release q m1 r4"), "ReservationStale"),
            ("another project's message", &foreign("release q m4 r4"), "MessageMissing"),
            ("held", "release q m1 r3 after 604800s", "ok"),
        ],
    );
}

#[test]
fn undo_is_refused_in_this_order() {
    check(
        "undo",
        &[
            ("unknown project", "in x / undo n m1:r1*101", "ProjectMissing"),
            ("too many", "undo n m1:r1*101", "CountOutOfRange Reservations"),
            ("unknown queue", "undo n m1:r1", "QueueMissing"),
            ("at its limit", "undo q m1:r1*100", "ok"),
            ("gone, free, foreign, forged", "undo q m3:r1 m2:r3 m1:r2 m1:r1!", "ok"),
        ],
    );
}

#[test]
fn clear_and_delete_are_refused_in_this_order() {
    for verb in ["clear", "delete"] {
        check(
            verb,
            &[
                ("unknown project", &format!("in x / {verb} n"), "ProjectMissing"),
                ("unknown queue", &format!("{verb} n"), "QueueMissing"),
                ("a queue", &format!("{verb} q"), "ok"),
            ],
        );
    }
}

#[test]
fn transactions_are_refused_in_this_order() {
    check(
        "tx",
        &[
            ("unknown project", "in x / tx tick", "ProjectMissing"),
            ("none", "tx", "CountOutOfRange Commands"),
            ("too many", &format!("tx {}", "tick ; ".repeat(101)), "CountOutOfRange Commands"),
            ("not of queues", "tx clear n ; drop-project", "TransactionMember"),
            ("the first refused", "tx clear q ; clear n ; reserve q 0", "QueueMissing"),
            ("none refused", &format!("tx {}", "clear q ; ".repeat(100)), "ok"),
        ],
    );
}

#[test]
fn keyed_requests_are_refused_in_this_order() {
    check(
        "key",
        &[
            ("empty key", "key /1 post q x", "LengthOutOfRange RetryKey"),
            ("another request", "key k/2 clear q", "RetryKeyMismatch"),
            ("one key too many", "key l/1 post q x", "OverQuota RetryKeys"),
            ("one too many, adding no work", "key l/1 clear n", "QueueMissing"),
            ("unknown project", "in x / key l/1 clear n", "ProjectMissing"),
            ("a known key", "key k/1 clear n", "ok"),
        ],
    );
}

#[test]
fn projects_and_tokens_are_refused_in_this_order() {
    check(
        "project",
        &[
            (
                "long id",
                &format!("in {} / nameless-project", "x".repeat(65)),
                "LengthOutOfRange ProjectId",
            ),
            ("no name", "nameless-project", "LengthOutOfRange ProjectName"),
            ("there already", "project", "ProjectExists"),
            ("a new one", &format!("in {} / project", "x".repeat(64)), "ok"),
        ],
    );
    check("quota", &[("unknown", "in x / quota", "ProjectMissing"), ("known", "quota", "ok")]);
    check("drop-project", &[("unknown", "in x / drop-project", "ProjectMissing")]);
    check(
        "token",
        &[
            ("unknown project", "in x / token %0", "ProjectMissing"),
            ("no id", "token %0", "LengthOutOfRange TokenId"),
            ("long id", "token t%65", "LengthOutOfRange TokenId"),
            ("long name", &format!("token t {}", "n".repeat(256)), "LengthOutOfRange TokenName"),
            ("there already", "token t", "TokenExists"),
            ("one too many", "token u", "OverQuota Tokens"),
            ("a new one", "quota tokens=2 / token u name", "ok"),
        ],
    );
    check(
        "revoke",
        &[
            ("unknown project", "in x / revoke u", "ProjectMissing"),
            ("unknown token", "revoke u", "TokenMissing"),
            ("a token", "revoke t", "ok"),
        ],
    );
}

#[test]
fn secrets_and_operator_tokens_are_rejected_in_this_order() {
    check_after(
        &["secret A key1:a", "login r.io me key1:x", "operator o"],
        "security",
        &[
            ("unknown project", "in x / secret %0 key2:v%40000", "ProjectMissing"),
            ("no name", "secret %0 key2:v%40000", "SecretInvalid"),
            ("long name", "secret N%129 key2:v%40000", "SecretInvalid"),
            ("a digit first", "secret 1A key2:v%40000", "SecretInvalid"),
            ("no variable name", "secret A-B key2:v%40000", "SecretInvalid"),
            ("long value", "secret B key2:v%32881", "LengthOutOfRange Secret"),
            ("another key", "secret B key2:v", "EncryptionKeyChanged"),
            ("no key", "secret B v", "EncryptionKeyChanged"),
            ("at its limits", "secret N%128 key1:v%32880", "ok"),
            ("delete, unknown project", "in x / drop-secret 1A", "ProjectMissing"),
            ("delete, bad name", "drop-secret 1A", "SecretInvalid"),
            ("delete, unknown", "drop-secret B", "SecretMissing"),
            ("to another key", "reencrypt A key1:a key2:a", "EncryptionKeyChanged"),
            (
                "a login to another key",
                "reencrypt-login r.io key1:x key2:x",
                "EncryptionKeyChanged",
            ),
            ("long password", "login r.io me key2:x%99999", "LengthOutOfRange LoginPassword"),
            ("a header alone", "login r.io me key1:", "LengthOutOfRange LoginPassword"),
            ("a login of another key", "login r.io me key2:x", "EncryptionKeyChanged"),
            ("a login without a key", "login r.io me x", "EncryptionKeyChanged"),
            ("in a transaction", "tx put q ; drop-secret A", "TransactionMember"),
            ("no operator id", "operator %0 %0", "LengthOutOfRange TokenId"),
            ("long operator id", "operator o%65 %0", "LengthOutOfRange TokenId"),
            ("no operator name", "operator o %0", "LengthOutOfRange TokenName"),
            ("long operator name", "operator o n%256", "LengthOutOfRange TokenName"),
            ("an operator again", "operator o", "TokenExists"),
            ("an operator at its limits", "operator o%64 n%255", "ok"),
            ("a project's token", "token t / revoke-operator t", "TokenMissing"),
            ("an operator as a project's token", "revoke o", "TokenMissing"),
        ],
    );
}

#[test]
fn permissions_and_secrets_of_codes_are_rejected_in_this_order() {
    let list = |item: &str, count| vec![item; count].join(",");
    let (too_many, most) = (list("post:%0", 65), list("post:p%512", 64));
    check_after(
        &["secret A key1:a", "token t"],
        "permissions",
        &[
            ("a token's", &format!("token t allow={too_many}"), "CountOutOfRange Permissions"),
            ("no pattern", "token t allow=post:%0", "LengthOutOfRange Pattern"),
            ("long pattern", "token t allow=post:p%513", "LengthOutOfRange Pattern"),
            ("a token at its limits", &format!("token u allow={most}"), "ok"),
            (
                "a code's",
                &format!("code n allow={too_many} secrets=B"),
                "CountOutOfRange Permissions",
            ),
            ("a code's pattern", "code n allow=post:p%513 secrets=B", "LengthOutOfRange Pattern"),
            (
                "many secrets",
                &format!("code n secrets={}", list("1", 33)),
                "CountOutOfRange Secrets",
            ),
            ("bad name", "code n secrets=1,B package=k0", "SecretInvalid"),
            ("unknown secret", "code n secrets=A,B package=k0", "SecretMissing"),
            (
                "a code at its limits",
                &format!("code n allow={most} secrets={}", list("A", 32)),
                "ok",
            ),
        ],
    );
}

#[test]
fn egress_commands_are_rejected_in_this_order() {
    let (count, name) =
        ("SettingInvalid: Give 1 to 256…", "SettingInvalid: The name of an egress…");
    let (uses, report) =
        ("SettingInvalid: The project uses…", "SettingInvalid: The egress report…");
    check_after(
        &["assign p 1", "assign set:s 2", "source own"],
        "egress",
        &[
            ("no address", "assign set:%0", count),
            ("too many", "assign set:%0 1..257", count),
            ("no name", "assign set:%0 127.0.0.1", name),
            ("long name", "assign set:s%65 127.0.0.1", name),
            ("a slash in the name", "assign set:a/b 127.0.0.1", name),
            ("loopback", "assign other 3 127.0.0.1 1", "SettingInvalid: 127.0.0.1 cannot…"),
            ("unspecified", "assign other 0.0.0.0", "SettingInvalid: 0.0.0.0 cannot…"),
            ("link-local", "assign other 169.254.0.1", "SettingInvalid: 169.254.0.1 cannot…"),
            ("multicast", "assign other 224.0.0.1", "SettingInvalid: 224.0.0.1 cannot…"),
            ("a project's", "assign other 3..257 1", "EgressAddressTaken"),
            ("a set's", "assign p 2", "EgressAddressTaken"),
            ("one too many in all", "assign p 3..257", "SettingInvalid: A cluster has at most…"),
            ("at its limits", "assign set:s%64 3..256", "ok"),
            ("release none", "unassign", count),
            ("release too many", "unassign 1..257", count),
            ("source, unknown project", "in x / source set:%0", "ProjectMissing"),
            ("source, no name", "source set:%0", name),
            ("unknown set", "source set:t", "EgressSetMissing"),
            ("a released set", "unassign 2 / source set:s replace", "EgressSetMissing"),
            ("from its own to a set", "source set:s", uses),
            ("from a set to its own", "source set:s replace / source own", uses),
            ("rules, unknown project", "in x / rules deny,10.0.0.1/8*65", "ProjectMissing"),
            ("many rules", "rules deny,10.0.0.1/8*65", "SettingInvalid: A project has at most…"),
            ("host bits", "rules deny,10.0.0.1/8,0-1", "SettingInvalid: 10.0.0.1/8 has host bits…"),
            ("port 0", "rules deny,10.0.0.0/8,0-1", "SettingInvalid: 0-1 is not a range…"),
            ("reversed ports", "rules deny,10.0.0.0/8,2-1", "SettingInvalid: 2-1 is not a range…"),
            ("rules at their limits", "rules deny,10.0.0.0/8,1-65535*64", "ok"),
            ("in a transaction", "tx put q ; source host", "TransactionMember"),
            ("an unordered report", "offer a 2:ready 1:ready", report),
            ("an address declared twice", "offer a 1:ready 1:failed", report),
            ("many declared", "offer a 1..65:ready", report),
            ("a report at its limits", "offer a 1..64:ready", "ok"),
        ],
    );
}

#[test]
fn a_fenced_request_is_rejected_first_and_changes_no_row() {
    for request in
        ["post q a", "audit resources/q tx put q ; post r a", "key k/1 submit hello a", "clear n"]
    {
        let after = |end: &str| format!("{end} / as t1.1 {request}");
        check_after(
            WORK,
            "as",
            &[
                ("waiting", &format!("as t2.0 {request}"), "AttemptEnded"),
                ("a later attempt", &format!("as t1.2 {request}"), "AttemptEnded"),
                ("complete", &after("report t1.1@a/1 complete"), "AttemptEnded"),
                ("timed out", &after("report t1.1@a/1 timeout"), "AttemptEnded"),
                ("passed on", &after("report t1.1@a/1 lost"), "AttemptEnded"),
                ("lost", &after("lose a 1"), "AttemptEnded"),
                ("superseded", &after("lose a 1 / join b 1 / place t1@b/1"), "AttemptEnded"),
                ("another project", &after("in other / project"), "AttemptEnded"),
                ("current", &after("put n"), "ok"),
            ],
        );
    }
}

#[test]
fn init_is_refused_in_this_order() {
    check("init", &[("initialized", "init", "GroupInitialized")]);
    let mut world = World::empty();
    let command = Command::InitGroup { cluster_version: 99, secret: SECRET };
    let request = Request { project: ProjectId::new(""), retry: None, origin: None, command };
    let part = bessemer_engine::encode_part(None, &[request]);
    let batch = bessemer_engine::encode_batch(Default::default(), &[part]);
    let fault = world.engine.apply(LogIndex(1), &batch).unwrap_err();
    assert!(matches!(fault, Fault::UnknownVersion { cluster_version: 99 }), "{fault}");
    let fault = world.engine.apply(LogIndex(2), &batch).unwrap_err();
    assert!(matches!(fault, Fault::Stopped), "nothing goes on after a fault");
    assert!(matches!(world.engine.commit(&[]), Err(Fault::Stopped)), "nothing half is written");
}

#[test]
fn codes_are_refused_in_this_order() {
    check_after(
        WORK,
        "codes",
        &[
            ("unknown project", "in x / code %0 max=0", "ProjectMissing"),
            ("empty name", "code %0 max=0", "LengthOutOfRange CodeName"),
            ("long name", "code n%256 max=0", "LengthOutOfRange CodeName"),
            ("long config", "code n config=c%65537 env=e%65537", "LengthOutOfRange Config"),
            ("long environment", "code n env=e%65531 max=0", "LengthOutOfRange Environment"),
            ("none at once", "code n max=0 retries=11", "CountOutOfRange Concurrency"),
            ("many retries", "code n retries=101/8d", "CountOutOfRange Retries"),
            ("late retries", "code n retries=10/604801s", "TimeOutOfRange RetryDelay"),
            ("no package", "code n package=k0", "PackageMissing"),
            (
                "half a package",
                "package 262145 / part k1 0 a / code n package=k1",
                "PackageMissing",
            ),
            ("another's package", "package 1 / in other / project / part k1 0 a", "PackageMissing"),
            ("a part too early", "package 262145 / part k1 1 a", "PackageMissing"),
            ("a part too short", "package 262145 / part k1 0 a!", "LengthOutOfRange PackagePart"),
            ("an empty package", "package 0", "LengthOutOfRange Package"),
            ("a large package", "package 67108865", "LengthOutOfRange Package"),
            ("at its limits", "code n%255 max=1 retries=10/604800s config=c%65531", "ok"),
            ("pause of another's", "in other / project / pause c1", "CodeMissing"),
            ("pause of a deleted one", "pause c2", "CodeMissing"),
            ("deleted before", "drop-code c2", "CodeMissing"),
        ],
    );
}

#[test]
fn tasks_are_refused_in_this_order() {
    check_after(
        WORK,
        "tasks",
        &[
            ("unknown project", "in x / submit gone a*1001", "ProjectMissing"),
            ("none", "submit hello", "CountOutOfRange Tasks"),
            ("too many", "submit hello a%65537*1001", "CountOutOfRange Tasks"),
            ("long payload", "submit gone a%1048577<0+367d/%0", "LengthOutOfRange Payload"),
            ("no time", "submit gone a<999ms+367d/%0", "TimeOutOfRange TaskTimeout"),
            ("long time", "submit gone a<86401s+367d/%0", "TimeOutOfRange TaskTimeout"),
            ("long delay", "submit gone a<1s+31622401s/%0", "TimeOutOfRange Delay"),
            ("long pool", "submit gone a/p%65", "LengthOutOfRange PoolName"),
            ("unknown code", "submit gone a", "CodeMissing"),
            ("at its limits", "submit hello a%1048576<3600s+366d/p%64", "ok"),
            ("cancel of another's", "in other / project / cancel t1", "TaskMissing"),
            ("cancel of an ended one", "cancel t3", "TaskEnded"),
            ("progress of nothing", "progress t0 101 m%1025", "TaskMissing"),
            ("more than all", "progress t3 101 m%1025", "CountOutOfRange Percent"),
            ("long message", "progress t3 100 m%1025", "LengthOutOfRange TaskMessage"),
            ("progress of an ended one", "progress t3 100 m%1024", "TaskEnded"),
            ("again, but nothing", "again t0 after 367d", "TaskMissing"),
            ("again, but late", "drop-code c1 / again t3 after 31622401s", "TimeOutOfRange Delay"),
            ("again, without its code", "drop-code c1 / again t3", "CodeMissing"),
            ("again", "again t3 after 366d", "ok"),
        ],
    );
}

#[test]
fn schedules_and_runners_are_refused_in_this_order() {
    check_after(
        WORK,
        "schedules and runners",
        &[
            ("unknown project", "in x / schedule gone a%65537", "ProjectMissing"),
            ("long payload", "schedule gone a%65537 every 1s", "LengthOutOfRange Payload"),
            ("too often", "schedule gone a every 9999ms", "TimeOutOfRange ScheduleEvery"),
            ("unknown code", "schedule gone a every 60s", "CodeMissing"),
            ("no expression", "schedule gone a cron -%0", "LengthOutOfRange Cron"),
            ("long expression", "schedule gone a cron *%256", "LengthOutOfRange Cron"),
            ("unknown schedule", "unschedule s0", "ScheduleMissing"),
            ("another's schedule", "in other / project / unschedule s1", "ScheduleMissing"),
            ("no plans", "plan", "CountOutOfRange Schedules"),
            ("many plans", "plan s1*101 1s 61s", "CountOutOfRange Schedules"),
            ("a plan for nobody", "plan s1 1s 61s", "ok"),
            ("empty runner", "join %0 0", "LengthOutOfRange RunnerId"),
            ("long runner", "join r%65 0", "LengthOutOfRange RunnerId"),
            (
                "many slots of many pools",
                "join r%64 1001 a b c d e f g h i j k l m n o p q",
                "CountOutOfRange Slots",
            ),
            ("many slots", "join r 1001", "CountOutOfRange Slots"),
            ("many pools", "join r 1 a b c d e f g h i j k l m n o p q", "CountOutOfRange Pools"),
            ("a pool without a name", "pool %0 x=9 within 0s", "LengthOutOfRange PoolName"),
            ("a pool in no time", "pool q x=9 within 0s", "TimeOutOfRange StartWithin"),
            ("too little memory", "pool q x=9 memory 15 disk 0", "CountOutOfRange MemoryMib"),
            ("too much memory", "pool q x=9 memory 67108865", "CountOutOfRange MemoryMib"),
            ("no disk", "pool q x=9 memory 16 disk 0", "CountOutOfRange DiskMib"),
            ("a pool for nobody", "pool q x=9 within 1s", "ProjectMissing"),
            ("more than it has", "pool default p=2 within 1s", "PoolTooSmall"),
            ("all that it has", "pool default p=1 within 1ms", "ok"),
            ("nothing to forget", "drop-pool default", "PoolMissing"),
            ("no places", "place", "CountOutOfRange Places"),
            ("long end", "report t1.1@a/1 error m%1025", "LengthOutOfRange TaskMessage"),
            ("long log", "report t1.1@a/1 logged 0 l%262145", "LengthOutOfRange Log"),
            ("an end", "report t1.1@a/1 error m%1024", "ok"),
        ],
    );
}

#[test]
fn workers_of_queues_are_refused_in_this_order() {
    check_after(
        WORK,
        "workers",
        &[
            ("itself as dead letters", "put n dead=n worker=%0", "DeadLetterLoop"),
            ("empty code", "put n worker=%0/%0<0", "LengthOutOfRange CodeName"),
            ("long code", "put n worker=n%256/%0<0", "LengthOutOfRange CodeName"),
            ("long pool", "put n worker=gone/p%65", "LengthOutOfRange PoolName"),
            ("no time", "put n worker=gone<999ms", "TimeOutOfRange TaskTimeout"),
            ("long time", "put n worker=gone<86401s", "TimeOutOfRange TaskTimeout"),
            ("unknown code", "quota queues=0 / put n worker=gone", "CodeMissing"),
            ("another's code", "in other / project / put n worker=hello", "CodeMissing"),
            ("one queue too many", "quota queues=0 / put n worker=hello", "OverQuota Queues"),
            ("at its limits", "put n worker=hello/p%64<3600s", "ok"),
            ("no slots", "work", "CountOutOfRange Places"),
            ("a slot", "work n@a/1", "ok"),
        ],
    );
}

#[test]
fn a_project_has_so_many_codes_and_a_code_so_many_revisions_with_tasks() {
    let mut world = World::new();
    for number in 0..1000 {
        assert!(!world.say(&format!("code n{number}")).contains("rejected"));
    }
    assert_eq!(world.say("code one-more"), "rejected OverQuota Codes");
    for _ in 1..100 {
        world.say("submit n5 a");
        assert!(!world.say("code n5").contains("rejected"));
    }
    world.say("submit n5 a");
    assert_eq!(world.say("code n5"), "rejected OverQuota Revisions");
    // Once the oldest is not needed, it goes.
    world.say("cancel t1");
    assert_eq!(world.say("code n5"), "c6 revision 101");
    // At the limit, so does a recent one.
    assert_eq!(world.say("code n5"), "c6 revision 102");
    world.say("submit n5 a");
    assert_eq!(world.say("code n5"), "rejected OverQuota Revisions");
    assert!(!world.say("drop-code c1").contains("rejected"));
    assert_eq!(world.say("code one-more"), "c1001 revision 1");
}
