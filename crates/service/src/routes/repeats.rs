//! Decides which requests to a route are repeats of each other, and derives their idempotency key.
//!
//! Invariants: two tokens never share a key. The key of a signed request depends on nothing
//! unsigned, except for a dedupe header that the route's author chose.

use bessemer_model::RetryKey;
use bessemer_model::limits::GENERATED_KEY_PREFIX;
use bessemer_model::route::{Route, RouteTarget, SignatureScheme};

use super::{RouteGrant, RouteRequest};
use crate::caller::Caller;

/// How a request was authenticated.
pub(super) enum Sender {
    Token(Caller),
    /// `digest` is the hash of the signed text.
    Signed {
        scheme: SignatureScheme,
        digest: blake3::Hash,
    },
}

/// What a request has in common with its repeats.
pub(super) struct Identity {
    id: blake3::Hash,
    /// A repeat with other content is refused. `None` accepts any.
    content: Option<blake3::Hash>,
    is_short_lived: bool,
}

impl Identity {
    /// A keyed hash, so that no token can claim the key through another API.
    pub fn key(&self, secret: &[u8; 32]) -> RetryKey {
        let prefix = if self.is_short_lived { GENERATED_KEY_PREFIX } else { "" };
        let id = blake3::keyed_hash(secret, self.id.as_bytes()).to_hex();
        let mut request_hash = [0; 16];
        if let Some(content) = self.content {
            request_hash.copy_from_slice(&content.as_bytes()[..16]);
        }
        RetryKey { key: format!("{prefix}route/{}", &id[..32]).into(), request_hash }
    }
}

fn hash(parts: &[&[u8]]) -> blake3::Hash {
    let mut hasher = blake3::Hasher::new();
    for part in parts {
        hasher.update(&(part.len() as u64).to_be_bytes()).update(part);
    }
    hasher.finalize()
}

/// `None` if the request is always applied.
pub(super) fn identify(grant: &RouteGrant<'_>, request: &RouteRequest) -> Option<Identity> {
    let Route { key, target, dedupe_header, .. } = grant.route;
    let (kind, name) = match target {
        RouteTarget::Queue(queue) => ("queue", queue.as_str()),
        RouteTarget::Code { task, .. } => ("code", task.code.as_str()),
    };
    let route = [grant.project.as_str(), &*key.method, &*key.path, kind, name];
    let route = hash(&route.map(str::as_bytes));
    let of = |parts: &[&[u8]]| Identity {
        id: hash(&[route.as_bytes(), hash(parts).as_bytes()]),
        content: None,
        is_short_lived: false,
    };
    let RouteRequest { method, path, query, body, delivery_id, .. } = request;
    let (scheme, digest) = match &grant.sender {
        Sender::Signed { scheme, digest } => (*scheme, digest.as_bytes()),
        Sender::Token(caller) => {
            // The retry of a task is another task, and repeats the same requests.
            let who = caller.attempt().map(|attempt| format!("code:{}", attempt.code));
            let who = who.unwrap_or_else(|| caller.actor().0);
            let id = delivery_id.as_deref()?;
            let identity = of(&[b"token", who.as_bytes(), method.as_bytes(), path.as_bytes(), id]);
            return Some(Identity { content: Some(hash(&[query.as_bytes(), body])), ..identity });
        }
    };
    match (scheme, dedupe_header.as_deref(), delivery_id.as_deref()) {
        (SignatureScheme::GitHub, None, _) => None,
        // Not the header's text, which has many spellings for one signature.
        (SignatureScheme::GitHub, Some("x-hub-signature-256"), _)
        | (SignatureScheme::GitHub, _, None) => Some(of(&[b"signed", digest])),
        (SignatureScheme::StandardWebhooks, Some("webhook-id" | "svix-id"), Some(id)) => {
            Some(of(&[b"id", id]))
        }
        // With the body, so that a replay cannot claim the id of a later delivery.
        (_, _, Some(id)) => Some(of(&[b"header", id, body])),
        // The timestamp expires with the key.
        (_, _, None) => Some(Identity { is_short_lived: true, ..of(&[b"signed", digest]) }),
    }
}
