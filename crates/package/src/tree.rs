//! The directory tree that a zip describes, built in memory before anything is written.
//!
//! Invariants: every node's parent is a folder and precedes it, so nothing lies behind a link;
//!   no name leaves the root.

use std::collections::BTreeMap;
use std::io::{Read, Seek};

use crate::archive::{Archive, Kind};
use crate::{Error, shown};

/// Index of a node.
pub(crate) type Id = usize;
pub(crate) const ROOT: Id = 0;

/// What a folder or link counts as on disk: an archive names thousands of them in a few bytes.
const NODE_BYTES: u64 = 4096;
const NAME_BYTES_MAX: usize = 255;
/// Leaves a quarter of Linux's `PATH_MAX` for the runner's own directory.
const PATH_BYTES_MAX: usize = 3072;
/// Bytes of all link targets together, which are held in memory.
const TARGETS_BYTES_MAX: usize = 16 << 20;
/// Links followed for one path, as in Linux, and path components visited for all links together.
const HOPS_MAX: u32 = 40;
const STEPS_MAX: u32 = 10_000_000;

pub(crate) struct Node {
    pub parent: Id,
    pub name: Box<str>,
    pub kind: Kind,
    children: BTreeMap<Box<str>, Id>,
}

pub(crate) struct Tree {
    pub nodes: Vec<Node>,
    /// What the folders and links count against the unpacked size.
    pub overhead_bytes: u64,
}

/// Where a path leads.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Leads {
    To(Id),
    /// To something inside the package that does not exist.
    Nowhere,
    /// To the system's Python, as the links of a virtualenv do.
    Python,
    Outside,
    InCircles,
}

impl Tree {
    pub fn read<R: Read + Seek>(archive: &mut Archive<R>) -> Result<Tree, Error> {
        let children = BTreeMap::new();
        let root = Node { parent: ROOT, name: "".into(), kind: Kind::Folder, children };
        let mut tree = Tree { nodes: vec![root], overhead_bytes: 0 };
        let (mut file_bytes, mut targets_bytes) = (0_u64, 0);
        for index in 0..archive.len() {
            let (name, kind) = archive.entry(index)?;
            match &kind {
                Kind::File { bytes, .. } => file_bytes = file_bytes.saturating_add(*bytes),
                Kind::Link { target } => targets_bytes += target.len(),
                Kind::Folder => {}
            }
            tree.insert(&name, kind)
                .map_err(|why| Error::Invalid(format!("{} in the package {why}", shown(&name))))?;
            if file_bytes.saturating_add(tree.overhead_bytes) > archive.limits.bytes_max {
                return Err(archive.limits.too_large());
            }
            if targets_bytes > TARGETS_BYTES_MAX {
                let why = "The links in the package have over 16 MiB of targets; leave some out";
                return Err(Error::Invalid(why.to_owned()));
            }
        }
        Ok(tree)
    }

