//! The keys that concern single sign-on.

use std::path::Path;
use std::sync::Arc;

use bessemer_model::sign_in::SIGN_IN_TEXT_BYTES_MAX;
use bessemer_outbound::{OidcOptions, OidcProvider};
use bessemer_seam::identity::IdentityProvider;
use bessemer_service::{GroupRole, PersonMapping, SESSION_LIFE, SignInPolicy};

use super::NodeConfig;
use super::syntax::{group_role, is_name};

const SESSION_MS_MIN: u64 = 1_000;
/// RFC 5321.
const EMAIL_BYTES_MAX: usize = 254;

fn roles(entries: &[String]) -> Vec<GroupRole> {
    entries.iter().filter_map(|text| group_role(text)).collect()
}

fn is_email(text: &str) -> bool {
    let (local, domain) = text.rsplit_once('@').unwrap_or_default();
    !local.is_empty() && !domain.is_empty() && text.len() <= EMAIL_BYTES_MAX && !text.contains('*')
}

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
            extra_audiences: self.oidc_extra_audiences.clone(),
            needs_email: !self.sign_in_policy().emails.is_empty(),
        })?;
        Ok(Some(Arc::new(provider)))
    }

    /// Without `oidc_issuer` it matches no sign-in.
    pub fn sign_in_policy(&self) -> SignInPolicy {
        SignInPolicy {
            issuer: self.oidc_issuer.clone(),
            operator_groups: self.oidc_operator_groups.clone(),
            roles: roles(&self.oidc_roles),
            emails: PersonMapping {
                operators: self.oidc_operator_emails.clone(),
                roles: roles(&self.oidc_email_roles),
            },
            subjects: PersonMapping {
                operators: self.oidc_operator_subjects.clone(),
                roles: roles(&self.oidc_subject_roles),
            },
            life_ms: self.oidc_session_ms,
        }
    }

    fn check_oidc(&self) -> Result<(), String> {
        let texts = [
            ("oidc_issuer", &self.oidc_issuer),
            ("oidc_client_id", &self.oidc_client_id),
            ("oidc_groups_claim", &self.oidc_groups_claim),
        ];
        let lists = [
            ("each of oidc_operator_groups", &self.oidc_operator_groups),
            ("each of oidc_operator_emails", &self.oidc_operator_emails),
            ("each of oidc_operator_subjects", &self.oidc_operator_subjects),
            ("each of oidc_extra_audiences", &self.oidc_extra_audiences),
        ];
        let entries = lists.into_iter().flat_map(|(key, all)| all.iter().map(move |it| (key, it)));
        for (key, text) in texts.into_iter().chain(entries) {
            if !is_name(text, SIGN_IN_TEXT_BYTES_MAX) {
                return Err(format!(
                    "{key} must have 1 to {SIGN_IN_TEXT_BYTES_MAX} bytes, without spaces around them"
                ));
            }
        }
        for (key, who, entries) in [
            ("oidc_roles", "GROUP", &self.oidc_roles),
            ("oidc_email_roles", "EMAIL", &self.oidc_email_roles),
            ("oidc_subject_roles", "SUBJECT", &self.oidc_subject_roles),
        ] {
            if let Some(text) = entries.iter().find(|text| group_role(text).is_none()) {
                return Err(format!(
                    "{key}: {text:?} is not {who}=PROJECT_ID:ROLE, with the role reader, member \
                     or owner"
                ));
            }
        }
        let SignInPolicy { operator_groups, roles, emails, subjects, .. } = self.sign_in_policy();
        if let Some(text) = emails.names().find(|text| !is_email(text)) {
            return Err(format!(
                "{text:?} is not an email address. oidc_email_roles and oidc_operator_emails take \
                 whole addresses, without wildcards"
            ));
        }
        if roles.is_empty()
            && operator_groups.is_empty()
            && emails.is_empty()
            && subjects.is_empty()
        {
            let why = "nobody could sign in. Set oidc_roles or oidc_operator_groups, or map \
                       people with oidc_email_roles or oidc_subject_roles";
            return Err(why.to_owned());
        }
        let ms_max = SESSION_LIFE.as_secs() * 1_000;
        if !(SESSION_MS_MIN..=ms_max).contains(&self.oidc_session_ms) {
            return Err(format!("oidc_session_ms must be from {SESSION_MS_MIN} to {ms_max}"));
        }
        Ok(())
    }
}
