//! Secrets of a project, and rotation of the key that encrypts them, access keys and registry
//! passwords.
//!
//! Invariant: a value is encrypted before it is proposed, and no use case returns one.

use std::fmt;

use bessemer_duties::{EncryptionKey, Owner};
use bessemer_engine::{read, read_logins, read_notify, read_security};
use bessemer_model::limits::{SECRET_BYTES_MAX, SECRETS_MAX};
use bessemer_model::rejection::Named;
use bessemer_model::security::check_secret_name;
use bessemer_model::{
    AuditClass, Command, Encrypted, KeyId, Millis, NodeId, ProjectId, Rejection, Role,
    SecurityCommand,
};
use bessemer_seam::health::Health;

use crate::audit::{Change, cluster};
use crate::caller::Caller;
use crate::failure::ServiceError;
use crate::groups::Group;
use crate::service::{Freshness, Service, keyed};

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SecretView {
    pub name: Box<str>,
    pub changed_at: Millis,
    pub key: Option<KeyId>,
}

/// The result of a rotation.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Rotated {
    pub key: KeyId,
    pub reencrypted: u32,
    /// Values that this node cannot decrypt. They were left as they are.
    pub unreadable: u32,
    /// The key was already the active one.
    pub was_active: bool,
}

/// Why this node cannot encrypt or decrypt.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum KeyMissing {
    NotConfigured,
    Active(KeyId),
    /// So many stored values cannot be decrypted.
    Stored(u32),
    /// These members lack the key that a rotation would switch to.
    OnMembers(KeyId, Vec<NodeId>),
}

impl fmt::Display for KeyMissing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            KeyMissing::NotConfigured => f.write_str(
                "This node has no encryption key. Set encryption_key_file on every node to a file \
                 with the same output of `openssl rand -hex 32`",
            ),
            KeyMissing::Active(key) => write!(
                f,
                "This node's encryption_key_file lacks the cluster's encryption key {key}. Add \
                 it from a node that has it; `bessemer cluster status` names those that lack it"
            ),
            KeyMissing::OnMembers(key, nodes) => write!(
                f,
                "The new encryption key {key} is missing on {}, so the key was not rotated. Give \
                 every node the same encryption_key_file, wait a few seconds, and try again",
                node_names(nodes)
            ),
            KeyMissing::Stored(count) => write!(
                f,
                "This node cannot decrypt {count} stored secrets, access keys or registry \
                 passwords, so the key was not rotated. Add their key to encryption_key_file. If \
                 it is lost, use `bessemer secret rotate --force` and set them again"
            ),
        }
    }
}

pub(crate) fn node_names(nodes: &[NodeId]) -> String {
    nodes.iter().map(|node| format!("node {node}")).collect::<Vec<_>>().join(", ")
}

impl Service {
    /// Refuses: `SecretInvalid`, `LengthOutOfRange`, `KeyMissing`, `OverQuota`.
    pub async fn put_secret(
        &self,
        caller: &Caller,
        project: &ProjectId,
        name: &str,
        value: &str,
        key: Option<&str>,
    ) -> Result<(), ServiceError> {
        self.check_role(caller, project, Role::Member, "put_secret").await?;
        check_secret_name(name)?;
        if !(1..=SECRET_BYTES_MAX).contains(&value.len()) {
            let (bytes, bytes_max) = (value.len() as u64, SECRET_BYTES_MAX as u64);
            return Err(
                Rejection::LengthOutOfRange { what: Named::Secret, bytes, bytes_max }.into()
            );
        }
        if value.contains('\0') {
            let why =
                "An environment variable cannot contain a NUL byte. Store the value in base64";
            return Err(Rejection::SecretInvalid { why: why.into() }.into());
        }
        let active = self.encryption_key(project).await?;
        let active = active.ok_or(ServiceError::KeyMissing(KeyMissing::NotConfigured))?;
        let ciphertext = active.encrypt(Owner::Secret { project, name }, value);
        let command = SecurityCommand::PutSecret { name: name.into(), ciphertext };
        self.propose(caller, project, Command::Security(command), key).await.map(drop)
    }

    /// Refuses: `SecretInvalid`, `SecretMissing`.
    pub async fn delete_secret(
        &self,
        caller: &Caller,
        project: &ProjectId,
        name: &str,
        key: Option<&str>,
    ) -> Result<(), ServiceError> {
        self.check_role(caller, project, Role::Member, "delete_secret").await?;
        check_secret_name(name)?;
        let command = SecurityCommand::DeleteSecret { name: name.into() };
        self.propose(caller, project, Command::Security(command), key).await.map(drop)
    }

