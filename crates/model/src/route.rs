//! Routes: an HTTP method and path of a project that run a code or post to a queue.
//!
//! Not here: authenticating and serving a request. Routes need cluster version 2.

use crate::ids::{CodeName, PoolName, QueueName};
use crate::limits::{ROUTE_PATH_BYTES_MAX, ROUTE_REPLY_BYTES_MAX};
use crate::message::shortened;
use crate::rejection::Rejection;
use crate::units::Millis;
use crate::work::response::is_content_type;

/// The variables of a route's task. No other trigger sets them.
pub const METHOD_VARIABLE: &str = "REQUEST_METHOD";
pub const PATH_VARIABLE: &str = "REQUEST_PATH";
pub const QUERY_VARIABLE: &str = "QUERY_STRING";
pub const CLIENT_VARIABLE: &str = "BESSEMER_CLIENT_IP";

/// `ANY` matches each of the others.
pub const METHODS: [&str; 8] = ["GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS", "ANY"];

/// Identifies a route within its project.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct RouteKey {
    /// Starts with `/`, and is compared without decoding. A final `/*` matches any rest.
    pub path: Box<str>,
    /// One of `METHODS`.
    pub method: Box<str>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Route {
    pub key: RouteKey,
    pub target: RouteTarget,
    pub auth: RouteAuth,
    /// Requests per second and node. 0 disables the limit.
    pub rate_per_s: u32,
    /// A request that repeats a value of this header (lower case) is not applied again.
    pub dedupe_header: Option<Box<str>>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum RouteTarget {
    Queue(QueueName),
    /// The response is the task's result, or 202 after `wait`.
    Code {
        code: CodeName,
        pool: PoolName,
        timeout: Millis,
        wait: Millis,
        /// Replaces the 202. Needs cluster version 3.
        reply: Option<FixedReply>,
    },
}

/// A response with status 200 for a request whose task has not ended.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FixedReply {
    /// 0..=`ROUTE_REPLY_BYTES_MAX` bytes.
    pub body: Box<str>,
    /// Empty if it is inferred from the body.
    pub content_type: Box<str>,
}

impl FixedReply {
    /// Rejects: `SettingInvalid`.
    pub fn check(&self) -> Result<(), Rejection> {
        if self.body.len() > ROUTE_REPLY_BYTES_MAX {
            let why = format!("A route's reply has at most {ROUTE_REPLY_BYTES_MAX} bytes");
            return Err(Rejection::setting(why));
        }
        if !self.content_type.is_empty() && !is_content_type(&self.content_type) {
            let given = shortened(&self.content_type);
            let why = format!("{given:?} is not a content type, such as text/xml");
            return Err(Rejection::setting(why));
        }
        Ok(())
    }
}

impl Route {
    pub fn reply(&self) -> Option<&FixedReply> {
        match &self.target {
            RouteTarget::Code { reply, .. } => reply.as_ref(),
            RouteTarget::Queue(_) => None,
        }
    }
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum RouteAuth {
    /// A token that may post to the queue or invoke the code.
    Token,
    /// The sender's signature, with the project's secret of this name as key.
    Signature { scheme: SignatureScheme, secret: Box<str> },
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SignatureScheme {
    GitHub,
    Slack,
    Stripe,
    StandardWebhooks,
}

impl SignatureScheme {
    /// Each is stored as its index. Only append.
    pub const ALL: [SignatureScheme; 4] = {
        use SignatureScheme::*;
        [GitHub, Slack, Stripe, StandardWebhooks]
    };

    pub fn name(self) -> &'static str {
        match self {
            SignatureScheme::GitHub => "github",
            SignatureScheme::Slack => "slack",
            SignatureScheme::Stripe => "stripe",
            SignatureScheme::StandardWebhooks => "standard-webhooks",
        }
    }
}

impl RouteKey {
    /// Rejects: `SettingInvalid`.
    pub fn check(&self) -> Result<(), Rejection> {
        let RouteKey { path, method } = self;
        let is_path =
            |byte: u8| byte.is_ascii_alphanumeric() || b"/-._~%!$&'()+,;=:@".contains(&byte);
        let literal = self.prefix().unwrap_or(path);
        if !METHODS.contains(&&**method) {
            let (method, known) = (shortened(method), METHODS.join(", "));
            return Err(Rejection::setting(format!(
                "Unknown method {method:?}. Use one of {known}"
            )));
        }
        if !path.starts_with('/')
            || path.len() > ROUTE_PATH_BYTES_MAX
            || !literal.bytes().all(is_path)
            || path.split('/').any(|segment| matches!(segment, "." | ".."))
        {
            return Err(Rejection::setting(format!(
                "Route path {:?} is invalid. It starts with /, has at most {ROUTE_PATH_BYTES_MAX} \
                 bytes, percent-encodes special characters, has no query, and may end with /*",
                shortened(path)
            )));
        }
        if path.contains("/:") {
            return Err(Rejection::setting(
                "Route paths have no parameters such as /:id. End the path with /*, and read \
                 $REQUEST_PATH in the worker",
            ));
        }
        Ok(())
    }

    /// The path without its final `*`, if it has one.
    fn prefix(&self) -> Option<&str> {
        self.path.strip_suffix('*').filter(|prefix| prefix.ends_with('/'))
    }

    /// Whether its path matches, whatever the method.
    pub fn matches_path(&self, path: &str) -> bool {
        self.prefix().map_or(*self.path == *path, |prefix| path.starts_with(prefix))
    }

    /// `None` unless it matches. Of several matches the highest rank is used: an exact path, then
    /// the longest prefix, then an exact method.
    pub fn rank(&self, method: &str, path: &str) -> Option<(usize, bool)> {
        let is_exact = *self.method == *method;
        (self.matches_path(path) && (is_exact || &*self.method == "ANY"))
            .then(|| (self.prefix().map_or(usize::MAX, str::len), is_exact))
    }
}

impl std::fmt::Display for RouteKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} {}", self.method, self.path)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(text: &str) -> RouteKey {
        let (method, path) = text.split_once(' ').unwrap();
        RouteKey { path: path.into(), method: method.into() }
    }

    #[test]
    fn the_most_specific_route_wins() {
        let keys = ["ANY /*", "POST /a/*", "ANY /a/b", "GET /a/b"].map(key);
        let best = |method, path| {
            let ranked = keys.iter().filter_map(|key| Some((key.rank(method, path)?, key)));
            ranked.max().unwrap().1.to_string()
        };
        assert_eq!(best("GET", "/a/b"), "GET /a/b");
        assert_eq!(best("POST", "/a/b"), "ANY /a/b");
        assert_eq!(best("POST", "/a/c/d"), "POST /a/*");
        assert_eq!(best("POST", "/ab"), "ANY /*");
    }

    #[test]
    fn invalid_keys_are_refused() {
        assert_eq!(key("POST /hooks/a%20b/*").check(), Ok(()));
        for bad in [
            "post /a",
            "GET a",
            "GET /a*",
            "GET /*/a",
            "GET /a?b",
            "GET /a b",
            "GET /../a",
            "GET /a/:id",
        ] {
            assert!(key(bad).check().is_err(), "{bad}");
        }
    }
}
