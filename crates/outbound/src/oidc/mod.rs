//! An OpenID Connect relying party, on the `openidconnect` crate: the authorization code flow with
//! PKCE.
//!
//! Invariants: the provider is contacted only during a sign-in; anonymous clients cannot cause more
//! than `EXCHANGES_MAX` requests and one discovery at a time; the provider's tokens are not kept.

mod claims;
mod transport;

use std::error::Error;
use std::fmt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use bessemer_model::encoding;
use bessemer_seam::BoxFuture;
use bessemer_seam::identity::{Flow, IdentityError, IdentityProvider, VerifiedIdentity};
use openidconnect::core::{
    CoreAuthenticationFlow, CoreClient, CoreClientAuthMethod, CoreErrorResponseType,
    CoreGenderClaim, CoreProviderMetadata, CoreTokenResponse,
};
use openidconnect::url::Url;
use openidconnect::{
    AuthType, AuthorizationCode, ClaimsVerificationError, ClientId, ClientSecret, CsrfToken,
    DiscoveryError, EndpointMaybeSet, EndpointNotSet, EndpointSet, IssuerUrl, Nonce,
    OAuth2TokenResponse, PkceCodeChallenge, PkceCodeVerifier, RedirectUrl, RequestTokenError,
    Scope, TokenResponse, UserInfoClaims,
};
use tokio::sync::{Mutex, Semaphore};
use tokio::time::{Instant, timeout};

use self::claims::{OtherClaims, Token};
use self::transport::{Transport, is_protected};
use crate::client::HttpOutbound;
use crate::response::one_line;

/// How long the provider's endpoints and keys are cached, and so how long a withdrawn key works.
const METADATA_LIFE: Duration = Duration::from_secs(60);
const FAILURE_LIFE: Duration = Duration::from_secs(1);
/// Limits each call, including its wait for other calls.
const CALL_TIMEOUT: Duration = Duration::from_secs(12);
const EXCHANGES_MAX: usize = 8;
const CALLBACK_PATH: &str = "/ui/callback";
const ENTRA_V1_REMEDY: &str = "Microsoft Entra's v1 endpoint is not supported. Set oidc_issuer to \
                               https://login.microsoftonline.com/TENANT_ID/v2.0";

type Client = CoreClient<
    EndpointSet,
    EndpointNotSet,
    EndpointNotSet,
    EndpointNotSet,
    EndpointMaybeSet,
    EndpointMaybeSet,
>;
type Discovered = Result<CoreProviderMetadata, IdentityError>;

/// The configuration keys of the same names, after `oidc_`.
#[derive(Clone, Debug)]
pub struct OidcOptions {
    pub issuer: String,
    pub client_id: String,
    pub client_secret_file: Option<PathBuf>,
    pub redirect_url: String,
    pub ca_file: Option<PathBuf>,
    pub scopes: Vec<String>,
    pub groups_claim: String,
    pub extra_audiences: Vec<String>,
    /// Not a key: whether any role is mapped to an email address.
    pub needs_email: bool,
}

pub struct OidcProvider {
    options: OidcOptions,
    issuer: IssuerUrl,
    redirect_url: RedirectUrl,
    transport: Transport,
    /// The last discovery, and when it completed. Locked during the next one.
    discovered: Mutex<Option<(Instant, Discovered)>>,
    exchanges: Semaphore,
}

impl fmt::Debug for OidcProvider {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.options.fmt(f)
    }
}

impl OidcProvider {
    /// Reads files, but does not use the network. An error names the configuration key.
    pub fn new(options: OidcOptions) -> Result<OidcProvider, String> {
        let is_valid = |url: &Url| {
            let has_user = !url.username().is_empty() || url.password().is_some();
            is_protected(url, true) && !has_user && url.query().or(url.fragment()).is_none()
        };
        let rule = "an https:// URL (http:// only for loopback) without user, query or fragment";
        let issuer = IssuerUrl::new(options.issuer.clone()).ok().filter(|it| is_valid(it.url()));
        let issuer = issuer.ok_or_else(|| format!("oidc_issuer must be {rule}"))?;
        let redirect_url = RedirectUrl::new(options.redirect_url.clone())
            .ok()
            .filter(|it| is_valid(it.url()) && it.url().path().ends_with(CALLBACK_PATH))
            .ok_or_else(|| {
                format!("oidc_redirect_url must be {rule}, ending in {CALLBACK_PATH}")
            })?;
        options.client_secret_file.as_deref().map(read_secret).transpose()?;
        let transport = Transport {
            client: HttpOutbound::unrestricted("oidc_ca_file", options.ca_file.as_deref())?,
            allows_loopback_http: issuer.url().scheme() == "http",
        };
        let (discovered, exchanges) = (Mutex::default(), Semaphore::new(EXCHANGES_MAX));
        Ok(OidcProvider { options, issuer, redirect_url, transport, discovered, exchanges })
    }

