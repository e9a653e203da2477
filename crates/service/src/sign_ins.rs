//! Sign-ins of people: maps groups and people to roles, and stores, checks and ends sign-ins.
//!
//! Not here: verifying who a person is (`IdentityProvider`), and cookies (`sessions.rs`).
//! Invariants: a sign-in is valid only while its record exists; its rights come from this node's
//! policy, with each request; its token, `bsm_user_<id>_<secret>`, leaves the node only sealed.

use std::collections::BTreeMap;
use std::sync::Arc;

use bessemer_engine::{read, read_security};
use bessemer_model::sign_in::{SIGN_IN_GROUPS_MAX, SIGN_IN_TEXT_BYTES_MAX, SignInRecord};
use bessemer_model::text::abridged;
use bessemer_model::{
    AuditClass, Command, Millis, Origin, ProjectId, Request, Role, SecurityCommand, TokenId,
};
use bessemer_seam::identity::VerifiedIdentity;
use subtle::ConstantTimeEq;

use crate::audit::{Change, cluster, events};
use crate::authorize::Secret;
use crate::caller::{Caller, Credential, Denial, Principal, role_name};
use crate::failure::ServiceError;
use crate::operators::CONFIRM_WAIT;
use crate::projects::ProjectListing;
use crate::service::{Freshness, Service};

const PREFIX: &str = "bsm_user_";
/// Precedes the email address in `SignInRecord::groups`.
const EMAIL_MARK: char = ' ';

/// Who may sign in, and with which rights. The default admits nobody.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct SignInPolicy {
    pub issuer: String,
    pub operator_groups: Vec<String>,
    pub roles: Vec<GroupRole>,
    /// By verified email address, without regard to ASCII case.
    pub emails: PersonMapping,
    pub subjects: PersonMapping,
    /// How long a sign-in lasts.
    pub life_ms: u64,
}

/// The rights of individual people. Each is treated as a group of one.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct PersonMapping {
    pub operators: Vec<String>,
    pub roles: Vec<GroupRole>,
}

impl PersonMapping {
    pub fn is_empty(&self) -> bool {
        self.names().next().is_none()
    }

    pub fn names(&self) -> impl Iterator<Item = &String> {
        self.operators.iter().chain(self.roles.iter().map(|one| &one.group))
    }
}

/// The members of `group` have at least `role` in `project`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct GroupRole {
    pub group: String,
    pub project: ProjectId,
    pub role: Role,
}

/// Someone who signed in through the identity provider.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Person {
    /// Of the sign-in.
    pub id: TokenId,
    pub subject: Box<str>,
    pub name: Box<str>,
    pub is_operator: bool,
    pub roles: BTreeMap<ProjectId, Role>,
}

impl Person {
    pub(crate) fn role_in(&self, project: &ProjectId) -> Option<Role> {
        if self.is_operator { Some(Role::Owner) } else { self.roles.get(project).copied() }
    }

    pub(crate) fn may(&self, project: &ProjectId, required: Role) -> Result<(), ServiceError> {
        match self.role_in(project) {
            Some(given) if given >= required => Ok(()),
            given => Err(ServiceError::Forbidden(Denial::PersonRole { required, given })),
        }
    }

    fn grant(&mut self, operators: &[String], roles: &[GroupRole], is_own: impl Fn(&str) -> bool) {
        self.is_operator |= operators.iter().any(|name| is_own(name));
        for one in roles.iter().filter(|one| is_own(&one.group)) {
            let role = self.roles.entry(one.project.clone()).or_insert(one.role);
            *role = one.role.max(*role);
        }
    }

    fn at(self, address: Arc<str>) -> Caller {
        Caller { address, ..Caller::new(Principal::Person(Arc::new(self))) }
    }
}

impl SignInPolicy {
    fn maps(&self, group: &String) -> bool {
        self.operator_groups.contains(group) || self.roles.iter().any(|one| one.group == *group)
    }

