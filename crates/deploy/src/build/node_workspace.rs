//! Packs what npm installed in a copy of a workspace that has only its `package.json` files.
//!
//! Invariant: the workspace keeps its shape, so each package resolves the versions that npm chose.

use std::path::{Path, PathBuf};

use bessemer_package::Files;

use super::workspace::Workspace;
use super::{NODE_FILE, Source, document, has_path, link, select};

/// Where the workspace's root is in the package of a member.
const ROOT: &str = ".workspace";

impl Workspace {
    /// The path of a member from the root.
    pub fn relative<'a>(&self, dir: &'a Path) -> &'a Path {
        dir.strip_prefix(&self.root).unwrap_or(dir)
    }

    /// The members other than `project` that npm linked into `tree`.
    pub fn used(&self, project: &Path, tree: &Files) -> Vec<&PathBuf> {
        let is_linked = |name: &str| tree.0.contains_key(&Path::new("node_modules").join(name));
        let used = self.members.iter().filter(|(name, dir)| is_linked(name) && *dir != project);
        used.map(|(_, dir)| dir).collect()
    }

    /// `tree` has the `node_modules` directories, and `project` is the member to deploy.
    pub fn pack(&self, source: &Source, project: &Path, mut tree: Files) -> anyhow::Result<Files> {
        let is_whole = source.dir.canonicalize()? == self.root;
        let mut members = if is_whole { select::application(source)? } else { Files::default() };
        for dir in self.used(project, &tree).into_iter().filter(|_| !is_whole) {
            let files = select::member(dir, &self.root)?.0.into_iter();
            members.0.extend(files.map(|(name, item)| (self.relative(dir).join(name), item)));
        }
        for (name, dir) in &self.members {
            if !has_path(&members, self.relative(dir)) {
                tree.0.remove(&Path::new("node_modules").join(name));
            }
            // npm links no program of a member whose files it did not see.
            for (program, file) in programs(name, dir) {
                let file: PathBuf = self.relative(dir).join(file).components().collect();
                if members.0.contains_key(&file) {
                    let entry = tree.0.entry(Path::new("node_modules/.bin").join(program));
                    entry.or_insert_with_key(|name| link(name, &file));
                }
            }
        }
        if is_whole {
            return Ok(tree);
        }
        let (root, mut files) = (Path::new(ROOT), Files::default());
        // The nearest `node_modules` comes first.
        for dir in self.relative(project).ancestors() {
            let names = tree.0.keys().filter_map(|name| name.strip_prefix(dir).ok());
            for name in names.filter(|name| name.starts_with("node_modules")) {
                let is_nested = name.starts_with("node_modules/.bin")
                    || name.to_string_lossy().starts_with("node_modules/@");
                let name: PathBuf = name.iter().take(2 + usize::from(is_nested)).collect();
                files.0.entry(name).or_insert_with_key(|it| link(it, &root.join(dir).join(it)));
            }
        }
        let all = tree.0.into_iter().chain(members.0);
        files.0.extend(all.map(|(name, item)| (root.join(name), item)));
        Ok(files)
    }
}

/// The `bin` entries of the package `name` in `dir`: each program, and its file.
fn programs(name: &str, dir: &Path) -> Vec<(PathBuf, String)> {
    let package = document(&dir.join(NODE_FILE));
    let named = package["bin"].as_object().into_iter().flatten();
    let all = named.map(|(name, file)| (name.as_str(), file)).chain([(name, &package["bin"])]);
    all.filter_map(|(name, file)| {
        Some((Path::new(name).file_name()?.into(), file.as_str()?.into()))
    })
    .collect()
}
