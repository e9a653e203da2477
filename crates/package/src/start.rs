//! Chooses the folder of a package that becomes the task's directory.
//!
//! File managers zip a folder with the folder itself as the only top-level entry. It is dropped
//! only if the code starts a file that is found in no other way.

use bessemer_model::work::Program;

use crate::entry::Entry;
use crate::tree::{Id, Leads, ROOT, Tree};

/// What the macOS Finder adds beside the folder.
const FINDER_ENTRIES: [&str; 2] = ["__MACOSX", ".DS_Store"];
/// Words of a command that are looked up in the package.
const WORDS_MAX: usize = 64;

/// What a code starts. The default starts nothing in particular: the zip unpacks as it is.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Start {
    pub command: Box<str>,
    /// Counts only without a command.
    pub file_name: Box<str>,
    /// Of a warm code. Without one, the last word of its command, which is where Lambda's clients
    /// take it.
    pub handler: Box<str>,
    /// The values of its variables, and its config. A command may reach the folder through them.
    pub values: Vec<Box<str>>,
}

/// The folder that is the only top-level entry.
pub(crate) fn top_folder(tree: &Tree) -> Option<Id> {
    let is_own = |id: &Id| !FINDER_ENTRIES.contains(&&*tree.nodes[*id].name);
    let mut tops = tree.children(ROOT).filter(is_own);
    tops.next().filter(|top| tree.is_folder(*top) && tops.next().is_none())
}

impl Start {
    pub fn of(settings: &Program) -> Start {
        let Program { command, file_name, env, config, .. } = settings;
        let values = env.iter().map(|(_, value)| value).chain([config]).cloned().collect();
        let handler = match &*settings.handler {
            "" if settings.warm => command.rsplit(' ').next().unwrap_or_default().into(),
            handler => handler.into(),
        };
        Start { command: command.clone(), file_name: file_name.clone(), handler, values }
    }

    pub(crate) fn root(&self, tree: &Tree) -> Id {
        let Some(top) = top_folder(tree) else { return ROOT };
        let has_module = |root| Entry::below(tree, root, &self.handler).is_module();
        let is_path = |word: &str| matches!(tree.find(ROOT, word), Leads::To(_));
        if has_module(top) && !has_module(ROOT) && !self.command.split_whitespace().any(is_path) {
            return top;
        }
        let has_file =
            |path: &str| matches!(tree.find(top, path), Leads::To(id) if !tree.is_folder(id));
        let starts_inside = if self.command.is_empty() {
            let is_at_root = matches!(tree.find(ROOT, &self.file_name), Leads::To(_));
            !is_at_root && has_file(&self.file_name)
        } else {
            let is_separator = |char: char| char.is_whitespace() || "'\";&|()<>=:".contains(char);
            let words = self.command.split(is_separator).filter(|word| !word.is_empty());
            let mut words = words.take(WORDS_MAX + 1).peekable();
            // A program without a `/` is looked up in `PATH`, not in the task's directory.
            let program = words.next_if(|word| !word.contains('/'));
            let (files, mut others): (Vec<&str>, Vec<&str>) =
                words.partition(|word| has_file(word));
            others.extend(program);
            // The command may enter the folder itself: by its name, or by searching for it.
            let name = tree.nodes[top].name.split(is_separator).next().unwrap_or_default();
            let names_folder = |word: &str| {
                let mut after_name = word.split('/').filter_map(|part| part.strip_prefix(name));
                after_name.any(|rest| rest.is_empty() || rest.starts_with(['.', '\\']))
            };
            let may_enter = |word: &&str| {
                names_folder(word) || word.contains('*') || ["cd", "find"].contains(word)
            };
            let in_value = |char: char| is_separator(char) || ",[]{}".contains(char);
            let is_named =
                self.values.iter().flat_map(|value| value.split(in_value)).any(names_folder);
            let is_short = files.len() + others.len() <= WORDS_MAX;
            is_short && !files.is_empty() && !others.iter().any(may_enter) && !is_named
        };
        if starts_inside { top } else { ROOT }
    }
}
