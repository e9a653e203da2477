//! Parses TOML with a bounded depth. Every TOML text that a user supplies goes through here.
//!
//! The `toml` library limits nested values and dotted keys separately. Their product still reaches
//! thousands of levels, which overflow the stack.

use serde::de::{DeserializeOwned, Error as _};
use toml::de::Error;
use toml_parser::Source;
use toml_parser::lexer::TokenKind;

/// The same as serde_json's limit, because several callers convert the value to JSON.
const DEPTH_MAX: usize = 128;

/// As `toml::from_str`, after `check_depth`.
pub fn parse<T: DeserializeOwned>(text: &str) -> Result<T, Error> {
    check_depth(text)?;
    toml::from_str(text)
}

/// Fails if the brackets and dotted keys around a value add up to more than 128 levels. The error
/// has no span.
pub fn check_depth(text: &str) -> Result<(), Error> {
    // For each open bracket, the depth at which its elements start.
    let (mut open, mut depth) = (Vec::new(), 0);
    for token in Source::new(text).lex() {
        match token.kind() {
            TokenKind::Dot => depth += 1,
            TokenKind::LeftCurlyBracket | TokenKind::LeftSquareBracket => {
                depth += 1;
                open.push(depth);
            }
            TokenKind::RightCurlyBracket | TokenKind::RightSquareBracket => drop(open.pop()),
            TokenKind::Comma => depth = open.last().copied().unwrap_or(0),
            TokenKind::Newline if open.is_empty() => depth = 0,
            _ => {}
        }
        if depth > DEPTH_MAX {
            return Err(Error::custom(format!("it is nested more than {DEPTH_MAX} levels deep")));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dotted_keys_and_brackets_count_together() {
        let nested = |levels| format!("a = {}0{}", "{a.a=".repeat(levels), "}".repeat(levels));
        assert!(parse::<toml::Table>(&nested(64)).is_ok());
        assert!(check_depth(&nested(65)).is_err());
        assert!(check_depth(&nested(65).replace('=', "=\n")[4..]).is_err());
    }

    #[test]
    fn siblings_strings_and_comments_add_no_depth() {
        let (many, marks) = ("{a.b = [1.5]},\n".repeat(200), "[{.".repeat(200));
        let lines: String = (0..200).map(|number| format!("[t.k{number}]\na.b = 1.5\n")).collect();
        let text = format!("a = [{many}] # {marks}\nb = '{marks}'\n{lines}");
        assert!(parse::<toml::Table>(&text).is_ok());
    }
}
