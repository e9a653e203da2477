//! Parses subscriber URLs. Source: ironmq-v3.md 6.2.
//!
//! Not here: whether an address may be reached, which is decided at connect time.
//! Invariant: an error quotes no part of the URL, since a malformed one can have a credential
//! anywhere.

use bessemer_model::limits::{CODE_NAME_BYTES_MAX, POOL_NAME_BYTES_MAX, QUEUE_NAME_BYTES_MAX};
use bessemer_model::push::Destination;
use bessemer_model::{CodeName, PoolName, ProjectId, QueueName, Rejection};
use http::Uri;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

const NOT_UNRESERVED: &AsciiSet =
    &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~');

/// Where a subscriber's messages go.
#[derive(Clone, PartialEq, Eq)]
#[cfg_attr(test, derive(Debug))]
pub(crate) enum Target {
    /// The URL itself.
    Http,
    /// In the queue's own project.
    Local(Destination),
    /// In another project of this cluster.
    Project { project: ProjectId, token: Box<str>, destination: Destination },
    /// At `host`, whose webhook is at `url`. `Service::localize` tells whether that is this cluster.
    Remote {
        url: String,
        host: Box<str>,
        project: ProjectId,
        token: Box<str>,
        destination: Destination,
    },
}

/// Parses the URL of a subscriber of a queue in `project`. Rejects: `SettingInvalid`.
pub(crate) fn parse(project: &ProjectId, url: &str) -> Result<Target, Rejection> {
    let (scheme, rest) = url.split_once("://").unwrap_or_default();
    let target = match &*scheme.to_ascii_lowercase() {
        _ if url.contains(char::is_control) => Err("contains a control character".to_owned()),
        "http" | "https" => check_http(url).map(|()| Target::Http),
        "ironmq" => iron(project, rest, "ironmq:///QUEUE", queue),
        "ironworker" => iron(project, rest, "ironworker:///CODE", code),
        _ => Err("must start with http://, https://, ironmq:// or ironworker://".to_owned()),
    };
    target.map_err(|why| Rejection::setting(format!("The subscriber's URL {why}")))
}

/// Whether the `HOST[:PORT]` of a subscriber's URL names `address`, a base URL or a `host:port`.
pub(crate) fn is_host_of(host: &str, address: &str) -> bool {
    let (scheme, rest) = address.split_once("://").unwrap_or(("https", address));
    let own = rest.split('/').next().unwrap_or_default();
    let default_port = if scheme.eq_ignore_ascii_case("http") { ":80" } else { ":443" };
    let [host, own] = [host, own].map(|it| it.strip_suffix(default_port).unwrap_or(it));
    host.eq_ignore_ascii_case(own)
}

/// `text` as one segment of a path, or as a value in a query.
pub(super) fn segment(text: &str) -> String {
    // Clients remove the segments `.` and `..`.
    let escaped = if matches!(text, "." | "..") { NON_ALPHANUMERIC } else { NOT_UNRESERVED };
    utf8_percent_encode(text, escaped).to_string()
}

/// Errors here and below complete the sentence "The subscriber's URL".
pub(crate) fn check_http(url: &str) -> Result<(), String> {
    if !url.bytes().all(|byte| byte.is_ascii_graphic()) {
        return Err("contains a space or a non-ASCII character. Percent-encode it, or write the \
                    host in Punycode"
            .to_owned());
    }
    let malformed = "is malformed. Write it as https://HOST[:PORT]/PATH, and percent-encode \
                     reserved characters";
    let uri: Uri = url.parse().map_err(|_| malformed)?;
    let host = uri.host().filter(|host| !host.trim_matches(['[', ']']).is_empty());
    let (Some(host), Some(authority)) = (host, uri.authority()) else {
        return Err(malformed.to_owned());
    };
    let has_port = authority.as_str().rsplit('@').next() != Some(host);
    if has_port && uri.port_u16().is_none_or(|port| port == 0) {
        return Err("has an invalid port. Use 1 to 65535".to_owned());
    }
    Ok(())
}

