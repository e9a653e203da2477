//! Describes one backup, as text and as JSON.

use bessemer_backup::{Location, Manifest, Summary};
use bessemer_connection::terminal::{escaped, escaped_json};
use indicatif::HumanBytes;
use serde_json::{Value, json};

use crate::commands::output::{dash_if_empty, moment, print};

/// The fields of the manifest, after `location` and `bytes`.
pub fn to_json(location: &Location, bytes: u64, manifest: Option<&Manifest>) -> Value {
    let mut object = json!({ "location": location.to_string(), "bytes": bytes });
    if let Value::Object(fields) = json!(manifest) {
        fields.into_iter().for_each(|(name, value)| object[name] = value);
    }
    object
}

/// Reports a backup that was read or written in full. `done` is the first word of the text.
/// `has_rows` is false if `summary` counts pieces of ciphertext.
pub fn show(
    json: bool,
    done: &str,
    location: &Location,
    manifest: &Manifest,
    summary: &Summary,
    has_rows: bool,
) {
    if json {
        let mut object = to_json(location, summary.bytes, Some(manifest));
        object["rows"] = has_rows.then_some(summary.rows).into();
        object["hash"] = summary.hash.clone().into();
        return print(escaped_json(&object.to_string()));
    }
    let Manifest { id, cluster_id, node, program_version, cluster_version, .. } = manifest;
    let rows = if has_rows { format!(", {} rows", summary.rows) } else { String::new() };
    let lines = [
        format!("{done} {location}"),
        format!("  id               {id}"),
        format!("  taken            {} by node {node}", moment(Some(manifest.created_at_ms))),
        format!("  cluster          {cluster_id} ({})", manifest.cluster_fingerprint),
        format!("  groups           {}", manifest.groups.len()),
        format!("  version          {program_version}, cluster version {cluster_version}"),
        format!("  size             {}{rows}", HumanBytes(summary.bytes)),
        format!("  encryption keys  {}", dash_if_empty(&manifest.encryption_key_ids.join(", "))),
        format!("  age recipients   {}", dash_if_empty(&manifest.short_recipients())),
    ];
    print(lines.map(|line| escaped(&line)).join("\n"));
}
