//! Manifests and plans, without a cluster.

use std::path::Path;

use super::app::{self, App, Kind, Spec};
use super::keys;
use super::live::Live;
use super::plan::{Options, Plan, Step};

const PRUNE: Options =
    Options { prune: true, force: false, adopt: false, take_over: false, switch_env: false };
const JOB: &str = "code.job.image = 'i'\n";

/// `text` starts at line 2.
fn load(text: &str, environment: &str) -> anyhow::Result<App> {
    let root = app::parse("m", &format!("name = 'shop'\n{text}"), environment)?;
    App::build(&root, Path::new("m"), environment)
}

fn deployed(text: &str) -> Live {
    let mut live = Live::default();
    for (id, resource) in load(text, "").unwrap().resources {
        for id in resource.spec.subscribers() {
            live.owners.insert(id.clone(), "shop".into());
            live.backlog.insert(id, 0);
        }
        live.owners.insert(id.clone(), "shop".into());
        live.resources.insert(id, resource.spec);
    }
    live
}

/// The steps, or the error.
fn plan_with(live: &Live, text: &str, environment: &str, options: Options) -> String {
    match load(text, environment).and_then(|app| Plan::new(&app, live, options)) {
        Ok(plan) => plan.steps.iter().map(Step::line).collect::<Vec<_>>().join("; "),
        Err(error) => error.to_string(),
    }
}

fn plan(live: &Live, text: &str) -> String {
    plan_with(live, text, "", Options::default())
}

#[test]
fn each_mistake_is_reported_at_its_line() {
    for (text, expected) in [
        ("[code.a]\nretrys = 1", "unknown key code.a.retrys; did you mean retries?"),
        ("[environments.unused]\nqueus.a = {}", "did you mean queues?"),
        ("[code.a]\nretries = 101", "from 0 to 100, not 101"),
        ("[code.a]\nretries = 99999999999999999999", "out of range"),
        ("[code.a]\ntimeout = '1 month'", "expected a duration"),
        ("[code.a]\ntimeout = '-5s'", "expected a duration"),
        ("[code.a]\nrate = '5/week'", "such as 100/s"),
        ("[code.a]\nlimit = ['x', 'x']", "listed twice"),
        ("[code.a]\nlimit = ['x', 1]", "expected text in quotes"),
        ("[code.a]\nlimit = ['x', 'y']\nimage = 'i'\n[limits.x]", "no shared limit y"),
        ("[code.a]\nenv.VERSION = 1.10", "expected text in quotes"),
        ("[code.a]\ncommand = 'open", "string"),
        ("[code.a]\n[code.a]", "duplicate"),
        ("\n[code.a]", "nothing to run"),
        ("\n[[queues]]", "expected a table"),
        ("[code.a]\nburst = 2\nimage = 'i'", "burst requires rate"),
        ("[code.a]\nsecrets = ['KEY']\nimage = 'i'", "bessemer secret set KEY"),
        ("[code.a]\nenv.K = 1\nsecrets = ['K']\nimage = 'i'", "K is also a secret"),
        ("[code.a]\non_failure = 'code:a'\nimage = 'i'", "loop: code a -> code a"),
        ("[code.a]\npackage.source = 'missing'", "is not a directory"),
        ("\n[functions.a]", "requires package.modules"),
        ("code.job.image = 'i'\nqueues.q.worker.code = 'jobs'", "did you mean job?"),
        ("[queues.q]\ndead_letter.queue = 'q'", "its own dead-letter queue"),
        ("[queues.q]\nworker.code = 'a'\nsubscribers.s.queue = 'b'", "for pull queues"),
        ("[queues.q]\nsubscribers.s.url = 'http://a:99999/'", "https:// URL"),
        ("[schedules.s]\ncron = '61 * * * *'\ncode = 'a'", "61"),
        ("[schedules.s]\ntime_zone = 'Mars'\ncron = '@daily'\ncode = 'a'", "Mars"),
        ("[schedules.s]\nevery = 60\ncron = '@daily'\ncode = 'a'", "cannot be set with cron"),
        ("\n[routes.'/a']", "METHOD /path"),
        ("\nroutes.'GET /a' = { code = 'a', unique = 'u' }", "each input needs its own task"),
        ("[queues.q]\nworker = { code = 'a', key = 'k' }", "the message waits instead"),
        ("[queues.q]\nsubscribers.s = { queue = 'b', label = 'l' }", "requires code"),
        ("\nroutes.'GET /a' = { queue = 'q', auth = 'slack' }", "secret is required"),
    ] {
        let error = plan(&Live::default(), text);
        assert!(error.starts_with("m:3: ") && error.contains(expected), "{text}\n{error}");
    }
}

#[test]
fn problems_are_reported_together_in_the_order_of_lines() {
    let error = plan(&Live::default(), &format!("z = 1{}a = 1", "\r\n".repeat(8)));
    let starts: Vec<_> = error.lines().filter_map(|line| line.split(';').next()).collect();
    assert_eq!(starts, ["2 problems", "m:2: unknown key z", "m:10: unknown key a"]);
}

#[test]
fn other_spellings_change_nothing() {
    let live = deployed("[code.a]\nimage = 'i'\ntimeout = 90\nrate = '5/m'\nconfig = \"a\\nb\"");
    let text = "[code.a]\nimage = 'i'\ntimeout = '1m30s'\nrate = '5/60s'\nburst = 1\nwarm_min = 0\n\
                config = '''a\r\nb'''";
    assert_eq!(plan(&live, text), "");
}

