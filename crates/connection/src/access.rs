//! Selects the cluster, project and token: flags, environment, a context, or `cluster.json`.
//!
//! Not here: requests (`session.rs`).
//! Invariant: a context's tokens are used only with that context's URLs.

use std::ffi::{OsStr, OsString};
use std::io::{self, IsTerminal};
use std::path::{Path, PathBuf};
use std::time::Duration;

use bessemer_client_core::FallbackFile;
use bessemer_tls::client::Trust;

use super::cluster_file;
use super::contexts::{Context, Contexts};
use super::http::{is_tls, url};
use super::session::Session;
use crate::exit::{Exit, ended};

/// The options of every client command.
#[derive(Clone, Debug, clap::Args)]
#[command(next_help_heading = "Client options")]
pub struct Access {
    /// URL of a node or load balancer, as https://host:port or http://host:port. Repeat it for
    /// failover. Default: the URLs of the context, or of the development cluster.
    #[arg(long, env = "BESSEMER_URL", value_delimiter = ',', global = true)]
    pub url: Vec<String>,
    /// PEM file with the CA that signed the nodes' certificates. Default: that of the context or of
    /// the development cluster, or else the system's CAs.
    #[arg(long, env = "BESSEMER_CA_FILE", value_name = "FILE", global = true)]
    pub ca_file: Option<OsString>,
    /// A project token, or the admin token.
    #[arg(long, env = "BESSEMER_TOKEN", hide_env_values = true, global = true)]
    pub token: Option<String>,
    /// Project id, or an unambiguous project name.
    #[arg(long, env = "BESSEMER_PROJECT", global = true)]
    pub project: Option<String>,
    /// Saved context to use. Default: the one selected with `bessemer context use`.
    #[arg(long, env = "BESSEMER_CONTEXT", value_name = "NAME", global = true)]
    pub context: Option<String>,
    /// Directory of a development cluster. Overrides the current context.
    #[arg(long, env = "BESSEMER_DIR", value_name = "PATH", global = true)]
    pub dir: Option<PathBuf>,
    /// Print JSON instead of text.
    #[arg(long, global = true)]
    pub json: bool,
    /// Do not ask before a destructive operation.
    #[arg(short, long, global = true)]
    pub yes: bool,
}

/// A cluster to connect to.
#[derive(Clone)]
pub struct Target {
    /// Each known node, at least one: `https://host:port`, or `host:port` for clear text.
    pub addresses: Vec<String>,
    pub trust: Trust,
    /// Tokens and project; its URLs are not used.
    settings: Context,
    yes: bool,
}

impl Access {
    /// Flags and environment override the context or the development cluster, value by value.
    pub fn target(&self) -> anyhow::Result<Target> {
        let given = addresses(&self.url)?;
        let mut settings = match self.context(&given)? {
            Some(context) => context,
            None => self.development_cluster(&given)?,
        };
        // In a task, the worker or runner may have moved to another node.
        let fallback = FallbackFile::from_env(&self.url).filter(|_| !given.is_empty());
        let fallback = addresses(&Vec::from_iter(fallback.and_then(|file| file.url())))?;
        let addresses =
            if given.is_empty() { addresses(&settings.urls)? } else { [fallback, given].concat() };
        if addresses.is_empty() {
            let why = "no cluster is selected; give --url, select a context with `bessemer context \
                       use`, or start a development cluster with `bessemer dev`";
            let dir = self.dir.clone().unwrap_or_else(cluster_file::default_dir);
            return Err(ended(Exit::Usage, format!("{why} (none is in {})", dir.display())));
        }
        if let Some(given) = self.token.as_deref().map(token).transpose()? {
            (settings.token, settings.admin_token) = (Some(given.clone()), Some(given));
        }
        if let Some(project) = &self.project {
            settings.project = Some(trimmed(project).to_owned());
        }
        if let Some(file) = self.ca_file.as_ref().filter(|file| !file.is_empty()) {
            settings.ca_file = Some(file.to_str().map_or(&**file, |f| trimmed(f).as_ref()).into());
        }
        settings.ca_file.take_if(|_| !addresses.iter().any(|address| is_tls(address)));
        let trust = settings.ca_file.as_deref().map(trust).transpose()?.unwrap_or_default();
        Ok(Target { addresses, trust, settings, yes: self.yes })
    }

    /// As `target`, with a development cluster's worker token in place of its project token.
    pub fn worker_target(&self) -> anyhow::Result<Target> {
        let mut target = self.target()?;
        let dir = self.dir.clone().unwrap_or_else(cluster_file::default_dir);
        if let Ok(Some(file)) = cluster_file::read(&dir)
            && target.token()? == file.token
        {
            if file.worker_token.is_none() {
                let why = "this development cluster has no worker token. Restart `bessemer dev`, or \
                           set BESSEMER_TOKEN to one from `bessemer token create --worker`";
                return Err(ended(Exit::Forbidden, why));
            }
            target.settings.token = file.worker_token;
        }
        Ok(target)
    }

