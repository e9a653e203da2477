//! Routes: an HTTP method and path of a project that run a code or post to a queue.
//!
//! Not here: authenticating and serving a request. Routes need cluster version 2.

use crate::work::NewTask;
use std::collections::BTreeSet;

use crate::ids::QueueName;
use crate::limits::{ROUTE_PATH_BYTES_MAX, ROUTE_REPLY_BYTES_MAX};
use crate::message::shortened;
use crate::rejection::Rejection;
use crate::units::Millis;
use crate::work::Variables;
use crate::work::response::is_content_type;

/// The variables of a route's task. No other trigger sets them.
pub const METHOD_VARIABLE: &str = "REQUEST_METHOD";
pub const PATH_VARIABLE: &str = "REQUEST_PATH";
pub const QUERY_VARIABLE: &str = "QUERY_STRING";
pub const CLIENT_VARIABLE: &str = "BESSEMER_CLIENT_IP";
/// A JSON object. Set only if the route's path has parameters.
pub const PARAMETERS_VARIABLE: &str = "PATH_PARAMETERS";
/// `EventFormat::name`, and the route's method and path. Set only if the route has a format.
pub const FORMAT_VARIABLE: &str = "BESSEMER_EVENT_FORMAT";
pub const ROUTE_VARIABLE: &str = "BESSEMER_ROUTE";

/// `ANY` matches each of the others.
pub const METHODS: [&str; 8] = ["GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS", "ANY"];

/// Identifies a route within its project.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct RouteKey {
    /// Starts with `/`, and is compared without decoding. A final `/*` matches any rest. From
    /// cluster version 4, `{name}` matches one segment, and a final `{name+}` a non-empty rest.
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
    /// It matches no request. Needs cluster version 6.
    pub is_paused: bool,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum RouteTarget {
    Queue(QueueName),
    /// The response is the task's result, or 202 after `wait`.
    Code {
        /// Without its payload. `NewTask::has_options` needs cluster version 7.
        task: Box<NewTask>,
        wait: Millis,
        /// Replaces the 202. Needs cluster version 3.
        reply: Option<FixedReply>,
        /// Needs cluster version 4.
        event_format: Option<EventFormat>,
    },
}

/// The AWS service whose rules apply to a handler's event and response.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum EventFormat {
    HttpApi,
    FunctionUrl,
}

impl EventFormat {
    /// Each is stored as its index. Only append.
    pub const ALL: [EventFormat; 2] = [EventFormat::HttpApi, EventFormat::FunctionUrl];

    pub fn name(self) -> &'static str {
        match self {
            EventFormat::HttpApi => "http_api",
            EventFormat::FunctionUrl => "function_url",
        }
    }

    /// The format that the route had when it created the task with these variables.
    pub fn of_task(variables: &Variables) -> Option<EventFormat> {
        let (_, name) = variables.iter().find(|(name, _)| **name == *FORMAT_VARIABLE)?;
        EventFormat::ALL.into_iter().find(|format| *format.name() == **name)
    }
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
    pub fn event_format(&self) -> Option<EventFormat> {
        match &self.target {
            RouteTarget::Code { event_format, .. } => *event_format,
            RouteTarget::Queue(_) => None,
        }
    }

    pub fn task(&self) -> Option<&NewTask> {
        match &self.target {
            RouteTarget::Code { task, .. } => Some(task),
            RouteTarget::Queue(_) => None,
        }
    }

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

/// What a segment of a route's path matches, from the least specific to the most.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Segment {
    /// `*`
    Wildcard,
    /// `{name+}`
    Greedy,
    /// `{name}`
    Parameter,
    Literal,
}

impl Segment {
    /// Also returns the name of a parameter, or else `text`.
    fn parse(text: &str) -> (Segment, &str) {
        match text.strip_prefix('{').and_then(|rest| rest.strip_suffix('}')) {
            Some(name) => match name.strip_suffix('+') {
                Some(name) => (Segment::Greedy, name),
                None => (Segment::Parameter, name),
            },
            None if text == "*" => (Segment::Wildcard, text),
            None => (Segment::Literal, text),
        }
    }

    fn is_named(self) -> bool {
        matches!(self, Segment::Greedy | Segment::Parameter)
    }

    fn takes_rest(self) -> bool {
        matches!(self, Segment::Greedy | Segment::Wildcard)
    }
}

/// Of several routes that match a request, the one with the highest rank is used.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Rank {
    has_fixed_length: bool,
    segments: Vec<Segment>,
    has_exact_method: bool,
}

