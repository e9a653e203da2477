//! Every kind of object is created and deleted, and no row is left.

use std::collections::BTreeSet;
use std::fs;

use bessemer_engine::read;
use bessemer_model::Millis;
use bessemer_seam::kv::Table;

use crate::transcripts::stories;
use crate::world::World;

/// Longer than every retention period.
const LONG: Millis = Millis::from_secs(1_000 * 86_400);

const CREATE: &str = "token t | operator o | secret DB key1:a | login r.io me key1:x
    access-key BSMK000000000000000A key1:a | route POST /a >q
    package 10 app | part k1 0 hello | code hello package=k1 secrets=DB | package 5
    join a 4 | join g 1 gpu | pool gpu p=1 within 5s | share 4
    submit hello a b c d+1h | place t1@a/1 t2@a/1 | report t1.1@a/1 running
    report t1.1@a/1 logged 0 text | report t1.1@a/1 complete result=x
    schedule hello a from 1h every 1h | schedule hello a from 1h cron minutely
    put w worker=hello | put q life=7d dead=d/1 tags=a:1 alerts=fixed/asc/99/d
    key K post q a b | reserve q 2 | release q m1 r1 | change q bury:m2:r2 | reserve q 1 | move d
    post q c@k d@k e+1h f!pri=5 g!id=1 h^color=red | pause-queue q 1h
    put f fifo | post f a@g | receive f 1 attempt x
    put s subs=a retries=0 errors=e | post s x y z@k z@k | dispatch s a
    dispatch s m10:r4=200 m11:r5=500 | assign p 1 | source own";

/// At cluster version 3: a shared package, a protected failure in a full history, an application
/// and a named schedule.
const SHARE_AND_EVICT: &str = "package 10 app | code twin package=k1 | package 10 app
    quota history=4 | source host | submit twin a*5 | place t5@a/1 | report t5.1@a/1 error
    cancel t6 | cancel t7 | cancel t8 | cancel t9 | source own
    lock shop ann 0s +code:hello | reschedule s1 hello a from 1h every 1h name=hourly";

const DELETE: &str = "revoke t | revoke BSMK000000000000000A | drop-secret DB | logout r.io
    drop-route POST /a | unschedule s1 | unschedule s2 | report t2.1@a/1 complete
    cancel t3 | cancel t4 | delete w | delete q | delete d | delete f | delete s | delete e
    drop-code c1 | drop-code =twin | source host | forget shop";

/// What belongs to the cluster, and so outlives a project.
const DELETE_SHARED: &str = "revoke-operator o | drop-pool gpu | unassign 1 | lose a 1 | lose g 1";

/// Applies commands that are separated by `|` or line breaks. None may be rejected.
pub fn say_all(world: &mut World, lines: &str) {
    for line in lines.split(['|', '\n']) {
        let answer = world.say(line);
        assert!(!answer.contains("rejected"), "{line}: {answer}");
    }
}

/// Sweeps all garbage, and settles every timer that is due within `time`.
pub fn pass(world: &mut World, time: Millis) {
    while world.engine.garbage_left() {
        world.say("sweep");
    }
    let applied = world.engine.applied();
    let until = applied.log_time.max(world.now()).after(time);
    world.set_time(until.after(applied.cluster.rewound));
    while world.engine.applied().log_time < until {
        world.say("tick");
    }
}

#[test]
fn deleting_each_object_or_its_project_leaves_no_row() {
    for (version, one_by_one) in [(2, false), (2, true), (3, false), (3, true)] {
        let mut world = World::empty();
        say_all(&mut world, &format!("init {version} | project | {CREATE} | upgrade 3"));
        assert!(world.say("status s m10").contains("Delivered"));
        say_all(&mut world, SHARE_AND_EVICT);
        assert!(world.rows().contains("G 1"), "{}", world.rows());
        if one_by_one {
            say_all(&mut world, DELETE);
            pass(&mut world, LONG);
            // Of the project, only its own row, its usage and its statistics remain.
            let kinds: String = world.rows().matches(char::is_alphabetic).collect();
            assert_eq!(kinds.replace(['L', 'N', 'k', 'n', 'o', 'p', 'r'], ""), "Pbw");
        }
        say_all(&mut world, "drop-project");
        pass(&mut world, LONG);
        say_all(&mut world, DELETE_SHARED);
        // A deleted project's egress row blocks its last tasks, and goes with a later egress change.
        say_all(&mut world, "project | source host | drop-project");
        pass(&mut world, LONG);
        // The node's proposal stream, the active key's id, and the counters of ids and of egress.
        // An upgrade also records where the index of tasks by message starts.
        assert_eq!(world.rows(), format!("L 1, k 1, n {}, r 1", if version == 2 { 2 } else { 1 }));
    }
}

/// Covers new kinds of rows without a change here, because each has a transcript.
#[test]
fn no_transcript_leaves_a_row_of_a_deleted_project() {
    // Those above, runners, operators, sign-ins, pools, egress settings, refill, and the audit log.
    // A worker's functions go with its runner row, when the leader finds its lease expired.
    const SHARED: [&str; 15] =
        ["!", "&", "@", "L", "k", "n", "r", "N", "^", "o", "p", "m", "a", "e", "f"];
    let mut leaks = Vec::new();
    for path in stories() {
        for (number, story) in fs::read_to_string(&path).unwrap().split("\n\n").enumerate() {
            let mut world = World::new();
            let mut projects = BTreeSet::from([world.project.clone()]);
            for line in story.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
                world.say(line.split("->").next().unwrap());
                projects.insert(world.project.clone());
            }
            for project in projects {
                if read::project(world.engine.kv(), &project).unwrap().is_some() {
                    let mut request = crate::security::request(&mut world, "drop-project");
                    request.project = project;
                    world.entry(None, &[request]);
                }
            }
            pass(&mut world, LONG);
            let rows = world.rows();
            let mut kinds = rows.split(", ").filter_map(|count| count.split_once(' '));
            // Sign-ins share their tag with the index of tasks by message.
            let dump = world.engine.kv().dump();
            let indexed =
                dump.iter().any(|(table, key, _)| *table == Table::Index && key[0] == b'@');
            // Of the rows under `!`, only that of refill belongs to no project.
            let has_lines = dump.iter().any(|(_, key, _)| key[0] == b'!' && key.len() > 1);
            if indexed || has_lines || kinds.any(|(kind, _)| !SHARED.contains(&kind)) {
                leaks.push(format!("{}, story {number}: {rows}", path.display()));
            }
        }
    }
    assert!(leaks.is_empty(), "{leaks:#?}");
}
