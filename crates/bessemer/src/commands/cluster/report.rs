//! What `cluster init`, `add-node`, `configure` and `renew` print: the nodes, and the next steps.

use std::fmt::Display;
use std::path::PathBuf;

use serde::Serialize;

use super::host::Host;
use super::inventory::{ADMIN_TOKEN, CONFIG, Inventory, Node, TRUSTED};
use super::operator_files::MissingFile;
use crate::commands::doctor::ENVIRONMENT_FILE;
use crate::commands::output::{moment, or_dash, print, row, table};

/// Its JSON is API: scripts read it. It names the files with secrets, never their contents.
#[derive(Serialize)]
pub struct Report {
    cluster_id: String,
    directory: PathBuf,
    ca_file: PathBuf,
    admin_token_file: PathBuf,
    nodes: Vec<Written>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub join_command: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub console: Option<String>,
    /// Only from `add-node` and `init --from`, like `environment_file`.
    #[serde(skip_serializing_if = "Option::is_none")]
    missing_files: Option<Vec<MissingFile>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    environment_file: Option<PathBuf>,
    #[serde(skip)]
    steps: Vec<String>,
    /// Lines after the steps.
    #[serde(skip)]
    pub notes: Vec<String>,
}

#[derive(Serialize)]
struct Written {
    id: u64,
    host: Host,
    directory: PathBuf,
    /// The configuration file, once it is installed.
    config: PathBuf,
    http: String,
    peer: String,
    /// When the certificate expires, if it is new.
    #[serde(skip_serializing_if = "Option::is_none")]
    expires: Option<String>,
}

impl Report {
    pub fn new(inventory: &Inventory) -> Report {
        Report {
            cluster_id: inventory.cluster_id.clone(),
            directory: inventory.root.clone(),
            ca_file: inventory.root.join(TRUSTED),
            admin_token_file: inventory.root.join(ADMIN_TOKEN),
            nodes: Vec::new(),
            join_command: None,
            console: None,
            missing_files: None,
            environment_file: None,
            steps: Vec::new(),
            notes: Vec::new(),
        }
    }

    pub fn add(&mut self, inventory: &Inventory, node: &Node, expires_s: Option<i64>) {
        self.nodes.push(Written {
            id: node.id,
            host: node.host.clone(),
            directory: inventory.directory(node),
            config: inventory.installed(node).join(CONFIG),
            http: inventory.url(node),
            peer: inventory.member(node).peer,
            expires: expires_s.map(|unix_s| moment(u64::try_from(unix_s * 1000).ok())),
        });
    }

    pub fn step(&mut self, text: impl Display, commands: impl IntoIterator<Item = String>) {
        let commands: String = commands.into_iter().map(|line| format!("\n     {line}")).collect();
        self.steps.push(format!("{}. {text}{commands}", self.steps.len() + 1));
    }

    /// The step that copies the nodes' directories, unless the nodes read them in place.
    pub fn install(&mut self, inventory: &Inventory) {
        if let Some(directory) = &inventory.install_dir {
            let shown = directory.display();
            self.step(
                format!("Copy each node's directory to {shown} on its host, with `scp -rp`."),
                [],
            );
        }
    }

    /// The steps that give a new node the files that the operator gave the other nodes.
    pub fn supply(&mut self, inventory: &Inventory, node: &Node, missing: Vec<MissingFile>) {
        if !missing.is_empty() {
            self.step(
                "The settings name these files, which the new directory lacks. Put them on the \
                 new host:",
                missing.iter().map(|file| format!("{} ({})", file.path.display(), file.key)),
            );
        }
        let environment = inventory.installed(node).join(ENVIRONMENT_FILE);
        self.step(
            format!(
                "If the cluster's nodes use {ENVIRONMENT_FILE}, with variables such as the S3 keys \
                 for backups, copy it to {} on the new host.",
                environment.display()
            ),
            [],
        );
        self.missing_files = Some(missing);
        self.environment_file = Some(environment);
    }

    /// The step that starts `nodes`.
    pub fn start(&mut self, inventory: &Inventory, nodes: &[&Node]) {
        let configs =
            nodes.iter().map(|node| quoted(inventory.installed(node).join(CONFIG).display()));
        let mut commands: Vec<_> =
            configs.map(|path| format!("bessemer node --config {path}")).collect();
        commands.dedup();
        let has_user =
            |node: &&Node| inventory.config(node, &[]).is_ok_and(|it| !it.task_user.is_empty());
        let user = if nodes.iter().any(has_user) { " as root" } else { "" };
        let service = match inventory.install_dir {
            Some(_) => ", with `systemctl enable --now bessemer` (see docs/cluster/setup.md) or",
            None => "",
        };
        self.step(format!("Start each node{user}{service}:"), commands);
    }

    /// The step that gets changed files to running nodes.
    pub fn reload(&mut self, inventory: &Inventory, files: &str) {
        let text = match &inventory.install_dir {
            Some(directory) => format!(
                "Copy each node's {files} to {} on its host. It reloads within 5 seconds.",
                directory.display()
            ),
            None => format!("Wait 5 seconds, in which running nodes reload their {files}."),
        };
        self.step(text, []);
    }

    pub fn print(&self, json: bool) -> anyhow::Result<()> {
        if json {
            print(serde_json::to_string(self)?);
            return Ok(());
        }
        let rows = self.nodes.iter().map(|node| {
            row![node.id, node.http, node.directory.display(), or_dash(node.expires.as_ref())]
        });
        let nodes = table(["node", "url", "directory", "certificate_expires"], rows);
        print(format!("cluster {}\n\n{nodes}\n\n{}", self.cluster_id, self.steps.join("\n")));
        if !self.notes.is_empty() {
            print(format!("\n{}", self.notes.join("\n")));
        }
        Ok(())
    }
}

/// `word` as one argument of a shell command.
pub fn quoted(word: impl Display) -> String {
    let word = word.to_string();
    if word.chars().all(|char| char.is_ascii_alphanumeric() || "/._-:,".contains(char)) {
        return word;
    }
    format!("'{}'", word.replace('\'', r"'\''"))
}
