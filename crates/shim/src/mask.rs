//! Replaces secrets in a stream of output with `***`.
//!
//! Invariants: the result does not depend on how the stream is split into writes; only a suffix
//! that could still become a secret is held back, so at most the longest secret is buffered.

use aho_corasick::{AhoCorasick, AhoCorasickKind, BuildError};

const MASK: &[u8] = b"***";
/// Shorter values and lines occur by chance, and masking them would reveal them.
const MASKED_BYTES_MIN: usize = 4;

pub(crate) struct Masker {
    /// Sorted.
    patterns: Vec<Vec<u8>>,
    pattern_bytes_max: usize,
    searcher: AhoCorasick,
    /// Input that is a proper prefix of a pattern.
    held: Vec<u8>,
    /// Leading bytes of `held` that belong to a mask that was already written.
    covered: usize,
}

impl Masker {
    /// Masks each value and each of its lines, without surrounding white space.
    pub fn new(values: &[String]) -> Result<Masker, BuildError> {
        let parts = values.iter().flat_map(|value| value.split(['\n', '\r']).chain([&**value]));
        let parts = parts.map(str::trim).filter(|part| part.len() >= MASKED_BYTES_MIN);
        let mut patterns: Vec<Vec<u8>> = parts.map(Vec::from).collect();
        patterns.sort();
        patterns.dedup();
        // A DFA would take up to 1 KiB for each byte of a secret.
        let kind = Some(AhoCorasickKind::ContiguousNFA);
        let searcher = AhoCorasick::builder().kind(kind).build(&patterns)?;
        let pattern_bytes_max = patterns.iter().map(Vec::len).max().unwrap_or(0);
        Ok(Masker { patterns, pattern_bytes_max, searcher, held: Vec::new(), covered: 0 })
    }

    /// Returns the output that `input` makes final.
    pub fn push(&mut self, input: &[u8]) -> Vec<u8> {
        if self.patterns.is_empty() {
            return input.to_vec();
        }
        self.held.extend_from_slice(input);
        let length = self.held.len();
        let mut starts = length.saturating_sub(self.pattern_bytes_max)..length;
        let undecided = starts.find(|start| self.is_proper_prefix(&self.held[*start..]));
        self.release(undecided.unwrap_or(length))
    }

    /// Returns what was held back, at the end of the stream.
    pub fn finish(&mut self) -> Vec<u8> {
        self.release(self.held.len())
    }

    fn is_proper_prefix(&self, text: &[u8]) -> bool {
        let next = self.patterns.partition_point(|pattern| **pattern <= *text);
        self.patterns.get(next).is_some_and(|pattern| pattern.starts_with(text))
    }

    /// Masks and removes the first `count` held bytes. Overlapping secrets share one mask.
    fn release(&mut self, count: usize) -> Vec<u8> {
        let mut spans: Vec<(usize, usize)> = Vec::new();
        // Matches arrive in the order of their ends.
        for found in self.searcher.find_overlapping_iter(&self.held) {
            let mut start = found.start();
            if start < count {
                while let Some((earlier, _)) = spans.pop_if(|(_, end)| *end > start) {
                    start = start.min(earlier);
                }
                spans.push((start, found.end()));
            }
        }
        let (mut output, mut done) = (Vec::with_capacity(count), self.covered);
        for (start, end) in spans {
            if start >= done {
                output.extend_from_slice(&self.held[done..start]);
                output.extend_from_slice(MASK);
            }
            done = done.max(end);
        }
        output.extend_from_slice(&self.held[done.min(count)..count]);
        self.covered = done.saturating_sub(count);
        self.held.drain(..count);
        output
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn masker(values: &[&str]) -> Masker {
        Masker::new(&values.iter().map(|value| (*value).to_owned()).collect::<Vec<_>>()).unwrap()
    }

    #[test]
    fn every_split_of_the_input_gives_the_same_output() {
        let key = "BEGIN\r\n  body-1\r\n}\r\nbody-2\r\n";
        for (values, input, expected) in [
            (&["hunter2"][..], "a hunter2 hunhunter2hunter2 hunt", "a *** hun****** hunt"),
            (&["hunter2\n"], "hunter2\nhunter2.", "***\n***."),
            (&["abcd", "abcdef"], "abcde abcdef abcd", "***e *** ***"),
            (&["abcd", "cdef"], "abcdef abcde", "*** ***e"),
            (&["xabcdy", "abcd"], "xabcdz xabcdy xabcd", "x***z *** x***"),
            (&["aaaa"], "aaa aaaaaaaaa.", "aaa ***."),
            (&[key], key, "***\r\n"),
            (&[key], "BEGIN\nbody-1 } body-2", "***\n*** } ***"),
            (&["abc", "", " \n"], "abc \n", "abc \n"),
            (&["pässwörd"], "<pässwörd>", "<***>"),
        ] {
            let input = input.as_bytes();
            for first in 0..input.len() {
                for size in 1..=input.len() {
                    let mut masker = masker(values);
                    let parts = [&input[..first]].into_iter().chain(input[first..].chunks(size));
                    let mut output: Vec<u8> = parts.flat_map(|part| masker.push(part)).collect();
                    output.extend(masker.finish());
                    assert_eq!(String::from_utf8_lossy(&output), expected, "{first}, {size}");
                }
            }
        }
    }

    #[test]
    fn only_a_possible_secret_is_held_back() {
        let mut masker = masker(&["hunter2"]);
        assert_eq!(masker.push(b"no newline"), b"no newline");
        assert_eq!(masker.push(b" hun"), b" ");
        assert_eq!(masker.push(b"gry"), b"hungry");
        assert_eq!(masker.push(b"hunter2"), b"***");
    }
}
