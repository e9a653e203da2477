//! `bessemer context`: saved connection settings. No command here contacts a cluster.
//!
//! Invariant: a token is printed only with `show --show-tokens`.

use std::path::{Path, PathBuf};

use bessemer_connection::access::{addresses, confirm, read_token, token, trust};
use bessemer_connection::contexts::{Context, Contexts};
use bessemer_connection::exit::{Exit, ended};
use bessemer_connection::http::url;
use serde::Serialize;

use super::output::{or_dash, print, row, table};
use super::task::payload;
use crate::cli::examples;

#[derive(Debug, clap::Args)]
pub struct ContextArgs {
    #[command(subcommand)]
    command: ContextCommand,
    /// Print JSON instead of text.
    #[arg(long, global = true)]
    json: bool,
}

#[derive(Debug, clap::Subcommand)]
enum ContextCommand {
    /// Save URLs, tokens and a project under a name.
    #[command(after_help = examples(&[
        "context create prod --url https://mq:8080 --ca-file ca.pem --project shop --token-file shop.token",
    ]))]
    Create(CreateArgs),
    /// Select the context that commands use by default.
    #[command(after_help = examples(&["context use prod", "context use --none"]))]
    Use {
        /// Context name.
        #[arg(required_unless_present = "none")]
        name: Option<String>,
        /// Select no context, so that commands use the development cluster.
        #[arg(long, conflicts_with = "name")]
        none: bool,
    },
    /// List contexts, and mark the current one with `*`.
    List,
    /// Show a context, with its tokens redacted.
    Show {
        /// Context name. Default: the current context.
        #[arg(env = "BESSEMER_CONTEXT")]
        name: Option<String>,
        /// Print the stored tokens too.
        #[arg(long)]
        show_tokens: bool,
    },
    /// Delete a context. Its tokens are not revoked.
    Delete {
        /// Context name.
        name: String,
        /// Do not ask for confirmation.
        #[arg(short, long)]
        yes: bool,
    },
}

#[derive(Debug, clap::Args)]
struct CreateArgs {
    /// Context name: letters, digits, `-`, `_` and `.`.
    #[arg(value_parser = name)]
    name: String,
    /// URL of a node or load balancer, as https://host:port or http://host:port. Repeat it for
    /// failover.
    #[arg(long, required = true, value_delimiter = ',')]
    url: Vec<String>,
    /// PEM file with the CA that signed the nodes' certificates. It is read on each use. Default:
    /// the system's CAs.
    #[arg(long, value_name = "FILE")]
    ca_file: Option<PathBuf>,
    /// Project id or name.
    #[arg(long)]
    project: Option<String>,
    /// Project token to store. `-` reads standard input.
    #[arg(long)]
    token: Option<String>,
    /// File that holds the project token. It is read on each use.
    #[arg(long, value_name = "FILE", conflicts_with = "token")]
    token_file: Option<PathBuf>,
    /// Admin token to store. `-` reads standard input.
    #[arg(long, value_name = "TOKEN")]
    admin_token: Option<String>,
    /// File that holds the admin token. It is read on each use.
    #[arg(long, value_name = "FILE", conflicts_with = "admin_token")]
    admin_token_file: Option<PathBuf>,
    /// Replace an existing context of this name.
    #[arg(long)]
    replace: bool,
}

/// A context as `list` and `show` print it.
#[derive(Serialize)]
struct Shown<'a> {
    name: &'a str,
    current: bool,
    #[serde(flatten)]
    context: Context,
}

#[derive(Serialize)]
struct Listed<'a> {
    contexts: Vec<Shown<'a>>,
}

pub fn run(ContextArgs { command, json }: ContextArgs) -> anyhow::Result<()> {
    let done = match command {
        ContextCommand::Create(args) => create(args)?,
        ContextCommand::Use { name, .. } => {
            let done = name.as_ref().map_or("using no context".into(), |n| format!("using {n}"));
            Contexts::update(|all| {
                name.as_deref().map(|name| all.get(name)).transpose()?;
                all.current = name;
                Ok(())
            })?;
            done
        }
        ContextCommand::List => return list(json),
        ContextCommand::Show { name, show_tokens } => {
            let all = Contexts::read()?;
            let name = name.as_deref().filter(|name| !name.is_empty()).or(all.current.as_deref());
            let name =
                name.ok_or_else(|| ended(Exit::Usage, "no context is selected; name one"))?;
            let text = if json { serde_json::to_string } else { serde_json::to_string_pretty };
            print(text(&shown(&all, name, show_tokens)?)?);
            return Ok(());
        }
        ContextCommand::Delete { name, yes } => {
            Contexts::read()?.get(&name)?;
            confirm(yes, &format!("Delete context {name:?}"))?;
            Contexts::update(|all| {
                all.contexts.remove(&name);
                all.current.take_if(|current| *current == name);
                Ok(())
            })?;
            "deleted".to_owned()
        }
    };
    print(if json { "{}" } else { &done });
    Ok(())
}

fn create(args: CreateArgs) -> anyhow::Result<String> {
    let stored = |text: &str| match token(&payload(text)?)? {
        token if token.is_empty() => Err(ended(Exit::Usage, "the token is empty")),
        token => Ok(token),
    };
    let file = |path: &Path| read_token(path).and_then(|_| Ok(std::path::absolute(path)?));
    let ca_file = |path: &Path| trust(path).and_then(|_| Ok(std::path::absolute(path)?));
    let context = Context {
        urls: addresses(&args.url)?.iter().map(|address| url(address)).collect(),
        ca_file: args.ca_file.as_deref().map(ca_file).transpose()?,
        project: args.project,
        token: args.token.as_deref().map(stored).transpose()?,
        token_file: args.token_file.as_deref().map(file).transpose()?,
        admin_token: args.admin_token.as_deref().map(stored).transpose()?,
        admin_token_file: args.admin_token_file.as_deref().map(file).transpose()?,
    };
    let name = args.name;
    Contexts::update(|all| match all.contexts.insert(name.clone(), context) {
        Some(_) if !args.replace => {
            Err(ended(Exit::Usage, format!("context {name:?} exists; --replace overwrites it")))
        }
        Some(_) | None => Ok(()),
    })?;
    Ok(format!("saved; `bessemer context use {name}` selects it"))
}

fn list(json: bool) -> anyhow::Result<()> {
    let all = Contexts::read()?;
    let contexts = all.contexts.keys().map(|name| shown(&all, name, false));
    let listed = Listed { contexts: contexts.collect::<anyhow::Result<_>>()? };
    let rows = listed.contexts.iter().map(|Shown { name, current, context }| {
        let current = if *current { "*" } else { "-" };
        row![name, current, or_dash(context.project.as_ref()), context.urls.join(",")]
    });
    let text = table(["name", "current", "project", "urls"], rows);
    print(if json { serde_json::to_string(&listed)? } else { text });
    Ok(())
}

fn shown<'a>(all: &Contexts, name: &'a str, with_tokens: bool) -> anyhow::Result<Shown<'a>> {
    let mut context = all.get(name)?.clone();
    if !with_tokens {
        for token in context.token.iter_mut().chain(&mut context.admin_token) {
            "<redacted>".clone_into(token);
        }
    }
    Ok(Shown { name, current: all.current.as_deref() == Some(name), context })
}

fn name(text: &str) -> Result<String, &'static str> {
    let is_allowed = |char: char| char.is_alphanumeric() || "-_.".contains(char);
    let is_valid = !text.is_empty() && text.chars().all(is_allowed);
    is_valid.then(|| text.to_owned()).ok_or("expected letters, digits, `-`, `_` and `.`")
}
