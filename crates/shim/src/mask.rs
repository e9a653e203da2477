//! Replaces secrets in a stream of output with `***`.
//!
//! Encoders differ in which characters they escape, and how. So the output is decoded for the
//! search, and no encoded form of a secret is stored.
//! Invariants: the result does not depend on how the stream is split into writes; only a suffix
//! that could still become a secret is held back, so at most one escaped secret or URL is buffered.

mod credentials;
mod environment;
mod escapes;
mod patterns;
mod urls;

pub(crate) use environment::credentials_of_application;
use escapes::Encoding::{Backslash, Percent};
use escapes::{Decoded, Encoding};
pub(crate) use patterns::Masker;
use patterns::fold;

const MASK: &[u8] = b"***";
/// The decodings under which output is searched, outermost first. Structured logs put JSON and URLs
/// into JSON strings. Each view without its last decoding is also a view.
const VIEWS: [&[Encoding]; 5] =
    [&[], &[Backslash], &[Percent], &[Backslash, Backslash], &[Backslash, Percent]];

/// The state of one stream.
#[derive(Clone, Default)]
pub(crate) struct Search {
    /// Input that could be the start of a secret in some view.
    held: Vec<u8>,
    /// For each of `VIEWS`, and then for URLs, the offset in `held` where its search resumes.
    resume_at: [usize; VIEWS.len() + 1],
    /// Start and end of the secrets that were found in `held`.
    found: Vec<(usize, usize)>,
    /// Leading bytes of `held` that belong to a mask that was already written.
    covered: usize,
}

impl Masker {
    /// Masks a complete text.
    pub fn mask(&self, text: &[u8]) -> Vec<u8> {
        let mut search = Search::default();
        [search.push(self, text), search.finish(self)].concat()
    }
}

impl Search {
    /// Returns what was held back. If later input completes a secret with it, that rest is dropped.
    pub fn flush(&mut self, masker: &Masker) -> Vec<u8> {
        let output = self.clone().finish(masker);
        self.covered = self.held.len();
        output
    }

    /// Returns the output that `input` makes final.
    pub fn push(&mut self, masker: &Masker, input: &[u8]) -> Vec<u8> {
        self.held.extend_from_slice(input);
        self.search(masker, false);
        self.release()
    }

    /// Returns what was held back, at the end of the stream.
    pub fn finish(&mut self, masker: &Masker) -> Vec<u8> {
        if !self.held.is_empty() {
            self.search(masker, true);
        }
        self.release()
    }

    /// Advances each view as far as later input cannot change its matches.
    fn search(&mut self, masker: &Masker, is_last: bool) {
        let folded: Vec<u8> = self.held.iter().copied().map(fold).collect();
        for (view, resume_at) in VIEWS.iter().zip(&mut self.resume_at) {
            let input = &folded[*resume_at..];
            let mut layers: Vec<Decoded> = Vec::new();
            // If its last decoding changes nothing, a shorter view finds the same matches.
            let mut is_distinct = true;
            for encoding in *view {
                let text = layers.last().map_or(input, |layer| &layer.text);
                let layer = encoding.decode(text, is_last);
                is_distinct = layer.as_ref().is_some_and(Decoded::has_escapes);
                layers.extend(layer);
            }
            let text = layers.last().map_or(input, |layer| &layer.text);
            let decided = if is_last { text.len() } else { masker.undecided_from(text) };
            let in_held = |at| *resume_at + layers.iter().rfold(at, |at, layer| layer.source(at));
            if is_distinct && decided > 0 {
                let spans = masker.find(text, decided).into_iter();
                self.found.extend(spans.map(|(start, end)| (in_held(start), in_held(end))));
            }
            *resume_at = in_held(decided);
        }
        // Folding would turn a `+` in a password into the space that ends a URL.
        let from = self.resume_at[VIEWS.len()];
        let (spans, decided) = urls::find(&self.held[from..], is_last);
        self.found.extend(spans.into_iter().map(|(start, end)| (from + start, from + end)));
        self.resume_at[VIEWS.len()] = from + decided;
    }

    /// Masks and removes the bytes that all views have passed. Overlapping secrets share one mask.
    fn release(&mut self) -> Vec<u8> {
        let count = self.resume_at.into_iter().min().expect("there are views");
        self.found.sort();
        let due = self.found.partition_point(|(start, _)| *start < count);
        let (mut output, mut done) = (Vec::with_capacity(count), self.covered);
        for (start, end) in self.found.drain(..due) {
            if start >= done {
                output.extend_from_slice(&self.held[done..start]);
                output.extend_from_slice(MASK);
            }
            done = done.max(end);
        }
        output.extend_from_slice(&self.held[done.min(count)..count]);
        self.covered = done.saturating_sub(count);
        self.held.drain(..count);
        let spans = self.found.iter_mut().flat_map(|(start, end)| [start, end]);
        for offset in spans.chain(&mut self.resume_at) {
            *offset -= count;
        }
        output
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn masker(values: &[&str]) -> Masker {
        Masker::new(&values.iter().map(|value| (*value).to_owned()).collect::<Vec<_>>()).unwrap()
    }

    fn run<'a>(masker: &Masker, parts: impl IntoIterator<Item = &'a [u8]>) -> String {
        let mut search = Search::default();
        let mut output: Vec<u8> =
            parts.into_iter().flat_map(|part| search.push(masker, part)).collect();
        output.extend(search.finish(masker));
        String::from_utf8(output).unwrap()
    }

