//! A small request causes bounded work, however large the stored settings are.

use crate::world::World;

fn world_at(version: u32) -> World {
    let mut world = World::empty();
    world.say(&format!("init {version}"));
    world.say("project");
    world
}

fn joined(count: usize, separator: &str, each: impl Fn(usize) -> String) -> String {
    (0..count).map(each).collect::<Vec<_>>().join(separator)
}

fn create(world: &mut World, words: &str) {
    let answer = world.say(words);
    assert!(answer.starts_with("created"), "{answer}");
}

fn put_wide(world: &mut World, queue: &str) {
    create(world, &format!("put {queue} subs={}", joined(100, ",", |n| format!("s{n}"))));
}

#[test]
fn the_loop_checks_of_a_transaction_share_one_budget() {
    let mut world = world_at(2);
    for hub in 0..5 {
        let targets = joined(98, ",", |n| format!("s{n}>q{hub}-{n}"));
        create(&mut world, &format!("put hub{hub} subs={targets}"));
        (0..98).for_each(|n| put_wide(&mut world, &format!("q{hub}-{n}")));
    }
    create(&mut world, &format!("put root subs={}", joined(5, ",", |n| format!("s{n}>hub{n}"))));
    let puts = |name, count| joined(count, " ; ", |n| format!("put {name}{n} subs=s>root"));
    assert!(world.say(&format!("tx {}", puts("old", 2))).starts_with("[created"));

    world.say("upgrade 3");
    let refused = world.say(&format!("tx {}", puts("new", 100)));
    assert!(refused.contains("TooExpensive") && refused.contains("command 1."), "{refused}");
    assert_eq!(world.info("new0"), "no queue");
    assert!(world.say(&format!("tx {}", puts("new", 1))).starts_with("[created"));
    let cheap = joined(100, " ; ", |n| format!("put cheap{n} subs=s>q0-0 errors=e"));
    assert!(world.say(&format!("tx {cheap}")).starts_with("[created"));
}

#[test]
fn a_cascade_of_alerts_stops_at_the_budget_and_continues_with_the_next_change() {
    let mut world = world_at(3);
    put_wide(&mut world, "wide");
    for n in 0..400 {
        let next = n + 1;
        create(&mut world, &format!("put q{n} alerts=fixed/asc/1/q{next},progressive/asc/1/wide"));
    }
    world.say("post q0 a");
    let reached = (0..400).take_while(|n| world.info(&format!("q{n}")).starts_with("size 1"));
    let reached = reached.count();
    assert!((300..400).contains(&reached), "{reached}");
    world.say(&format!("post q{} a", reached - 1));
    assert!(world.info("q400").starts_with("size 1"));
}

#[test]
fn deleting_the_deliveries_of_messages_uses_the_budget() {
    let mut world = world_at(3);
    put_wide(&mut world, "q");
    world.say(&format!("post q {}", joined(401, " ", |_| "x".into())));
    while !world.info("q").contains("reserved 401") {
        world.say("dispatch q");
    }
    let hundred = |n| format!("acks q {}", joined(100, " ", |m| format!("m{}", 100 * n + m + 1)));
    let refused = world.say(&format!("tx {} ; acks q m401", joined(4, " ; ", hundred)));
    assert!(refused.contains("TooExpensive") && refused.contains("command 4."), "{refused}");
}
