//! Secrets: set, list, delete, and rotate their encryption key.

use bessemer_model::secret_value;
use bessemer_service::{Rotated, SecretView};
use bessemer_wire_core::v1::{
    DeleteSecretRequest, DeleteSecretResponse, ListSecretsRequest, ListSecretsResponse,
    PutSecretRequest, PutSecretResponse, RotateEncryptionKeyRequest, RotateEncryptionKeyResponse,
    Secret,
};

use super::{Handled, Handler};
use crate::pipeline::Context;

impl Handler for PutSecretRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        cx.service.put_secret(&cx.caller, &cx.project, &self.secret, &self.value, cx.key()).await?;
        Ok(PutSecretResponse { warnings: secret_value::warnings(&self.value) })
    }
}

impl Handler for ListSecretsRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let found = cx.service.secrets(&cx.caller, &cx.project, cx.freshness).await?;
        let shown = |SecretView { name, changed_at, key }| Secret {
            name: name.into(),
            changed_at_ms: changed_at.0,
            key_id: key.map(|key| key.to_string()).unwrap_or_default(),
        };
        Ok(ListSecretsResponse { secrets: found.into_iter().map(shown).collect() })
    }
}

impl Handler for DeleteSecretRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        cx.service.delete_secret(&cx.caller, &cx.project, &self.secret, cx.key()).await?;
        Ok(DeleteSecretResponse {})
    }
}

impl Handler for RotateEncryptionKeyRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let Rotated { key, reencrypted, unreadable, was_active } =
            cx.service.rotate_key(&cx.caller, self.force).await?;
        Ok(RotateEncryptionKeyResponse {
            key_id: key.to_string(),
            reencrypted,
            unreadable,
            was_active,
        })
    }
}
