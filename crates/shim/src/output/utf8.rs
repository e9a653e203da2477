//! Moves a cut in a log between two characters, as `bessemer_model::text` does outside the shim.

/// The length of the rest of a character with which `bytes` start.
pub(super) fn partial_start(bytes: &[u8]) -> usize {
    bytes.iter().take(3).take_while(|byte| **byte & 0xc0 == 0x80).count()
}

/// `bytes` without an incomplete character at either end.
pub(super) fn whole(bytes: &[u8]) -> &[u8] {
    let bytes = &bytes[partial_start(bytes)..];
    let is_incomplete = |at: &usize| {
        let end = str::from_utf8(&bytes[*at..]);
        end.is_err_and(|error| error.valid_up_to() == 0 && error.error_len().is_none())
    };
    let end = (bytes.len().saturating_sub(3)..bytes.len()).find(is_incomplete);
    &bytes[..end.unwrap_or(bytes.len())]
}

/// Joins the characters that a stream delivers in two parts.
#[derive(Default)]
pub(super) struct Joiner(Vec<u8>);

impl Joiner {
    /// What has arrived, except for an incomplete character at its end.
    pub fn push(&mut self, bytes: &[u8]) -> Vec<u8> {
        self.0.extend_from_slice(bytes);
        let rest = self.0.split_off(partial_start(&self.0) + whole(&self.0).len());
        std::mem::replace(&mut self.0, rest)
    }
}
