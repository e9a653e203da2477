//! How answers are shown: JSON for programs, lines for people.

use std::fmt::Display;
use std::io::{self, Write};
use std::process;

use chrono::{DateTime, SecondsFormat};
use serde_json::Value;
use unicode_width::UnicodeWidthStr;

/// The exit status of a program whose reader went away: 128 and the number of SIGPIPE.
const READER_GONE: i32 = 141;

/// Writes `answer` as one line of JSON, or as `text` makes it.
pub fn show(json: bool, answer: &Value, text: impl FnOnce(&Value) -> String) {
    if json {
        print(answer);
    } else {
        let text = text(answer);
        if !text.is_empty() {
            print(text);
        }
    }
}

/// Writes `text` and the end of a line. A reader that went away, as `head` does, ends the program
/// without a word.
pub fn print(text: impl Display) {
    let mut out = io::stdout().lock();
    match writeln!(out, "{text}").and_then(|()| out.flush()) {
        Ok(()) => {}
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => process::exit(READER_GONE),
        Err(error) => {
            eprintln!("error: cannot write to standard output: {error}");
            process::exit(1);
        }
    }
}

/// The rows of the array `key` of `answer`; empty when there is none.
pub fn rows<'a>(answer: &'a Value, key: &str) -> &'a [Value] {
    answer.get(key).and_then(Value::as_array).map_or(&[], Vec::as_slice)
}

/// A field as text: strings without quotes, `-` for what is missing.
pub fn field(row: &Value, key: &str) -> String {
    match row.get(key) {
        None | Some(Value::Null) => "-".to_owned(),
        Some(Value::String(text)) => text.clone(),
        Some(other) => other.to_string(),
    }
}

/// A field of milliseconds since the Unix epoch as a time in UTC, to the second; `-` for what is missing.
pub fn moment(row: &Value, key: &str) -> String {
    let time = row.get(key).and_then(Value::as_i64).and_then(DateTime::from_timestamp_millis);
    time.map_or("-".to_owned(), |time| time.to_rfc3339_opts(SecondsFormat::Secs, true))
}

/// `text` on one line, with escapes for characters that a terminal would act on.
pub fn escaped(text: &str) -> String {
    let mut line = String::with_capacity(text.len());
    for char in text.chars() {
        // Line and paragraph separators, and controls of the writing direction.
        let is_layout = matches!(char, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
        match char {
            '\n' | '\r' | '\t' => line.extend(char.escape_default()),
            _ if char.is_ascii_control() => line.push_str(&format!("\\x{:02x}", u32::from(char))),
            _ if char.is_control() || is_layout => line.extend(char.escape_unicode()),
            _ => line.push(char),
        }
    }
    line
}

/// Columns under their names, each as wide as its widest cell. One line per row.
pub fn table(names: &[&str], rows: &[Value]) -> String {
    let mut cells: Vec<Vec<String>> = vec![names.iter().map(|n| n.to_uppercase()).collect()];
    cells.extend(
        rows.iter().map(|row| names.iter().map(|name| escaped(&field(row, name))).collect()),
    );
    let width = |column: usize| cells.iter().map(|row| row[column].width()).max();
    let widths: Vec<usize> = (0..names.len()).filter_map(width).collect();
    let lines = cells.iter().map(|row| {
        // Not by a format's width, which panics beyond 65,535.
        let pad =
            |(cell, width): (&String, &usize)| cell.clone() + &" ".repeat(width - cell.width());
        let padded = row.iter().zip(&widths).map(pad);
        padded.collect::<Vec<_>>().join("  ").trim_end().to_owned()
    });
    lines.collect::<Vec<_>>().join("\n")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn moments_are_told_in_utc() {
        let row = json!({"at_ms": 1_700_000_000_123u64});
        assert_eq!(moment(&row, "at_ms"), "2023-11-14T22:13:20Z");
        assert_eq!(moment(&row, "other"), "-");
    }

    #[test]
    fn a_row_is_one_line_whatever_it_holds() {
        let rows = [
            json!({"a": "x\r\n\u{1b}[2J\t\u{9b}\u{202e}", "b": "é"}),
            json!({"a": "日本", "b": 1}),
        ];
        let lines = [
            "A                           B",
            r"x\r\n\x1b[2J\t\u{9b}\u{202e}  é",
            "日本                        1",
        ];
        let shown = table(&["a", "b"], &rows);
        let words = |line: &str| line.split_whitespace().map(str::to_owned).collect::<Vec<_>>();
        assert_eq!(shown.lines().map(words).collect::<Vec<_>>(), lines.map(words));
        assert!(shown.lines().all(|line| line.width() == 31), "{shown}");
        assert_eq!(table(&["a", "b"], &[json!({"a": "x".repeat(70_000)})]).lines().count(), 2);
    }

    #[test]
    fn tables_line_up() {
        let rows = [json!({"id": 1, "name": "long name"}), json!({"id": 20, "name": null})];
        assert_eq!(table(&["id", "name"], &rows), "ID  NAME\n1   long name\n20  -");
    }
}