    fn person(&self, record: &SignInRecord) -> Person {
        let mut person = Person {
            id: record.id.clone(),
            subject: record.subject.clone(),
            name: record.name.clone(),
            is_operator: false,
            roles: BTreeMap::new(),
        };
        // Another provider's groups and people mean nothing here, even if their names are the same.
        if *record.issuer != *self.issuer {
            return person;
        }
        let email = record.groups.iter().find_map(|group| group.strip_prefix(EMAIL_MARK));
        person.grant(&self.operator_groups, &self.roles, |name| {
            record.groups.iter().any(|own| **own == *name)
        });
        person.grant(&self.emails.operators, &self.emails.roles, |name| {
            email.is_some_and(|own| own.eq_ignore_ascii_case(name))
        });
        person
            .grant(&self.subjects.operators, &self.subjects.roles, |name| *record.subject == *name);
        person
    }

    /// Why a person has no role in an existing project, and the remedy.
    fn explain_refusal(&self, identity: &VerifiedIdentity, person: &Person) -> String {
        if !person.roles.is_empty() {
            return "the projects of your roles do not exist. Ask an operator to check oidc_roles, \
                    oidc_email_roles and oidc_subject_roles, which take the ids of projects and \
                    not their names"
                .to_owned();
        }
        let of_groups = if identity.has_group_overage {
            "you are in more groups than fit in an ID token (Microsoft Entra's group overage). Ask \
             an operator to emit only the groups that are assigned to the application, or to use \
             app roles with oidc_groups_claim = \"roles\""
        } else if identity.groups.is_empty() {
            "the identity provider reported no groups. Ask an operator to check your groups, \
             oidc_scopes and oidc_groups_claim"
        } else {
            "none of your groups is mapped to a role. Ask an operator to add one to oidc_roles"
        };
        let of_email = match identity.email {
            Some(_) => ", or your email address to oidc_email_roles",
            None if self.emails.is_empty() => "",
            None => ". The provider reported no verified email address",
        };
        let subject = &person.subject;
        format!(
            "{of_groups}. An operator can also add your subject {subject:?} to \
             oidc_subject_roles{of_email}"
        )
    }
}

pub(crate) fn parse(token: &str) -> Option<Secret> {
    Secret::parse_after(PREFIX, token)
}

fn refused(why: String) -> ServiceError {
    ServiceError::Forbidden(Denial::SignInRefused(why.into()))
}

impl Service {
    /// Stores a sign-in, and returns its token and its expiry.
    /// Refuses: `Forbidden` for a person without any role; `OverQuota`.
    pub async fn sign_in(
        &self,
        identity: VerifiedIdentity,
        address: Arc<str>,
    ) -> Result<(String, Millis), ServiceError> {
        let secret = self.mint_secret(TokenId::new(format!("{:016x}", self.runtime.random())));
        let record = self.new_sign_in(&identity, &secret)?;
        let person = self.options.sign_in.person(&record);
        let roles = person.roles.iter().map(|(id, role)| format!("{id}:{}", role_name(*role)));
        let change = Change::new(AuditClass::SignIns, "sign_in", &record.id)
            .with("operator", person.is_operator.then_some(true))
            .with_list("roles", roles);
        self.catch_up_all().await?;
        if !person.is_operator && self.projects_of(&person)?.is_empty() {
            let why = self.options.sign_in.explain_refusal(&identity, &person);
            let change = change.with_list("groups", &identity.groups);
            self.audit_failure(&person.at(address), &cluster(), &[change], "Forbidden").await;
            return Err(refused(format!("{} has no access: {why}", record.name)));
        }
        let expires_at = record.expires_at;
        let command = SecurityCommand::SignIn { record: Box::new(record) };
        self.propose_for(person.at(address), command, change).await?;
        Ok((secret.show_after(PREFIX), expires_at))
    }