    /// The context that applies, if any. `given` are the addresses of `--url`.
    fn context(&self, given: &[String]) -> anyhow::Result<Option<Context>> {
        let named = self.context.as_deref().map(trimmed).filter(|name| !name.is_empty());
        let is_flag =
            |variable, value: &OsStr| std::env::var_os(variable).is_none_or(|v| v != value);
        let dir_wins =
            self.dir.as_ref().is_some_and(|dir| match named.and(self.context.as_ref()) {
                Some(name) => {
                    is_flag("BESSEMER_DIR", dir.as_ref())
                        && !is_flag("BESSEMER_CONTEXT", name.as_ref())
                }
                None => true,
            });
        if dir_wins {
            return Ok(None);
        }
        let contexts = Contexts::read()?;
        let Some(name) = named.or(contexts.current.as_deref()) else { return Ok(None) };
        let context = contexts.get(name)?;
        let own = addresses(&context.urls)?;
        let Some(other) = given.iter().find(|address| !own.contains(address)) else {
            return Ok(Some(context.clone()));
        };
        if named.is_some() {
            // Either choice could run a command on the wrong cluster.
            let why = format!(
                "--url or BESSEMER_URL names {other}, which is not in context {name:?}; give only one"
            );
            return Err(ended(Exit::Usage, why));
        }
        Ok(None)
    }

    /// Without `--dir`, its CA applies only to its own nodes: `given` may be another cluster.
    fn development_cluster(&self, given: &[String]) -> anyhow::Result<Context> {
        let dir = self.dir.clone().unwrap_or_else(cluster_file::default_dir);
        Ok(cluster_file::read(&dir)?.map_or_else(Context::default, |file| Context {
            ca_file: file.ca_file.filter(|_| {
                let is_own = |address: &String| file.nodes.iter().any(|n| n.http == url(address));
                self.dir.is_some() || given.iter().all(is_own)
            }),
            urls: file.nodes.into_iter().map(|node| node.http).collect(),
            project: Some(file.project_id),
            token: Some(file.token),
            admin_token: Some(file.admin_token),
            ..Context::default()
        }))
    }
}

impl Target {
    /// A session in the selected project.
    pub fn session(&self) -> anyhow::Result<Session> {
        let why = "no project is selected; give --project or set BESSEMER_PROJECT";
        let project = self.settings.project.as_deref().ok_or_else(|| ended(Exit::Usage, why))?;
        Ok(self.session_with(&self.token()?).in_project(project))
    }

    /// The variables that lead an SDK to this cluster and to the project with this id.
    pub fn variables(&self, project: &str) -> anyhow::Result<Vec<(String, String)>> {
        let urls: Vec<_> = self.addresses.iter().map(|address| url(address)).collect();
        let mut all = vec![("URL", urls.join(",")), ("NODE_URLS", urls.join(","))];
        all.extend([("PROJECT", project.into()), ("TOKEN", self.token()?)]);
        if let Some(file) = &self.settings.ca_file {
            all.push(("CA_FILE", std::path::absolute(file)?.display().to_string()));
        }
        Ok(all.into_iter().map(|(name, value)| (format!("BESSEMER_{name}"), value)).collect())
    }

    pub fn admin_session(&self) -> anyhow::Result<Session> {
        Ok(self.session_with(&self.admin_token()?))
    }

    /// A session outside any project.
    pub fn session_with(&self, token: &str) -> Session {
        Session::new(&self.addresses, token).trusting(&self.trust)
    }

    /// The address of a node that the cluster names as `host:port`. It uses TLS if any known node
    /// does, so that a response cannot downgrade the connection.
    pub fn member_address(&self, host_port: &str) -> String {
        let host_port = host_port.rsplit("://").next().unwrap_or(host_port);
        let uses_tls = self.addresses.iter().any(|address| is_tls(address));
        format!("{}{host_port}", if uses_tls { "https://" } else { "" })
    }

    /// A gRPC client that starts at the node with the index `first`.
    pub fn grpc_client(
        &self,
        first: usize,
        timeout: Duration,
    ) -> anyhow::Result<bessemer_client_core::Client> {
        let nodes = self.addresses.iter().cycle().skip(first % self.addresses.len());
        let urls = nodes.take(self.addresses.len()).map(|address| url(address));
        let mut client =
            bessemer_client_core::Client::builder(urls, &self.token()?).timeout(timeout);
        if let Some(file) = &self.settings.ca_file {
            client = client.ca_file(file);
        }
        client.build().map_err(|error| ended(Exit::Usage, error.detail))
    }

