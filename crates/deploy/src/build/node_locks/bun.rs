//! Reads `bun.lock`. A key is the package's place, as the names of its parents and its own.

use serde_json::{Value, json};

use super::{
    Edge, Graph, OPTIONAL, Package, entries, has_overrides, local_path, outdated, parse_yaml,
    peers_of, split_name, unsupported,
};

const SECTIONS: [&str; 3] = ["dependencies", OPTIONAL, "peerDependencies"];

struct Lock(Value);

/// `root` is the `package.json` beside it.
pub fn parse(text: &str, root: &Value) -> Result<Box<dyn Graph>, String> {
    // It is JSON with trailing commas, which YAML allows.
    let lock = parse_yaml(text)?;
    let wanted = root.get("overrides").unwrap_or(&root["resolutions"]);
    // Bun ignores nested overrides.
    let flat = entries(wanted).map(|(key, value)| (key.trim_start_matches("**/"), value));
    let flat = flat.filter(|(key, value)| {
        value.is_string() && key.matches('/').count() == usize::from(key.starts_with('@'))
    });
    match has_overrides(&lock["overrides"], &flat.map(|(key, it)| (key, it.clone())).collect()) {
        true => Ok(Box::new(Lock(lock))),
        false => Err(outdated("the overrides")),
    }
}

impl Lock {
    /// The nearest package of that name, unless it is a workspace member.
    fn resolve(&self, from: &str, name: &str) -> Option<String> {
        let mut parents = Vec::from_iter(from.split('/').filter(|part| !part.is_empty()));
        loop {
            let key = [&parents[..], &[name]].concat().join("/");
            let is_scope = parents.last().is_some_and(|part| part.starts_with('@'));
            if let Some(id) = self.0["packages"][&key][0].as_str().filter(|_| !is_scope) {
                return (!split_name(id).1.starts_with("workspace:")).then_some(key);
            }
            parents.pop()?;
        }
    }
}

impl Graph for Lock {
    fn direct(&self, dir: &str, name: &str, spec: &str) -> Option<String> {
        let member = &self.0["workspaces"][dir];
        let from = if dir.is_empty() { "" } else { member["name"].as_str()? };
        let is_current = SECTIONS.iter().any(|section| member[section][name] == spec);
        self.resolve(from, name).filter(|_| is_current)
    }

    fn package(&self, key: &str) -> Result<Package, String> {
        let row = &self.0["packages"][key];
        let id = row[0].as_str().unwrap_or(key);
        let (name, version) = split_name(id);
        let is_local = local_path(version).is_some();
        if !is_local && !row[2].is_object() {
            return Err(unsupported(id));
        }
        let about = if is_local { &row[1] } else { &row[2] };
        let optional_peers = about["optionalPeers"].as_array();
        let mut edges = Vec::new();
        for section in SECTIONS {
            for (name, _) in entries(&about[section]) {
                // Something else may use an optional peer, such as a tool for development.
                if !optional_peers.is_some_and(|all| all.iter().any(|peer| peer == name)) {
                    let (name, is_optional) = (name.clone(), section == OPTIONAL);
                    edges.extend(self.resolve(key, &name).map(|key| Edge {
                        name,
                        key,
                        is_optional,
                    }));
                }
            }
        }
        let list = |key: &str| match &about[key] {
            Value::String(one) => json!([one]),
            other => other.clone(),
        };
        Ok(Package {
            name: name.to_owned(),
            version: (!is_local).then(|| version.to_owned()),
            fields: json!({
                "resolved": row[1].as_str().filter(|url| url.ends_with(".tgz")),
                "integrity": row[3], "os": list("os"), "cpu": list("cpu"),
            }),
            edges,
            peers: Some(peers_of(about)),
        })
    }
}
