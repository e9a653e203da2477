//! Properties that hold for any file. Each function panics on a violation.

use super::env_file;
use super::requirements::{leading_name, logical_lines, name_of, option};

/// Returns 0 for a `.env` file, and 1 for requirements that include a file.
pub fn file(bytes: &[u8]) -> Option<u8> {
    let text = str::from_utf8(bytes).ok()?;
    let read = [variables(text), requirements(text)];
    (0..).zip(read).find_map(|(kind, read)| read.then_some(kind))
}

/// Values read the same in quotes, and no error quotes the file.
fn variables(text: &str) -> bool {
    const SECRET: &str = "hunter2";
    let parse = |text: &str| env_file::parse(text, &|_| None);
    if let Err((line, why)) = parse(&text.replace('x', SECRET)) {
        assert!((1..=text.split(['\n', '\r']).count()).contains(&line) && !why.contains(SECRET));
    }
    let Ok(env_file::EnvFile { values, .. }) = parse(text) else { return false };
    let mut written = String::new();
    for (name, value) in &values {
        let value = value.replace('\\', r"\\").replace('"', "\\\"").replace('\r', r"\r");
        let value = value.replace('$', r"\$");
        written.push_str(&format!("{name}=\"{value}\"\n"));
    }
    assert_eq!(parse(&written).map(|file| file.values).as_ref(), Ok(&values));
    !values.is_empty()
}

/// Lines are trimmed and do not depend on a complete line before them. Names are normalized.
fn requirements(text: &str) -> bool {
    let lines = logical_lines(text);
    let mut expected = vec![(1, "first".to_owned())];
    for (number, line) in &lines {
        assert!(!line.is_empty() && line.trim() == line.as_str() && !line.contains(['\n', '\r']));
        let name = name_of(line);
        assert_eq!(leading_name(&name), name);
        expected.push((number + 1, line.clone()));
    }
    assert_eq!(logical_lines(&format!("first\n{text}")), expected);
    lines.iter().any(|(_, line)| option(line, "-r", "--requirement").is_some())
}

#[cfg(test)]
mod tests {
    use bessemer_corpus::{Heap, check};

    #[global_allocator]
    static HEAP: Heap = Heap;

    #[test]
    fn files_keep_their_meaning_and_errors_quote_no_secret() {
        check("config_text", 0..=1, 1000, super::file);
    }
}
