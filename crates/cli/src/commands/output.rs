//! Output of the client commands: JSON for programs, text and tables for people.

use std::fmt::Display;
use std::io::{self, Write};
use std::process;

use bessemer_connection::terminal::{escaped, escaped_json};
use bessemer_wire_core::json::{Json, Side};
use bessemer_wire_core::reflect::Object;
use chrono::{DateTime, SecondsFormat};
use unicode_width::UnicodeWidthStr;

/// The exit status of a program whose reader went away: 128 and the number of SIGPIPE.
const READER_GONE: i32 = 141;

/// Writes `response` as one line of JSON, or else `text` unless it is empty.
pub fn show(json: bool, response: &dyn Object, text: impl AsRef<str>) {
    if json {
        let line = Json::new(response, Side::Response).to_vec();
        print(escaped_json(&String::from_utf8_lossy(&line)));
    } else if !text.as_ref().is_empty() {
        print(text.as_ref());
    }
}

/// Writes `response` as one line of JSON, or else as indented JSON.
pub fn show_all(json: bool, response: &dyn Object) {
    let indented = serde_json::to_string_pretty(&Json::new(response, Side::Response));
    show(json, response, escaped_json(&indented.expect("keys are text")));
}

/// Says on standard error that a list continues after `next`, if it does.
pub fn hint_more(entries: &str, next: Option<&str>) {
    if let Some(next) = next {
        eprintln!("there are more {entries}; use --all, or --previous {next:?} for the next page");
    }
}

/// Writes `text` and the end of a line. A reader that went away, as `head` does, ends the program
/// without a word.
pub fn print(text: impl Display) {
    print_part(format_args!("{text}\n"));
}

/// Works like `print`, without the end of a line.
pub fn print_part(text: impl Display) {
    let mut out = io::stdout().lock();
    match write!(out, "{text}").and_then(|()| out.flush()) {
        Ok(()) => {}
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => process::exit(READER_GONE),
        Err(error) => {
            eprintln!("error: cannot write to standard output: {error}");
            process::exit(1);
        }
    }
}

/// `-` for a value that is absent.
pub fn or_dash(value: Option<impl Display>) -> String {
    value.map_or("-".to_owned(), |value| value.to_string())
}

/// `-` for text that is empty.
pub fn dash_if_empty(text: &str) -> &str {
    if text.is_empty() { "-" } else { text }
}

/// Milliseconds since the Unix epoch as a time in UTC, to the second; `-` if absent.
pub fn moment(ms: Option<u64>) -> String {
    let time = ms.and_then(|ms| DateTime::from_timestamp_millis(ms.try_into().ok()?));
    or_dash(time.map(|time| time.to_rfc3339_opts(SecondsFormat::Secs, true)))
}

/// A row of a table, from anything that can be displayed.
#[macro_export]
macro_rules! row {
    ($($cell:expr),+ $(,)?) => { [$($cell.to_string()),+] };
}
pub use row;

/// Columns under their names, each as wide as its widest cell. One line per row.
pub fn table<const N: usize>(
    names: [&str; N],
    rows: impl IntoIterator<Item = [String; N]>,
) -> String {
    let mut cells = vec![names.map(str::to_uppercase)];
    cells.extend(rows.into_iter().map(|row| row.map(|cell| escaped(&cell))));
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
    use super::*;

    #[test]
    fn moments_are_told_in_utc() {
        assert_eq!(moment(Some(1_700_000_000_123)), "2023-11-14T22:13:20Z");
        assert_eq!(moment(None), "-");
    }

    #[test]
    fn a_row_is_one_line_whatever_it_holds() {
        let rows = [row!["x\r\n\u{1b}[2J\t\u{9b}\u{202e}", "é"], row!["日本", 1]];
        let lines = [
            "A                           B",
            r"x\r\n\x1b[2J\t\u{9b}\u{202e}  é",
            "日本                        1",
        ];
        let shown = table(["a", "b"], rows);
        let words = |line: &str| line.split_whitespace().map(str::to_owned).collect::<Vec<_>>();
        assert_eq!(shown.lines().map(words).collect::<Vec<_>>(), lines.map(words));
        assert!(shown.lines().all(|line| line.width() == 31), "{shown}");
        assert_eq!(table(["a", "b"], [row!["x".repeat(70_000), 1]]).lines().count(), 2);
    }

    #[test]
    fn tables_line_up() {
        let rows = [row![1, "long name"], row![20, dash_if_empty("")]];
        assert_eq!(table(["id", "name"], rows), "ID  NAME\n1   long name\n20  -");
    }
}
