//! What a request to `/r` names, and what its target sees of it.
//!
//! Invariant: `Authorization`, cookies, the parameters `token` and `oauth`, and any header or
//! parameter that repeats one of their tokens never reach the target.

use std::collections::BTreeMap;

use bessemer_model::ProjectId;
use bessemer_model::route::{Route, RouteAuth, RouteTarget, SignatureScheme};
use bessemer_service::RouteRequest;
use http::header::AUTHORIZATION;
use http::request::Parts;
use http::{HeaderMap, HeaderValue};
use percent_encoding::percent_decode_str;

use super::PREFIX;
use crate::client_address::ClientAddress;
use crate::names::bearer;
use crate::respond::Refusal;
use crate::trace_context;
use crate::webhook::{TOKEN_BYTES_MIN, TOKEN_PARAMETERS, headers_without};

/// The headers of Standard Webhooks, each with the name that Svix gives it.
const SVIX_NAMES: [[&str; 2]; 3] = [
    ["webhook-id", "svix-id"],
    ["webhook-timestamp", "svix-timestamp"],
    ["webhook-signature", "svix-signature"],
];

/// A header under any name that the route's scheme has for it. Verification and deduplication both
/// use this, so the id that identifies a delivery is the one that was signed.
pub(super) fn header<'a>(
    route: &Route,
    headers: &'a HeaderMap,
    name: &str,
) -> Option<&'a HeaderValue> {
    let is_standard = matches!(
        route.auth,
        RouteAuth::Signature { scheme: SignatureScheme::StandardWebhooks, .. }
    );
    match SVIX_NAMES.iter().find(|names| is_standard && names.contains(&name)) {
        Some(names) => names.iter().find_map(|name| headers.get(*name)),
        None => headers.get(name),
    }
}

/// The project, and the path below it as it was sent.
pub(super) fn split(path: &str) -> Result<(ProjectId, &str), Refusal> {
    let rest = path.strip_prefix(PREFIX).ok_or(Refusal::NoRoute)?;
    let (project, path) = rest.find('/').map_or((rest, "/"), |at| rest.split_at(at));
    let project = percent_decode_str(project).decode_utf8().map_err(|_| Refusal::NoRoute)?;
    // A worker that resolves these would serve a path outside the route that authenticated it.
    let decoded = percent_decode_str(path).decode_utf8_lossy();
    if decoded.split(['/', '\\']).any(|segment| matches!(segment, "." | "..")) {
        return Err(Refusal::Bad("The path has a . or .. segment. Send the resolved path".into()));
    }
    Ok((ProjectId::new(&*project), path))
}

/// The values of the token parameters in the URL, decoded.
pub(super) fn tokens_in_url(head: &Parts) -> impl Iterator<Item = String> {
    let pairs = form_urlencoded::parse(head.uri.query().unwrap_or_default().as_bytes());
    let tokens = pairs.filter(|(name, _)| TOKEN_PARAMETERS.contains(&&**name));
    // Each one costs a lookup, and a search of every header.
    tokens.map(|(_, token)| token.into_owned()).take(TOKEN_PARAMETERS.len())
}

/// `query` without the token parameters, and without those that contain one of `tokens`.
fn query_without(query: &str, tokens: &[&str]) -> String {
    let is_credential = |pair: &str| {
        form_urlencoded::parse(pair.as_bytes()).any(|(name, value)| {
            let has = |token: &&str| [pair, &name, &value].iter().any(|text| text.contains(token));
            TOKEN_PARAMETERS.contains(&&*name) || tokens.iter().any(has)
        })
    };
    query.split('&').filter(|pair| !is_credential(pair)).collect::<Vec<_>>().join("&")
}

fn parameters_json(route: &Route, path: &str) -> Option<String> {
    let captured = route.key.capture(path)?.into_iter();
    let decoded: BTreeMap<_, _> = captured
        .map(|(name, value)| (name, percent_decode_str(value).decode_utf8_lossy()))
        .collect();
    (!decoded.is_empty()).then(|| serde_json::to_string(&decoded).expect("the keys are text"))
}

pub(super) fn for_target(head: &Parts, path: &str, route: &Route, body: Vec<u8>) -> RouteRequest {
    let tokens: Vec<String> =
        bearer(&head.headers).into_iter().chain(tokens_in_url(head)).collect();
    let tokens = tokens.iter().map(String::as_str).filter(|token| token.len() >= TOKEN_BYTES_MIN);
    let tokens: Vec<&str> = tokens.collect();
    let mut headers = headers_without(&head.headers, &tokens);
    headers.retain(|(name, _)| **name != *AUTHORIZATION.as_str());
    let headers_json = match route.target {
        RouteTarget::Queue(_) => {
            let object: BTreeMap<_, _> =
                headers.iter().map(|(name, value)| (name, value)).collect();
            serde_json::to_string(&object).expect("the keys are text")
        }
        RouteTarget::Code { .. } => String::new(),
    };
    let delivery_id =
        route.dedupe_header.as_deref().and_then(|name| header(route, &head.headers, name));
    let address: ClientAddress = head.extensions.get().cloned().unwrap_or_default();
    RouteRequest {
        client_ip: address.0.to_string(),
        method: head.method.to_string(),
        path: path.to_owned(),
        parameters_json: parameters_json(route, path),
        query: query_without(head.uri.query().unwrap_or_default(), &tokens),
        headers,
        headers_json,
        body,
        delivery_id: delivery_id.filter(|id| !id.is_empty()).map(|id| id.as_bytes().to_vec()),
        trace: trace_context::of_public_headers(&head.headers),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_has_a_project_and_no_dot_segments() {
        let parts = |path| split(path).map(|(project, path)| (project.to_string(), path)).ok();
        assert_eq!(parts("/r/a%20b/c%2Fd/"), Some(("a b".into(), "/c%2Fd/")));
        assert_eq!(parts("/r/p"), Some(("p".into(), "/")));
        for refused in ["/r/p/a/../b", "/r/p/a/%2e%2E%2fb", "/r/p/.", "/r/%ff/a"] {
            assert_eq!(parts(refused), None, "{refused}");
        }
    }

    #[test]
    fn a_query_loses_its_credentials_and_nothing_else() {
        let query = "a=%7e+1&token=x&%6Fauth=y&&b&next=%2F%3Fs%65cret&tokens=2";
        assert_eq!(query_without(query, &["secret"]), "a=%7e+1&&b&tokens=2");
    }
}
