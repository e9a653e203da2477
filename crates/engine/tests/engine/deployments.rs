//! Bounds of an application's history, and plans of rollbacks. See `transcripts/deployments.txt`.

use bessemer_engine::read_deployments::{self, History, LeftReason, RollbackPlan};
use bessemer_model::work::application::{OwnedResource, ResourceKind};
use bessemer_model::work::deployment::{
    ChangeAction, DEPLOYMENTS_KEPT, DeploymentChange, DeploymentKind, DeploymentReport,
};
use bessemer_model::{Command, Request};

use crate::applications::given;
use crate::leftovers::say_all;
use crate::world::World;

fn change(kind: ResourceKind) -> DeploymentChange {
    DeploymentChange::of(ChangeAction::Update, OwnedResource { kind, name: "a".into() })
}

pub fn report(words: &[&str]) -> Option<DeploymentReport> {
    DeploymentKind::ALL.into_iter().find_map(|kind| {
        let stage = given(words, &format!("{}=", kind.name()))?;
        Some(DeploymentReport {
            kind,
            actor: "admin".into(),
            restored: given(words, "to=").map_or(0, |number| number.parse().unwrap()),
            version: given(words, "version=").unwrap_or_default(),
            complete: &*stage == "done",
            changes: Vec::from_iter((&*stage != "none").then(|| change(ResourceKind::Code))),
            ..Default::default()
        })
    })
}

fn history(world: &World, name: &str) -> Option<History> {
    read_deployments::history(world.engine.kv(), &world.project, name).unwrap()
}

/// `*` marks the default target, and `?` an incomplete entry. The list has its revisions.
pub fn list(world: &World, name: &str) -> Vec<String> {
    let Some(history) = history(world, name) else { return Vec::new() };
    let entries = history.entries.iter().map(|entry| {
        let target = if entry.number == history.application.rollback_to { "*" } else { "" };
        let mark = if entry.report.complete { target } else { "?" };
        let revisions = Vec::from_iter(entry.codes.iter().map(|code| code.revision));
        let (kind, version) = (entry.report.kind.name(), &entry.report.version);
        format!("{}{mark} {kind} {revisions:?} {version}", entry.number).trim_end().to_owned()
    });
    entries.collect()
}

fn deploy(world: &mut World, changes: &str) {
    say_all(world, &format!("lock shop x 9s deploy=start +code:a +code:b +code:c | {changes}"));
    say_all(world, "renew shop x 0s deploy=done");
}

fn plan(world: &World, to: u64) -> RollbackPlan {
    let history = history(world, "shop").unwrap();
    history.plan(world.engine.kv(), history.target(to).unwrap()).unwrap()
}

fn left(plan: RollbackPlan) -> Vec<LeftReason> {
    plan.left.into_values().collect()
}

#[test]
fn failed_deploys_evict_neither_the_target_nor_its_revision() {
    let mut world = World::new();
    deploy(&mut world, "code a image=good");
    for number in 0..2 * DEPLOYMENTS_KEPT {
        say_all(&mut world, &format!("lock shop x{number} 0s deploy=start | code a image=bad"));
    }
    let all = list(&world, "shop");
    assert_eq!((all.len(), &*all[0]), (DEPLOYMENTS_KEPT, "1* deploy [1]"));
    assert_eq!(&*plan(&world, 0).steps[0].to.settings.program.image, "good");
    world.assert_invariants("a full history");
    for number in [2, 41, 42] {
        assert!(history(&world, "shop").unwrap().target(number).is_err());
    }
}

#[test]
fn a_rollback_continues_where_it_stopped() {
    let mut world = World::new();
    deploy(&mut world, "code a image=good | code b image=good");
    deploy(&mut world, "code a image=bad | code b image=bad | code c");
    say_all(&mut world, "lock shop y 9s rollback=start to=1");
    for remaining in [2, 1, 0] {
        let plan = plan(&world, 0);
        assert_eq!((plan.steps.len(), plan.codes.len()), (remaining, 2));
        if let Some(step) = plan.steps.first() {
            let (project, command) = (world.project.clone(), Command::Work(step.command(false)));
            world.request(Request { project, retry: None, origin: None, command }).0.unwrap();
        }
        assert_eq!(left(plan), [LeftReason::Later(ChangeAction::Create)]);
    }
}

#[test]
fn a_plan_names_the_functions_that_it_cannot_restore() {
    let mut world = World::new();
    deploy(&mut world, "code a | code b workers | code c");
    deploy(&mut world, "code a");
    deploy(&mut world, &["code a"; 25].join(" | "));
    say_all(&mut world, "lock shop x 0s -code:c");
    let on_workers = LeftReason::OnWorkers { then: true, now: true };
    let expected = [LeftReason::RevisionGone(1), on_workers, LeftReason::CodeGone];
    assert_eq!(left(plan(&world, 1)), expected);
}

#[test]
fn workers_that_followed_the_only_deploy_are_named_instead_of_a_target() {
    let mut world = World::new();
    let refusal = |world: &World| history(world, "shop").unwrap().target(0).err().unwrap();
    deploy(&mut world, "code a");
    assert!(refusal(&world).to_string().contains("no earlier deployment"));
    say_all(&mut world, "lock shop x 9s worker=start | code a workers");
    say_all(&mut world, "renew shop x 0s worker=done");
    assert!(refusal(&world).to_string().contains("Workers made the latest change to shop"));
}

#[test]
fn a_large_report_keeps_its_triggers() {
    let mut changes = vec![change(ResourceKind::Code); 9_999];
    changes.push(change(ResourceKind::Route));
    let mut report = DeploymentReport { changes, ..Default::default() };
    assert!(report.check().is_err());
    report.truncate();
    report.check().unwrap();
    assert_eq!(report.changes.len() + report.changes_omitted as usize, 10_000);
    assert_eq!(report.changes.last(), Some(&change(ResourceKind::Route)));
}
