//! The syntax of `.env` files.

use std::collections::BTreeMap;

use bessemer_model::limits::SECRET_BYTES_MAX;
use bessemer_model::security::check_secret_name;

/// Values by name. An error has the line number and the reason.
pub fn parse(text: &str) -> Result<BTreeMap<String, String>, (usize, String)> {
    let text = text.replace("\r\n", "\n").replace('\r', "\n");
    let (mut values, mut rest) = (BTreeMap::new(), text.trim_start());
    while !rest.is_empty() {
        let before = &text[..text.len() - rest.len()];
        if rest.starts_with('#') {
            take_line(&mut rest);
        } else {
            let entry = assignment(&mut rest).map_err(|why| (before.split('\n').count(), why))?;
            values.insert(entry.0, entry.1);
        }
        rest = rest.trim_start();
    }
    Ok(values)
}

fn take_line<'a>(rest: &mut &'a str) -> &'a str {
    let line;
    (line, *rest) = rest.split_once('\n').unwrap_or((rest, ""));
    line
}

fn assignment(rest: &mut &str) -> Result<(String, String), String> {
    let parts = rest.split_once('=').filter(|(name, _)| !name.contains('\n'));
    let (name, after) =
        parts.ok_or("expected NAME=VALUE; put a value of several lines in quotes")?;
    let name = name.strip_prefix("export ").unwrap_or(name).trim();
    check_secret_name(name).map_err(|why| why.to_string())?;
    let mut chars = after.trim_start_matches([' ', '\t']).chars();
    let value = if let Some(quote @ ('"' | '\'')) = chars.next() {
        let value = quoted(&mut chars, quote).ok_or("the closing quote is missing")?;
        *rest = chars.as_str();
        if take_line(rest).trim_start().starts_with(|char| char != '#') {
            return Err("there is text after the closing quote".to_owned());
        }
        value
    } else {
        *rest = after;
        let line = take_line(rest);
        let comment = [" #", "\t#"].iter().filter_map(|start| line.find(start)).min();
        line[..comment.unwrap_or(line.len())].trim().to_owned()
    };
    if value.len() > SECRET_BYTES_MAX || value.contains('\0') {
        return Err(format!("a value has at most {SECRET_BYTES_MAX} bytes, and no NUL"));
    }
    Ok((name.to_owned(), value))
}

/// Consumes the text up to and including the closing quote.
fn quoted(chars: &mut std::str::Chars, quote: char) -> Option<String> {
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
            (r"A=' \n # ' # c", r" \n # "),
            (r#"A="a\n\"\\\d""#, "a\n\"\\\\d"),
            ("A=\"one\r\ntwo\r\n\"\r\n", "one\ntwo\n"),
            ("A=1\rA=é", "é"),
        ] {
            assert_eq!(parse(text).unwrap()["A"], value, "{text}");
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
