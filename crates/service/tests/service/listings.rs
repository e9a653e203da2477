//! Listings that have to look at very many tasks.

use std::time::Duration;

use bessemer_harness::World;
use bessemer_model::work::{CodeSettings, NewTask, Program};
use bessemer_model::{CodeName, Millis, PoolName};
use bessemer_service::{Caller, Freshness, ListTasks, PackageChange, Page, StateSet};
use tokio::time::Instant;

#[tokio::test(start_paused = true)]
async fn a_long_search_lets_others_go_and_a_page_that_is_soon_full_does_not_wait() {
    let world = World::start();
    let (service, project, code) = (&world.service, &world.project, CodeName::new("hello"));
    let settings = CodeSettings {
        program: Program { command: "hello".into(), ..Program::default() },
        ..CodeSettings::default()
    };
    let package = PackageChange::Remove;
    let put = service.put_code(Caller::admin(), project, code.clone(), settings, package, None);
    put.await.expect("put");
    let task = NewTask {
        code,
        payload: Vec::new(),
        priority: None,
        timeout: Millis(1_000),
        delay: Millis::ZERO,
        pool: PoolName::new("default"),
        label: "".into(),
        trace: None,
        options: Default::default(),
    };
    for _ in 0..201 {
        service
            .submit(Caller::admin(), project, vec![task.clone(); 100], None)
            .await
            .expect("made");
    }
    for (code, count, rest_ms) in [("hello", 10, 0), ("other", 0, 1)] {
        let list = ListTasks {
            code: Some(CodeName::new(code)),
            pool: None,
            label: None,
            from: Millis::ZERO,
            to: Millis(u64::MAX),
            states: StateSet::default(),
            page: Page::first(10),
        };
        let before = Instant::now();
        let found = service.all_tasks(Caller::admin(), project, list, Freshness::Stale).await;
        assert_eq!(found.expect("listed").len(), count);
        assert_eq!(before.elapsed(), Duration::from_millis(rest_ms), "{code}");
    }
}
