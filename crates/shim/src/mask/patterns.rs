//! The parts of secrets that are masked, and the search for them.
//!
//! Invariants: the patterns have at most seven times the bytes of the secrets; each is UTF-8, so a
//! match neither starts nor ends inside a character.

use aho_corasick::{AhoCorasick, AhoCorasickKind, BuildError};
use serde_json::Value;

use super::credentials::embedded;

/// Shorter values and lines occur by chance, and masking them would reveal them.
const MASKED_BYTES_MIN: usize = 4;
/// Shorter strings of a JSON secret are mostly ordinary words, such as `service_account`.
const JSON_STRING_BYTES_MIN: usize = 16;
/// The same for a field whose name has one of `CREDENTIAL_SUFFIXES`.
const JSON_CREDENTIAL_BYTES_MIN: usize = 8;
const CREDENTIAL_SUFFIXES: [&str; 4] = ["password", "secret", "token", "key"];

/// Forms encode a space as `+`, so the search does not distinguish the two.
pub(super) fn fold(byte: u8) -> u8 {
    if byte == b'+' { b' ' } else { byte }
}

/// What is masked. All searches take folded text.
pub(crate) struct Masker {
    sorted: Vec<Vec<u8>>,
    /// Sorted, and none is the start of another. They change with each attempt, so `searcher`,
    /// which is slow to build, does not have them.
    tokens: Vec<Vec<u8>>,
    bytes_max: usize,
    /// At least the length of the longest pattern or token that starts with each byte.
    bytes_max_by_first: Box<[usize; 256]>,
    searcher: AhoCorasick,
}

impl Masker {
    /// Each value, its lines, the passwords in it, and the lines of its long JSON strings, without
    /// surrounding white space.
    pub fn new(values: &[String]) -> Result<Masker, BuildError> {
        let mut strings = Vec::new();
        for value in values {
            strings.extend(embedded(value));
            if let Ok(json) = serde_json::from_str(value.trim_start_matches('\u{feff}')) {
                collect_strings(json, JSON_STRING_BYTES_MIN, &mut strings);
            }
        }
        let lines = values.iter().chain(&strings).flat_map(|text| text.split(['\n', '\r']));
        let parts = lines.chain(values.iter().map(String::as_str));
        let parts = parts.map(str::trim).filter(|part| part.len() >= MASKED_BYTES_MIN);
        let mut sorted: Vec<Vec<u8>> = parts.map(|part| part.bytes().map(fold).collect()).collect();
        sorted.sort();
        sorted.dedup();
        // A DFA would take up to 1 KiB for each byte of a secret.
        let kind = Some(AhoCorasickKind::ContiguousNFA);
        let searcher = AhoCorasick::builder().kind(kind).build(&sorted)?;
        let bytes_max = sorted.iter().map(Vec::len).max().unwrap_or(0);
        let mut bytes_max_by_first = Box::new([0; 256]);
        for pattern in &sorted {
            let longest = &mut bytes_max_by_first[usize::from(pattern[0])];
            *longest = pattern.len().max(*longest);
        }
        Ok(Masker { sorted, tokens: Vec::new(), bytes_max, bytes_max_by_first, searcher })
    }

    /// Replaces the values of `new`, and keeps the tokens.
    pub fn set_values(&mut self, values: &[String]) -> Result<(), BuildError> {
        let earlier = std::mem::replace(self, Masker::new(values)?);
        earlier.tokens.iter().for_each(|token| self.add_token(token));
        Ok(())
    }

    pub fn add_token(&mut self, token: impl AsRef<[u8]>) {
        let token: Vec<u8> = token.as_ref().iter().copied().map(fold).collect();
        if token.len() >= MASKED_BYTES_MIN {
            let longest = &mut self.bytes_max_by_first[usize::from(token[0])];
            *longest = token.len().max(*longest);
            self.bytes_max = token.len().max(self.bytes_max);
            self.tokens.insert(self.tokens.partition_point(|other| *other < token), token);
        }
    }

    pub fn remove_token(&mut self, token: &str) {
        if let Ok(index) = self.tokens.binary_search(&token.bytes().map(fold).collect()) {
            self.tokens.remove(index);
        }
    }

    /// The start of the longest suffix that more text could make a match; else the text's length.
    pub fn undecided_from(&self, text: &[u8]) -> usize {
        let mut starts = text.len().saturating_sub(self.bytes_max)..text.len();
        starts.find(|start| self.is_proper_prefix(&text[*start..])).unwrap_or(text.len())
    }

    fn is_proper_prefix(&self, text: &[u8]) -> bool {
        if self.bytes_max_by_first[usize::from(text[0])] <= text.len() {
            return false;
        }
        [&self.sorted, &self.tokens].into_iter().any(|sorted| {
            let next = sorted.partition_point(|pattern| **pattern <= *text);
            sorted.get(next).is_some_and(|pattern| pattern.starts_with(text))
        })
    }

    /// The length of the token that `text` starts with.
    fn token_at(&self, text: &[u8]) -> Option<usize> {
        let before = self.tokens.partition_point(|token| **token <= *text).checked_sub(1)?;
        text.starts_with(&self.tokens[before]).then(|| self.tokens[before].len())
    }

    /// Start and end of the matches that start before `limit`. Overlapping values are merged.
    pub fn find(&self, text: &[u8], limit: usize) -> Vec<(usize, usize)> {
        let mut spans: Vec<(usize, usize)> = Vec::new();
        // Matches arrive in the order of their ends.
        for found in self.searcher.find_overlapping_iter(text) {
            let mut start = found.start();
            if start < limit {
                while let Some((earlier, _)) = spans.pop_if(|(_, end)| *end > start) {
                    start = start.min(earlier);
                }
                spans.push((start, found.end()));
            }
        }
        if let (Some(first), Some(last)) = (self.tokens.first(), self.tokens.last()) {
            let (low, high) = (first[0], last[0]);
            for (start, byte) in text[..limit].iter().enumerate() {
                if low <= *byte && *byte <= high {
                    spans.extend(self.token_at(&text[start..]).map(|bytes| (start, start + bytes)));
                }
            }
        }
        spans
    }
}

/// The parser limits the depth of `json` to 128.
fn collect_strings(json: Value, bytes_min: usize, strings: &mut Vec<String>) {
    match json {
        Value::String(text) if text.len() >= bytes_min => strings.push(text),
        Value::Array(items) => {
            for item in items {
                collect_strings(item, bytes_min, strings);
            }
        }
        Value::Object(fields) => {
            for (mut name, value) in fields {
                name.make_ascii_lowercase();
                let bytes_min = match CREDENTIAL_SUFFIXES.iter().any(|end| name.ends_with(end)) {
                    true => JSON_CREDENTIAL_BYTES_MIN,
                    false => JSON_STRING_BYTES_MIN,
                };
                collect_strings(value, bytes_min, strings);
            }
        }
        _ => {}
    }
}