    /// The provider's endpoints and keys, from the cache if they are younger than `age_max`.
    async fn metadata(&self, age_max: Duration) -> Discovered {
        let mut cached = self.discovered.lock().await;
        if let Some((at, result)) = &*cached {
            let life = if result.is_ok() { age_max } else { FAILURE_LIFE };
            if at.elapsed() < life {
                return result.clone();
            }
        }
        let found = CoreProviderMetadata::discover_async(self.issuer.clone(), &self.transport);
        let result = found.await.map_err(|error| match error {
            DiscoveryError::Validation(why) => IdentityError::Refused(format!(
                "The identity provider has the wrong issuer: {}. {}",
                one_line(&why),
                issuer_remedy(&why)
            )),
            other => unavailable("discovery", &other),
        });
        *cached = Some((Instant::now(), result.clone()));
        result
    }

    fn client(&self, metadata: CoreProviderMetadata, secret: Option<ClientSecret>) -> Client {
        let methods = metadata.token_endpoint_auth_methods_supported();
        let is_basic =
            methods.is_none_or(|all| all.contains(&CoreClientAuthMethod::ClientSecretBasic));
        let id = ClientId::new(self.options.client_id.clone());
        CoreClient::from_provider_metadata(metadata, id, secret)
            .set_redirect_uri(self.redirect_url.clone())
            .set_auth_type(if is_basic { AuthType::BasicAuth } else { AuthType::RequestBody })
    }

    /// Read for each sign-in, so that rotating it needs no restart.
    async fn secret(&self) -> Result<Option<ClientSecret>, IdentityError> {
        let Some(path) = self.options.client_secret_file.clone() else { return Ok(None) };
        let read = tokio::task::spawn_blocking(move || read_secret(&path)).await;
        let read = read.map_err(|error| unavailable("reading the client secret", &error))?;
        read.map(Some).map_err(IdentityError::Unavailable)
    }

    async fn start(&self, flow: Flow) -> Result<String, IdentityError> {
        let Flow { state, nonce, pkce_verifier } = flow;
        let client = self.client(self.metadata(METADATA_LIFE).await?, None);
        let verifier = PkceCodeVerifier::new(pkce_verifier);
        let scopes = self.options.scopes.iter().filter(|scope| *scope != "openid");
        let (state, nonce) = (move || CsrfToken::new(state), move || Nonce::new(nonce));
        let (url, ..) = client
            .authorize_url(CoreAuthenticationFlow::AuthorizationCode, state, nonce)
            .add_scopes(scopes.cloned().map(Scope::new))
            .set_pkce_challenge(PkceCodeChallenge::from_code_verifier_sha256(&verifier))
            .url();
        self.transport.check(&url).map_err(|error| unavailable("authorization", &error))?;
        Ok(url.into())
    }

    async fn redeem(
        &self,
        client: &Client,
        code: String,
        pkce_verifier: String,
    ) -> Result<CoreTokenResponse, IdentityError> {
        let request = client.exchange_code(AuthorizationCode::new(code));
        let request = request.map_err(|error| unavailable("the token request", &error))?;
        let request = request.set_pkce_verifier(PkceCodeVerifier::new(pkce_verifier));
        request.request_async(&self.transport).await.map_err(|error| match error {
            // The provider's description and the parser's message could quote a credential.
            RequestTokenError::ServerResponse(response) => {
                let remedy = match response.error() {
                    CoreErrorResponseType::InvalidGrant => "It may be used or expired. Try again",
                    _ => "Check oidc_client_id and oidc_client_secret_file",
                };
                let code = one_line(response.error().as_ref());
                IdentityError::Refused(format!(
                    "The identity provider refused the authorization code ({code}). {remedy}"
                ))
            }
            // Entra's v1 endpoint sends it as a string.
            RequestTokenError::Parse(error, body)
                if error.path().to_string() == "expires_in" && is_from_entra(&body) =>
            {
                IdentityError::Refused(format!(
                    "The token response has an expires_in that is not a number. {ENTRA_V1_REMEDY}"
                ))
            }
            RequestTokenError::Parse(error, _) => IdentityError::Unavailable(format!(
                "the token response is malformed at `{}`",
                one_line(&error.path().to_string())
            )),
            other => unavailable("the token request", &other),
        })
    }

