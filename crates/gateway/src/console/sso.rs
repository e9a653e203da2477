//! `/ui/sso`: the browser's part of an OpenID Connect sign-in.
//!
//! The console's script starts an attempt with POST. The provider redirects to the view
//! `/ui/callback`, whose script completes it with PUT. So both pass the origin check.
//!
//! Invariants: an attempt is only a random seed in a cookie, from which its state, nonce and PKCE
//! verifier are derived, so any node can complete it and no node stores it. The seed is not sealed:
//! a ciphertext would let an anonymous client test guesses of the admin token.

use axum::body::Body;
use axum::response::Response;
use bessemer_model::ClusterVersion;
use bessemer_seam::identity::{Flow, IdentityError, IdentityProvider};
use bessemer_service::{Denial, ServiceError};
use http::Method;
use http::header::SET_COOKIE;
use http::request::Parts;
use serde::Deserialize;
use serde_json::json;

use super::cookies;
use super::session::{SignIn, address};
use crate::reply::Reply;
use crate::respond::Refusal;

const SEED_COOKIE: &str = "bessemer_sso";
/// The time that a person has at the provider.
const SEED_LIFE_S: u64 = 600;
const CALLBACK_BYTES_MAX: usize = 8 << 10;

/// The query of the provider's redirect.
#[derive(Deserialize)]
struct Callback {
    code: String,
    state: String,
    iss: Option<String>,
}

fn flow(seed: &[u8; 32]) -> Flow {
    let derive = |label: &str| blake3::keyed_hash(seed, label.as_bytes()).to_hex().to_string();
    Flow { state: derive("state"), nonce: derive("nonce"), pkce_verifier: derive("pkce") }
}

impl SignIn {
    /// As `serve`, after the origin check.
    pub(super) async fn serve_sso(
        &self,
        head: &Parts,
        body: Body,
    ) -> (&'static str, Result<Response, Refusal>) {
        match (head.method.clone(), self.provider.as_deref()) {
            (Method::GET, provider) => {
                let body = json!({"redirect_url": provider.map(|it| it.redirect_url())});
                ("sso", Ok(Reply::ok(&body).into_response()))
            }
            (Method::POST, Some(provider)) => ("sso_start", self.start(provider, head).await),
            (Method::PUT, Some(provider)) => {
                ("sso_finish", self.finish(provider, head, body).await)
            }
            (Method::POST | Method::PUT, None) => {
                let why = "Single sign-on is not configured on this node. Set oidc_issuer";
                ("none", Err(Refusal::Bad(why.to_owned())))
            }
            _ => ("none", Err(Refusal::WrongVerb)),
        }
    }

    async fn start(
        &self,
        provider: &dyn IdentityProvider,
        head: &Parts,
    ) -> Result<Response, Refusal> {
        self.pipeline.service.require_version(None, ClusterVersion::OLDEST_SERVED).await?;
        let seed = self.sessions.new_seed();
        let url = provider.authorization_url(flow(&seed)).await;
        let url = url.map_err(|error| self.failed(head, error))?;
        let cookie = cookies::set(head, SEED_COOKIE, &seed, SEED_LIFE_S);
        Ok(Reply::ok(&json!({"url": url})).with(SET_COOKIE, cookie).into_response())
    }

    async fn finish(
        &self,
        provider: &dyn IdentityProvider,
        head: &Parts,
        body: Body,
    ) -> Result<Response, Refusal> {
        let shape = r#"{"code": "CODE", "state": "STATE"}"#;
        let Callback { code, state, iss } = self.read(body, shape, CALLBACK_BYTES_MAX).await?;
        let seed = cookies::get(head, SEED_COOKIE).and_then(|it| <[u8; 32]>::try_from(it).ok());
        // Hashes are compared in constant time.
        let state = blake3::hash(state.as_bytes());
        let own = seed.as_ref().map(flow).filter(|it| blake3::hash(it.state.as_bytes()) == state);
        let Some(flow) = own else {
            let why = "The callback has the wrong state: this browser did not start this sign-in, \
                       started another one since, or took more than 10 minutes. Sign in again";
            return Err(self.failed(head, IdentityError::Refused(why.to_owned())));
        };
        let identity = provider.identify(flow, code, iss).await;
        let identity = identity.map_err(|error| self.failed(head, error))?;
        let (token, expires_at) = self.pipeline.service.sign_in(identity, address(head).0).await?;
        let mut response = self.start_session(head, &token, Some(expires_at)).await?;
        response.headers_mut().append(SET_COOKIE, cookies::delete(head, SEED_COOKIE));
        Ok(response)
    }

    fn failed(&self, head: &Parts, error: IdentityError) -> Refusal {
        self.pipeline.auth().sso_failed(&error, &address(head));
        match error {
            IdentityError::Unavailable(_) => Refusal::ProviderUnavailable,
            IdentityError::Refused(why) => {
                ServiceError::Forbidden(Denial::SignInRefused(why.into())).into()
            }
        }
    }
}
