//! Warnings, and escapes that make a user's text safe to print on a terminal.

pub fn warn(warning: &str) {
    eprintln!("warning: {warning}");
}

/// `text` on one line, with escapes for characters that a terminal would act on.
pub fn escaped(text: &str) -> String {
    let mut line = String::with_capacity(text.len());
    for char in text.chars() {
        match char {
            '\n' | '\r' | '\t' => line.extend(char.escape_default()),
            _ if char.is_ascii_control() => line.push_str(&format!("\\x{:02x}", u32::from(char))),
            _ if char.is_control() || is_layout(char) => line.extend(char.escape_unicode()),
            _ => line.push(char),
        }
    }
    line
}

/// The same JSON value, with `\u` sequences for the characters that a terminal would act on and
/// that JSON allows in a string.
pub fn escaped_json(json: &str) -> String {
    let mut text = String::with_capacity(json.len());
    for char in json.chars() {
        if matches!(char, '\u{7f}'..='\u{9f}') || is_layout(char) {
            text.push_str(&format!("\\u{:04x}", u32::from(char)));
        } else {
            text.push(char);
        }
    }
    text
}

/// Line and paragraph separators, and controls of the writing direction.
fn is_layout(char: char) -> bool {
    matches!(char, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}
