//! The rule of ownership, without a cluster.

use std::path::Path;

use super::*;
use crate::app;
use crate::plan::{Options, Plan, Step};

/// Two programs of one application, each with a function and triggers.
const BILLING: &str = "code.bill.image = 'i'
    schedules.invoices = { code = 'bill', every = '1h' }
    queues.paid.subscribers = { ledger.code = 'bill', bank.url = 'https://bank.example/' }
    routes.'POST /in'.queue = 'paid'\n";
const CRM: &str = "code.greet.image = 'i'\n";

/// Workers have all its functions.
fn load(text: &str, reach: Reach) -> App {
    let root = app::parse("m", &format!("name = 'shop'\n{text}"), "").unwrap();
    let mut app = App { reach, ..App::build(&root, Path::new("m"), "").unwrap() };
    for resource in app.resources.values_mut() {
        if let Spec::Code(code) = &mut resource.spec {
            code.settings.as_mut().unwrap().on_workers = true;
        }
    }
    app
}

fn registered(text: &str) -> Live {
    let mut live = Live::default();
    for (id, resource) in load(text, Reach::Program).resources {
        for id in resource.spec.subscribers() {
            live.owners.insert(id.clone(), "shop".into());
            live.backlog.insert(id, 0);
        }
        live.owners.insert(id.clone(), "shop".into());
        live.resources.insert(id, resource.spec);
    }
    live
}

/// The sorted steps, or the error.
fn steps(live: &Live, text: &str, reach: Reach) -> String {
    match Plan::new(&load(text, reach), live, Options::default()) {
        Ok(plan) => {
            Vec::from_iter(BTreeSet::from_iter(plan.steps.iter().map(Step::line))).join("; ")
        }
        Err(error) => error.to_string(),
    }
}

const ALL_PAUSED: &str = "pause queue paid; pause route POST /in; pause schedule invoices";

#[test]
fn another_programs_triggers_are_paused_only_when_its_functions_are_idle() {
    let mut live = registered(&format!("{BILLING}{CRM}"));
    assert_eq!(steps(&live, CRM, Reach::Program), "");
    live.idle.insert("bill".into());
    assert_eq!(steps(&live, CRM, Reach::Program), ALL_PAUSED);
    assert_eq!(steps(&live, CRM, Reach::Functions), "");
    let plan = Plan::new(&load(CRM, Reach::Program), &live, Options::default()).unwrap();
    assert_eq!(plan.idle_functions, BTreeSet::from([Kind::Code.named("bill")]));

    live.own_pauses.extend(plan.idle_functions);
    assert!(ends_idleness(&load(BILLING, Reach::Program), &live));
    assert!(!ends_idleness(&load(CRM, Reach::Program), &live));
}

#[test]
fn a_worker_that_has_the_function_pauses_its_triggers_at_once() {
    let function = "code.bill.image = 'i'\n";
    assert_eq!(steps(&registered(BILLING), function, Reach::Program), ALL_PAUSED);
    // The route and the URL may be the other program's, unless one manifest describes both.
    let live = registered(&format!("{BILLING}{CRM}"));
    assert_eq!(steps(&live, function, Reach::Program), "pause schedule invoices");
    assert_eq!(steps(&live, function, Reach::Manifest), ALL_PAUSED);
    let bank = format!("{function}queues.paid.subscribers.bank.url = 'https://bank.example/'");
    assert_eq!(
        steps(&live, &bank, Reach::Program),
        "pause schedule invoices; pause subscriber paid/ledger"
    );
}

#[test]
fn only_a_deploy_pauses_the_triggers_of_a_deployed_function() {
    let mut live = registered(&format!("{CRM}schedules.s = {{ code = 'job', every = '1h' }}"));
    let job = Kind::Code.named("job");
    live.resources.insert(job.clone(), Spec::Code(Box::default()));
    live.owners.insert(job, "shop".into());
    live.idle.insert("job".into());
    assert_eq!(steps(&live, CRM, Reach::Program), "");
    assert_eq!(steps(&live, CRM, Reach::Application), "pause schedule s");
}