impl RouteKey {
    /// Rejects: `SettingInvalid`.
    pub fn check(&self) -> Result<(), Rejection> {
        let RouteKey { path, method } = self;
        let is_path =
            |byte: u8| byte.is_ascii_alphanumeric() || b"/-._~%!$&'()+,;=:@".contains(&byte);
        let is_valid = |(kind, text): (Segment, &str)| {
            kind != Segment::Literal || (text.bytes().all(is_path) && !matches!(text, "." | ".."))
        };
        if !METHODS.contains(&&**method) {
            let (method, known) = (shortened(method), METHODS.join(", "));
            return Err(Rejection::setting(format!(
                "Unknown method {method:?}. Use one of {known}"
            )));
        }
        if !path.starts_with('/')
            || path.len() > ROUTE_PATH_BYTES_MAX
            || !self.segments().all(is_valid)
            || self.segments().rev().skip(1).any(|(kind, _)| kind.takes_rest())
        {
            return Err(Rejection::setting(format!(
                "Route path {:?} is invalid. It starts with /, has at most {ROUTE_PATH_BYTES_MAX} \
                 bytes, percent-encodes special characters, has no query, may have whole segments \
                 such as /{{id}}, and may end with /* or /{{name+}}",
                shortened(path)
            )));
        }
        if path.contains("/:") {
            return Err(Rejection::setting("A path parameter is written /{id}, not /:id"));
        }
        let is_name = |byte: u8| byte.is_ascii_alphanumeric() || b"_-.".contains(&byte);
        let mut names = BTreeSet::new();
        for (_, name) in self.segments().filter(|(kind, _)| kind.is_named()) {
            if name.is_empty() || !name.bytes().all(is_name) || !names.insert(name) {
                return Err(Rejection::setting(format!(
                    "Path parameter {:?} is invalid. Give each its own name, of letters, digits, \
                     _, - and .",
                    shortened(name)
                )));
            }
        }
        Ok(())
    }

    fn segments(&self) -> impl DoubleEndedIterator<Item = (Segment, &str)> {
        self.path.split('/').map(Segment::parse)
    }

    pub fn has_parameters(&self) -> bool {
        self.segments().any(|(kind, _)| kind.is_named())
    }

    /// Whether the two differ only in the names of parameters, and so match the same requests.
    pub fn conflicts_with(&self, other: &RouteKey) -> bool {
        fn unnamed((kind, text): (Segment, &str)) -> (Segment, &str) {
            (kind, if kind.is_named() { "" } else { text })
        }
        self.method == other.method
            && self.path != other.path
            && self.segments().map(unnamed).eq(other.segments().map(unnamed))
    }

    /// The name and the undecoded value of each parameter. `None` unless its path matches.
    pub fn capture<'a>(&self, path: &'a str) -> Option<Vec<(&str, &'a str)>> {
        let (mut parameters, mut rest) = (Vec::new(), Some(path));
        for (kind, text) in self.segments() {
            let mut value = rest.take()?;
            if let Some((first, others)) = value.split_once('/').filter(|_| !kind.takes_rest()) {
                (value, rest) = (first, Some(others));
            }
            match kind {
                Segment::Literal if value != text => return None,
                Segment::Literal | Segment::Wildcard => {}
                Segment::Parameter | Segment::Greedy if value.is_empty() => return None,
                Segment::Parameter | Segment::Greedy => parameters.push((text, value)),
            }
        }
        rest.is_none().then_some(parameters)
    }

    /// Whether its path matches, whatever the method.
    pub fn matches_path(&self, path: &str) -> bool {
        self.capture(path).is_some()
    }

    /// `None` unless it matches.
    pub fn rank(&self, method: &str, path: &str) -> Option<Rank> {
        let has_exact_method = *self.method == *method;
        (self.matches_path(path) && (has_exact_method || &*self.method == "ANY")).then(|| Rank {
            has_fixed_length: !self.segments().any(|(kind, _)| kind.takes_rest()),
            segments: self.segments().map(|(kind, _)| kind).collect(),
            has_exact_method,
        })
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
    fn literals_outrank_parameters_and_those_outrank_a_rest() {
        let paths = ["/*", "/{x}/*", "/a/*", "/a/{x+}", "/{x}/{y}", "/{x}/b", "/a/{x}", "/a/b"];
        let ranks = paths.map(|path| key(&format!("GET {path}")).rank("GET", "/a/b").unwrap());
        assert!(ranks.is_sorted_by(|lower, higher| lower < higher));
    }

    #[test]
    fn a_parameter_is_never_empty() {
        let route = key("GET /a/{id}/{rest+}");
        assert_eq!(route.capture("/a/%2F/b/c/"), Some(vec![("id", "%2F"), ("rest", "b/c/")]));
        for other in ["/a//b", "/a/1/", "/a/1", "/b/1/c"] {
            assert_eq!(route.capture(other), None, "{other}");
        }
        assert!(!key("GET /a/{id}").matches_path("/a/1/"));
        assert!(key("GET /a/*").matches_path("/a/") && !key("GET /a/*").matches_path("/a"));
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
            "GET /{}",
            "GET /{+}",
            "GET /{a",
            "GET /{a}.json",
            "GET /{a}{b}",
            "GET /{a}/{a+}",
            "GET /{a+}/b",
        ] {
            assert!(key(bad).check().is_err(), "{bad}");
        }
    }
}
