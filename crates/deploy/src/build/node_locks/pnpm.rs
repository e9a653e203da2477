//! Reads `pnpm-lock.yaml`, from version 6. A key is `NAME@VERSION`, followed by its peers.

use serde_json::{Value, json};

use super::{
    Edge, Graph, OPTIONAL, Package, entries, has_overrides, outdated, parse_yaml, peers_of,
    split_name, text_of, unsupported,
};

struct Lock(Value);

/// `root` is the `package.json` beside it, and `settings` is `pnpm-workspace.yaml`.
pub fn parse(text: &str, root: &Value, settings: &Value) -> Result<Box<dyn Graph>, String> {
    // A first document may lock pnpm itself.
    let lock = parse_yaml(text.rsplit("\n---\n").next().unwrap_or(text))?;
    let version = text_of(&lock["lockfileVersion"]).and_then(|text| text.parse::<f32>().ok());
    if !version.is_some_and(|version| version >= 6.0) {
        return Err("this format is not read. Update it with pnpm 8 or later".to_owned());
    }
    let own = entries(&root["resolutions"]).chain(entries(&root["pnpm"]["overrides"]));
    let own: Value = own.map(|(key, value)| (key.clone(), value.clone())).collect();
    let wanted = settings.get("overrides").unwrap_or(&own);
    if !has_overrides(&lock["overrides"], wanted) {
        return Err(outdated("the overrides"));
    }
    Ok(Box::new(Lock(lock)))
}

/// `None` for a link, such as that to a workspace member.
fn key(name: &str, reference: &Value) -> Option<String> {
    let reference = text_of(reference).filter(|text| !text.starts_with("link:"))?;
    let reference = reference.trim_start_matches('/');
    let (before, rest) = split_name(reference);
    let is_alias = !rest.is_empty() && !before.contains(['(', ':']);
    Some(if is_alias { reference.to_owned() } else { format!("{name}@{reference}") })
}

impl Graph for Lock {
    fn direct(&self, dir: &str, name: &str, spec: &str) -> Option<String> {
        let importer = match self.0.get("importers") {
            Some(all) => &all[if dir.is_empty() { "." } else { dir }],
            None => &self.0,
        };
        let locked = importer["dependencies"].get(name).or(importer[OPTIONAL].get(name))?;
        let names = |key: &String| key.split('>').any(|part| split_name(part).0 == name);
        let is_overridden = entries(&self.0["overrides"]).any(|(key, _)| names(key));
        let is_current = is_overridden || text_of(&locked["specifier"])? == spec;
        key(name, &locked["version"]).filter(|_| is_current)
    }

    fn package(&self, id: &str) -> Result<Package, String> {
        let plain = id.split('(').next().unwrap_or(id);
        let (name, reference) = split_name(plain);
        let all = &self.0["packages"];
        // Version 6 has no snapshots, and other keys.
        let about = all.get(plain).or(all.get(format!("/{id}"))).or(all.get(reference));
        let about = about.ok_or_else(|| unsupported(id))?;
        let snapshot = self.0["snapshots"].get(id).unwrap_or(about);
        let edges = ["dependencies", OPTIONAL].into_iter().flat_map(|section| {
            entries(&snapshot[section]).filter_map(move |(name, reference)| {
                let is_optional = section == OPTIONAL;
                Some(Edge { name: name.clone(), key: key(name, reference)?, is_optional })
            })
        });
        let source = &about["resolution"];
        let resolved = match source["repo"].as_str().zip(source["commit"].as_str()) {
            Some((repository, commit)) => {
                format!("git+{}#{commit}", repository.trim_start_matches("git+")).into()
            }
            None => source["tarball"].clone(),
        };
        if source.get("path").is_some() {
            return Err(unsupported(id));
        }
        let version = text_of(&about["version"]).unwrap_or_else(|| reference.to_owned());
        Ok(Package {
            name: name.to_owned(),
            version: (!reference.starts_with("file:")).then_some(version),
            fields: json!({
                "resolved": resolved, "integrity": source["integrity"],
                "os": about["os"], "cpu": about["cpu"], "libc": about["libc"],
            }),
            edges: edges.collect(),
            peers: Some(peers_of(about)),
        })
    }
}