#[test]
fn an_environment_merges_removes_and_disables() {
    let text = "defaults = { retries = 1, rate = '5/s', env = { A = 1, B = 2 } }
        code.a.image = 'i'
        queues.debug = {}
        [environments.prod]
        code.a = { retries = 2, rate = false, env.B = false }
        queues.debug.enabled = false";
    let mut live = deployed(text);
    assert_eq!(
        plan_with(&live, text, "prod", PRUNE),
        "update code a: env.B, rate \"5/s\" -> none, retries 1 -> 2; delete queue debug"
    );
    assert!(plan_with(&live, text, "prd", PRUNE).contains("did you mean prod?"));
    live.environment = Some("prod".into());
    assert!(plan(&live, text).contains("give --env prod"));
    assert_eq!(plan_with(&live, text, "", Options { switch_env: true, ..PRUNE }), "");
}

#[test]
fn targets_are_created_first_and_deleted_last() {
    let text = "code.a = { image = 'i', on_success = 'queue:q' }
        code.b.image = 'i'
        queues.q.worker.code = 'b'
        schedules.s = { code = 'a', every = '1h' }";
    assert_eq!(
        plan(&Live::default(), text),
        "create code b; create queue q; create code a; create schedule s"
    );
    assert_eq!(plan(&deployed(text), ""), "pause schedule s; pause queue q");
    assert_eq!(
        plan_with(&deployed(text), "", "", PRUNE),
        "delete schedule s; delete queue q; delete code a; delete code b"
    );
}

#[test]
fn only_owned_resources_are_changed() {
    let (mut live, changed) = (deployed("queues.q = {}"), "queues.q.delay = 1");
    let adopt = Options { adopt: true, ..PRUNE };
    assert!(plan(&live, "queues.q.fifo = true").contains("cannot change"));
    live.owners.clear();
    assert_eq!(plan(&live, "queues.q = {}"), "");
    assert_eq!(plan_with(&live, "", "", adopt), "");
    assert!(plan(&live, changed).contains("--adopt to take it over"));
    assert_eq!(plan_with(&live, changed, "", adopt), "update queue q: adopted, delay none -> 1s");
    live.owners.insert(Kind::Queue.named("q"), "billing".into());
    assert!(plan_with(&live, changed, "", adopt).contains("belongs to the application billing"));
}

#[test]
fn what_is_in_use_is_not_pruned() {
    let route = "routes.'GET /'.code = 'job'";
    assert!(plan_with(&deployed(JOB), route, "", PRUNE).contains("would delete code job"));
    let one = "queues.q.subscribers.a.queue = 'x'\n";
    let mut live = deployed(&format!("{one}queues.q.subscribers.b.queue = 'y'"));
    live.backlog.insert(Kind::Subscriber.named("q/b"), 2);
    assert_eq!(plan(&live, one), "pause subscriber q/b");
    assert!(plan_with(&live, one, "", PRUNE).contains("--force"));
    let forced = plan_with(&live, one, "", Options { force: true, ..PRUNE });
    assert_eq!(forced, "delete subscriber q/b: has 2 messages");
}

#[test]
fn a_trigger_is_rewritten_when_inheriting_starts_to_matter() {
    let inherits = format!("{JOB}routes.'GET /' = {{ code = 'job' }}\n");
    let own = inherits.replace(" }", ", pool = 'default' }");
    let live = deployed(&own);
    for text in [inherits, own] {
        assert_eq!(plan(&live, &text), "");
        assert!(plan(&live, &format!("{text}code.job.pool = 'gpu'")).contains("update route"));
    }
}

#[test]
fn secrets_add_up_unless_they_are_removed() {
    let text = "secrets = ['A']\ndefaults = { image = 'i', secrets = ['B'] }
        code = { a.secrets = ['C'], b.secrets = false }";
    let secrets = load(text, "").unwrap().resources.into_values().map(|it| match it.spec {
        Spec::Code(code) => code.settings.unwrap().secrets.concat(),
        other => panic!("{other:?}"),
    });
    assert_eq!(secrets.collect::<Vec<_>>(), ["ABC", ""]);
}

#[test]
fn the_clients_are_generated_from_the_current_settings() {
    let exported = include_str!("../../../sdk/generate/settings.json");
    assert!(exported.contains(&keys::settings_json()), "settings.json is stale; run ./dev fix");
}

#[test]
fn the_manual_names_every_key() {
    let manual = include_str!("../../../docs/reference/manifest.md");
    let schema = keys::json_schema();
    let mut open = vec![&schema];
    while let Some(value) = open.pop() {
        for (key, _) in value["properties"].as_object().into_iter().flatten() {
            let forms = [format!("`{key}`"), format!("`[{key}")];
            assert!(forms.iter().any(|form| manual.contains(form)), "{key}");
        }
        open.extend(value.as_array().into_iter().flatten());
        open.extend(value.as_object().into_iter().flat_map(|all| all.values()));
    }
}

#[test]
fn differences_use_the_keys_of_the_manifest() {
    for setting in keys::settings() {
        let row = setting.to_json();
        let field = row["path"].as_str().unwrap().trim_start_matches("limits.");
        assert_eq!(super::diff::manifest_key(field), setting.key.0);
    }
}

#[test]
fn a_queue_keeps_the_defaults_that_it_was_created_with() {
    let bare = "queues.q.subscribers.a.queue = 'x'\n";
    let old = "queues.q.never_expire = false
        queues.q.push.retries = 3
        queues.q.subscribers.a.delivered_on_202 = false";
    let live = deployed(&format!("{bare}{old}"));
    assert_eq!(plan(&live, bare), "");
    assert!(plan(&live, &format!("{bare}queues.q.never_expire = true")).contains("never_expire"));
    assert!(plan(&live, &format!("{bare}queues.q.push.keep_failed = true")).contains("3 -> 77"));
    let chosen = deployed(&format!("{bare}queues.q.message_expiration = '1d'"));
    assert!(plan(&chosen, bare).contains("never_expire"));
}
