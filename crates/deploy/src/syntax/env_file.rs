//! The syntax of `.env` files.
//!
//! Invariant: no error or reason contains any part of a value.

use std::collections::BTreeMap;

use bessemer_model::limits::SECRET_BYTES_MAX;
use bessemer_model::security::check_secret_name;

const UNSET: &str = "refers to a variable that neither an earlier line nor the environment sets; \
                     set it, or put the value in single quotes";
const WITHOUT_BRACES: &str =
    "has a reference without braces; write ${NAME}, or put the value in single quotes";
const OTHER_FORM: &str =
    "has a reference other than ${NAME} or ${NAME:-DEFAULT}; use single quotes to keep it as text";

#[derive(Debug, Default)]
pub struct EnvFile {
    pub values: BTreeMap<String, String>,
    /// By name, the line of a value that other readers would take for another, and why.
    pub ambiguous: BTreeMap<String, (usize, &'static str)>,
}

/// The value of an environment variable.
pub type Environment<'a> = &'a dyn Fn(&str) -> Option<String>;

/// An error has the line number and the reason.
///
/// Single quotes have python-dotenv's escapes only where the file is invalid without them.
pub fn parse(text: &str, environment: Environment) -> Result<EnvFile, (usize, String)> {
    let text = text.replace("\r\n", "\n").replace('\r', "\n");
    let all = entries(&text, false).or_else(|error| entries(&text, true).map_err(|_| error))?;
    let mut names = Vec::from_iter(all.iter().map(|(_, entry)| entry.name.as_str()));
    names.sort_unstable();
    let mut file = EnvFile::default();
    for (line, entry) in &all {
        let (value, ambiguity) = file.expand(entry, &names, environment);
        if value.len() > SECRET_BYTES_MAX || value.contains('\0') {
            return Err((
                *line,
                format!("a value has at most {SECRET_BYTES_MAX} bytes, and no NUL"),
            ));
        }
        file.ambiguous.remove(&entry.name);
        file.ambiguous.extend(ambiguity.map(|why| (entry.name.clone(), (*line, why))));
        file.values.insert(entry.name.clone(), value);
    }
    Ok(file)
}

struct Entry {
    name: String,
    value: String,
    /// The ascending offsets in `value` of each `$` that may start a reference.
    dollars: Vec<usize>,
    ambiguity: Option<&'static str>,
}

impl EnvFile {
    /// The value after `${NAME}` and `${NAME:-DEFAULT}` were replaced, and why it is ambiguous.
    /// `names` are all names of the file, sorted.
    fn expand(
        &self,
        entry: &Entry,
        names: &[&str],
        environment: Environment,
    ) -> (String, Option<&'static str>) {
        let (mut value, mut done, mut ambiguity) = (String::new(), 0, entry.ambiguity);
        let is_name = |char: char| char.is_ascii_alphanumeric() || char == '_';
        for &at in &entry.dollars {
            if at < done || value.len() > SECRET_BYTES_MAX {
                continue;
            }
            let rest = &entry.value[at + 1..];
            let Some((inner, _)) = rest.strip_prefix('{').and_then(|it| it.split_once('}')) else {
                // Any other `$` may be part of a password.
                let name = rest.split(|char| !is_name(char)).next().unwrap_or_default();
                if names.binary_search(&name).is_ok() {
                    ambiguity = Some(WITHOUT_BRACES);
                }
                continue;
            };
            let (name, default) =
                inner.split_once(":-").map_or((inner, None), |it| (it.0, Some(it.1)));
            if name.is_empty() || !name.chars().all(is_name) || inner.contains('$') {
                ambiguity = Some(OTHER_FORM);
                continue;
            }
            let found = self.values.get(name).cloned().or_else(|| environment(name));
            let found = match default {
                Some(default) => found.filter(|it| !it.is_empty()).or(Some(default.to_owned())),
                None => found,
            };
            if found.is_none() {
                ambiguity = Some(UNSET);
            } else if self.ambiguous.contains_key(name) {
                ambiguity = Some("refers to a variable whose value is ambiguous; correct that one");
            }
            let end = at + inner.len() + "${}".len();
            value.extend([
                &entry.value[done..at],
                found.as_deref().unwrap_or(&entry.value[at..end]),
            ]);
            done = end;
        }
        (value + &entry.value[done..], ambiguity)
    }
}

/// Each with its line number.
fn entries(text: &str, always_escapes: bool) -> Result<Vec<(usize, Entry)>, (usize, String)> {
    let (mut all, mut rest, mut line, mut counted) = (Vec::new(), text.trim_start(), 1, 0);
    while !rest.is_empty() {
        line += text[counted..text.len() - rest.len()].matches('\n').count();
        counted = text.len() - rest.len();
        if rest.starts_with('#') {
            take_line(&mut rest);
        } else {
            let start = rest;
            let entry = assignment(&mut rest, always_escapes).or_else(|why| {
                rest = start;
                assignment(&mut rest, true).map_err(|_| why)
            });
            all.push((line, entry.map_err(|why| (line, why))?));
        }
        rest = rest.trim_start();
    }
    Ok(all)
}

fn take_line<'a>(rest: &mut &'a str) -> &'a str {
    let line;
    (line, *rest) = rest.split_once('\n').unwrap_or((rest, ""));
    line
}

