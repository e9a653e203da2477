//! HTTP requests to URLs that users choose, as the delivery of push queues sees them.
//!
//! Not here: the address policy, TLS and the signature algorithm (crate `outbound`).

use core::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use bessemer_model::ProjectId;
use bessemer_model::egress::EgressRules;
use bessemer_model::push::AttemptResult;
use bessemer_model::work::{Headers, Sensitive};

use crate::BoxFuture;

pub trait Outbound: Send + Sync + 'static {
    /// Sends one POST, and completes within its `timeout`. Redirects are not followed. A result's
    /// detail never contains the request's credentials. Dropping the future abandons the request.
    fn post(&self, request: OutboundRequest) -> BoxFuture<'_, AttemptResult>;
}

/// It has no `Debug`, because the URL and the headers may contain credentials.
#[derive(Clone)]
pub struct OutboundRequest {
    /// On whose behalf it is sent.
    pub project: ProjectId,
    /// `http://` or `https://`. `user:password@` becomes Basic authentication, unless `headers` has
    /// an `Authorization`.
    pub url: Box<str>,
    /// Each name once, ignoring case.
    pub headers: Headers,
    pub body: Vec<u8>,
    /// Limits everything from resolving the name to reading the response.
    pub timeout: Duration,
    pub signing: Option<Signing>,
    /// The local address to connect from. `None` leaves the choice to the system.
    pub source: Option<IpAddr>,
    /// The destination rules of a project with egress settings, which also rule out IPv6.
    pub rules: Option<Arc<EgressRules>>,
}

/// Asks for a signature by the Standard Webhooks specification.
#[derive(Clone)]
pub struct Signing {
    /// Sent as `webhook-id`. The same in every attempt of a message.
    pub id: Box<str>,
    /// Base64, optionally after `whsec_`. With any other value, the attempt fails unsent.
    pub secret: Sensitive,
}

impl OutboundRequest {
    /// The value of a header, ignoring the case of its name.
    pub fn header(&self, name: &str) -> Option<&str> {
        let found = self.headers.iter().find(|(known, _)| known.eq_ignore_ascii_case(name));
        found.map(|(_, value)| &**value)
    }
}