    fn new_sign_in(
        &self,
        identity: &VerifiedIdentity,
        secret: &Secret,
    ) -> Result<SignInRecord, ServiceError> {
        let (policy, subject) = (&self.options.sign_in, identity.subject.as_str());
        let bytes_max = SIGN_IN_TEXT_BYTES_MAX;
        if !(1..=bytes_max).contains(&subject.len()) || subject.contains(char::is_control) {
            let rule = format!("1 to {bytes_max} bytes without control characters");
            return Err(refused(format!("The ID token's subject must have {rule}")));
        }
        let mapped = identity.groups.iter().filter(|group| policy.maps(group));
        let mut groups: Vec<Box<str>> = mapped.map(|group| group.as_str().into()).collect();
        if let Some(email) = &identity.email
            && policy.emails.names().any(|name| name.eq_ignore_ascii_case(email))
        {
            groups.push(format!("{EMAIL_MARK}{email}").into());
        }
        if groups.len() > SIGN_IN_GROUPS_MAX {
            return Err(refused(format!(
                "You are in more than {SIGN_IN_GROUPS_MAX} mapped groups. Ask an operator to \
                 combine some in oidc_roles"
            )));
        }
        let name = identity.name.replace(char::is_control, " ");
        let name = if name.trim().is_empty() { subject } else { name.trim() };
        let created_at = self.sign_in_time();
        Ok(SignInRecord {
            id: secret.id.clone(),
            secret_hash: secret.hash(),
            issuer: policy.issuer.as_str().into(),
            subject: subject.into(),
            name: abridged(name, bytes_max).into(),
            groups,
            created_at,
            expires_at: created_at.after(Millis(policy.life_ms)),
        })
    }

    /// Ends the sign-in of `token` on every node. Does nothing for any other token.
    pub async fn sign_out(&self, token: &str, address: Arc<str>) -> Result<(), ServiceError> {
        let Some(secret) = parse(token) else { return Ok(()) };
        if self.sign_in_of(&secret)?.is_none() {
            self.catch_up_for(&cluster(), Freshness::Current).await?;
        }
        let Some(record) = self.sign_in_of(&secret)? else { return Ok(()) };
        let caller = self.options.sign_in.person(&record).at(address);
        let change = Change::new(AuditClass::SignIns, "sign_out", &record.id);
        let command = SecurityCommand::SignOut { subject: record.subject, id: Some(record.id) };
        self.propose_for(caller, command, change).await
    }

    /// All unexpired sign-ins, newest first. For operators.
    pub async fn sign_ins(&self, caller: &Caller) -> Result<Vec<SignInRecord>, ServiceError> {
        caller.may_operate()?;
        let view = self.view(&cluster(), Freshness::Current).await?;
        let (mut all, now) = (read_security::sign_ins(view.as_ref())?, self.sign_in_time());
        all.retain(|record| now < record.expires_at);
        all.sort_by_key(|record| std::cmp::Reverse(record.created_at));
        Ok(all)
    }

    /// Ends all sign-ins of a person, and returns how many there were just before. For operators.
    pub async fn end_sign_ins(&self, caller: &Caller, subject: &str) -> Result<u32, ServiceError> {
        let all = self.sign_ins(caller).await?;
        let command = SecurityCommand::SignOut { subject: subject.into(), id: None };
        self.propose(caller, &cluster(), Command::Security(command), None).await?;
        Ok(all.iter().filter(|record| *record.subject == *subject).count() as u32)
    }

    /// Asks the leader every time, so that a sign-out does not lag on any node.
    pub(crate) async fn authenticate_person(&self, secret: Secret) -> Result<Caller, ServiceError> {
        let confirmed = self.groups.of_project(&cluster()).consensus.barrier(CONFIRM_WAIT).await;
        let Some(record) = self.sign_in_of(&secret)? else {
            confirmed?;
            return Err(ServiceError::Unauthorized);
        };
        let person = self.options.sign_in.person(&record);
        if !person.is_operator && person.roles.is_empty() {
            return Err(ServiceError::Unauthorized);
        }
        let credential = Credential(Some(secret.bytes));
        Ok(Caller { is_unconfirmed: confirmed.is_err(), credential, ..person.at(Arc::default()) })
    }

    /// The unexpired sign-in with this id, in this node's state.
    pub(crate) fn live_sign_in(&self, id: &TokenId) -> Result<Option<SignInRecord>, ServiceError> {
        let found = self.look(&cluster(), |rows| read_security::sign_in(rows, id))?;
        Ok(found.filter(|record| self.sign_in_time() < record.expires_at))
    }

