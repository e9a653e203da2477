//! An application: the resources that a manifest declares, in the API's types.
//!
//! Invariant: a resource has every default filled in as the API shows it. So it can be compared
//! with the cluster's, and writing it resets what the manifest no longer sets.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::path::Path;

use bessemer_wire_core::v1;

use super::codes::{self, Package};
use super::document::{Node, Problems, suggest};
use super::ownership::Reach;
use super::signature::Signature;
use super::{aliases, keys, triggers};

/// In the order of deletion: a trigger goes before its target.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Kind {
    Route,
    Schedule,
    /// Named `QUEUE/NAME`. It is written with its queue, but owned and pruned by itself.
    Subscriber,
    Queue,
    Code,
    /// A shared limit, which no application owns.
    Limit,
}

impl Kind {
    /// Those that an application owns.
    pub const ALL: [Kind; 5] =
        [Kind::Route, Kind::Schedule, Kind::Subscriber, Kind::Queue, Kind::Code];

    pub fn word(self) -> &'static str {
        match self {
            Kind::Route => "route",
            Kind::Schedule => "schedule",
            Kind::Subscriber => "subscriber",
            Kind::Queue => "queue",
            Kind::Code => "code",
            Kind::Limit => "limit",
        }
    }

    pub fn named(self, name: impl Into<String>) -> Id {
        Id { kind: self, name: name.into() }
    }
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Id {
    pub kind: Kind,
    pub name: String,
}

impl Id {
    /// Of a subscriber: its queue and its own name.
    pub fn in_queue(&self) -> Option<(&str, &str)> {
        self.name.rsplit_once('/').filter(|_| self.kind == Kind::Subscriber)
    }
}

impl fmt::Display for Id {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.kind.word(), self.name)
    }
}

/// The fields of a resource that a manifest controls; the others are unset.
#[derive(Clone, Debug)]
pub enum Spec {
    Code(Box<v1::Code>),
    Queue(Box<v1::Queue>),
    Schedule(Box<v1::NewSchedule>),
    Route(Box<v1::RouteSettings>),
    Limit(Box<v1::LimitSettings>),
}

impl Spec {
    pub fn is_on_workers(&self) -> bool {
        matches!(self, Spec::Code(code) if code.settings.as_ref().is_some_and(|it| it.on_workers))
    }

    pub fn subscribers(&self) -> Vec<Id> {
        let Spec::Queue(queue) = self else { return Vec::new() };
        let all = queue.push.iter().flat_map(|push| &push.subscribers);
        all.map(|one| Kind::Subscriber.named(format!("{}/{}", queue.name, one.name))).collect()
    }
}

/// A key that names a code package or a queue.
#[derive(Clone)]
pub struct Reference {
    pub at: String,
    pub to: Id,
    /// A loop through a dead-letter queue is a way to retry.
    pub may_loop: bool,
}

impl Reference {
    pub fn of(kind: Kind, table: &Node, key: &str) -> Option<Reference> {
        let to = kind.named(table.optional(key)?);
        Some(Reference { at: table.place(key).into(), to, may_loop: false })
    }
}

pub struct Resource {
    /// Its table, after all overrides.
    pub node: Node,
    pub spec: Spec,
    pub references: Vec<Reference>,
}

#[derive(Default)]
pub struct App {
    pub name: String,
    /// The place of the name.
    pub at: String,
    /// Empty without `--env`.
    pub environment: String,
    pub resources: BTreeMap<Id, Resource>,
    pub reach: Reach,
    /// What the manifest declares for other workers, or for `deploy`.
    pub foreign: BTreeSet<Id>,
    /// The secrets that must exist, each with a place that names it.
    pub secrets: BTreeMap<String, String>,
    pub packages: Vec<Package>,
    /// The shared limits that functions declare with settings, each with its first place.
    pub declared_limits: BTreeMap<String, (v1::LimitSettings, String)>,
    /// The function's own name, by each of its aliases. These are in `resources` too.
    pub aliases: BTreeMap<String, String>,
    /// By the function's own name.
    pub signatures: BTreeMap<String, Signature>,
}

impl App {
    /// Converts the result of `parse`, and builds its packages.
    pub fn build(root: &Node, manifest: &Path, environment: &str) -> anyhow::Result<App> {
        let (name, at) = (root.text("name"), root.place("name").to_owned());
        let (environment, reach) = (environment.into(), Reach::Application);
        let mut app = App { name, at, environment, reach, ..App::default() };
        let mut problems = Problems::default();
        triggers::add(&mut app, root, &mut problems);
        codes::add(&mut app, root, manifest, &mut problems)?;
        aliases::add(&mut app, &mut problems);
        problems.finish(app)
    }

    /// `None` unless an SDK has described the parameters of the function with this name or alias.
    pub fn signature(&self, name: &str) -> Option<&Signature> {
        let name = self.aliases.get(name).map_or(name, String::as_str);
        self.signatures.get(name).filter(|signature| signature.is_known())
    }

    /// Records the secret, or the list of secrets, that `key` names.
    pub fn require_secrets(&mut self, table: &Node, key: &str) {
        for name in table.list(key).into_iter().chain(table.optional(key)) {
            self.secrets.entry(name).or_insert_with(|| table.place(key).to_owned());
        }
    }

    pub fn names(&self, kind: Kind) -> impl Iterator<Item = &String> {
        self.resources.keys().filter(move |id| id.kind == kind).map(|id| &id.name)
    }
}

/// Checks the keys of all environments, and applies the overrides of one.
pub fn parse(file: &str, text: &str, environment: &str) -> anyhow::Result<Node> {
    let mut root = Node::parse(file, text)?;
    let mut problems = Problems::default();
    keys::MANIFEST.check("", &mut root, &mut problems);
    problems.require_one(&root, &["name"]);
    let known = root.get("environments");
    if !environment.is_empty() && !known.has(environment) {
        let hint = suggest(environment, known.entries.keys());
        let why = format!("there is no [environments.{environment}]{hint}");
        problems.add(root.place("environments"), why);
    }
    let overrides = known.get(environment).clone();
    root.merge(&overrides);
    problems.finish(root)
}