    fn insert(&mut self, path: &str, kind: Kind) -> Result<(), &'static str> {
        const CONFLICT: &str = "conflicts with another entry: a name is both a folder and a \
            file or link; leave one out";
        let is_folder = matches!(kind, Kind::Folder);
        let names = components(path)?;
        let Some((last, folders)) = names.split_last() else {
            return if is_folder { Ok(()) } else { Err("has no name; leave it out") };
        };
        let mut parent = ROOT;
        for name in folders {
            parent = match self.child(parent, name) {
                Some(found) if self.is_folder(found) => found,
                Some(_) => return Err(CONFLICT),
                None => self.add(parent, name, Kind::Folder),
            };
        }
        match self.child(parent, last) {
            None => drop(self.add(parent, last, kind)),
            Some(found) if self.is_folder(found) != is_folder => return Err(CONFLICT),
            // The later entry wins, as with `unzip -o`.
            Some(found) => self.nodes[found].kind = kind,
        }
        Ok(())
    }

    fn add(&mut self, parent: Id, name: &str, kind: Kind) -> Id {
        let id = self.nodes.len();
        if !matches!(kind, Kind::File { .. }) {
            self.overhead_bytes += NODE_BYTES;
        }
        self.nodes[parent].children.insert(name.into(), id);
        self.nodes.push(Node { parent, name: name.into(), kind, children: BTreeMap::new() });
        id
    }

    pub fn child(&self, parent: Id, name: &str) -> Option<Id> {
        self.nodes[parent].children.get(name).copied()
    }

    pub fn children(&self, parent: Id) -> impl Iterator<Item = Id> {
        self.nodes[parent].children.values().copied()
    }

    pub fn is_folder(&self, id: Id) -> bool {
        matches!(self.nodes[id].kind, Kind::Folder)
    }

    /// The nodes below `root`, each after its parent.
    pub fn below(&self, root: Id) -> Vec<Id> {
        let mut is_inside = vec![false; self.nodes.len()];
        is_inside[root] = true;
        let inside = |id: &Id| {
            is_inside[*id] = is_inside[self.nodes[*id].parent];
            is_inside[*id]
        };
        (root + 1..self.nodes.len()).filter(inside).collect()
    }

    /// The path of a node below `root`.
    pub fn path(&self, root: Id, mut id: Id) -> String {
        let mut names = Vec::new();
        while id != root {
            names.push(&*self.nodes[id].name);
            id = self.nodes[id].parent;
        }
        names.reverse();
        names.join("/")
    }

    /// Where a path relative to `root` leads.
    pub fn find(&self, root: Id, path: &str) -> Leads {
        self.resolve(root, root, path, &mut { STEPS_MAX })
    }

    /// Refuses links that leave `root`. Returns those that lead to the system's Python directly.
    pub fn check_links(&self, root: Id) -> Result<Vec<(String, &str)>, Error> {
        let (mut steps, mut pythons, mut indirect) = (STEPS_MAX, Vec::new(), None);
        for id in self.below(root) {
            let Node { parent, kind: Kind::Link { target }, .. } = &self.nodes[id] else {
                continue;
            };
            let why = match self.resolve(root, *parent, target, &mut steps) {
                Leads::Python if is_system_python(target) => {
                    pythons.push((self.path(root, id), target.as_str()));
                    continue;
                }
                Leads::To(_) | Leads::Nowhere | Leads::Python => continue,
                Leads::InCircles => "which passes through too many links; leave it out",
                Leads::Outside if self.nodes[id].name.starts_with("python") => {
                    "which runners do not have. Leave the virtualenv out, and install the \
                     dependencies with `pip install --target vendor`"
                }
                Leads::Outside => {
                    "which is outside the package; replace the link with a copy, or leave it out"
                }
            };
            let (link, target) = (shown(&self.path(root, id)), shown(target));
            let error = Error::Invalid(format!("{link} in the package links to {target}, {why}"));
            // Name the link that is the cause, not one that leads to it.
            if target.starts_with('/') {
                return Err(error);
            }
            indirect.get_or_insert(error);
        }
        indirect.map_or(Ok(pythons), Err)
    }

    /// Follows `path` from the folder `from`, as the kernel will.
    fn resolve(&self, root: Id, from: Id, path: &str, steps: &mut u32) -> Leads {
        let (mut at, mut hops) = (from, 0);
        let mut ahead: Vec<&str> = Vec::new();
        let mut next = Some(path);
        loop {
            if let Some(path) = next.take() {
                if path.starts_with('/') {
                    let is_python = ahead.is_empty() && is_system_python(path);
                    return if is_python { Leads::Python } else { Leads::Outside };
                }
                hops += 1;
                match steps.checked_sub(path.len() as u32) {
                    Some(left) if hops <= HOPS_MAX => *steps = left,
                    _ => return Leads::InCircles,
                }
                ahead.extend(path.rsplit('/'));
            }
            match ahead.pop() {
                None => return Leads::To(at),
                Some("" | ".") => {}
                Some("..") if at == root => return Leads::Outside,
                Some("..") => at = self.nodes[at].parent,
                Some(name) => match self.child(at, name).map(|id| (id, &self.nodes[id].kind)) {
                    Some((_, Kind::Link { target })) => next = Some(target),
                    Some((id, _)) => at = id,
                    // Where `..` leads from there depends on what is created later.
                    None if ahead.contains(&"..") => return Leads::Outside,
                    None => return Leads::Nowhere,
                },
            }
        }
    }
}

/// Whether a link target is a Python that the operating system or an image provides. Such a link
/// is safe to create: the worker resolves it in its own root, where it could run the file anyway.
pub(crate) fn is_system_python(target: &str) -> bool {
    let version = ["/usr/bin/python", "/usr/local/bin/python", "/bin/python"]
        .iter()
        .find_map(|prefix| target.strip_prefix(prefix));
    version.is_some_and(|rest| rest.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.'))
}

/// The names in a path, without `.` and `..`.
fn components(path: &str) -> Result<Vec<&str>, &'static str> {
    const OUTSIDE: &str = "points outside the task's directory; pack it under a relative name";
    let has_drive = matches!(path.as_bytes(), [b'A'..=b'Z' | b'a'..=b'z', b':', b'/', ..]);
    if has_drive || (path.starts_with('/') && path != "/") {
        return Err(OUTSIDE);
    }
    if path.contains('\0') {
        return Err("has a NUL byte in its name; rename it");
    }
    let mut names = Vec::new();
    for name in path.split('/') {
        match name {
            "" | "." => {}
            ".." => drop(names.pop().ok_or(OUTSIDE)?),
            name => names.push(name),
        }
    }
    if path.len() > PATH_BYTES_MAX || names.iter().any(|name| name.len() > NAME_BYTES_MAX) {
        return Err("is too long: a name has at most 255 bytes, and a path 3072; rename it");
    }
    Ok(names)
}
