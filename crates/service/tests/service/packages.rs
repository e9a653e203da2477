//! Packages of codes, on their way into the log.

use std::sync::atomic::Ordering;
use std::time::Duration;

use bessemer_harness::World;
use bessemer_model::CodeName;
use bessemer_model::limits::PACKAGE_PART_BYTES;
use bessemer_model::work::{CodeSettings, Program};
use bessemer_service::{Caller, PackageChange};
use tokio::time::Instant;

#[tokio::test(start_paused = true)]
async fn an_upload_leaves_three_quarters_of_the_time_to_others() {
    let world = World::start();
    world.node.round_ms.store(10, Ordering::SeqCst);
    let package = vec![7; 2 * PACKAGE_PART_BYTES as usize + 1];
    let settings = CodeSettings {
        program: Program { command: "true".into(), ..Program::default() },
        ..CodeSettings::default()
    };
    let (code, package) = (CodeName::new("large"), PackageChange::New(&package));
    let before = Instant::now();
    let put =
        world.service.put_code(Caller::admin(), &world.project, code, settings, package, None);
    assert_eq!(put.await.expect("put").1, 1);
    // It begins, sends three parts with two rests between them, and is put.
    assert_eq!(before.elapsed(), Duration::from_millis(10 + 3 * 10 + 2 * 30 + 10));
}

#[tokio::test(start_paused = true)]
async fn an_equal_upload_sends_no_part_to_the_log() {
    let world = World::start();
    world.node.round_ms.store(10, Ordering::SeqCst);
    let zip = vec![7; 2 * PACKAGE_PART_BYTES as usize + 1];
    let put = |name: &str| {
        let (name, settings) = (CodeName::new(name), CodeSettings::default());
        let package = PackageChange::New(&zip);
        world.service.put_code(Caller::admin(), &world.project, name, settings, package, None)
    };
    put("first").await.expect("put");
    let before = Instant::now();
    put("second").await.expect("put");
    // In virtual time, two rounds: it begins, and is put.
    assert_eq!(before.elapsed(), Duration::from_millis(10 + 10));
}
