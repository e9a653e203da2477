//! A manifest as a tree whose values know their file and line, and the problems found in it.
//!
//! Not here: which keys exist (`keys.rs`).

use std::collections::BTreeMap;
use std::fmt::Display;

use bessemer_connection::exit::{Exit, ended};
use bessemer_connection::terminal::escaped;
use bessemer_connection::toml_text;
use serde_json::{Map, Number, Value};
use toml::de::{DeTable, DeValue};

const PROBLEMS_SHOWN_MAX: usize = 50;
/// The Jaro similarity above which a name is suggested, as on the command line.
const SIMILARITY_MIN: f64 = 0.7;

static ABSENT: Node = Node { at: String::new(), value: Value::Null, entries: BTreeMap::new() };

/// A value or a table. The accessors return an empty value for one that is not set.
#[derive(Clone, Debug, Default)]
pub struct Node {
    /// `FILE:LINE`; empty if the key is absent.
    pub at: String,
    /// Null if the key is absent or removed, and an empty object for a table.
    pub value: Value,
    pub entries: BTreeMap<String, Node>,
}

impl Node {
    /// Reads TOML. Line ends become LF, so that every checkout has the same multi-line strings.
    pub fn parse(file: &str, text: &str) -> anyhow::Result<Node> {
        let text = text.replace("\r\n", "\n");
        let ends: Vec<usize> = text.match_indices('\n').map(|(end, _)| end).collect();
        let place = |offset| format!("{file}:{}", ends.partition_point(|end| *end < offset) + 1);
        let mut problems = Problems::default();
        let root = match toml_text::check_depth(&text).and_then(|()| DeTable::parse(&text)) {
            Ok(root) => convert(&DeValue::Table(root.into_inner()), 0, &place, &mut problems),
            Err(error) => {
                problems.add(&place(error.span().unwrap_or_default().start), error.message());
                Node::default()
            }
        };
        problems.finish(root)
    }

    pub fn from_json(at: &str, value: Value) -> Node {
        let Value::Object(entries) = value else {
            return Node { at: at.into(), value, entries: BTreeMap::new() };
        };
        let entries = entries.into_iter().map(|(key, value)| (key, Node::from_json(at, value)));
        Node { at: at.into(), value: Map::new().into(), entries: entries.collect() }
    }

    pub fn to_json(&self) -> Value {
        if !self.value.is_object() {
            return self.value.clone();
        }
        self.entries.iter().map(|(key, node)| (key.clone(), node.to_json())).collect()
    }

    /// Tables merge key by key; any other value replaces.
    pub fn merge(&mut self, over: &Node) {
        if self.value.is_object() && over.value.is_object() {
            for (key, node) in &over.entries {
                self.entries.entry(key.clone()).or_default().merge(node);
            }
        } else if !over.at.is_empty() {
            self.clone_from(over);
        }
    }

    pub fn get(&self, key: &str) -> &Node {
        self.entries.get(key).unwrap_or(&ABSENT)
    }

    pub fn has(&self, key: &str) -> bool {
        !self.get(key).value.is_null()
    }

    /// The place of `key`, or of this table if it lacks the key.
    pub fn place(&self, key: &str) -> &str {
        &self.entries.get(key).unwrap_or(self).at
    }

    pub fn is_enabled(&self) -> bool {
        self.get("enabled").value != Value::Bool(false)
    }

    /// The entries of the table `key` that are not turned off.
    pub fn enabled(&self, key: &str) -> impl Iterator<Item = (&String, &Node)> {
        self.get(key).entries.iter().filter(|(_, node)| node.is_enabled())
    }

    pub fn optional(&self, key: &str) -> Option<String> {
        self.get(key).value.as_str().map(str::to_owned)
    }

    pub fn text(&self, key: &str) -> String {
        self.optional(key).unwrap_or_default()
    }

    pub fn list(&self, key: &str) -> Vec<String> {
        let items = self.get(key).value.as_array().into_iter().flatten();
        items.filter_map(Value::as_str).map(str::to_owned).collect()
    }

    pub fn map(&self, key: &str) -> BTreeMap<String, String> {
        let table = self.get(key);
        table.entries.keys().map(|name| (name.clone(), table.text(name))).collect()
    }