    async fn finish(&self, flow: Flow, code: String) -> Result<VerifiedIdentity, IdentityError> {
        let _permit = self.exchanges.acquire().await.expect("the semaphore is never closed");
        let metadata = self.metadata(METADATA_LIFE).await?;
        let secret = self.secret().await?;
        let client = self.client(metadata.clone(), secret);
        let response = self.redeem(&client, code, flow.pkce_verifier).await?;
        // Parsed again, because the client's own type drops the claims that are not standard.
        let token = response.id_token().and_then(|it| it.to_string().parse::<Token>().ok());
        let token = token.ok_or_else(|| {
            IdentityError::Refused("The identity provider returned no ID token".to_owned())
        })?;
        let (options, nonce) = (&self.options, Nonce::new(flow.nonce));
        let mut verified = claims::verify(&token, &metadata, options, &nonce);
        if matches!(verified, Err(ClaimsVerificationError::SignatureVerification(_))) {
            // The provider may have rotated its keys.
            let metadata = self.metadata(Duration::ZERO).await?;
            verified = claims::verify(&token, &metadata, options, &nonce);
        }
        let claims = verified.map_err(claims::refusal)?;

        let mut name = claims::name!(claims);
        let mut groups = claims.additional_claims().groups(&self.options.groups_claim);
        let has_group_overage = claims.additional_claims().has_group_overage(&options.groups_claim);
        // An address and its verification must come from the same source.
        let mut email = claims.email().cloned().zip(claims.email_verified());
        if groups.is_none() || name.is_none() || (options.needs_email && email.is_none()) {
            let (access, subject) = (response.access_token().clone(), claims.subject().clone());
            if let Ok(request) = client.user_info(access, Some(subject)) {
                let info: UserInfoClaims<OtherClaims, CoreGenderClaim> = request
                    .request_async(&self.transport)
                    .await
                    .map_err(|error| unavailable("the UserInfo request", &error))?;
                name = name.or(claims::name!(info));
                email = email.or(info.email().cloned().zip(info.email_verified()));
                groups = groups.or(info.additional_claims().groups(&self.options.groups_claim));
            }
        }
        let subject = claims.subject().as_str().to_owned();
        let has_group_overage = has_group_overage && groups.is_none();
        let email =
            email.filter(|(_, is_verified)| *is_verified).map(|(it, _)| it.as_str().to_owned());
        let (name, groups) = (name.unwrap_or_default(), groups.unwrap_or_default());
        Ok(VerifiedIdentity { subject, name, groups, has_group_overage, email })
    }
}

impl IdentityProvider for OidcProvider {
    fn redirect_url(&self) -> &str {
        &self.options.redirect_url
    }

    fn authorization_url(&self, flow: Flow) -> BoxFuture<'_, Result<String, IdentityError>> {
        Box::pin(in_time(self.start(flow)))
    }

    fn identify(
        &self,
        flow: Flow,
        code: String,
        issuer: Option<String>,
    ) -> BoxFuture<'_, Result<VerifiedIdentity, IdentityError>> {
        Box::pin(async move {
            if issuer.is_some_and(|issuer| issuer != self.options.issuer) {
                let why = "The callback has the wrong issuer. Check oidc_issuer";
                return Err(IdentityError::Refused(why.to_owned()));
            }
            in_time(self.finish(flow, code)).await
        })
    }
}

async fn in_time<T>(
    call: impl Future<Output = Result<T, IdentityError>>,
) -> Result<T, IdentityError> {
    timeout(CALL_TIMEOUT, call).await.map_err(|error| unavailable("the sign-in", &error))?
}

/// `mismatch` quotes the expected issuer and the provider's.
fn issuer_remedy(mismatch: &str) -> &'static str {
    if mismatch.contains("//sts.windows.net/") {
        ENTRA_V1_REMEDY
    } else if mismatch.contains("{tenantid}") {
        "Microsoft Entra's multi-tenant endpoints are not supported. Put the tenant id in oidc_issuer"
    } else {
        "Check oidc_issuer"
    }
}

fn is_from_entra(token_response: &[u8]) -> bool {
    let fields: serde_json::Value = serde_json::from_slice(token_response).unwrap_or_default();
    fields.get("ext_expires_in").or(fields.get("expires_on")).is_some()
}

fn unavailable(step: &str, error: &dyn Error) -> IdentityError {
    let cause = error.source().map(|cause| format!(": {cause}")).unwrap_or_default();
    IdentityError::Unavailable(format!("{step} failed: {}", one_line(&format!("{error}{cause}"))))
}

fn read_secret(path: &Path) -> Result<ClientSecret, String> {
    let file = format!("oidc_client_secret_file {}", path.display());
    let bytes = std::fs::read(path).map_err(|why| format!("cannot read {file}: {why}"))?;
    let text = encoding::decode(&bytes).map_err(|why| format!("cannot read {file}: {why}"))?;
    match text.trim() {
        secret if secret.lines().count() == 1 => Ok(ClientSecret::new(secret.to_owned())),
        _ => Err(format!("{file} must contain one line, with the secret")),
    }
}
