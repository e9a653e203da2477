//! The syntax of `.env` files.

use std::collections::BTreeMap;

use bessemer_model::limits::SECRET_BYTES_MAX;
use bessemer_model::security::check_secret_name;

#[derive(Debug, Default)]
pub struct EnvFile {
    pub values: BTreeMap<String, String>,
    /// By name, why a dotenv library would read another value.
    pub ambiguous: BTreeMap<String, Option<&'static str>>,
}

/// An error has the line number and the reason.
///
/// Single quotes have python-dotenv's escapes only where the file is invalid without them.
pub fn parse(text: &str) -> Result<EnvFile, (usize, String)> {
    entries(text, false).or_else(|error| entries(text, true).map_err(|_| error))
}

fn entries(text: &str, always_escapes: bool) -> Result<EnvFile, (usize, String)> {
    let text = text.replace("\r\n", "\n").replace('\r', "\n");
    let (mut file, mut rest) = (EnvFile::default(), text.trim_start());
    while !rest.is_empty() {
        let before = &text[..text.len() - rest.len()];
        if rest.starts_with('#') {
            take_line(&mut rest);
        } else {
            let start = rest;
            let entry = assignment(&mut rest, always_escapes).or_else(|why| {
                rest = start;
                assignment(&mut rest, true).map_err(|_| why)
            });
            let (name, value, ambiguity) =
                entry.map_err(|why| (before.split('\n').count(), why))?;
            file.ambiguous.insert(name.clone(), ambiguity);
            file.values.insert(name, value);
        }
        rest = rest.trim_start();
    }
    Ok(file)
}

fn take_line<'a>(rest: &mut &'a str) -> &'a str {
    let line;
    (line, *rest) = rest.split_once('\n').unwrap_or((rest, ""));
    line
}

/// A name, its value, and why that is ambiguous.
type Assignment = (String, String, Option<&'static str>);

fn assignment(rest: &mut &str, escapes: bool) -> Result<Assignment, String> {
    let parts = rest.split_once('=').filter(|(name, _)| !name.contains('\n'));
    let (name, after) =
        parts.ok_or("expected NAME=VALUE; put a value of several lines in quotes")?;
    let name = name.strip_prefix("export ").unwrap_or(name).trim();
    check_secret_name(name).map_err(|why| why.to_string())?;
    let mut chars = after.trim_start_matches([' ', '\t']).chars();
    let (ambiguity, value) = if let Some(quote @ ('"' | '\'')) = chars.next() {
        let start = chars.as_str();
        let value = quoted(&mut chars, quote, escapes).ok_or("the closing quote is missing")?;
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
        let why = "has a backslash escape that dotenv libraries read in different ways; see \
                   docs/secrets.md#env-files";
        (is_ambiguous.then_some(why), value)
    } else {
        *rest = after;
        let line = take_line(rest);
        let comment = [" #", "\t#"].iter().filter_map(|start| line.find(start)).min();
        let value = line[..comment.unwrap_or(line.len())].trim();
        (unquoted_ambiguity(line, value), value.to_owned())
    };
    if value.len() > SECRET_BYTES_MAX || value.contains('\0') {
        return Err(format!("a value has at most {SECRET_BYTES_MAX} bytes, and no NUL"));
    }
    Ok((name.to_owned(), value, ambiguity))
}

fn unquoted_ambiguity(line: &str, value: &str) -> Option<&'static str> {
    if value.starts_with('`') && line.matches('`').count() > 1 {
        Some("keeps its backticks, which Node reads as quotes; use single quotes")
    } else if value.contains('#') {
        Some("keeps a #, at which Node starts a comment; put the value in single quotes")
    } else {
        None
    }
}

/// Consumes the text up to and including the closing quote.
fn quoted(chars: &mut std::str::Chars, quote: char, escapes: bool) -> Option<String> {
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
            char => value.push(char),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_exact() {
        for (text, value) in [
            ("A=pa$$word#1=${B}", "pa$$word#1=${B}"),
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
