//! Registries: names of repositories, credential helpers, and what a failed pull means.
//!
//! Not here: who may use an image that is already on the engine (`private.rs`).
//! Invariant: a helper is asked only about images under a prefix that the operator has listed.

use std::process::Stdio;
use std::time::Duration;

use bollard::auth::DockerCredentials;
use tokio::io::AsyncWriteExt;
use tokio::process::Command;
use tokio::time::timeout;

use super::images::is_image;

const HUB: &str = "docker.io";
/// The name under which helpers know Docker Hub.
const HUB_SERVER: &str = "https://index.docker.io/v1/";
const HELPER_TIMEOUT: Duration = Duration::from_secs(30);

fn is_host(part: &str) -> bool {
    part.contains(['.', ':']) || part == "localhost"
}

/// The full repository of an image: `docker.io/library/python` for `python:3`.
pub(super) fn repository(image: &str) -> String {
    let name = image.split('@').next().unwrap_or(image);
    let name = match name.rsplit_once(':') {
        Some((before, tag)) if !tag.contains('/') => before,
        _ => name,
    };
    let path = match name.split_once('/') {
        Some((HUB | "index.docker.io", path)) => path,
        Some((host, _)) if is_host(host) => return name.to_owned(),
        _ => name,
    };
    format!("{HUB}/{}{path}", if path.contains('/') { "" } else { "library/" })
}

fn mentions(why: &str, phrases: &[&str]) -> bool {
    let why = why.to_ascii_lowercase();
    phrases.iter().any(|phrase| why.contains(phrase))
}

/// Whether the registry refused the credentials. Engines report that only as text.
pub(super) fn is_refusal(why: &str) -> bool {
    let phrases = [
        "unauthorized",
        "denied: ",
        "resource is denied",
        "access denied",
        "403 forbidden",
        "no basic auth credentials",
        "authorization failed",
        "authentication required",
    ];
    mentions(why, &phrases)
}

/// Whether the registry did not respond, or responded with status 429 or 5xx.
pub(super) fn is_unreachable(why: &str) -> bool {
    let phrases = [
        "dial tcp",
        "connection refused",
        "connection reset",
        "no such host",
        "i/o timeout",
        "client.timeout",
        "handshake timeout",
        "deadline exceeded",
        ": eof",
        "too many requests",
        "500 internal server error",
        "502 bad gateway",
        "503 service unavailable",
        "504 gateway time",
        // Docker omits the status if the response has an error code of the distribution API.
        "toomanyrequests",
        "unavailable: ",
        "service unavailable",
    ];
    mentions(why, &phrases) || has_transient_status(why)
}

/// Whether 429 or a 5xx number appears as an HTTP status, and not as a port, tag or digest.
fn has_transient_status(why: &str) -> bool {
    let words: Vec<&str> = why.split_whitespace().collect();
    words.windows(2).any(|pair| {
        let is_status = pair[0].ends_with(':') || ["HTTP", "status", "code"].contains(&pair[0]);
        let number = pair[1].trim_end_matches([':', ',']).parse::<u16>();
        is_status && matches!(number, Ok(429 | 500..=599))
    })
}

/// Docker credential helpers by repository prefix.
#[derive(Clone, Debug, Default)]
pub struct CredentialHelpers(Vec<(String, String)>);

