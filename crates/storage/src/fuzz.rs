//! What holds for any bytes in our small files, as a function that panics when it does not: run by
//! `tests/fuzz/` and by the test here, over the same corpus.
//!
//! `tests/fuzz/fuzz_targets/storage_file.rs` compiles this file, and those it names, without RocksDB.

use crate::state::{manifest, pointer};
use crate::{boot, log_end, sealed};

/// Input: a file, or its text before it was sealed. Returns what it is: a manifest (0), a pointer
/// (1), an identity (2) or `durable-end` (3), which begin with different lines.
pub fn file(bytes: &[u8]) -> Option<u8> {
    let text = std::str::from_utf8(bytes).ok();
    let sealed = text.filter(|text| text.ends_with('\n')).map(sealed::seal);
    if let (Some(text), Some(sealed)) = (text, &sealed) {
        assert_eq!(sealed::unseal(sealed), Some(text), "a seal opens to what was sealed");
    }
    let whole = text.map(|text| sealed::seal(&format!("{text}\n")));
    check(bytes)
        .or(sealed.and_then(|bytes| check(&bytes)))
        .or(whole.and_then(|bytes| check(&bytes)))
}

fn check(bytes: &[u8]) -> Option<u8> {
    let read = [
        manifest::check_form(bytes),
        pointer::check_form(bytes),
        boot::check_form(bytes),
        log_end::check_form(bytes),
    ];
    (0..).zip(read).find_map(|(kind, read)| read.then_some(kind))
}

#[cfg(test)]
mod tests {
    use bessemer_corpus::{Heap, check};

    #[global_allocator]
    static HEAP: Heap = Heap;

    #[test]
    fn a_file_has_one_form_or_is_refused() {
        check("storage_file", 0..=3, 5000, super::file);
    }
}