    fn assert_masks(values: &[&str], text: &str, expected: &str) {
        let (masker, input) = (masker(values), text.as_bytes());
        for first in 0..input.len() {
            for size in 1..=input.len() - first {
                let parts = [&input[..first]].into_iter().chain(input[first..].chunks(size));
                assert_eq!(run(&masker, parts), expected, "{text}: {first}, {size}");
            }
        }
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
            assert_masks(values, input, expected);
        }
    }

    #[test]
    fn the_password_of_any_url_is_masked() {
        for (input, expected) in [
            ("'postgres://app:pw@db/shop', x", "'postgres://app:***@db/shop', x"),
            ("redis://:a+b/c#d@e@cache/0?to=a@b", "redis://:***@cache/0?to=a@b"),
            ("a://u@host:p@one;a://u:q@two", "a://u@host:***@one;a://u:***@two"),
        ] {
            assert_masks(&[], input, expected);
        }
        for ordinary in [
            "http://host:80/a@b http://host:80,a@b http://host:80 a@b",
            r#"["http://host:80","a@b"] http://[::1]:80/a@b a://u:@h :/ :"#,
            "ssh://git@host:team/code@main https://host/a:b@c",
        ] {
            assert_masks(&[], ordinary, ordinary);
        }
    }

    #[test]
    fn the_password_in_a_secret_url_is_masked_alone() {
        assert_masks(&["db://app:hunter%32@db"], "db://app:hunter%32@db hunter2", "*** ***");
    }

    #[test]
    fn an_endless_url_is_not_buffered() {
        let (masker, mut search) = (masker(&[]), Search::default());
        assert_eq!(search.push(&masker, b"a://u:"), b"a");
        assert_eq!(search.push(&masker, &[b'x'; 5000]).len(), 5005);
    }

    #[test]
    fn tokens_are_masked_until_they_are_removed() {
        let mut masker = masker(&["hunter2"]);
        ["t.1+a", "t.2/bb", "t.3.c", ""].into_iter().for_each(|token| masker.add_token(token));
        masker.remove_token("t.3.c");
        let text = b"tt.1+a t.2%2Fbb! t.3.c hunter2 t.2";
        for size in 1..=text.len() {
            assert_eq!(run(&masker, text.chunks(size)), "t*** ***! t.3.c *** t.2");
        }
    }

    #[test]
    fn escaped_secrets_are_masked() {
        for escaped in [
            r#"a\"/ +<é😀\\'"#,
            r#"a\"\/ +<\u00e9\ud83d\ude00\\'"#,
            r"a\u0022/ \u002B\u003C\u00E9\uD83D\uDE00\\\u0027",
            r#"a"/ +<\xc3\xa9\xf0\x9f\x98\x80\\\'"#,
            r#"a\\\"/ +<\\u00e9😀\\\\'"#,
            "a%22/%20%2B%3C%C3%A9%F0%9F%98%80%5C%27",
            "%61%22%2f+%2b%3c%c3%a9%f0%9f%98%80%5c'",
            r"a%22\/%20+%3C%C3%A9%F0%9F%98%80%5C\u0027",
        ] {
            assert_masks(&[r#"a"/ +<é😀\'"#], &format!(r"\\{escaped}%20"), r"\\***%20");
        }
        assert_masks(&[r"%41\n%"], r"%41\n% %2541%5Cn%25 %41\\n%", "*** *** ***");
        assert_masks(&["a\tb\r\nc"], r"a\tb\r\nc", "***");
        let no_secret = r"a+b 5% %zz \q \ud83d \ude00\u0041 \u00";
        assert_masks(&["hunter2"], no_secret, no_secret);
    }

    #[test]
    fn the_long_strings_and_credentials_of_a_json_secret_are_masked() {
        let json = r#"{"type": "service_account", "dbPassword": "hunter22",
          "a_rather_long_name": [{"id": "0123456789\/abcde", "pem": "first line\nsecond line"}]}"#;
        let public = "service_account a_rather_long_name";
        assert_masks(&[json], public, public);
        assert_masks(&[json], "'0123456789/abcde' hunter22", "'***' ***");
        assert_masks(&[json], r"first line\nsecond line", r"***\n***");
    }

    #[test]
    fn any_mix_of_escapes_is_masked_alike_in_every_split() {
        let pieces = [r"\", "%", "5c", "a", r"\u00", "61", "é", r"\ud83d"];
        let masker = masker(&[r"a\aa", "%5ca", "éaa", r"\\a%", "aaaa"]);
        for number in 0..pieces.len().pow(5) {
            let piece = |place| pieces[number / pieces.len().pow(place) % pieces.len()];
            let input: String = (0..5).map(piece).collect();
            let whole = run(&masker, [input.as_bytes()]);
            assert_eq!(run(&masker, input.as_bytes().chunks(1)), whole, "{input}");
        }
    }

    #[test]
    fn endless_escapes_and_matches_are_not_buffered() {
        for piece in [r"\", "%", "%61", r"\\u0061", r"\ud83d", "a"] {
            let (masker, mut search) = (masker(&["aaaa", r"\\\\a"]), Search::default());
            for _ in 0..1000 {
                search.push(&masker, piece.as_bytes());
                assert!(search.held.len() + search.found.len() < 50, "{piece}");
            }
        }
    }

    #[test]
    fn only_a_possible_secret_is_held_back() {
        let (masker, mut search) = (masker(&["hunter2"]), Search::default());
        assert_eq!(search.push(&masker, b"no newline"), b"no newline");
        assert_eq!(search.push(&masker, b" hun"), b" ");
        assert_eq!(search.push(&masker, b"gry"), b"hungry");
        assert_eq!(search.push(&masker, b"hunter2"), b"***");
    }
}
