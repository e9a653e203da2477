//! Verifies an ID token, and reads a person's name and groups from its claims.

use std::time::{SystemTime, UNIX_EPOCH};

use bessemer_seam::identity::IdentityError;
use openidconnect::core::{
    CoreGenderClaim, CoreIdTokenVerifier, CoreJweContentEncryptionAlgorithm,
    CoreJwsSigningAlgorithm as Algorithm, CoreProviderMetadata,
};
use openidconnect::{
    AdditionalClaims, ClaimsVerificationError as Invalid, ClientId, IdToken, IdTokenClaims, Nonce,
};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::{OidcOptions, issuer_remedy};
use crate::response::one_line;

/// Never `none`, and no HMAC, whose key would be the client secret.
const ALGORITHMS: [Algorithm; 9] = [
    Algorithm::RsaSsaPkcs1V15Sha256,
    Algorithm::RsaSsaPkcs1V15Sha384,
    Algorithm::RsaSsaPkcs1V15Sha512,
    Algorithm::RsaSsaPssSha256,
    Algorithm::RsaSsaPssSha384,
    Algorithm::RsaSsaPssSha512,
    Algorithm::EcdsaP256Sha256,
    Algorithm::EcdsaP384Sha384,
    Algorithm::EdDsa,
];
/// How far `iat` and `nbf` may be ahead of this node's clock. `exp` has no tolerance.
const CLOCK_SKEW_S_MAX: f64 = 300.0;

pub(super) type Token =
    IdToken<OtherClaims, CoreGenderClaim, CoreJweContentEncryptionAlgorithm, Algorithm>;

/// All claims but the standard ones of a profile, which people can often edit themselves.
#[derive(Debug, Deserialize, Serialize)]
pub(super) struct OtherClaims {
    #[serde(flatten)]
    all: Map<String, Value>,
}

impl AdditionalClaims for OtherClaims {}

impl OtherClaims {
    /// Whether Microsoft Entra replaced the groups with a reference to its Graph API.
    pub fn has_group_overage(&self, claim: &str) -> bool {
        self.all.get("_claim_names").is_some_and(|names| names.get(claim).is_some())
            || (claim == "groups" && self.all.contains_key("hasgroups"))
    }

    /// The string or strings in `claim`, which is a name or else a path with dots.
    pub fn groups(&self, claim: &str) -> Option<Vec<String>> {
        let nested = || {
            let (first, rest) = claim.split_once('.')?;
            rest.split('.').try_fold(self.all.get(first)?, |value, name| value.get(name))
        };
        match self.all.get(claim).or_else(nested)? {
            Value::String(one) => Some(vec![one.clone()]),
            Value::Array(all) => {
                Some(all.iter().filter_map(Value::as_str).map(str::to_owned).collect())
            }
            _ => None,
        }
    }
}

/// The library checks the signature, `iss`, `aud`, `exp` and `nonce`. It leaves `azp`, `iat` and
/// `nbf` to its caller.
pub(super) fn verify<'a>(
    token: &'a Token,
    provider: &CoreProviderMetadata,
    options: &OidcOptions,
    nonce: &Nonce,
) -> Result<&'a IdTokenClaims<OtherClaims, CoreGenderClaim>, Invalid> {
    let client_id = options.client_id.as_str();
    let (id, issuer) = (ClientId::new(client_id.to_owned()), provider.issuer().clone());
    let verifier = CoreIdTokenVerifier::new_public_client(id, issuer, provider.jwks().clone())
        .set_other_audience_verifier_fn(|other| {
            options.extra_audiences.iter().any(|it| it == other.as_str())
        });
    let claims = token.claims(&verifier.set_allowed_algs(ALGORITHMS), nonce)?;
    if claims.authorized_party().is_some_and(|party| party.as_str() != client_id) {
        return Err(Invalid::InvalidAudience("it was issued to another client".to_owned()));
    }
    let is_shared = claims.audiences().iter().any(|audience| audience.as_str() != client_id);
    if is_shared && claims.authorized_party().is_none() {
        return Err(Invalid::InvalidAudience("it has several audiences, but no azp".to_owned()));
    }
    let now_s = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs_f64();
    let not_before_s = claims.additional_claims().all.get("nbf").and_then(Value::as_f64);
    let start_s = not_before_s.unwrap_or_default().max(claims.issue_time().timestamp() as f64);
    if start_s > now_s + CLOCK_SKEW_S_MAX {
        return Err(Invalid::Other("it is not valid yet".to_owned()));
    }
    Ok(claims)
}

pub(super) fn refusal(error: Invalid) -> IdentityError {
    let clocks = "Check the clocks of the node and the provider";
    let (fact, detail, remedy) = match error {
        Invalid::InvalidIssuer(why) => {
            let remedy = issuer_remedy(&why);
            ("has the wrong issuer", why, remedy)
        }
        Invalid::InvalidAudience(why) => {
            ("has the wrong audience", why, "Check oidc_client_id and oidc_extra_audiences")
        }
        Invalid::InvalidNonce(why) => ("has the wrong nonce", why, "Sign in again"),
        Invalid::Expired(why) => ("has expired", why, clocks),
        Invalid::Other(why) => ("is not acceptable", why, clocks),
        Invalid::SignatureVerification(why) => {
            ("has no valid signature", why.to_string(), "Check the provider's signing keys")
        }
        other => ("is not acceptable", other.to_string(), "Check the provider's settings"),
    };
    IdentityError::Refused(format!("The ID token {fact}: {}. {remedy}", one_line(&detail)))
}

/// `NAME <EMAIL>` or either part, from an ID token or from UserInfo, which share no trait. An
/// address that the provider marks as unverified is left out.
macro_rules! name {
    ($claims:expr) => {{
        let full = $claims.name().and_then(|name| name.get(None)).map(|name| name.as_str());
        let name = full.or($claims.preferred_username().map(|name| name.as_str()));
        let email = $claims.email().filter(|_| $claims.email_verified() != Some(false));
        match (name, email.map(|email| email.as_str())) {
            (Some(name), Some(email)) if name != email => Some(format!("{name:.100} <{email}>")),
            (name, email) => name.or(email).map(str::to_owned),
        }
    }};
}
pub(super) use name;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn groups_are_found_by_name_or_by_path() {
        let text = r#"{"https://a.example/g": ["a", 1], "realm": {"roles": ["b"]}, "hd": "c,d"}"#;
        let claims: OtherClaims = serde_json::from_str(text).unwrap();
        for (claim, group) in [("https://a.example/g", "a"), ("realm.roles", "b"), ("hd", "c,d")] {
            assert_eq!(claims.groups(claim).unwrap(), [group]);
        }
        for claim in ["realm", "realm.other", "hd.x", "groups"] {
            assert_eq!(claims.groups(claim), None, "{claim}");
        }
    }

    #[test]
    fn deeply_nested_claims_are_refused() {
        let around = |inner: &str, depth| "[".repeat(depth) + inner + &"]".repeat(depth);
        // serde_json parses the string under this key again.
        let reparsed = (0..200).fold("0".to_owned(), |inner, _| {
            let text = around(&inner, 120).replace('\\', r"\u005c").replace('"', r"\u0022");
            format!(r#"{{"$serde_json::private::RawValue":"{text}"}}"#)
        });
        for value in [around("0", 100_000), reparsed] {
            let claims = format!(r#"{{"groups":{value}}}"#);
            assert!(serde_json::from_str::<OtherClaims>(&claims).is_err());
        }
    }
}
