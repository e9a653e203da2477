//! `bessemer console`: a link that signs in to the web console.

use std::process::{Command, Stdio};

use bessemer_connection::access::Access;
use bessemer_connection::exit::{Exit, ended};
use bessemer_connection::http::{is_tls, url};
use bessemer_connection::terminal::warn;
use bessemer_wire_core::v1::GetProjectRequest;

use super::output::print;
use crate::cli::examples;

#[derive(Debug, clap::Args)]
#[command(after_help = examples(&["console --open", "console --context prod --admin"]))]
pub struct ConsoleArgs {
    /// Also open the link with $BROWSER, or else xdg-open. Other users of this machine can see the
    /// token on that command line.
    #[arg(long)]
    open: bool,
    /// Sign in with the admin token of the context or development cluster, to see the cluster and
    /// all projects.
    #[arg(long)]
    admin: bool,
    #[command(flatten)]
    access: Access,
}

/// The link that signs in at the node `base`. The token is in the fragment, which browsers do not
/// send, so it reaches no access log.
pub fn link(base: &str, token: &str, project: Option<&str>) -> String {
    let mut fragment = form_urlencoded::Serializer::new(String::new());
    fragment.append_pair("token", token).extend_pairs(project.map(|id| ("project", id)));
    format!("{base}/ui/#{}", fragment.finish())
}

pub async fn run(args: &ConsoleArgs) -> anyhow::Result<()> {
    let target = args.access.target()?;
    let token = if args.admin { target.admin_token()? } else { target.token()? };
    let session = target.session().unwrap_or_else(|_| target.session_with(&token));
    let mut session = session.without_retries();
    // This finds a running node, and turns a project's name into its id. The link is useful also
    // while that fails.
    if session.project().is_empty() {
        let _ = session.ping().await;
    } else {
        let _ = session.call(GetProjectRequest { stale: true, ..Default::default() }).await;
    }
    let (address, project) = (session.address(), Some(session.project()));
    let is_local = ["127.", "localhost:", "[::1]"].iter().any(|host| address.starts_with(host));
    if !is_tls(address) && !is_local {
        warn("the URL is not https, so the token and the session travel in clear text");
    }
    let link = link(&url(address), &token, project.filter(|id| !id.is_empty()));
    match args.access.json {
        true => print(serde_json::json!({ "url": link })),
        false => print(&link),
    }
    if args.open { open(&link) } else { Ok(()) }
}

fn open(link: &str) -> anyhow::Result<()> {
    let browser = std::env::var("BROWSER").ok().filter(|name| !name.is_empty());
    let browser = browser.unwrap_or_else(|| "xdg-open".to_owned());
    let why = match Command::new(&browser).arg(link).stdout(Stdio::null()).status() {
        Ok(status) if status.success() => return Ok(()),
        Ok(status) => status.to_string(),
        Err(error) => error.to_string(),
    };
    let remedy = "Set BROWSER to a program, or paste the link into a browser";
    Err(ended(Exit::Failure, format!("cannot open the link with {browser}: {why}. {remedy}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_link_escapes_its_token_and_project() {
        assert_eq!(link("http://h:1", "a", None), "http://h:1/ui/#token=a");
        assert_eq!(link("", "a&b#", Some("é")), "/ui/#token=a%26b%23&project=%C3%A9");
    }
}