/// `rest` is `[PROJECT[:TOKEN]@][HOST[:PORT]]/NAME[?QUERY]`.
fn iron(
    own: &ProjectId,
    rest: &str,
    example: &str,
    destination: fn(&str, &str) -> Result<Destination, String>,
) -> Result<Target, String> {
    let (rest, query) = rest.split_once('?').unwrap_or((rest, ""));
    let Some((authority, name)) = rest.split_once('/').filter(|(_, name)| !name.is_empty()) else {
        return Err(format!("has no name after the host. Write it as {example}"));
    };
    let destination = destination(name, query)?;
    let (user, host) = authority.rsplit_once('@').unwrap_or(("", authority));
    let (project, token) = user.split_once(':').unwrap_or((user, ""));
    let (project, token) = (decoded(project)?, decoded(token)?);
    if authority.is_empty() || project == own.as_str() {
        return Ok(Target::Local(destination));
    }
    if project.is_empty() || token.is_empty() {
        return Err(format!(
            "names another project or host, so it needs PROJECT:TOKEN@ before the host. Within \
             this project, write it as {example}"
        ));
    }
    if !token.bytes().all(|byte| byte.is_ascii_graphic()) {
        return Err("has a token with a space or a non-ASCII character".to_owned());
    }
    let token = token.into();
    if host.is_empty() {
        return Ok(Target::Project { project: ProjectId::new(project), token, destination });
    }
    if host.contains('#') {
        return Err("has an invalid host".to_owned());
    }
    let url = webhook_url(host, &segment(&project), &destination);
    check_http(&url)?;
    Ok(Target::Remote {
        url,
        host: host.into(),
        project: ProjectId::new(project),
        token,
        destination,
    })
}

fn webhook_url(host: &str, project: &str, destination: &Destination) -> String {
    match destination {
        Destination::Queue(queue) => {
            let queue = segment(queue.as_str());
            format!("https://{host}/3/projects/{project}/queues/{queue}/webhook")
        }
        Destination::Code(task) => {
            let (code, pool) = (&task.code, &task.pool);
            let cluster = if pool.is_inherited() { "" } else { "&cluster=" };
            let (code, pool) = (segment(code.as_str()), segment(pool.as_str()));
            let path = format!("2/projects/{project}/tasks/webhook");
            format!("https://{host}/{path}?code_name={code}{cluster}{pool}")
        }
    }
}

fn queue(name: &str, query: &str) -> Result<Destination, String> {
    if !query.is_empty() {
        return Err("has a query, which ironmq:// does not take. Write ? as %3F".to_owned());
    }
    Ok(Destination::Queue(QueueName::new(bounded("queue", name, QUEUE_NAME_BYTES_MAX)?)))
}

fn code(name: &str, query: &str) -> Result<Destination, String> {
    let pool = match query.split_once('=') {
        None if query.is_empty() => PoolName::inherited(),
        Some(("pool" | "cluster", pool)) if !pool.contains('&') => {
            PoolName::new(bounded("pool", pool, POOL_NAME_BYTES_MAX)?)
        }
        _ => return Err("has an unknown query. ironworker:// takes only ?pool=POOL".to_owned()),
    };
    Ok(Destination::code(CodeName::new(bounded("code", name, CODE_NAME_BYTES_MAX)?), pool))
}

fn bounded(what: &str, encoded: &str, bytes_max: usize) -> Result<String, String> {
    let name = decoded(encoded)?;
    if !(1..=bytes_max).contains(&name.len()) {
        return Err(format!("needs a {what} name of 1 to {bytes_max} bytes"));
    }
    Ok(name)
}

