//! Properties that hold for any setting. `tests/fuzz` compiles this file with only `syntax.rs`
//! and `memory.rs`.

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

use super::memory::lowest_limit;
use super::syntax::{HEADERS_MAX, KEYS_MAX, group_role, headers, keys};

const SECRET: &str = "hunter2";

/// Returns 0 for keys. Panics if their number is out of bounds, or an error quotes the file.
pub fn key_file(bytes: &[u8]) -> Option<u8> {
    let text = str::from_utf8(bytes).ok()?;
    assert!(!keys(&text.replace('a', SECRET)).is_err_and(|why| why.contains(SECRET)));
    assert!((1..=KEYS_MAX.min(text.lines().count())).contains(&keys(text).ok()?.len()));
    Some(0)
}

/// Returns 0 for headers. Panics unless they read back as written, or if an error quotes one.
pub fn otlp_headers(bytes: &[u8]) -> Option<u8> {
    let text = str::from_utf8(bytes).ok()?;
    assert!(!headers(&text.replace('o', SECRET)).is_err_and(|why| why.contains(SECRET)));
    let read = headers(text).ok()?;
    assert!(read.len() <= HEADERS_MAX);
    let mut written = String::new();
    for (name, value) in &read {
        assert!(!value.contains(['\r', '\n']));
        // The leading comma keeps a name that starts with `#` from starting a comment.
        written.push_str(&format!(",{name}={}", utf8_percent_encode(value, NON_ALPHANUMERIC)));
    }
    assert_eq!(headers(&written).as_ref(), Ok(&read));
    (!read.is_empty()).then_some(0)
}

/// Returns 0 for a group's role. Panics unless its parts spell the input.
pub fn oidc_role(bytes: &[u8]) -> Option<u8> {
    let text = str::from_utf8(bytes).ok()?;
    let read = group_role(text)?;
    let role = format!("{:?}", read.role).to_lowercase();
    assert_eq!(format!("{}={}:{role}", read.group, read.project.as_str()), text);
    Some(0)
}

/// Input: both `/proc/meminfo` and `/proc/self/cgroup`. Returns 0 if it has a size and a cgroup.
/// Panics if a file outside the cgroup mount is read, or the result is not the lowest limit.
pub fn cgroup_memory(bytes: &[u8]) -> Option<u8> {
    let text = str::from_utf8(bytes).ok()?;
    let physical =
        lowest_limit(|path| if path.starts_with("proc") { text } else { "max\n" }.to_owned());
    let mut limits = Vec::new();
    let lowest = lowest_limit(|path| {
        if path.starts_with("proc") {
            return text.to_owned();
        }
        assert!(path.starts_with("sys/fs/cgroup") && path.iter().all(|name| name != ".."));
        // Arbitrary, so that the lowest one can be at any depth.
        let limit = u64::from(bytes[limits.len() % bytes.len()]) * 100;
        limits.push(limit);
        format!("{limit}\n")
    });
    assert_eq!(lowest, limits.iter().copied().chain(physical).min());
    (physical.is_some() && !limits.is_empty()).then_some(0)
}

#[cfg(test)]
mod tests {
    use bessemer_corpus::check;

    #[test]
    fn settings_keep_their_meaning_and_errors_quote_no_secret() {
        check("config_text", [0], 500, super::key_file);
        check("config_text", [0], 500, super::otlp_headers);
        check("config_text", [0], 500, super::oidc_role);
    }

    #[test]
    fn the_memory_limit_is_the_lowest_inside_the_cgroup_mount() {
        check("config_text", [0], 500, super::cgroup_memory);
    }
}
