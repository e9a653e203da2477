//! The runtime that an upload infers from the name of the file to run.

/// File extensions, and the runtimes that they stand for.
const RUNTIMES: [(&str, &str); 9] = [
    ("sh", "sh"),
    ("py", "python"),
    ("js", "node"),
    ("mjs", "node"),
    ("cjs", "node"),
    ("rb", "ruby"),
    ("php", "php"),
    ("pl", "perl"),
    ("jar", "java"),
];

/// The runtime that the extension of `file_name` stands for.
pub fn of_extension(file_name: &str) -> Option<&'static str> {
    let (_, extension) = file_name.rsplit_once('.')?;
    RUNTIMES.iter().find(|(known, _)| *known == extension).map(|(_, runtime)| *runtime)
}

/// Whether `runtime` says no more than `file_name` does, and so may never have been chosen.
pub fn is_implied(runtime: &str, file_name: &str) -> bool {
    runtime == "binary" || of_extension(file_name) == Some(runtime)
}

/// `python` or `node`, the languages with a handler loader, for a runtime or stack such as
/// `python3` or `node-20`.
pub fn loader_of(name: &str) -> Option<&'static str> {
    let family = name.split('-').next()?;
    match family.trim_end_matches(|char: char| char.is_ascii_digit() || char == '.') {
        "python" => Some("python"),
        "node" | "nodejs" => Some("node"),
        _ => None,
    }
}