    /// All secrets of the project, by ascending name.
    pub async fn secrets(
        &self,
        caller: &Caller,
        project: &ProjectId,
        freshness: Freshness,
    ) -> Result<Vec<SecretView>, ServiceError> {
        caller.may_read(project, freshness)?;
        let view = self.view(project, freshness).await?;
        self.project_exists(view.as_ref(), project)?;
        let rows = read_security::secrets(view.as_ref(), project, "", SECRETS_MAX)?.into_iter();
        let shown = rows.map(|row| SecretView {
            key: KeyId::of(&row.ciphertext),
            name: row.name,
            changed_at: row.changed_at,
        });
        Ok(shown.collect())
    }

    /// `Caller::may`, with a record of a denial.
    pub(crate) async fn check_role(
        &self,
        caller: &Caller,
        project: &ProjectId,
        role: Role,
        action: &'static str,
    ) -> Result<(), ServiceError> {
        self.audit_if_denied(caller, project, action, "", caller.may(project, role)).await
    }

    /// The key for new values of `project`: the active one, or this node's first while the cluster
    /// has none. `None` if there is neither.
    pub(crate) async fn encryption_key(
        &self,
        project: &ProjectId,
    ) -> Result<Option<EncryptionKey>, ServiceError> {
        self.catch_up_for(project, Freshness::Current).await?;
        for group in [self.groups.of_project(project)].into_iter().chain(self.groups.all()) {
            if let Some(id) = group.consensus.find(read_security::active_key)? {
                let missing = ServiceError::KeyMissing(KeyMissing::Active(id));
                return self.keyring.find(id).map(Some).ok_or(missing);
            }
        }
        Ok(self.keyring.first())
    }

    /// An active key that this node does not have, as far as its state knows.
    pub fn missing_encryption_key(&self) -> Option<KeyId> {
        self.active_keys().find(|id| self.keyring.find(*id).is_none())
    }

    /// One for each group that has any. They differ only during a rotation.
    pub(crate) fn active_keys(&self) -> impl Iterator<Item = KeyId> {
        let active = |group: &Group| group.consensus.find(read_security::active_key).ok().flatten();
        self.groups.all().iter().filter_map(active)
    }

    /// The reachable members that have `key`, and those that lack it, as of about a second ago.
    pub(crate) fn members_by_key(&self, key: KeyId) -> (Vec<NodeId>, Vec<NodeId>) {
        let consensus = &self.groups.first().consensus;
        let (me, mut with, mut without) = (consensus.status().me, Vec::new(), Vec::new());
        for member in consensus.report().members {
            let keys = match member.program {
                _ if member.node == me => self.keyring.ids(),
                Some(program) if member.health != Health::Unreachable => program.encryption_keys,
                Some(_) | None => continue,
            };
            if keys.contains(&key) { &mut with } else { &mut without }.push(member.node);
        }
        (with, without)
    }

    /// Activates this node's first key, and re-encrypts every stored value with it.
    /// Repeating a call that failed part-way finishes it.
    /// Refuses: `KeyMissing`; with `force`, values that no member can decrypt are skipped instead.
    pub async fn rotate_key(&self, caller: &Caller, force: bool) -> Result<Rotated, ServiceError> {
        caller.may_operate()?;
        let missing = ServiceError::KeyMissing;
        let key = self.keyring.first().ok_or(missing(KeyMissing::NotConfigured))?;
        let change = Change::new(AuditClass::Cluster, "rotate_encryption_key", key.id());
        let rotation = async {
            let unreadable = self.reencrypt_all(&key, false).await?.unreadable;
            // A node with an outdated file must not take the cluster back to a retired key.
            let is_elsewhere = |active: &KeyId| !self.members_by_key(*active).0.is_empty();
            if let Some(active) = self.missing_encryption_key().filter(is_elsewhere) {
                return Err(missing(KeyMissing::Active(active)));
            }
            let (_, without) = self.members_by_key(key.id());
            if !without.is_empty() {
                return Err(missing(KeyMissing::OnMembers(key.id(), without)));
            }
            let was_active = self.active_keys().any(|active| active == key.id());
            if unreadable > 0 && !force {
                return Err(missing(KeyMissing::Stored(unreadable)));
            }
            for group in self.groups.all() {
                let from = group.consensus.find(read_security::active_key)?;
                let activate = SecurityCommand::ActivateKey { key: key.id(), from };
                self.apply_in(group, &cluster(), activate).await?;
            }
            Ok(Rotated { was_active, ..self.reencrypt_all(&key, true).await? })
        };
        self.audited(caller, change.with("force", force.then_some(true)), rotation).await
    }

