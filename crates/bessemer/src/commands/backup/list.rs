//! `bessemer backup list` and `bessemer backup status`.

use std::time::Duration;

use bessemer_backup::{Entry, Error, Location};
use bessemer_connection::access::Access;
use bessemer_connection::terminal::{escaped, escaped_json};
use bessemer_wire_core::v1::{BackupStatus, GetBackupStatusRequest};
use indicatif::HumanBytes;
use serde_json::json;

use super::{failed, location, report};
use crate::commands::output::{moment, print, row, show, table};
use crate::exit::{Exit, ended};

pub async fn run(target: Option<&str>, access: &Access) -> anyhow::Result<()> {
    let entries = match target {
        Some(target) => bessemer_backup::list(&location(target)?).await.map_err(failed)?,
        None => of_cluster(access).await?,
    };
    if access.json {
        let backups = entries.iter().map(|entry| {
            let mut object =
                report::to_json(&entry.location, entry.bytes, entry.manifest.as_ref().ok());
            if let Err(error) = &entry.manifest {
                object["error"] = error.to_string().into();
            }
            object
        });
        print(escaped_json(&json!({ "backups": backups.collect::<Vec<_>>() }).to_string()));
        return Ok(());
    }
    let rows = entries.iter().map(|entry| {
        let (cluster, kind) = match &entry.manifest {
            Ok(manifest) if manifest.hourly => (&*manifest.cluster_id, "hourly"),
            Ok(manifest) if manifest.scheduled => (&*manifest.cluster_id, "scheduled"),
            Ok(manifest) => (&*manifest.cluster_id, "manual"),
            Err(_) => ("-", "unusable"),
        };
        row![moment(Some(entry.time_ms())), cluster, kind, HumanBytes(entry.bytes), entry.location]
    });
    print(table(["taken", "cluster", "kind", "size", "location"], rows));
    for entry in &entries {
        if let Err(error) = &entry.manifest {
            eprintln!("warning: {}", escaped(&format!("{}: {error}", entry.location)));
        }
    }
    Ok(())
}

/// The backups in the node's `backup_target`, as this machine sees it.
async fn of_cluster(access: &Access) -> anyhow::Result<Vec<Entry>> {
    let BackupStatus { node, target, .. } = fetch_status(access).await?;
    if target.is_empty() {
        let message =
            format!("node {node} has no backup_target. Name a directory or an S3 prefix.");
        return Err(ended(Exit::Usage, message));
    }
    let folder = location(&target)?;
    bessemer_backup::list(&folder).await.map_err(|error| match (error, &folder) {
        (Error::Missing(_), Location::Path(_)) => failed(Error::Missing(format!(
            "the backup_target of node {node}, {target}, does not exist on this machine. Run the \
             command on that node, or see `bessemer backup status`."
        ))),
        (error, _) => failed(error),
    })
}

async fn fetch_status(access: &Access) -> anyhow::Result<BackupStatus> {
    access.target()?.admin_session()?.call(GetBackupStatusRequest {}).await
}

pub async fn status(access: &Access) -> anyhow::Result<()> {
    let status = fetch_status(access).await?;
    let mut lines = vec![format!("node          {}", status.node)];
    if status.target.is_empty() {
        lines.push("schedule      none; set backup_target on every node".to_owned());
    } else {
        let interval = Duration::from_millis(status.interval_ms).as_secs();
        let keep = match (status.keep, status.keep_hourly) {
            (0, _) => "all".to_owned(),
            (keep, 0) => keep.to_string(),
            (daily, hourly) => format!("{hourly} hourly and {daily} daily"),
        };
        let success = status.last_success.as_ref().map_or("none".to_owned(), |last| {
            let time = moment(Some(last.created_at_ms));
            format!("{time}, {}, {}", HumanBytes(last.bytes), last.location)
        });
        lines.push(format!("target        {}", status.target));
        lines.push(format!("schedule      every {interval} s, keeping {keep}"));
        lines.push(format!("last success  {success}"));
    }
    if let Some(error) = &status.last_error {
        lines.push(format!("last error    {}, {}", moment(Some(error.at_ms)), error.message));
    }
    lines.extend(status.recipients.iter().map(|key| format!("encrypted to  {key}")));
    lines.push(format!("running       {}", status.running));
    let lines: Vec<String> = lines.iter().map(|line| escaped(line)).collect();
    show(access.json, &status, lines.join("\n"));
    Ok(())
}