fn assignment(rest: &mut &str, escapes: bool) -> Result<Entry, String> {
    let parts = rest.split_once('=').filter(|(name, _)| !name.contains('\n'));
    let (name, after) =
        parts.ok_or("expected NAME=VALUE; put a value of several lines in quotes")?;
    let name = name.strip_prefix("export ").unwrap_or(name).trim();
    check_secret_name(name).map_err(|why| why.to_string())?;
    let mut chars = after.trim_start_matches([' ', '\t']).chars();
    let mut dollars = Vec::new();
    let (ambiguity, value) = if let Some(quote @ ('"' | '\'')) = chars.next() {
        let start = chars.as_str();
        let value = quoted(&mut chars, quote, escapes, &mut dollars);
        let value = value.ok_or("the closing quote is missing")?;
        *rest = chars.as_str();
        if take_line(rest).trim_start().starts_with(|char| char != '#') {
            return Err("there is text after the closing quote".to_owned());
        }
        let written = &start[..start.len() - chars.as_str().len() - 1];
        let mut escaped = written.match_indices('\\').map(|(at, _)| &written[at + 1..]);
        let comment = take_line(&mut chars.as_str());
        let continues = written.ends_with('\\') && comment.contains('\'');
        let is_ambiguous = match quote {
            '"' => escaped.any(|rest| rest.starts_with(|char| "\\'\"$abftv".contains(char))),
            _ => !escapes && (written.contains(r"\\") || continues),
        };
        let why = "has a backslash escape that dotenv libraries read in different ways; write \
                   the plain text in single quotes, or set this secret from standard input";
        (is_ambiguous.then_some(why), value)
    } else {
        *rest = after;
        let line = take_line(rest);
        let comment = [" #", "\t#"].iter().filter_map(|start| line.find(start)).min();
        let value = line[..comment.unwrap_or(line.len())].trim();
        dollars.extend(value.match_indices('$').map(|(at, _)| at));
        (unquoted_ambiguity(line, value), value.to_owned())
    };
    Ok(Entry { name: name.to_owned(), value, dollars, ambiguity })
}

fn unquoted_ambiguity(line: &str, value: &str) -> Option<&'static str> {
    if value.starts_with('`') && line.matches('`').count() > 1 {
        Some("has backticks, which only Node reads as quotes; use single quotes")
    } else if value.contains('#') {
        Some("has a #, at which only Node starts a comment; put the value in single quotes")
    } else if value.contains("\\${") {
        Some("has a backslash before a reference; put the value in single quotes")
    } else {
        None
    }
}

/// Consumes the text up to and including the closing quote. Adds to `dollars` as in `Entry`.
fn quoted(
    chars: &mut std::str::Chars,
    quote: char,
    escapes: bool,
    dollars: &mut Vec<usize>,
) -> Option<String> {
    let mut value = String::new();
    loop {
        match chars.next()? {
            char if char == quote => return Some(value),
            '\\' if quote == '"' => match chars.next()? {
                'n' => value.push('\n'),
                'r' => value.push('\r'),
                't' => value.push('\t'),
                char @ ('"' | '\\' | '$') => value.push(char),
                char => value.extend(['\\', char]),
            },
            '\\' if escapes && chars.as_str().starts_with(['\\', '\'']) => {
                value.push(chars.next()?)
            }
            char => {
                dollars.extend((char == '$' && quote == '"').then_some(value.len()));
                value.push(char);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Result<EnvFile, (usize, String)> {
        super::parse(text, &|name| (name == "OUTER").then(|| "outer".to_owned()))
    }

    #[test]
    fn a_value_that_readers_disagree_on_is_ambiguous() {
        let values = ["${LATER}", "$LATER", "${B-x}", "${NO:-${B}}", "${C}", r"\${B}", "\"${NO}\""];
        for value in values {
            let file = parse(&format!("B=1\nC=a#b\nA={value}\nLATER=1")).unwrap();
            assert_eq!(file.ambiguous.get("A").map(|(line, _)| *line), Some(3), "{value}");
        }
        assert!(parse("A=a#b\nA='$B ${B}'\nB=pa$$${A}${").unwrap().ambiguous.is_empty());
    }

    #[test]
    fn expansion_is_bounded() {
        assert_eq!(parse(&format!("A=x\n{}", "A=${A}${A}\n".repeat(99))).unwrap_err().0, 17);
    }

    #[test]
    fn values_are_exact() {
        for (text, value) in [
            ("A=pa$$word#1=${B", "pa$$word#1=${B"),
            ("B='${C}'\nA=${B}/${OUTER}\nA=\"${A}/${C:-x}\"", "${C}/outer/x"),
            ("OUTER=own\nA=${OUTER}", "own"),
            ("# c\r\n\r\n export A = two words # c\r\n", "two words"),
            ("A= # none\nB=1", ""),
            ("A=#fff", "#fff"),
            ("A='one\\'\ntwo'", "one'\ntwo"),
            (r"A=' \n # ' # c", r" \n # "),
            (r#"A="a\n\"\\\d""#, "a\n\"\\\\d"),
            ("A=\"one\r\ntwo\r\n\"\r\n", "one\ntwo\n"),
            ("A=1\rA=é", "é"),
        ] {
            assert_eq!(parse(text).unwrap().values["A"], value, "{text}");
        }
    }

    #[test]
    fn errors_have_the_line_and_no_value() {
        for bad in ["hunter2", "B=\"hunter2", "B='x'hunter2", "1hunter2=x", "B=hunter2\0"] {
            let (line, why) = parse(&format!("A='1\n2'\n\n{bad}\nC=3")).unwrap_err();
            assert_eq!(line, 4, "{bad}");
            assert!(!why.contains("hunter2"), "{why}");
        }
    }
}