    /// Counts the values that are not under `key`; with `writes`, also re-encrypts them.
    async fn reencrypt_all(
        &self,
        key: &EncryptionKey,
        writes: bool,
    ) -> Result<Rotated, ServiceError> {
        let mut rotated =
            Rotated { key: key.id(), reencrypted: 0, unreadable: 0, was_active: false };
        for group in self.groups.all() {
            self.catch_up(group, Freshness::Current).await?;
            // The cluster itself can have subscriptions.
            let mut project = cluster();
            loop {
                for command in self.reencryptions(group, &project, key)? {
                    let Some(command) = command else {
                        rotated.unreadable += 1;
                        continue;
                    };
                    rotated.reencrypted += 1;
                    if writes {
                        self.apply_in(group, &project, command).await?;
                    }
                }
                let next =
                    group.consensus.find(|rows| read::list_projects(rows, project.as_str(), 1));
                let Some(next) = next?.pop() else { break };
                project = next.id;
            }
        }
        Ok(rotated)
    }

    /// One entry for each value of `project` that is not under `key`; `None` if it is unreadable.
    fn reencryptions(
        &self,
        group: &Group,
        project: &ProjectId,
        key: &EncryptionKey,
    ) -> Result<Vec<Option<SecurityCommand>>, ServiceError> {
        let is_old = |ciphertext: &[u8]| KeyId::of(ciphertext) != Some(key.id());
        let secrets =
            group.consensus.find(|rows| read_security::secrets(rows, project, "", SECRETS_MAX))?;
        let secrets = secrets.into_iter().filter(|row| is_old(&row.ciphertext)).map(|row| {
            let owner = Owner::Secret { project, name: &row.name };
            let to = key.encrypt(owner, &self.keyring.decrypt(owner, &row.ciphertext)?);
            let what = Encrypted::Secret { name: row.name };
            Some(SecurityCommand::Reencrypt { what, from: row.ciphertext, to })
        });
        let logins = group.consensus.find(|rows| read_logins::logins(rows, project))?;
        let logins = logins.into_iter().filter(|row| is_old(&row.sealed)).map(|row| {
            let owner = Owner::Login { project, registry: &row.registry, user: &row.user };
            let to = key.encrypt(owner, &self.keyring.decrypt_login(project, &row)?.password);
            let what = Encrypted::Login { registry: row.registry };
            Some(SecurityCommand::Reencrypt { what, from: row.sealed, to })
        });
        // The quota of tokens bounds them.
        let access_keys = group
            .consensus
            .find(|rows| read_security::access_keys(rows, project, "", usize::MAX))?;
        let access_keys =
            access_keys.into_iter().filter(|row| is_old(&row.ciphertext)).map(|row| {
                let owner = Owner::AccessKey { project, id: row.token.id.as_str() };
                let to = key.encrypt(owner, &self.keyring.decrypt(owner, &row.ciphertext)?);
                let what = Encrypted::AccessKey { id: row.token.id };
                Some(SecurityCommand::Reencrypt { what, from: row.ciphertext, to })
            });
        let mut all: Vec<_> = secrets.chain(logins).chain(access_keys).collect();
        for row in group.consensus.find(|rows| read_notify::subscriptions(rows, project))? {
            let owner = Owner::Subscription { project, name: &row.name };
            all.extend(row.ciphertexts().filter(|from| is_old(from)).map(|from| {
                let to = key.encrypt(owner, &self.keyring.decrypt(owner, from)?);
                let what = Encrypted::Subscription { name: row.name.clone() };
                Some(SecurityCommand::Reencrypt { what, from: from.clone(), to })
            }));
        }
        Ok(all)
    }

    async fn apply_in(
        &self,
        group: &Group,
        project: &ProjectId,
        command: SecurityCommand,
    ) -> Result<(), ServiceError> {
        let request = keyed(project, Command::Security(command), None);
        group.consensus.propose(request, self.options.patience).await?;
        Ok(())
    }
}
