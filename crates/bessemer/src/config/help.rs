//! Describes configuration keys to users: in `--help` and in the generated reference.

use serde::Serialize;

/// Heading of the flags that set configuration keys.
pub const FLAGS_HEADING: &str = "Configuration (also as KEY in the file, or BESSEMER_KEY)";

/// The lines of a key's doc comment as one paragraph.
pub fn description(lines: &[&str]) -> String {
    lines.iter().map(|line| line.trim()).collect::<Vec<_>>().join(" ")
}

/// The default as it is written in TOML; `None` if it is empty or the key is required.
pub fn default_value(description: &str, value: &toml::Value) -> Option<String> {
    let text = value.to_string();
    let is_unset = description.ends_with("Required.") || ["\"\"", "[]"].contains(&text.as_str());
    (!is_unset).then_some(text)
}

/// ` (32 MiB)` for a size in bytes, and nothing for other keys.
pub fn size_note(key: &str, value: &toml::Value) -> String {
    let bytes = value.as_integer().filter(|bytes| key.contains("_bytes") && *bytes > 0);
    let note = |bytes: i64| {
        let units = [(1 << 30, "GiB"), (1 << 20, "MiB"), (1 << 10, "KiB")];
        let (size, unit) = units.into_iter().find(|(size, _)| bytes % size == 0)?;
        Some(format!(" ({} {unit})", bytes / size))
    };
    bytes.and_then(note).unwrap_or_default()
}

/// The help of a key's flag. The default is only text here: as a clap default, it would override
/// the file and the environment.
pub fn flag_help<T: Serialize>(key: &str, lines: &[&str], default: &T) -> String {
    let text = description(lines);
    let value = toml::Value::try_from(default).expect("every default is a TOML value");
    match default_value(&text, &value) {
        Some(shown) => {
            format!("{text} [default: {}{}]", shown.trim_matches('"'), size_note(key, &value))
        }
        None => text,
    }
}
