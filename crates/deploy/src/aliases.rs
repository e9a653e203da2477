//! Registers each former name of a function as one more function, and checks a function's hooks.
//!
//! Invariants: all names of a function list each other; an alias has the function's settings, but
//! no trigger and no instance that is kept ready.

use std::collections::BTreeSet;

use bessemer_model::work::code::ALIASES_MAX;
use serde_json::Value;

use super::app::{App, Kind, Reference, Resource, Spec};
use super::document::{Node, Problems};
use super::hooks::HOOKS;

/// Compares the hooks and aliases in a function's source, `options`, with the manifest.
/// `is_served` means that the program itself maps a task's name to its function.
pub fn check_overrides(
    (name, options): (&str, &mut Node),
    root: &Node,
    is_served: bool,
    problems: &mut Problems,
) {
    let (functions, defaults) = (root.get("functions"), root.get("defaults"));
    let own = functions.get(name);
    for key in HOOKS {
        let hook = format!("{name}.{key}");
        let destination = format!("code:{hook}");
        if options.text(key) != destination {
            continue;
        }
        if !functions.get(&hook).is_enabled() {
            options.entries.remove(key);
        } else if own.optional(key).is_some_and(|given| given != destination) {
            let why = format!(
                "{name} has an {key} hook in its source, and a function has only one {key}; remove \
                 this key or the hook"
            );
            problems.add(own.place(key), why);
        }
    }
    let known = options.list("aliases");
    for table in [own, defaults].into_iter().filter(|_| is_served) {
        if table.list("aliases").iter().any(|alias| !known.contains(alias)) {
            let why = format!("a command must know the aliases of {name}; set them in its source");
            problems.add(table.place("aliases"), why);
        }
    }
}

/// Call it after all functions and code packages were added.
pub fn add(app: &mut App, problems: &mut Problems) {
    let mut added = Vec::new();
    for (id, resource) in app.resources.iter().filter(|(id, _)| id.kind == Kind::Code) {
        let (name, aliases) = (&id.name, resource.node.list("aliases"));
        let at = resource.node.place("aliases");
        if aliases.len() > ALIASES_MAX {
            problems.add(at, format!("{name} has more than {ALIASES_MAX} aliases"));
        } else if aliases.contains(name) {
            problems.add(at, format!("{name} cannot be its own alias; give only former names"));
        } else if BTreeSet::from_iter(&aliases).len() < aliases.len() {
            problems.add(at, format!("{name} has the same alias twice"));
        } else {
            for alias in aliases {
                added.push((renamed(app, name, &alias), alias, name.clone()));
            }
        }
    }
    for (copy, alias, name) in added {
        let id = Kind::Code.named(&alias);
        let Some(other) = app.resources.get(&id) else {
            app.resources.insert(id, copy);
            app.aliases.insert(alias, name);
            continue;
        };
        let why = match app.aliases.get(&alias) {
            Some(first) => format!("{alias} is an alias of both {first} and {name}; remove one"),
            None => format!(
                "the alias {alias} of {name} is also the function at {}; remove the alias or that \
                 function",
                other.node.at
            ),
        };
        problems.add(copy.node.place("aliases"), why);
    }
}