impl CredentialHelpers {
    /// Each text is `PREFIX=HELPER`: a registry host with an optional path, and the end of the name
    /// of a program `docker-credential-HELPER`.
    pub fn parse<'a>(texts: impl IntoIterator<Item = &'a str>) -> Result<Self, String> {
        let entry = |text: &str| {
            let (prefix, helper) = text.split_once('=')?;
            let (prefix, helper) = (prefix.trim().trim_end_matches('/'), helper.trim());
            let is_prefix = is_image(prefix) && prefix.split('/').next().is_some_and(is_host);
            let is_helper = is_image(helper) && !helper.contains('/');
            (is_prefix && is_helper).then(|| (format!("{prefix}/"), helper.to_owned()))
        };
        let entries = texts.into_iter().map(|text| {
            entry(text).ok_or_else(|| {
                format!("{text:?} is not REGISTRY[/PATH]=HELPER, as in registry.example/team=pass")
            })
        });
        entries.collect::<Result<_, _>>().map(CredentialHelpers)
    }

    /// The helper with the longest prefix of `repository`.
    fn find(&self, repository: &str) -> Option<&str> {
        let path = format!("{repository}/");
        let matching = self.0.iter().filter(|(prefix, _)| path.starts_with(prefix));
        matching.max_by_key(|(prefix, _)| prefix.len()).map(|(_, helper)| &**helper)
    }

    /// Fresh credentials for an image; `None` if no helper is listed for it.
    pub(super) async fn credentials(
        &self,
        image: &str,
    ) -> Result<Option<DockerCredentials>, String> {
        let repository = repository(image);
        let Some(helper) = self.find(&repository) else { return Ok(None) };
        let host = repository.split('/').next().unwrap_or_default();
        let program = format!("docker-credential-{helper}");
        let asked = ask(&program, if host == HUB { HUB_SERVER } else { host });
        let late = |_| Err(format!("no response within {} s", HELPER_TIMEOUT.as_secs()));
        let answer = timeout(HELPER_TIMEOUT, asked).await.unwrap_or_else(late);
        answer.map(Some).map_err(|why| format!("the runner's {program} failed: {why}"))
    }
}

/// Runs `program get`. Source: github.com/docker/docker-credential-helpers, README.
async fn ask(program: &str, server: &str) -> Result<DockerCredentials, String> {
    let mut command = Command::new(program);
    command.arg("get").stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.kill_on_drop(true).spawn().map_err(|error| error.to_string())?;
    if let Some(mut input) = child.stdin.take() {
        // A helper that exits without reading is judged by its output.
        let _ = input.write_all(server.as_bytes()).await;
    }
    let output = child.wait_with_output().await.map_err(|error| error.to_string())?;
    if !output.status.success() {
        // Projects read the task's message, and this text may describe the operator's account.
        let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        tracing::warn!(program, server, output = %format!("{text:.500}"), "credential helper failed");
        return Err(format!("{}; its output is in the runner's log", output.status));
    }
    let answer: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap_or_default();
    let field = |name: &str| answer[name].as_str().map(str::to_owned);
    let (user, secret) =
        field("Username").zip(field("Secret")).ok_or("its output has no Username and Secret")?;
    Ok(match &*user {
        "<token>" => DockerCredentials { identitytoken: Some(secret), ..Default::default() },
        _ => {
            DockerCredentials { username: Some(user), password: Some(secret), ..Default::default() }
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_helper_serves_only_its_prefix() {
        let listed = ["r.io/team=a", "r.io/team/x/=b", "docker.io/library=c", "r.io:5000=d"];
        let helpers = CredentialHelpers::parse(listed).unwrap();
        let of = |image| helpers.find(&repository(image));
        assert_eq!(of("r.io/team:1"), Some("a"));
        assert_eq!(of("r.io/team/x/y@sha256:0f"), Some("b"));
        assert_eq!(of("python:3"), Some("c"));
        assert_eq!(of("r.io:5000/app"), Some("d"));
        for image in ["r.io/teams/app", "r.io.example/team/app", "team/app", "x.io/r.io/team"] {
            assert_eq!(of(image), None, "{image}");
        }
        for text in ["r.io", "team=a", "r.io=../a", "=a", "r.io="] {
            assert!(CredentialHelpers::parse([text]).is_err(), "{text}");
        }
    }

    #[test]
    fn refusals_are_told_from_outages() {
        let of = |why| (is_refusal(why), is_unreachable(why));
        assert_eq!(of("denied: Your authorization token has expired"), (true, false));
        assert_eq!(of("unexpected status from HEAD request: 401 Unauthorized"), (true, false));
        assert_eq!(of("Get \"https://r.io/v2/\": dial tcp: lookup r.io"), (false, true));
        assert_eq!(of("unexpected HTTP status: 503 Service Unavailable"), (false, true));
        for why in [
            "toomanyrequests: You have reached your pull rate limit",
            "error parsing HTTP 429 response body: invalid character '<'",
            "received unexpected HTTP status: 507 Insufficient Storage",
            "unexpected status from HEAD request to https://r.io/v2/a/manifests/1: 522",
        ] {
            assert_eq!(of(why), (false, true), "{why}");
        }
        assert_eq!(of("manifest for r.io:500/app:503 not found"), (false, false));
        assert_eq!(of("open /var/lib/docker/tmp/x: permission denied"), (false, false));
    }
}
