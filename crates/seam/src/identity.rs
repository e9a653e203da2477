//! An OpenID Connect provider, as the console's sign-in sees it.
//!
//! Not here: the protocol (crate `outbound`), and what a person may do (crate `service`).

use std::fmt::Debug;

use crate::BoxFuture;

/// Both calls complete within a fixed time, and keep no state about an attempt.
pub trait IdentityProvider: Debug + Send + Sync + 'static {
    /// Where the provider sends the browser back to.
    fn redirect_url(&self) -> &str;

    /// The provider's page at which the person signs in.
    fn authorization_url(&self, flow: Flow) -> BoxFuture<'_, Result<String, IdentityError>>;

    /// Redeems an authorization code, and verifies the ID token. The caller has checked the state.
    /// `issuer` is the callback's `iss` parameter (RFC 9207).
    fn identify(
        &self,
        flow: Flow,
        code: String,
        issuer: Option<String>,
    ) -> BoxFuture<'_, Result<VerifiedIdentity, IdentityError>>;
}

/// The unguessable values of one sign-in attempt. It has no `Debug`, because they are secret.
pub struct Flow {
    pub state: String,
    pub nonce: String,
    /// 43 to 128 unreserved characters.
    pub pkce_verifier: String,
}

/// What the provider asserts about a person.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct VerifiedIdentity {
    pub subject: String,
    /// For display only: people can often choose it.
    pub name: String,
    pub groups: Vec<String>,
    /// The provider left out the groups because there are too many, as Microsoft Entra does.
    pub has_group_overage: bool,
    /// Only an address that the provider marks as verified.
    pub email: Option<String>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum IdentityError {
    /// The provider gave no usable response. The text is for the operator only.
    Unavailable(String),
    /// The code or the ID token is not acceptable. The text is for the person.
    Refused(String),
}
