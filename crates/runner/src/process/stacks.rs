//! What the runtimes of codes are on this machine, where the operator says so.
//!
//! Not here: those that need no word of his (`program.rs`).

use std::collections::BTreeMap;
use std::path::PathBuf;

/// What runs the files of a code.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Stack {
    /// An unpacked root that its workers see instead of this machine's.
    pub root: Option<PathBuf>,
    /// The interpreter with its options. Without any, the file runs by itself.
    pub words: Vec<String>,
}

/// Stacks by the names that codes call them, as their `stack` or `runtime`.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Stacks(BTreeMap<String, Stack>);

impl Stacks {
    /// Each text is `NAME=COMMAND`. A first word that begins and ends with a slash is an unpacked root, in which
    /// the rest is found: `ruby=/srv/ruby-2.1/ ruby`. Refuses a text that is neither, with a sentence.
    pub fn parse<'a>(texts: impl IntoIterator<Item = &'a str>) -> Result<Stacks, String> {
        let mut stacks = BTreeMap::new();
        for text in texts {
            let (name, command) = text
                .split_once('=')
                .map(|(name, command)| (name.trim(), command.split_whitespace()))
                .filter(|(name, command)| !name.is_empty() && command.clone().next().is_some())
                .ok_or_else(|| format!("{text:?} is not NAME=COMMAND, as in python=python2.7"))?;
            let mut words: Vec<String> = command.map(str::to_owned).collect();
            let is_root = words[0].starts_with('/') && words[0].ends_with('/');
            let root = is_root.then(|| PathBuf::from(words.remove(0)));
            if stacks.insert(name.to_owned(), Stack { root, words }).is_some() {
                return Err(format!("{name} is listed twice"));
            }
        }
        Ok(Stacks(stacks))
    }

    pub(crate) fn get(&self, runtime: &str) -> Option<&Stack> {
        self.0.get(runtime)
    }

    /// All names, in order.
    pub(crate) fn names(&self) -> impl Iterator<Item = &str> {
        self.0.keys().map(String::as_str)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stack_is_a_command_or_a_root_with_one() {
        let stacks =
            Stacks::parse(["python=python2.7 -u", "ruby = /srv/ruby/ ruby", "go=/srv/go/"]);
        let stacks = stacks.unwrap();
        let of = |name: &str| {
            let stack = stacks.get(name).unwrap();
            (stack.root.as_ref().and_then(|root| root.to_str()), stack.words.join(" "))
        };
        assert_eq!(of("python"), (None, "python2.7 -u".into()));
        assert_eq!(of("ruby"), (Some("/srv/ruby/"), "ruby".into()));
        assert_eq!(of("go"), (Some("/srv/go/"), String::new()));
        assert_eq!(stacks.get("php"), None);
    }

    #[test]
    fn what_is_wrong_is_said() {
        for (texts, wrong) in [
            (&["python"][..], "NAME=COMMAND"),
            (&["=python"], "NAME=COMMAND"),
            (&["python= "], "NAME=COMMAND"),
            (&["sh=sh", "sh=bash"], "twice"),
        ] {
            let said = Stacks::parse(texts.iter().copied()).unwrap_err();
            assert!(said.contains(wrong), "{texts:?}: {said}");
        }
    }
}
