//! Words about applications, schedule names and dependents, and tests of their bounds.
//!
//! ```text
//! lock shop ann 10s +code:a -queue:b env=prod     ann is lock id and holder; 0s releases
//! renew shop ann 10s …
//! lock shop ann 10s deploy=start|done|none        or rollback=…, worker=…; to=1 | deployments shop
//! forget shop | apps | named nightly | dependents | commit hello 1a2b | delete-empty q
//! ```

use bessemer_engine::{read_applications, read_dependents, read_work};
use bessemer_model::limits::{APPLICATION_RESOURCES_MAX, APPLICATIONS_MAX};
use bessemer_model::work::CodeSettings;
use bessemer_model::work::application::{ApplicationUpdate, OwnedResource};
use bessemer_model::work::worker_version::VersionId;
use bessemer_model::{CodeName, Command, QueueCommand, QueueName, WorkCommand};

use crate::leftovers::say_all;
use crate::words::{long, millis};
use crate::world::World;

/// The rest of the first word that starts with `prefix`.
pub fn given(words: &[&str], prefix: &str) -> Option<Box<str>> {
    words.iter().find_map(|word| word.strip_prefix(prefix)).map(|text| long(text).into())
}

fn resources(words: &[&str], sign: char) -> Vec<OwnedResource> {
    let all = words.iter().filter_map(|word| word.strip_prefix(sign)?.split_once(':'));
    all.map(|(kind, name)| OwnedResource { kind: kind.parse().unwrap(), name: long(name).into() })
        .collect()
}

pub fn command(words: &[&str]) -> Option<Command> {
    Some(Command::Work(match *words {
        [verb @ ("lock" | "renew"), name, id, length, ref rest @ ..] => {
            WorkCommand::UpdateApplication(Box::new(ApplicationUpdate {
                name: long(name).into(),
                lock_id: long(id).into(),
                holder: id.into(),
                lock_for: millis(length),
                renew: verb == "renew",
                environment: given(rest, "env="),
                own: resources(rest, '+'),
                disown: resources(rest, '-'),
                registration: given(rest, "registration=").unwrap_or_default(),
                deployment: crate::deployments::report(rest),
            }))
        }
        [verb @ ("pause-version" | "resume-version"), id] => WorkCommand::PauseVersion {
            version: VersionId::parse(id).unwrap(),
            paused: verb == "pause-version",
        },
        ["forget", name] => WorkCommand::DeleteApplication { name: name.into() },
        ["commit", name, commit] => WorkCommand::PutCode {
            name: CodeName::new(name),
            settings: Box::new(CodeSettings { git_commit: commit.into(), ..Default::default() }),
            upload: Box::default(),
        },
        ["delete-empty", queue] => {
            return Some(Command::Queue(QueueCommand::DeleteEmpty {
                queue: QueueName::new(queue),
            }));
        }
        _ => return None,
    }))
}

pub fn look(world: &mut World, words: &[&str]) -> Option<String> {
    let (view, project) = (world.engine.kv(), &world.project);
    let found: Vec<String> = match words {
        ["apps"] => {
            let all = read_applications::list(view, project).unwrap().into_iter();
            all.map(|read_applications::ApplicationView { row, resources }| {
                let owned: Vec<_> = resources.iter().map(ToString::to_string).collect();
                format!("{}/{} by {} [{}]", row.name, row.environment, row.holder, owned.join(", "))
            })
            .collect()
        }
        ["deployments", name] => crate::deployments::list(world, name),
        ["versions"] => crate::worker_versions::list(world),
        ["named", name] => {
            let id = read_work::named_schedule(view, project, name).unwrap();
            id.map(|id| world.name_of('s', id.0)).into_iter().collect()
        }
        ["dependents"] => {
            let all = read_dependents::all(view, project).unwrap().found;
            all.iter().map(|one| format!("{} {} > {}", one.kind, one.name, one.code)).collect()
        }
        _ => return None,
    };
    Some(if found.is_empty() { "none".into() } else { found.join(", ") })
}

#[test]
fn applications_and_their_resources_are_bounded_per_project() {
    let mut world = World::new();
    let each = APPLICATION_RESOURCES_MAX / APPLICATIONS_MAX;
    for app in 0..APPLICATIONS_MAX {
        let own: Vec<_> = (0..each).map(|number| format!("+code:{app}.{number}")).collect();
        say_all(&mut world, &format!("lock a{app} x 0s {}", own.join(" ")));
    }
    assert_eq!(world.say("lock more x 1s"), "rejected OverQuota Applications");
    assert_eq!(world.say("lock a0 x 0s +code:new"), "rejected OverQuota ApplicationResources");
    say_all(&mut world, "lock a0 x 0s +code:new +code:0.1 -code:0.0");
    say_all(&mut world, "forget a99 | lock more x 0s +code:99.0");
}

#[test]
fn the_search_for_dependents_reads_all_pages_and_reports_its_limit() {
    let mut world = World::new();
    say_all(&mut world, "code job");
    for number in 0..60 {
        say_all(&mut world, &format!("code c{number} then=>>job | schedule job a from 1h"));
    }
    for number in 0..1_000 {
        say_all(&mut world, &format!("put q{number} worker=job"));
    }
    for is_partial in [false, true] {
        let all = read_dependents::all(world.engine.kv(), &world.project).unwrap();
        assert_eq!((all.found.len(), all.codes.len(), all.is_partial), (1_120, 61, is_partial));
        say_all(&mut world, "put more worker=job");
    }
}
