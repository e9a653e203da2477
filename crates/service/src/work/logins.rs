//! What registries are told when runners fetch images for a project: names and passwords.
//!
//! Invariant: a password goes in, and comes out for runners alone.

use bessemer_duties::Owner;
use bessemer_engine::read_logins;
use bessemer_model::limits::LOGIN_PASSWORD_BYTES_MAX;
use bessemer_model::rejection::Named;
use bessemer_model::work::login::registry_at;
use bessemer_model::work::{Login, SealedLogin};
use bessemer_model::{ProjectId, Rejection, Role, WorkCommand};

use crate::caller::Caller;
use crate::failure::ServiceError;
use crate::service::{Freshness, Service};

/// A registry that a project has a password for.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LoginView {
    /// A host, maybe with a port; `docker.io` for images that name none.
    pub registry: Box<str>,
    pub user: Box<str>,
}

impl Service {
    /// Says what the registry at `address` is told from now on. Gives its name.
    /// Without an encryption key, the password is encrypted with the admin token.
    /// Refuses: an empty password; `KeyMissing`; `NoAdminToken` if there is neither.
    pub async fn put_login(
        &self,
        caller: &Caller,
        project: &ProjectId,
        address: &str,
        login: &Login,
        key: Option<&str>,
    ) -> Result<Box<str>, ServiceError> {
        self.check_role(caller, project, Role::Member, "put_login").await?;
        if login.password.is_empty() {
            let (what, bytes_max) = (Named::LoginPassword, LOGIN_PASSWORD_BYTES_MAX as u64);
            return Err(Rejection::LengthOutOfRange { what, bytes: 0, bytes_max }.into());
        }
        let registry = registry_at(address);
        let active = self.encryption_key(project).await?;
        let login = match (active, &self.keyring.legacy) {
            (Some(active), _) => {
                let owner = Owner::Login { project, registry, user: &login.user };
                let sealed = active.encrypt(owner, &login.password);
                SealedLogin { registry: registry.into(), user: login.user.clone(), sealed }
            }
            (None, Some(legacy)) => legacy.seal(registry, login),
            (None, None) => return Err(ServiceError::NoAdminToken),
        };
        let registry = login.registry.clone();
        self.do_work(caller, project, WorkCommand::PutLogin { login }, key).await?;
        Ok(registry)
    }

    /// By ascending registry.
    pub async fn logins(
        &self,
        caller: &Caller,
        project: &ProjectId,
        freshness: Freshness,
    ) -> Result<Vec<LoginView>, ServiceError> {
        caller.may_read(project, freshness)?;
        let view = self.view(project, freshness).await?;
        self.project_exists(view.as_ref(), project)?;
        let logins = read_logins::logins(view.as_ref(), project)?;
        let shown = |SealedLogin { registry, user, .. }| LoginView { registry, user };
        Ok(logins.into_iter().map(shown).collect())
    }

    /// One that there is not is deleted.
    pub async fn delete_login(
        &self,
        caller: &Caller,
        project: &ProjectId,
        address: &str,
        key: Option<&str>,
    ) -> Result<(), ServiceError> {
        let registry = registry_at(address).into();
        self.do_work(caller, project, WorkCommand::DeleteLogin { registry }, key).await
    }
}
