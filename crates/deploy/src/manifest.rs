//! Finds and reads an application's manifest.

use std::io::ErrorKind;
use std::path::Path;

use bessemer_connection::exit::{Exit, ended};

use crate::app;
use crate::document::Node;

pub const MANIFEST: &str = "bessemer.app.toml";

pub fn read_manifest(path: &Path, environment: &str) -> anyhow::Result<Node> {
    let file = path.display().to_string();
    let text = bessemer_connection::text::read_file(path).map_err(|error| {
        let why = match error.kind() {
            ErrorKind::NotFound => "it does not exist; run `bessemer init`, or give --file",
            _ => &error.to_string(),
        };
        ended(Exit::Usage, format!("cannot read {file}: {why}"))
    })?;
    app::parse(&file, &text, environment)
}

pub fn application_name(manifest: &Path) -> anyhow::Result<String> {
    Ok(read_manifest(manifest, "")?.text("name"))
}

pub fn directory(manifest: &Path) -> &Path {
    manifest.parent().filter(|dir| !dir.as_os_str().is_empty()).unwrap_or(Path::new("."))
}
