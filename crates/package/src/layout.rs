//! What a runner keeps of a zip that it has unpacked, to use the files again without the zip.

use std::fmt;

use crate::archive::Kind;
use crate::start::{Start, top_folder};
use crate::tree::{Id, Node, Tree};

/// Describes the result of `unpack`.
pub struct Layout {
    /// The tree and the folder that was unpacked, if another `Start` could choose another one.
    choice: Option<(Tree, Id)>,
    /// Files whose names end in `.py`.
    pub python_sources: usize,
    /// The length of the longest relative path of a folder.
    pub folder_path_bytes_max: usize,
    /// An estimate of this value's own size.
    pub memory_bytes: usize,
}

impl Layout {
    pub(crate) fn new(tree: Tree, root: Id) -> Layout {
        let nodes = tree.below(root).into_iter().map(|id| &tree.nodes[id]);
        let files = nodes.filter(|node| matches!(node.kind, Kind::File { .. }));
        let python_sources = files.filter(|node| node.name.ends_with(".py")).count();
        let folders = tree.below(root).into_iter().filter(|id| tree.is_folder(*id));
        let folder_path_bytes_max = folders.map(|id| tree.path(root, id).len()).max().unwrap_or(0);
        let choice = top_folder(&tree).map(|_| (tree, root));
        let memory_bytes = choice.iter().flat_map(|(tree, _)| &tree.nodes).map(node_bytes).sum();
        Layout { choice, python_sources, folder_path_bytes_max, memory_bytes }
    }

    /// Whether unpacking the same zip for `start` would give the same files.
    pub fn fits(&self, start: &Start) -> bool {
        self.choice.as_ref().is_none_or(|(tree, root)| start.root(tree) == *root)
    }
}

impl fmt::Debug for Layout {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Layout").finish_non_exhaustive()
    }
}

/// With its entry in its parent's map.
fn node_bytes(node: &Node) -> usize {
    let target = if let Kind::Link { target } = &node.kind { target.len() } else { 0 };
    2 * (size_of::<Node>() + node.name.len()) + target
}