/// The function `name` under its `alias`.
fn renamed(app: &App, name: &str, alias: &str) -> Resource {
    let Resource { node, spec, references } = &app.resources[&Kind::Code.named(name)];
    let (mut node, mut spec, mut references) = (node.clone(), spec.clone(), references.clone());
    let mut others = node.list("aliases");
    others.iter_mut().filter(|other| *other == alias).for_each(|other| *other = name.to_owned());
    let listed = Node::from_json(node.place("aliases"), Value::from(others.clone()));
    node.entries.insert("aliases".into(), listed);
    if let Spec::Code(code) = &mut spec
        && let Some(settings) = &mut code.settings
    {
        (settings.aliases, settings.warm_min) = (others, 0);
        let destinations = [&mut settings.on_failure, &mut settings.on_cancel];
        for (key, to) in HOOKS.into_iter().zip(destinations) {
            // The hook's former name is the one that workers of both releases have.
            let (hook, former) = (format!("{name}.{key}"), format!("{alias}.{key}"));
            let has_alias = |it: &Resource| it.node.list("aliases").contains(&former);
            if let Some(to) = to.as_mut().filter(|to| to.code == hook)
                && app.resources.get(&Kind::Code.named(&hook)).is_some_and(has_alias)
            {
                let (at, id) = (node.place(key).to_owned(), Kind::Code.named(&former));
                references.push(Reference { at, to: id, may_loop: false });
                to.code = former;
            }
        }
    }
    Resource { node, spec, references }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use bessemer_wire_core::v1;
    use serde_json::json;

    use super::*;
    use crate::live::Live;
    use crate::plan::{Options, Plan};
    use crate::{app, codes};

    /// `functions` has the settings of each, by name.
    fn load(manifest: &str, runtime: &str, functions: &Value) -> anyhow::Result<App> {
        let root = app::parse("m", &format!("name = 'shop'\n{manifest}"), "")?;
        let function =
            |(name, settings): (&String, &Value)| json!({"name": name, "settings": settings});
        let functions = Vec::from_iter(functions.as_object().unwrap().iter().map(function));
        let described =
            serde_json::from_value(json!({"runtime": runtime, "functions": functions}))?;
        let (mut app, mut problems) = (App::default(), Problems::default());
        let zip = Some((String::new(), None));
        codes::add_functions(&mut app, &root, (Path::new(""), described), zip, &mut problems);
        add(&mut app, &mut problems);
        problems.finish(app)
    }

    fn settings(app: &App, name: &str) -> v1::CodeSettings {
        let Spec::Code(code) = &app.resources[&Kind::Code.named(name)].spec else { panic!() };
        code.settings.clone().unwrap()
    }

    fn hooked() -> Value {
        json!({
            "new": {"aliases": ["a", "b"], "warm_min": 2, "on_cancel": "code:new.on_cancel"},
            "new.on_cancel": {"aliases": ["a.on_cancel"]},
        })
    }

    #[test]
    fn each_alias_is_a_function_that_lists_the_other_names() {
        let app = load("", "python", &hooked()).unwrap();
        let [new, a, b] = ["new", "a", "b"].map(|name| settings(&app, name));
        assert_eq!([&new, &a, &b].map(|it| it.aliases.join(" ")), ["a b", "new b", "a new"]);
        assert_eq!([&new, &a, &b].map(|it| it.warm_min), [2, 0, 0]);
        assert!(new.allow.contains(&"invoke:a".to_owned()) && new.allow == a.allow);
        let hooks = [new, a, b].map(|it| it.on_cancel.unwrap().code);
        assert_eq!(hooks, ["new.on_cancel", "a.on_cancel", "new.on_cancel"]);
        let plan = Plan::new(&app, &Live::default(), Options::default()).unwrap();
        let order = Vec::from_iter(plan.ids("create").map(|id| id.name.as_str()));
        let place = |name: &str| order.iter().position(|it| *it == name).unwrap();
        assert!(place("a.on_cancel") < place("a") && place("new.on_cancel") < place("new"));
    }

    #[test]
    fn a_hook_inherits_from_the_manifest_what_it_inherits_from_the_source() {
        let given = json!({"secrets": ["KEY"], "allow": ["post:q"], "memory_mib": 512,
            "limits": {"keep_failures_ms": 3_600_000}});
        let manifest = "[functions.f]\nsecrets = ['KEY']\nallow = ['post:q']\nmemory_mib = 512
            keep_failures = '1h'\naliases = ['old']\nretries = 3";
        let (mut job, mut hook) = (given.clone(), given);
        (job["on_failure"], job["aliases"]) = (json!("code:f.on_failure"), json!(["old"]));
        (job["retries"], hook["aliases"]) = (json!(3), json!(["old.on_failure"]));
        let bare = |hook| json!({"f": {"on_failure": "code:f.on_failure"}, "f.on_failure": hook});
        let specs = |app: App| {
            Vec::from_iter(app.resources.into_iter().map(|(id, it)| format!("{id} {:?}", it.spec)))
        };
        assert_eq!(
            specs(load(manifest, "python", &bare(json!({}))).unwrap()),
            specs(load("", "python", &json!({"f": job, "f.on_failure": hook})).unwrap())
        );
        let app = load(manifest, "python", &bare(json!({"memory_mib": 64}))).unwrap();
        assert_eq!(settings(&app, "f.on_failure").memory_mib, Some(64));
    }

    #[test]
    fn a_disabled_hook_is_not_named() {
        let app = load("functions.'new.on_cancel'.enabled = false", "python", &hooked()).unwrap();
        assert_eq!(["new", "a"].map(|name| settings(&app, name).on_cancel), [None, None]);
    }

    #[test]
    fn collisions_are_refused() {
        let aliases = |names: &[&str]| json!({"aliases": names});
        let nine = ["1", "2", "3", "4", "5", "6", "7", "8", "9"];
        for (manifest, functions, expected) in [
            ("", json!({"f": aliases(&["f"])}), "f cannot be its own alias"),
            ("", json!({"f": aliases(&["a", "a"])}), "the same alias twice"),
            ("", json!({"f": aliases(&nine)}), "more than 8 aliases"),
            ("", json!({"f": aliases(&["g"]), "g": {}}), "the alias g of f is also the function"),
            ("", json!({"f": aliases(&["a"]), "g": aliases(&["a"])}), "an alias of both f and g"),
            ("functions.new.on_cancel = 'queue:q'", hooked(), "m:2: new has an on_cancel hook"),
            ("functions.f.aliases = ['a']", json!({"f": {}}), "set them in its source"),
        ] {
            let error = load(manifest, "", &functions).err().expect(expected).to_string();
            assert!(error.contains(expected), "{error}");
        }
    }
}