#[test]
fn the_first_declaration_adopts_a_queue_that_a_post_has_created() {
    let (id, mut live) = (Kind::Queue.named("q"), registered("queues.q = {}"));
    live.owners.clear();
    let Spec::Queue(bare) = live.resources[&id].clone() else { panic!() };
    let posted = |total, ready| {
        Posted::of(&v1::Queue { total: Some(total), ready: Some(ready), ..(*bare).clone() })
    };
    assert_eq!(posted(0, 0), None);
    assert_eq!(Posted::of(&v1::Queue { total: Some(1), delay_ms: 1, ..(*bare).clone() }), None);

    live.posted.insert(id.clone(), posted(2, 2).unwrap());
    for text in ["queues.q = {}", "queues.q.fifo = true", "queues.q.subscribers.a.queue = 'x'"] {
        let steps = steps(&live, text, Reach::Program);
        assert!(steps.starts_with("update queue q: adopted"), "{steps}");
    }
    live.posted.insert(id, posted(2, 1).unwrap());
    assert_eq!(steps(&live, "queues.q = {}", Reach::Program), "");
    assert!(steps(&live, "queues.q.delay = 1", Reach::Program).contains("q: adopted, delay"));
    assert!(steps(&live, "queues.q.fifo = true", Reach::Program).contains("cannot change"));
}

fn set(words: &str) -> BTreeSet<String> {
    words.split(' ').map(str::to_owned).collect()
}

/// `registration` is `SETTINGS.RELEASE`.
fn worker(registration: &str, functions: &str) -> Worker {
    Worker {
        application: "shop".into(),
        version: release_of(registration).into(),
        registration: registration.into(),
        functions: set(functions),
        pools: set("default"),
        is_serving: true,
    }
}

#[test]
fn settings_return_when_no_worker_has_the_later_ones() {
    use Restore::{AfterRollback, No, Replacing};
    let stopping = Worker { is_serving: false, ..worker("fifty.v1", "f") };
    let silent = Worker { registration: String::new(), ..worker("fifty.v1", "f") };
    for (registrations, others, expected) in [
        ("fifty.v1 one.v1", vec![], No),
        ("one.v1 fifty.v1", vec![], Replacing("fifty.v1")),
        ("one.v1 fifty.v1", vec![worker("one.v1", "f"), stopping], Replacing("fifty.v1")),
        ("one.v1 fifty.v1", vec![worker("fifty.v1", "f")], No),
        ("one.v1 fifty.v1", vec![silent.clone()], No),
        ("fifty.v1 one.v1 incomplete.v1", vec![], Replacing(&incomplete("fifty.v1"))),
        // A worker with other modules neither causes nor delays it.
        ("one.v1 mail.v1", vec![worker("mail.v1", "g")], No),
        ("one.v1 fifty.v1 mail.v1", vec![worker("mail.v1", "g")], Replacing("fifty.v1")),
        ("one.v1 fifty.v1 crm.c7", vec![worker("crm.c7", "g")], Replacing("fifty.v1")),
        ("one.v1 fifty.v1 next.v2", vec![], AfterRollback),
        ("one.v1 next.v2", vec![silent], AfterRollback),
        ("one.v1 fifty.v1 next.v2", vec![worker("next.v2", "f")], No),
        ("one.v1 next.v2", vec![worker("next.v2", "g")], No),
    ] {
        let all = Vec::from_iter(registrations.split(' ').map(str::to_owned));
        assert_eq!(restore(&all, &worker("one.v1", "f"), &others), expected, "{all:?} {others:?}");
    }
}

#[test]
fn a_shared_celery_task_needs_different_queues() {
    let of = |application: &str, pools| Worker {
        application: application.into(),
        pools: set(pools),
        ..worker("", "sync")
    };
    let shared = BTreeMap::from([("sync".to_owned(), "owner".to_owned())]);
    let conflicts = |other: Worker, is_running| {
        queue_conflict(&of("crm", "default mail"), &shared, &[other], is_running).is_some()
    };
    assert!(conflicts(of("owner", "mail"), false) && conflicts(of("owner", "mail"), true));
    assert!(!conflicts(of("owner", "billing"), false) && !conflicts(of("crm", "mail"), false));
    assert!(!conflicts(Worker { functions: set("other"), ..of("owner", "mail") }, false));
    // Of two running applications that do not own the task, the one with the first name stays.
    assert!(conflicts(of("wiki", "mail"), false) && !conflicts(of("wiki", "mail"), true));
    assert!(conflicts(of("blog", "mail"), true));
}
