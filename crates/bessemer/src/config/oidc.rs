//! The keys that concern single sign-on.

use std::path::Path;
use std::sync::Arc;

use bessemer_model::sign_in::SIGN_IN_TEXT_BYTES_MAX;
use bessemer_outbound::{OidcOptions, OidcProvider};
use bessemer_seam::identity::IdentityProvider;
use bessemer_service::{SESSION_LIFE, SignInPolicy};

use super::NodeConfig;
use super::syntax::{group_role, is_name};

const SESSION_MS_MIN: u64 = 1_000;

impl NodeConfig {
    /// `None` without `oidc_issuer`. Checks all keys and reads files, but does not use the network.
    pub fn identity_provider(&self) -> Result<Option<Arc<dyn IdentityProvider>>, String> {
        if self.oidc_issuer.is_empty() {
            return Ok(None);
        }
        self.check_oidc()?;
        let file = |path: &Path| (!path.as_os_str().is_empty()).then(|| path.to_owned());
        let provider = OidcProvider::new(OidcOptions {
            issuer: self.oidc_issuer.clone(),
            client_id: self.oidc_client_id.clone(),
            client_secret_file: file(&self.oidc_client_secret_file),
            redirect_url: self.oidc_redirect_url.clone(),
            ca_file: file(&self.oidc_ca_file),
            scopes: self.oidc_scopes.0.clone(),
            groups_claim: self.oidc_groups_claim.clone(),
        })?;
        Ok(Some(Arc::new(provider)))
    }

    /// Without `oidc_issuer` it matches no sign-in.
    pub fn sign_in_policy(&self) -> SignInPolicy {
        SignInPolicy {
            issuer: self.oidc_issuer.clone(),
            operator_groups: self.oidc_operator_groups.clone(),
            roles: self.oidc_roles.iter().filter_map(|text| group_role(text)).collect(),
            life_ms: self.oidc_session_ms,
        }
    }

    fn check_oidc(&self) -> Result<(), String> {
        let texts = [
            ("oidc_issuer", &self.oidc_issuer),
            ("oidc_client_id", &self.oidc_client_id),
            ("oidc_groups_claim", &self.oidc_groups_claim),
        ];
        let groups =
            self.oidc_operator_groups.iter().map(|it| ("each of oidc_operator_groups", it));
        for (key, text) in texts.into_iter().chain(groups) {
            if !is_name(text, SIGN_IN_TEXT_BYTES_MAX) {
                return Err(format!(
                    "{key} must have 1 to {SIGN_IN_TEXT_BYTES_MAX} bytes, without spaces around them"
                ));
            }
        }
        if let Some(text) = self.oidc_roles.iter().find(|text| group_role(text).is_none()) {
            return Err(format!(
                "oidc_roles: {text:?} is not GROUP=PROJECT_ID:ROLE, with the role reader, member \
                 or owner"
            ));
        }
        if self.oidc_roles.is_empty() && self.oidc_operator_groups.is_empty() {
            return Err("nobody could sign in. Set oidc_roles or oidc_operator_groups".to_owned());
        }
        let ms_max = SESSION_LIFE.as_secs() * 1_000;
        if !(SESSION_MS_MIN..=ms_max).contains(&self.oidc_session_ms) {
            return Err(format!("oidc_session_ms must be from {SESSION_MS_MIN} to {ms_max}"));
        }
        Ok(())
    }
}
