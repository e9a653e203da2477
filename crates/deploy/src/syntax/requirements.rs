//! The lines, options and distribution names of a Python requirements file.

/// Numbered lines without comments, joined where they end in a backslash.
pub fn logical_lines(text: &str) -> Vec<(usize, String)> {
    let (mut lines, mut continues) = (Vec::<(usize, String)>::new(), false);
    for (index, line) in text.replace("\r\n", "\n").split(['\n', '\r']).enumerate() {
        let line = format!(" {}", line.replace('\t', " "));
        let line = line.split(" #").next().unwrap_or_default().trim();
        let part = line.trim_end_matches('\\').trim_end();
        match lines.last_mut() {
            _ if part.is_empty() => {}
            Some((_, last)) if continues => last.extend([" ", part]),
            _ => lines.push((index + 1, part.to_owned())),
        }
        continues = line.ends_with('\\') && (continues || !part.is_empty());
    }
    lines
}

pub fn option<'a>(line: &'a str, short: &str, long: &str) -> Option<&'a str> {
    let value = line.strip_prefix(long).or_else(|| line.strip_prefix(short))?;
    Some(value.trim_start_matches([' ', '=']))
}

fn is_name_char(char: char) -> bool {
    char.is_ascii_alphanumeric() || "-_.".contains(char)
}

/// The distribution name at the start of `text`, normalized.
pub fn leading_name(text: &str) -> String {
    let name = text.split(|char| !is_name_char(char)).next().unwrap_or_default();
    name.to_ascii_lowercase().replace(['_', '.'], "-")
}

/// The distribution that a requirement, a wheel's path or a URL names; empty if it shows none.
pub fn name_of(text: &str) -> String {
    let is_place = text.trim_start_matches(is_name_char).starts_with(['/', ':', '+']);
    if text.starts_with('-') {
        String::new()
    } else if let Some((path, _)) = text.split_once(".whl") {
        let file = path.rsplit('/').next().unwrap_or(path);
        leading_name(file.split('-').next().unwrap_or(file))
    } else if is_place || text.starts_with('.') {
        text.split_once("egg=").map(|(_, name)| leading_name(name)).unwrap_or_default()
    } else {
        leading_name(text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn empty_parts_of_a_continued_line_add_nothing() {
        for text in ["a\n\\\nb", "a \\\n\nb"] {
            assert_eq!(logical_lines(text), [(1, "a".to_owned()), (3, "b".to_owned())]);
        }
        assert_eq!(logical_lines("a \\\n\\\nb"), [(1, "a b".to_owned())]);
    }
}