fn decoded(text: &str) -> Result<String, String> {
    let text = percent_decode_str(text).decode_utf8();
    Ok(text.map_err(|_| "has a percent-encoded part that is not UTF-8")?.into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(url: &str) -> Result<Target, Rejection> {
        parse(&ProjectId::new("own"), url)
    }

    #[test]
    fn each_form_has_its_target() {
        let queue = |name: &str| Destination::Queue(QueueName::new(name));
        let code = |pool: &str| Destination::code(CodeName::new("resize"), PoolName::new(pool));
        let other = |destination| Target::Project {
            project: ProjectId::new("other"),
            token: "t".into(),
            destination,
        };
        let remote = |path: &str, destination| Target::Remote {
            host: "mq.example:8443".into(),
            project: ProjectId::new("p"),
            destination,
            url: format!("https://mq.example:8443/{path}"),
            token: "t".into(),
        };
        for (url, expected) in [
            ("http://example.com", Target::Http),
            ("HTTPS://user:p%40ss@[2001:db8::1]:8443/a?b=c#d", Target::Http),
            ("ironmq:///a%20b/c", Target::Local(queue("a b/c"))),
            ("ironmq://own:t@mq.example/q", Target::Local(queue("q"))),
            ("ironworker:///resize", Target::Local(code(""))),
            ("ironworker://own@/resize?pool=gpu", Target::Local(code("gpu"))),
            ("ironmq://other:t@/q", other(queue("q"))),
            ("ironworker://other:t@/resize?cluster=gpu", other(code("gpu"))),
            (
                "ironmq://p:t@mq.example:8443/a/b",
                remote("3/projects/p/queues/a%2Fb/webhook", queue("a/b")),
            ),
            (
                "ironworker://p:t@mq.example:8443/resize",
                remote("2/projects/p/tasks/webhook?code_name=resize", code("")),
            ),
        ] {
            assert_eq!(parsed(url), Ok(expected), "{url}");
        }
    }

    #[test]
    fn an_invalid_url_is_refused_without_being_quoted() {
        for (url, expected) in [
            ("", "must start with"),
            ("hunter2", "must start with"),
            ("ftp://u:hunter2@example.com", "must start with"),
            ("http://", "malformed"),
            ("http://u:hunter2@/path", "malformed"),
            ("http://:80/", "malformed"),
            ("http://example.com:hunter2", "port"),
            ("http://example.com:0", "port"),
            ("http://example.com:65536", "port"),
            ("http://example.com/a b", "space"),
            ("http://bücher.example/", "Punycode"),
            ("http://example.com/\r\nHost: hunter2", "control"),
            ("ironmq://orders", "ironmq:///QUEUE"),
            ("ironmq://p:hunter2@/", "no name"),
            ("ironmq://other@/q", "PROJECT:TOKEN@"),
            ("ironmq://mq.example/q", "PROJECT:TOKEN@"),
            ("ironmq://p:hunter2%0A@/q", "token"),
            ("ironmq://p:hunter2@mq.example#/q", "host"),
            ("ironmq:///q?oauth=hunter2", "query"),
            ("ironmq:///%ff", "UTF-8"),
            ("ironworker:///c?priority=1", "?pool="),
            ("ironworker:///c?pool=", "pool name"),
        ] {
            let why = parsed(url).unwrap_err().to_string();
            assert!(why.contains(expected) && !why.contains("hunter2"), "{url}: {why}");
        }
    }

    #[test]
    fn hosts_are_compared_without_case_and_default_port() {
        assert!(is_host_of("MQ.example:443", "https://mq.example/base"));
        assert!(is_host_of("mq.example", "http://mq.example:80"));
        assert!(is_host_of("[::1]:8080", "[::1]:8080"));
        assert!(!is_host_of("mq.example", "mq.example:8080"));
        assert!(!is_host_of("mq.example.org", "https://mq.example"));
    }

    #[test]
    fn a_name_stays_one_segment() {
        assert_eq!(segment("a.b/c?d#é%"), "a.b%2Fc%3Fd%23%C3%A9%25");
        assert_eq!(segment(".."), "%2E%2E");
    }
}
