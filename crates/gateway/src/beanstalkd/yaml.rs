//! Writes the YAML of `stats` and the lists. Many clients split its lines by hand, so it has
//! beanstalkd's exact layout, in ASCII.

use std::fmt::{Display, Write};

use super::command::is_tube_name;
use super::reply::Reply;

/// Plain scalars that YAML 1.1 or 1.2 does not read as a string.
const KEYWORDS: [&str; 9] = ["true", "false", "yes", "no", "on", "off", "null", ".inf", ".nan"];

pub(super) struct Yaml(String);

impl Yaml {
    pub fn new() -> Yaml {
        Yaml("---\n".to_owned())
    }

    /// A list of valid tube names. Clients do not remove quotes from its items.
    pub fn list(tubes: impl IntoIterator<Item = impl Display>) -> Reply {
        let mut yaml = Yaml::new();
        tubes.into_iter().for_each(|tube| yaml.line(format_args!("- {tube}")));
        yaml.reply()
    }

    /// For a number, a boolean or a fixed word.
    pub fn field(&mut self, key: impl Display, value: impl Display) -> &mut Yaml {
        self.line(format_args!("{key}: {value}"));
        self
    }

    /// For any text. It is quoted unless it would be read back as the same string.
    pub fn text(&mut self, key: &str, text: &str) -> &mut Yaml {
        if is_tube_name(text) && !has_other_type(text) {
            return self.field(key, text);
        }
        let escape = |letter: char| match letter {
            '"' | '\\' => format!("\\{letter}"),
            ' '..='~' => letter.to_string(),
            _ => format!("\\U{:08x}", u32::from(letter)),
        };
        self.field(key, format_args!("\"{}\"", text.chars().map(escape).collect::<String>()))
    }

    pub fn reply(&self) -> Reply {
        Reply::document(&self.0)
    }

    fn line(&mut self, line: impl Display) {
        writeln!(self.0, "{line}").expect("writing to a string cannot fail");
    }
}

/// Whether a parser may take a tube name for a number, a date, a boolean or null.
fn has_other_type(name: &str) -> bool {
    let bare = name.trim_start_matches('+').replace('_', "").to_ascii_lowercase();
    KEYWORDS.contains(&bare.as_str())
        || bare.parse::<f64>().is_ok()
        || ["0x", "0o", "0b"].iter().any(|prefix| bare.starts_with(prefix))
        || bare.bytes().all(|byte| byte.is_ascii_digit() || b"-.".contains(&byte))
}
