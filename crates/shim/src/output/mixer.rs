//! Merges an attempt's own output with output of its instance, whose writer is unknown.
//!
//! Invariants: two sources never share a line; the instance's output takes less than half of the
//! 1 MiB that the cluster keeps of a log, so it cannot displace the attempt's own lines.

use super::utf8::{Joiner, partial_start, whole};

const MARK: &[u8] = b"[instance] ";
/// Of the instance's output, with its marks. It is added as it arrives.
const HEAD_BYTES_MAX: usize = 256 << 10;
/// Of the rest, without marks. It is added at the end, because it may explain a crash.
const TAIL_BYTES_MAX: usize = 16 << 10;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Source {
    Task,
    Instance,
    Guard,
}

#[derive(Default)]
pub(super) struct Mixer {
    /// Who wrote the last line, if that is incomplete.
    line: Option<Source>,
    head_bytes: usize,
    /// Another source may write between the parts of one of the instance's characters.
    joiner: Joiner,
    tail: Vec<u8>,
    omitted_bytes: usize,
}

impl Mixer {
    /// Returns the text to append to the log.
    pub fn add(&mut self, source: Source, bytes: &[u8]) -> Vec<u8> {
        let mut text = Vec::new();
        if source != Source::Instance {
            self.append(&mut text, source, bytes);
            return text;
        }
        let joined = self.joiner.push(bytes);
        let mut bytes = &joined[..];
        while let Some(line) = bytes.split_inclusive(|byte| *byte == b'\n').next()
            && let Some(room @ 1..) = HEAD_BYTES_MAX.checked_sub(self.head_bytes + text.len())
        {
            let end = line.len().min(room);
            let (part, rest) = bytes.split_at(end + partial_start(&line[end..]));
            self.append(&mut text, source, part);
            bytes = rest;
        }
        self.head_bytes += text.len();
        self.tail.extend_from_slice(bytes);
        let excess = self.tail.len().saturating_sub(TAIL_BYTES_MAX);
        self.tail.drain(..excess);
        self.omitted_bytes += excess;
        text
    }

    /// Returns the last text of the log.
    pub fn finish(&mut self) -> Vec<u8> {
        let (mut text, tail) = (Vec::new(), std::mem::take(&mut self.tail));
        if let bytes @ 1.. = std::mem::take(&mut self.omitted_bytes) {
            let note = format!("[bessemer] {bytes} bytes of the instance's output are omitted.\n");
            self.append(&mut text, Source::Guard, note.as_bytes());
        }
        self.append(&mut text, Source::Instance, whole(&tail));
        text
    }

    fn append(&mut self, text: &mut Vec<u8>, source: Source, bytes: &[u8]) {
        for line in bytes.split_inclusive(|byte| *byte == b'\n') {
            text.extend(self.line.take_if(|writer| *writer != source).map(|_| b'\n'));
            if source == Source::Instance && self.line.is_none() {
                text.extend_from_slice(MARK);
            }
            text.extend_from_slice(line);
            self.line = (!line.ends_with(b"\n")).then_some(source);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_keeps_its_ends_and_leaves_room_for_the_task() {
        for filler in ["\n", "x", "noise\n", "日"] {
            let mut mixer = Mixer::default();
            let flood = filler.repeat((2 << 20) / filler.len());
            let parts = [
                (Source::Instance, "first\n"),
                (Source::Task, "before"),
                (Source::Instance, &flood),
                (Source::Task, "after\n"),
                (Source::Instance, &flood),
                (Source::Instance, "\nlast\n"),
            ];
            let mut log = parts.map(|(source, text)| mixer.add(source, text.as_bytes())).concat();
            log.extend(mixer.finish());
            let log = String::from_utf8(log).unwrap();
            assert!(log.len() < 512 << 10, "{filler:?}");
            assert!(log.starts_with("[instance] first\nbefore\n[instance] "), "{filler:?}");
            assert!(log.contains("\nafter\n[bessemer] "), "{filler:?}");
            assert!(log.ends_with("\n[instance] last\n"), "{filler:?}");
        }
    }
}