    fn sign_in_of(&self, secret: &Secret) -> Result<Option<SignInRecord>, ServiceError> {
        let found = self.live_sign_in(&secret.id)?;
        Ok(found.filter(|record| secret.hash().ct_eq(&record.secret_hash).into()))
    }

    /// The existing projects that are mapped to the person's groups, in this node's state.
    pub(crate) fn projects_of(
        &self,
        person: &Person,
    ) -> Result<Vec<(ProjectListing, &'static str)>, ServiceError> {
        let mut projects = Vec::new();
        for (id, role) in &person.roles {
            if let Some(found) = self.look(id, |rows| read::project(rows, id))? {
                projects
                    .push((ProjectListing { id: found.id, name: found.name }, role_name(*role)));
            }
        }
        Ok(projects)
    }

    /// Log time stands still in an idle cluster, so the wall clock counts too.
    fn sign_in_time(&self) -> Millis {
        self.groups.of_project(&cluster()).consensus.log_time().max(Millis(self.runtime.wall_ms()))
    }

    /// Proposes a person's own sign-in or sign-out, which no role authorizes, with its record.
    async fn propose_for(
        &self,
        caller: Caller,
        command: SecurityCommand,
        change: Change,
    ) -> Result<(), ServiceError> {
        let audit = events(&caller, &[change], "ok");
        let origin = Some(Box::new(Origin { audit, ..Origin::default() }));
        let command = Command::Security(command);
        let request = Request { project: cluster(), retry: None, origin, command };
        let group = self.groups.of_project(&cluster());
        group.consensus.propose(request, self.options.patience).await?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use bessemer_model::{Permission, ScopedAction};

    use super::*;
    use crate::access::Action::*;
    use crate::access::Resource;

    fn caller(issuer: &str, groups: &[&str]) -> Caller {
        let roles = [("a", "p", Role::Owner), ("b", "p", Role::Member), ("b", "q", Role::Reader)];
        let roles = roles.map(|(group, project, role)| GroupRole {
            group: group.into(),
            project: ProjectId::new(project),
            role,
        });
        let (roles, operator_groups) = (roles.into(), vec!["ops".into()]);
        let policy = SignInPolicy {
            issuer: "own".into(),
            operator_groups,
            roles,
            life_ms: 1,
            ..Default::default()
        };
        let record = SignInRecord {
            id: TokenId::new("t"),
            secret_hash: [0; 32],
            issuer: issuer.into(),
            subject: "s".into(),
            name: "n".into(),
            groups: groups.iter().map(|group| (*group).into()).collect(),
            created_at: Millis(0),
            expires_at: Millis(1),
        };
        policy.person(&record).at(Arc::default())
    }

    #[test]
    fn a_person_has_the_highest_role_of_each_project_and_nothing_elsewhere() {
        let all = [Identify, Read, Post, Deploy, Transact, Administer, Operate, Scale, Run];
        for (caller, counts) in [
            (caller("own", &["b"]), [5, 2, 0]),
            (caller("own", &["a", "b"]), [6, 2, 0]),
            (caller("own", &["ops"]), [8, 8, 8]),
            (caller("own", &["OPS", "a "]), [0, 0, 0]),
            (caller("other", &["ops", "a"]), [0, 0, 0]),
            (Caller { is_unconfirmed: true, ..caller("own", &["a"]) }, [2, 0, 0]),
        ] {
            for (project, count) in ["p", "q", "r"].map(ProjectId::new).iter().zip(counts) {
                let mut allowed = all.to_vec();
                allowed.retain(|it| caller.authorize(*it, Resource::Project(project)).is_ok());
                assert_eq!(allowed, all[..count], "{caller:?} in {project}");
            }
        }
    }

    #[test]
    fn a_person_delegates_only_the_role_of_that_project() {
        let (caller, manage) = (caller("own", &["a", "b"]), Permission::all(ScopedAction::Manage));
        let holds = ["p", "q", "r"].map(|id| caller.holds_in(&ProjectId::new(id), &manage));
        assert_eq!((holds, caller.holds(&manage)), ([true, false, false], false));
    }
}