    /// The project token, or else the admin token.
    pub fn token(&self) -> anyhow::Result<String> {
        self.token_of(false).or_else(|| self.token_of(true)).unwrap_or_else(no_token)
    }

    /// The admin token, or else the other one, which may be an admin token too.
    pub fn admin_token(&self) -> anyhow::Result<String> {
        self.token_of(true).or_else(|| self.token_of(false)).unwrap_or_else(no_token)
    }

    fn token_of(&self, is_admin: bool) -> Option<anyhow::Result<String>> {
        let (text, file) = match is_admin {
            true => (&self.settings.admin_token, &self.settings.admin_token_file),
            false => (&self.settings.token, &self.settings.token_file),
        };
        text.as_deref().map(token).or_else(|| file.as_deref().map(read_token))
    }

    /// Whether `confirm` will ask.
    pub fn asks(&self) -> bool {
        asks(self.yes)
    }

    /// Asks before `action` on this cluster; see `confirm`.
    pub fn confirm(&self, action: &str) -> anyhow::Result<()> {
        confirm(self.yes, &format!("{action} on {}", self.addresses.join(", ")))
    }
}

fn asks(yes: bool) -> bool {
    !yes && io::stdin().is_terminal() && io::stderr().is_terminal()
}

/// Asks before a destructive `action`, if standard input and standard error are terminals.
pub fn confirm(yes: bool, action: &str) -> anyhow::Result<()> {
    if !asks(yes) {
        return Ok(());
    }
    eprint!("{action}? [y/N] ");
    let mut answer = String::new();
    io::stdin().read_line(&mut answer)?;
    match &*answer.trim().to_ascii_lowercase() {
        "y" | "yes" => Ok(()),
        _ => Err(ended(Exit::Failure, "not confirmed; nothing was changed")),
    }
}

pub fn read_token(path: &Path) -> anyhow::Result<String> {
    let unreadable = |e| format!("cannot read the token file {}: {e}", path.display());
    token(&crate::text::read_file(path).map_err(|e| ended(Exit::Usage, unreadable(e)))?)
}

/// The CAs in `--ca-file`.
pub fn trust(path: &Path) -> anyhow::Result<Trust> {
    Trust::file(path).map_err(|why| ended(Exit::Usage, format!("{why}; check --ca-file")))
}

/// The address of each URL; see `Target::addresses`.
pub fn addresses(urls: &[String]) -> anyhow::Result<Vec<String>> {
    urls.iter().map(|url| host_port(trimmed(url))).collect()
}

/// Without what `$(cat FILE)` or an env file from Windows leaves around a value.
fn trimmed(value: &str) -> &str {
    value.trim_start_matches('\u{feff}').trim()
}

/// A token as an HTTP header can carry it. It may be the whole text of a token file.
pub fn token(given: &str) -> anyhow::Result<String> {
    let given = trimmed(given);
    let token = crate::text::tokens(given).first().copied().unwrap_or(given);
    if token.bytes().all(|byte| byte == b' ' || byte.is_ascii_graphic()) {
        return Ok(token.to_owned());
    }
    let why =
        "the token contains a control or non-ASCII character; check --token or BESSEMER_TOKEN";
    Err(ended(Exit::Usage, why))
}

fn no_token() -> anyhow::Result<String> {
    Err(ended(Exit::Unauthorized, "no token is set; give --token or set BESSEMER_TOKEN"))
}

/// The address of `http[s]://host[:port][/]`.
fn host_port(url: &str) -> anyhow::Result<String> {
    // The user's part of a URL may be a token.
    let shown = url.rsplit_once('@').map_or(url.to_owned(), |(_, host)| format!("***@{host}"));
    let wrong = |why: &str| ended(Exit::Usage, format!("the URL {shown:?} {why}"));
    crate::url::host_port(url).map_err(wrong)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_read_or_refused() {
        for (url, expected) in [
            ("http://127.0.0.1:8080", Some("127.0.0.1:8080")),
            ("http://127.0.0.1:8080/", Some("127.0.0.1:8080")),
            ("queue.local:9", Some("queue.local:9")),
            ("http://queue.local", Some("queue.local:80")),
            ("http://[::1]", Some("[::1]:80")),
            ("http://[::1]:8080", Some("[::1]:8080")),
            ("https://queue.local", Some("https://queue.local:443")),
            ("HTTPS://[::1]:8080/", Some("https://[::1]:8080")),
            ("ftp://queue.local", None),
            ("http://queue.local/3", None),
            ("http://queue.local:port", None),
            ("http://", None),
        ] {
            assert_eq!(host_port(url).ok().as_deref(), expected, "{url}");
        }
    }
}
