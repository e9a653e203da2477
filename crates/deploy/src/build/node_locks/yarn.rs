//! Reads `yarn.lock`, of Yarn 1 and of later versions. A key is an entry's first `NAME@RANGE`.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::{
    Edge, Graph, OPTIONAL, Package, SDK, entries, outdated, parse_yaml, peers_of, split_name,
    text_of, unsupported,
};

const PUBLIC_REGISTRIES: [&str; 2] =
    ["https://registry.yarnpkg.com/", "https://registry.npmjs.org/"];
const LOCAL_PROTOCOLS: [&str; 4] = ["file:", "link:", "portal:", "workspace:"];

struct Lock {
    packages: BTreeMap<String, Value>,
    /// The key for each `NAME@RANGE`.
    keys: BTreeMap<String, String>,
    /// It is Yarn 1's, where a range already leads to the version that `resolutions` selects.
    is_classic: bool,
    root: Value,
}

/// `root` is the `package.json` beside it.
pub fn parse(text: &str, root: &Value) -> Result<Box<dyn Graph>, String> {
    let is_classic = !text.lines().any(|line| line == "__metadata:");
    let all = if is_classic { parse_classic(text) } else { parse_yaml(text)? };
    let (packages, keys) = Default::default();
    let mut lock = Lock { packages, keys, is_classic, root: root.clone() };
    for (ranges, about) in entries(&all) {
        let ranges = ranges.split(", ").filter_map(|it| it.trim_matches('"').split("::").next());
        let ranges = Vec::from_iter(ranges.map(str::to_owned));
        lock.keys.extend(ranges.iter().map(|range| (range.clone(), ranges[0].clone())));
        lock.packages.insert(ranges[0].clone(), about.clone());
    }
    for (pattern, range) in entries(&root["resolutions"]).filter(|_| is_classic) {
        let (name, range) = (split_name(split_pattern(pattern).1).0, range.as_str().unwrap_or(""));
        if !lock.keys.contains_key(&format!("{name}@{range}")) {
            return Err(outdated("the resolutions"));
        }
    }
    Ok(Box::new(lock))
}

/// Entries, their fields and their dependencies are indented by 0, 2 and 4 spaces.
fn parse_classic(text: &str) -> Value {
    let (mut all, mut entry, mut section) = (json!({}), "", "");
    for line in text.lines().filter(|line| !line.trim().is_empty() && !line.starts_with('#')) {
        let (key, value) = line.trim().split_once(' ').unwrap_or((line.trim(), ""));
        let (key, value) = (key.trim_matches('"'), value.trim_matches('"'));
        if !line.starts_with(' ') {
            entry = line.trim_end().trim_end_matches(':');
        } else if value.is_empty() && key.ends_with(':') {
            section = key;
        } else if line.starts_with("    ") {
            let slot = &mut all[entry][section.trim_end_matches(':')];
            if slot.is_null() || slot.is_object() {
                slot[key] = value.into();
            }
        } else {
            all[entry][key] = value.into();
        }
    }
    all
}

/// The parent, which may be empty, and the package in a key of `resolutions`.
fn split_pattern(pattern: &str) -> (&str, &str) {
    let pattern = pattern.trim_start_matches("**/");
    let is_in_name = |at: &usize| pattern[..*at].rsplit('/').next().is_some_and(is_scope);
    match pattern.rmatch_indices('/').map(|(at, _)| at).find(|at| !is_in_name(at)) {
        Some(at) => (&pattern[..at], &pattern[at + 1..]),
        None => ("", pattern),
    }
}

fn is_scope(part: &str) -> bool {
    part.starts_with('@')
}