    pub fn flag(&self, key: &str) -> bool {
        self.get(key).value == Value::Bool(true)
    }

    pub fn count(&self, key: &str) -> Option<u32> {
        self.get(key).value.as_u64()?.try_into().ok()
    }

    /// A duration that `Type::check` has converted.
    pub fn ms(&self, key: &str) -> Option<u64> {
        self.get(key).value.as_u64()
    }
}

fn convert(
    value: &DeValue<'_>,
    offset: usize,
    place: &dyn Fn(usize) -> String,
    problems: &mut Problems,
) -> Node {
    let mut entries = BTreeMap::new();
    let value: Option<Value> = match value {
        DeValue::String(text) => Some(text.to_string().into()),
        DeValue::Boolean(flag) => Some((*flag).into()),
        DeValue::Datetime(time) => Some(time.to_string().into()),
        DeValue::Integer(it) => i64::from_str_radix(it.as_str(), it.radix()).ok().map(Into::into),
        DeValue::Float(it) => it.as_str().parse().ok().and_then(Number::from_f64).map(Into::into),
        DeValue::Array(items) => {
            let items = items.iter().map(|item| convert(item.get_ref(), offset, place, problems));
            Some(items.map(|node| node.to_json()).collect())
        }
        DeValue::Table(table) => {
            for (key, value) in table {
                let node = convert(value.get_ref(), key.span().start, place, problems);
                entries.insert(key.get_ref().to_string(), node);
            }
            Some(Map::new().into())
        }
    };
    if value.is_none() {
        problems.add(&place(offset), "the number is out of range");
    }
    Node { at: place(offset), value: value.unwrap_or_default(), entries }
}

/// Everything that is wrong, so that one run reports it all.
#[derive(Default)]
pub struct Problems(Vec<(String, String)>);

impl Problems {
    pub fn add(&mut self, at: &str, why: impl Display) {
        self.0.push((at.to_owned(), why.to_string()));
    }

    /// Reports each of `keys` that `table` has. `why` continues the key's name.
    pub fn forbid(&mut self, table: &Node, keys: &[&str], why: &str) {
        for key in keys.iter().filter(|key| table.has(key)) {
            self.add(table.place(key), format!("{key} {why}"));
        }
    }

    /// Reports a table that does not have exactly one of `keys`.
    pub fn require_one(&mut self, table: &Node, keys: &[&str]) {
        let given: Vec<&str> = keys.iter().copied().filter(|key| table.has(key)).collect();
        match given.split_first() {
            None => self.add(&table.at, format!("{} is required", keys.join(" or "))),
            Some((first, rest)) => self.forbid(table, rest, &format!("cannot be set with {first}")),
        }
    }

    /// `value`, or an error with one line per problem, in the order of the files.
    pub fn finish<T>(mut self, value: T) -> anyhow::Result<T> {
        if self.0.is_empty() {
            return Ok(value);
        }
        self.0.sort_by_cached_key(|(at, why)| {
            let (file, line) = at.rsplit_once(':').unwrap_or_default();
            (file.to_owned(), line.parse::<u64>().ok(), why.clone())
        });
        self.0.dedup();
        let shown = self.0.iter().take(PROBLEMS_SHOWN_MAX);
        let mut lines: Vec<_> = shown.map(|(at, why)| escaped(&format!("{at}: {why}"))).collect();
        if self.0.len() > 1 {
            lines.insert(0, format!("{} problems; nothing was changed", self.0.len()));
        }
        Err(ended(Exit::Usage, lines.join("\n")))
    }
}

/// The end of a message about an unknown `name`: the most similar of `known`, or all of them.
pub fn suggest(name: &str, known: impl IntoIterator<Item = impl AsRef<str>>) -> String {
    let known: Vec<String> = known.into_iter().map(|it| it.as_ref().to_owned()).collect();
    let scores = known.iter().map(|it| (strsim::jaro(&name.to_lowercase(), it), it));
    match scores.max_by(|a, b| a.0.total_cmp(&b.0)) {
        None => String::new(),
        Some((score, best)) if score > SIMILARITY_MIN => format!("; did you mean {best}?"),
        Some(_) => format!("; expected one of {}", known.join(", ")),
    }
}
