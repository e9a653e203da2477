//! Properties that hold for any `package.platform` and `package.python_version`. `tests/fuzz`
//! compiles this file with `platform.rs` alone.

use super::Source;
use super::platform::{Platform, check_platform, check_python_version, minor_version};

fn parse(text: &str) -> Option<Platform> {
    Platform::of(&Source { platform: Some(text.to_owned()), ..Source::default() }).ok()
}

/// Input: one value per line. Returns 0 if one is a platform.
///
/// A platform reads back as written, and pip, uv and npm get the CPU and C library that it names.
pub fn platforms(bytes: &[u8]) -> Option<u8> {
    let mut kind = None;
    for text in str::from_utf8(bytes).ok()?.lines() {
        if check_python_version(text).is_ok() {
            assert!(minor_version(text).split('.').eq(text.split('.').take(2)));
            assert_eq!(check_python_version(minor_version(text)), Ok(()));
        }
        if check_platform(text).is_err() {
            continue;
        }
        let platform = parse(text).expect("a build accepts what the manifest accepts");
        assert_eq!(parse(&platform.to_string()), Some(platform));
        let is_arm = text.starts_with("aarch64") || text.starts_with("arm64");
        let (cpu, is_musl) = (if is_arm { "aarch64" } else { "x86_64" }, text.ends_with("musl"));
        let (tags, uv, npm) = (platform.wheel_tags(), platform.uv_name(), platform.npm_flags());
        assert!(uv.starts_with(cpu) && tags.iter().all(|tag| tag.ends_with(cpu)));
        assert_eq!(npm.contains(&"--cpu=arm64"), is_arm);
        assert_eq!([uv.ends_with("musl"), npm.contains(&"--libc=musl")], [is_musl; 2]);
        let has = |prefix| tags.iter().any(|tag| tag.starts_with(prefix));
        assert_eq!((has("musllinux"), has("manylinux")), (is_musl, !is_musl));
        if let Some(minor) = platform.glibc {
            assert_eq!(tags[0], format!("manylinux_2_{minor}_{cpu}"));
        }
        kind = Some(0);
    }
    kind
}

#[cfg(test)]
mod tests {
    #[test]
    fn every_installer_gets_the_platform_that_was_named() {
        bessemer_corpus::check("config_text", [0], 500, super::platforms);
    }
}