impl Lock {
    /// The key for a dependency of `parent`, which is a name and a version.
    fn resolve(&self, parent: (&str, &str), name: &str, range: &str) -> Option<String> {
        let bare = |range: &str| range.trim_start_matches("npm:").to_owned();
        let matches = |pattern: &str, (name, range): (&str, &str)| {
            let (wanted, only) = split_name(pattern);
            wanted == name && (only.is_empty() || bare(only) == bare(range))
        };
        let replaced = entries(&self.root["resolutions"]).find(|(pattern, _)| {
            let (from, package) = split_pattern(pattern);
            !self.is_classic
                && matches(package, (name, range))
                && (from.is_empty() || matches(from, parent))
        });
        let range = replaced.and_then(|(_, range)| range.as_str()).unwrap_or(range);
        let forms = [format!("{name}@{range}"), format!("{name}@npm:{range}")];
        forms.iter().find_map(|form| self.keys.get(form)).cloned()
    }
}

impl Graph for Lock {
    fn direct(&self, dir: &str, name: &str, spec: &str) -> Option<String> {
        let own = format!("workspace:{}", if dir.is_empty() { "." } else { dir });
        let mut ranges = self.keys.keys().map(|range| split_name(range));
        let parent = ranges.find(|(_, range)| *range == own).unwrap_or_default();
        self.resolve(parent, name, spec).filter(|key| {
            let resolution = self.packages[key]["resolution"].as_str().unwrap_or_default();
            !split_name(resolution).1.starts_with("workspace:")
        })
    }

    fn package(&self, key: &str) -> Result<Package, String> {
        let about = &self.packages[key];
        let (mut name, source) = split_name(about["resolution"].as_str().unwrap_or(key));
        let version = text_of(&about["version"]).ok_or_else(|| unsupported(key))?;
        let is_local = LOCAL_PROTOCOLS.iter().any(|protocol| source.starts_with(protocol));
        let mut fields = json!({"integrity": about["integrity"]});
        if self.is_classic {
            name = source.strip_prefix("npm:").map_or(name, |target| split_name(target).0);
            let url = about["resolved"].as_str();
            let url = url.filter(|url| !PUBLIC_REGISTRIES.iter().any(|it| url.starts_with(it)));
            // Except in a git URL, the fragment is a checksum.
            let url = url.and_then(|url| {
                if url.starts_with("git") { Some(url) } else { url.split('#').next() }
            });
            fields["resolved"] = url.into();
        } else if let Some((_, query)) = source.split_once("::").filter(|_| !is_local)
            && source.starts_with("npm:")
        {
            let mut pairs = form_urlencoded::parse(query.as_bytes());
            fields["resolved"] = pairs.find(|it| it.0 == "__archiveUrl").map(|it| it.1).into();
        } else if !is_local && !source.starts_with("npm:") {
            return Err(unsupported(key));
        }
        let conditions = about["conditions"].as_str().unwrap_or_default().split(" & ");
        for (key, value) in conditions.filter_map(|condition| condition.split_once('=')) {
            if ["os", "cpu", "libc"].contains(&key) {
                fields[key] = json!([value]);
            }
        }
        let mut edges = Vec::new();
        for section in ["dependencies", OPTIONAL] {
            for (other, range) in entries(&about[section]) {
                let range = text_of(range).unwrap_or_default();
                // Yarn adds node-gyp for install scripts, and npm has its own.
                if other == SDK || (other == "node-gyp" && range.ends_with("latest")) {
                    continue;
                }
                let key = self.resolve((name, &version), other, &range).ok_or_else(|| {
                    let is_patched = |(_, it): (_, &Value)| {
                        it.as_str().is_some_and(|it| it.starts_with(&format!("patch:{other}@")))
                    };
                    let is_patched = entries(&self.root["resolutions"]).any(is_patched);
                    if is_patched { unsupported(other) } else { outdated(other) }
                })?;
                let is_optional =
                    section == OPTIONAL || about["dependenciesMeta"][other]["optional"] == true;
                edges.push(Edge { name: other.clone(), key, is_optional });
            }
        }
        let peers = (!self.is_classic).then(|| peers_of(about));
        let version = (!is_local).then_some(version);
        Ok(Package { name: name.to_owned(), version, fields, edges, peers })
    }
}
