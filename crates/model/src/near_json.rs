//! Recognizes text that was meant as JSON.

/// Whether `text` starts like a JSON object or array, also in a Markdown fence, in single quotes
/// or after a comment. Other text in brackets, such as `[INFO] done` or `{name}`, does not count.
pub fn starts_like_json(text: &str) -> bool {
    let text = text.trim_start_matches('\u{feff}').trim();
    let fenced = text.strip_prefix("```").map(|it| it.trim_start_matches(char::is_alphanumeric));
    let text = after_comments(fenced.unwrap_or(text)).trim_start_matches(['\'', '`']);
    let is_quote = |char| "\"'“‘\\".contains(char);
    let is_word = |char: char| char.is_alphanumeric() || "_$+-.".contains(char);
    let Some(rest) = text.strip_prefix(['{', '[']).map(after_comments) else {
        return ["\"args\":", "\"kwargs\":"].iter().any(|key| text.starts_with(key));
    };
    let after_word = rest.trim_start_matches(is_word);
    let (word, after_word) = (&rest[..rest.len() - after_word.len()], after_word.trim_start());
    if text.starts_with('{') {
        let is_key = !word.is_empty() && after_word.starts_with([':', '=']);
        return is_key || rest.is_empty() || rest.starts_with(|char| is_quote(char) || char == '}');
    }
    let names = ["true", "false", "null", "True", "False", "None", "NaN", "Infinity", "undefined"];
    let digits = word.trim_start_matches('-').replacen('.', "", 1);
    let is_number = !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit());
    let is_value = is_number || names.contains(&word.trim_start_matches('-'));
    rest.starts_with(|char| is_quote(char) || char == '{')
        || rest.strip_prefix('[').is_some_and(|it| !it.starts_with(char::is_alphabetic))
        || (is_value && (after_word.starts_with(',') || ["", "]"].contains(&after_word)))
}

fn after_comments(mut text: &str) -> &str {
    loop {
        text = text.trim_start();
        let end = match text {
            _ if text.starts_with("/*") => "*/",
            _ if text.starts_with("//") || text.starts_with('#') => "\n",
            _ => return text,
        };
        text = text.split_once(end).map_or("", |(_, rest)| rest);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mistakes_count_and_plain_text_does_not() {
        for text in [
            r#"{"kwargs": {"dry_run": true},}"#,
            "{kwargs: {dry_run: true}}",
            "{'a': True}",
            r#"'{"a": 1}'"#,
            r#"{\"a\": 1}"#,
            "{“a”: 1}",
            "// try it\n{\"a\": 1}",
            "{ /* try it */ \"a\": NaN}",
            "```json\n{\"a\": 1}\n```",
            "[1, 2,]",
            "[NaN]",
            "['a']",
            r#""kwargs": {"dry_run": true}}"#,
        ] {
            assert!(starts_like_json(text), "{text}");
        }
        for text in ["", "acme", "[INFO] done", "[1] note", "{name}", "{{name}}", "# a", "[::1]"] {
            assert!(!starts_like_json(text), "{text}");
        }
        for text in ["[10.0.0.1]", "[1.2.3]", "[...]"] {
            assert!(!starts_like_json(text), "{text}");
        }
    }
}
