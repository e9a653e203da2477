//! Authorization: whether a caller may perform an action on a resource.
//!
//! Every protocol asks `Caller::authorize` before it admits a request. A path does not always name
//! the queue or code, so that check may pass a scoped token that has the action for other names
//! only. Use cases check again with the name: reads themselves, changes in `command_access.rs`.
//! `Caller::may` refuses every scoped caller, so a use case that checks no name is closed to them.

use bessemer_model::{NotDone, Permission, PoolName, ProjectId, Role, ScopedAction};

use crate::caller::{Caller, Denial, Principal};
use crate::failure::ServiceError;
use crate::service::Freshness;

/// What an operation does. `proto/bessemer/v1/options.proto` describes each.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Action {
    Read,
    Post,
    Consume,
    Invoke,
    Deploy,
    Manage,
    Transact,
    Administer,
    Operate,
    Run,
    Identify,
    Scale,
    Reference,
    Signal,
    Checkpoint,
    Erase,
    Limit,
}

/// What an action applies to. Names and ids are as the request gave them.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Resource<'a> {
    Cluster,
    Project(&'a ProjectId),
    Queue(&'a ProjectId, &'a str),
    Code(&'a ProjectId, &'a str),
    Task(&'a ProjectId, &'a str),
    Schedule(&'a ProjectId, &'a str),
}

impl Resource<'_> {
    fn project(&self) -> Option<&ProjectId> {
        match self {
            Resource::Cluster => None,
            Resource::Project(project)
            | Resource::Queue(project, _)
            | Resource::Code(project, _)
            | Resource::Task(project, _)
            | Resource::Schedule(project, _) => Some(project),
        }
    }
}

const UNCONFIRMED: ServiceError = ServiceError::NotDone(NotDone::NoLeader);

fn deny(denial: Denial) -> Result<(), ServiceError> {
    Err(ServiceError::Forbidden(denial))
}

impl Caller {
    /// Refuses with `Forbidden`, or with `NoLeader` if the token may have been revoked and the
    /// action is not a read.
    pub fn authorize(&self, action: Action, resource: Resource<'_>) -> Result<(), ServiceError> {
        self.may_attempt(action)?;
        let name = match resource {
            Resource::Queue(_, name) | Resource::Code(_, name) => Some(name),
            _ => None,
        };
        let (scoped, project) = match (action, resource.project()) {
            (Action::Run, _) | (Action::Identify, None) => return Ok(()),
            (Action::Identify, Some(project)) => return self.is_in(project),
            // A read of the cluster shows a token only what concerns its own project.
            (Action::Read, None) => return self.may_read_cluster(),
            // The use case checks the pool.
            (Action::Scale, _) if matches!(self.principal, Principal::Runner { .. }) => {
                return Ok(());
            }
            (Action::Operate | Action::Scale, _) | (_, None) => return self.may_inspect_cluster(),
            (_, Some(project)) if self.is_own(action, resource) => return self.is_in(project),
            (Action::Read, Some(project)) => (ScopedAction::Read, project),
            (Action::Post, Some(project)) => (ScopedAction::Post, project),
            (Action::Consume, Some(project)) => (ScopedAction::Consume, project),
            (Action::Invoke, Some(project)) => (ScopedAction::Invoke, project),
            (Action::Deploy, Some(project)) => (ScopedAction::Deploy, project),
            (Action::Manage, Some(project)) => match resource {
                Resource::Queue(..) => (ScopedAction::Manage, project),
                // The use cases of routes, notifications and workers also require `manage:*`.
                _ => (ScopedAction::ManageFunctions, project),
            },
            (Action::Reference, Some(project)) => (ScopedAction::Reference, project),
            (Action::Signal, Some(project)) => (ScopedAction::Signal, project),
            (Action::Erase, Some(project)) => (ScopedAction::Erase, project),
            (Action::Limit, Some(project)) => (ScopedAction::Limit, project),
            (Action::Checkpoint, Some(_)) => return deny(Denial::AttemptRequired),
            (Action::Transact, Some(project)) => {
                let may = |action| self.check(action, project, name, Freshness::Current);
                return may(ScopedAction::Post)
                    .or_else(|_| may(ScopedAction::Manage))
                    .or_else(|_| may(ScopedAction::Consume));
            }
            (Action::Administer, Some(project)) => match resource {
                Resource::Queue(_, queue) => return self.may_delete_queue(project, queue),
                _ => return self.may(project, Role::Owner),
            },
        };
        // The use case refuses an unconfirmed token a read that must be current.
        self.check(scoped, project, name, Freshness::Stale)
    }

    /// Whether this is a task that may be reporting progress, saving a step or acking its message.
    fn is_own(&self, action: Action, resource: Resource<'_>) -> bool {
        let Some(attempt) = self.attempt() else { return false };
        match (action, resource) {
            (Action::Manage | Action::Checkpoint, Resource::Task(_, id)) => {
                id.parse() == Ok(attempt.id.task)
            }
            (Action::Consume | Action::Transact, Resource::Queue(_, name)) => {
                attempt.messages.as_ref().is_some_and(|(queue, _)| queue.as_str() == name)
            }
            (Action::Transact, Resource::Project(_)) => attempt.messages.is_some(),
            _ => false,
        }
    }

    /// Refuses unless the caller is an operator or belongs to `project`.
    pub(crate) fn is_in(&self, project: &ProjectId) -> Result<(), ServiceError> {
        self.may_enter(false)?;
        if let Principal::Person(person) = &self.principal {
            return person.may(project, Role::Reader);
        }
        match self.project() {
            Some(own) if own != project => deny(Denial::OtherProject),
            Some(_) | None => Ok(()),
        }
    }

    /// Refuses unless the caller has at least `role` in `project`. A scoped caller has no role.
    pub fn may(&self, project: &ProjectId, role: Role) -> Result<(), ServiceError> {
        self.is_in(project)?;
        match &self.principal {
            _ if self.is_unconfirmed => Err(UNCONFIRMED),
            _ if self.permissions().is_some() => deny(Denial::RoleRequired(role)),
            Principal::Person(person) => person.may(project, role),
            Principal::Token { role: given, .. } | Principal::Listener { role: given, .. }
                if *given < role =>
            {
                deny(Denial::Role { required: role, given: *given })
            }
            _ => Ok(()),
        }
    }

    /// Refuses unless the caller may perform `action` on the queue or code `name`; without a name,
    /// on at least one. `freshness` matters only for a read.
    pub(crate) fn check(
        &self,
        action: ScopedAction,
        project: &ProjectId,
        name: Option<&str>,
        freshness: Freshness,
    ) -> Result<(), ServiceError> {
        self.is_in(project)?;
        let is_read = action == ScopedAction::Read;
        if self.is_unconfirmed && !(is_read && freshness == Freshness::Stale) {
            return Err(UNCONFIRMED);
        }
        let Some(permissions) = self.permissions() else {
            let role = if action == ScopedAction::Erase { Role::Owner } else { Role::Member };
            return if is_read { Ok(()) } else { self.may(project, role) };
        };
        let allows = |one: &Permission| match name {
            Some(name) => one.allows(action, name),
            None => one.action.includes(action),
        };
        if permissions.iter().any(allows) {
            return Ok(());
        }
        self.lacks(match name {
            Some(name) => Permission::exactly(action, &format!("{name:.255}")),
            None => Permission::all(action),
        })
    }

    /// `check` for a code that was found by an id. Ids can be guessed, so the error names the code
    /// only if a list would show it.
    pub(crate) fn check_found(
        &self,
        action: ScopedAction,
        project: &ProjectId,
        code: &str,
        freshness: Freshness,
    ) -> Result<(), ServiceError> {
        match self.check(action, project, Some(code), freshness) {
            Err(ServiceError::Forbidden(Denial::Permission { .. })) if !self.sees(code) => {
                self.lacks_unnamed(action, "the function that this id belongs to")
            }
            result => result,
        }
    }

    pub(crate) fn lacks(&self, required: Permission) -> Result<(), ServiceError> {
        deny(Denial::Permission { required, subject: None, is_task: self.attempt().is_some() })
    }

    /// `lacks` for a name that the caller may not learn, which `subject` describes.
    pub(crate) fn lacks_unnamed(
        &self,
        action: ScopedAction,
        subject: &'static str,
    ) -> Result<(), ServiceError> {
        let (required, is_task) = (Permission::all(action), self.attempt().is_some());
        deny(Denial::Permission { required, subject: Some(subject), is_task })
    }

    /// `check` for a change.
    pub(crate) fn may_do(
        &self,
        action: ScopedAction,
        project: &ProjectId,
        name: &str,
    ) -> Result<(), ServiceError> {
        self.check(action, project, Some(name), Freshness::Current)
    }

    /// `check` for a read of one queue or code.
    pub(crate) fn may_read_named(
        &self,
        project: &ProjectId,
        name: &str,
        freshness: Freshness,
    ) -> Result<(), ServiceError> {
        self.check(ScopedAction::Read, project, Some(name), freshness)
    }

    /// `check` before a list, or a read by id. What is found must then pass `sees`.
    pub(crate) fn may_read_some(
        &self,
        project: &ProjectId,
        freshness: Freshness,
    ) -> Result<(), ServiceError> {
        self.check(ScopedAction::Read, project, None, freshness)
    }

    /// Whether a list shows this queue or code.
    pub(crate) fn sees(&self, name: &str) -> bool {
        let allows = |one: &Permission| one.allows(ScopedAction::Read, name);
        self.permissions().is_none_or(|permissions| permissions.iter().any(allows))
    }

    /// Refuses unless the caller may read everything in `project`.
    pub fn may_read(&self, project: &ProjectId, freshness: Freshness) -> Result<(), ServiceError> {
        self.may_read_some(project, freshness)?;
        self.may_read_cluster()
    }

    /// Pools, runners and stacks belong to no name, so a scoped caller needs `read:*`.
    pub(crate) fn may_read_cluster(&self) -> Result<(), ServiceError> {
        let all = Permission::all(ScopedAction::Read);
        if self.holds(&all) { Ok(()) } else { self.lacks(all) }
    }

    pub(crate) fn may_delete_queue(
        &self,
        project: &ProjectId,
        queue: &str,
    ) -> Result<(), ServiceError> {
        match self.permissions() {
            Some(_) => self.may_do(ScopedAction::Manage, project, queue),
            None => self.may(project, Role::Owner),
        }
    }

    /// Whether the caller can itself do everything that `permission` allows in `project`.
    pub(crate) fn holds_in(&self, project: &ProjectId, permission: &Permission) -> bool {
        match &self.principal {
            Principal::Person(person) => person.may(project, role_for(permission.action)).is_ok(),
            _ => self.holds(permission),
        }
    }

    /// Whether the caller is certain to hold `permission` in each of its projects.
    pub(crate) fn holds(&self, permission: &Permission) -> bool {
        match (self.permissions(), &self.principal) {
            (Some(own), _) => own.iter().any(|own| own.covers(permission)),
            (None, Principal::Token { role, .. } | Principal::Listener { role, .. }) => {
                *role >= role_for(permission.action)
            }
            (None, Principal::Runner { .. }) => false,
            (None, Principal::Person(person)) => {
                person.is_operator || permission.action == ScopedAction::Read
            }
            (None, _) => true,
        }
    }

    /// `may_enter` for an action. `Scale` is open both to runners and to others, and `Run` also to
    /// workers.
    pub fn may_attempt(&self, action: Action) -> Result<(), ServiceError> {
        match action {
            Action::Scale => Ok(()),
            Action::Run if self.is_worker() => Ok(()),
            _ => self.may_enter(action == Action::Run),
        }
    }

    /// Whether it is a project's token that may run some functions.
    pub(crate) fn is_worker(&self) -> bool {
        matches!(&self.principal, Principal::Token { allow, .. }
            if allow.iter().any(|one| one.action == ScopedAction::Work))
    }

    /// Refuses unless the caller is an operator, or may run tasks of `pool`.
    pub(crate) fn may_scale(&self, pool: &PoolName) -> Result<(), ServiceError> {
        match &self.principal {
            Principal::Runner { pools: Some(own) } if !own.contains(pool) => {
                deny(Denial::RunnerScope)
            }
            Principal::Runner { .. } => Ok(()),
            _ => self.may_inspect_cluster(),
        }
    }

    /// Refuses with `Forbidden` a caller from the other side: the calls of runners are for them
    /// alone, and they may make no other.
    pub fn may_enter(&self, for_runners: bool) -> Result<(), ServiceError> {
        let is_runner = matches!(self.principal, Principal::Runner { .. });
        let denial = if is_runner { Denial::RunnerOnly } else { Denial::RunnerRequired };
        if is_runner == for_runners { Ok(()) } else { deny(denial) }
    }

    /// Refuses unless the caller is an operator.
    pub fn may_operate(&self) -> Result<(), ServiceError> {
        self.may_inspect_cluster()?;
        if self.is_unconfirmed { Err(UNCONFIRMED) } else { Ok(()) }
    }

    /// As `may_operate`, but also without a leader: the cluster's status is needed most then.
    pub(crate) fn may_inspect_cluster(&self) -> Result<(), ServiceError> {
        match &self.principal {
            Principal::Admin | Principal::Operator { .. } => Ok(()),
            Principal::Person(person) if person.is_operator => Ok(()),
            _ => deny(Denial::AdminRequired),
        }
    }
}

/// The lowest role that includes all of `action`; `manage` includes deleting queues. No role
/// includes `work`, but an owner can grant it.
pub fn role_for(action: ScopedAction) -> Role {
    match action {
        ScopedAction::Read => Role::Reader,
        ScopedAction::Manage | ScopedAction::Work | ScopedAction::Erase => Role::Owner,
        ScopedAction::Post
        | ScopedAction::ManageFunctions
        | ScopedAction::Consume
        | ScopedAction::Invoke
        | ScopedAction::Reference
        | ScopedAction::Signal
        | ScopedAction::Limit
        | ScopedAction::Deploy => Role::Member,
    }
}

#[cfg(test)]
mod tests {
    use bessemer_model::TokenId;

    use super::Action::*;
    use super::*;

    const ALL: [Action; 10] =
        [Read, Post, Consume, Invoke, Deploy, Manage, Transact, Administer, Operate, Run];

    fn allowed(caller: &Caller, resource: Resource<'_>) -> Vec<Action> {
        ALL.into_iter().filter(|action| caller.authorize(*action, resource).is_ok()).collect()
    }

    fn token(role: Role, allow: &[&str]) -> Caller {
        let allow = allow.iter().map(|one| one.parse::<Permission>().unwrap()).collect();
        let (project, id) = (ProjectId::new("own"), TokenId::new("t"));
        Caller::new(Principal::Token { project, id, name: "".into(), role, allow })
    }

    #[test]
    fn each_caller_has_its_actions_in_its_project_only() {
        let (own, other) = (ProjectId::new("own"), ProjectId::new("other"));
        let callers = [
            (Caller { is_unconfirmed: true, ..token(Role::Owner, &[]) }, 1),
            (token(Role::Reader, &[]), 1),
            (token(Role::Member, &[]), 7),
            (token(Role::Owner, &[]), 8),
            (Caller::new(Principal::Listener { project: own.clone(), role: Role::Reader }), 1),
            (Caller::new(Principal::Listener { project: own.clone(), role: Role::Member }), 7),
        ];
        for (caller, count) in callers {
            assert_eq!(allowed(&caller, Resource::Queue(&own, "q")), ALL[..count], "{caller:?}");
            assert_eq!(allowed(&caller, Resource::Code(&other, "c")), [], "{caller:?}");
            assert_eq!(allowed(&caller, Resource::Cluster), [Read], "{caller:?}");
        }
        assert_eq!(allowed(Caller::admin(), Resource::Project(&other)), ALL[..9]);
        let runner = Caller::new(Principal::Runner { pools: None });
        assert_eq!(allowed(&runner, Resource::Project(&own)), [Run]);
    }

    #[test]
    fn permissions_replace_the_role() {
        let (own, other) = (ProjectId::new("own"), ProjectId::new("other"));
        let scoped = token(Role::Owner, &["post:a*", "manage:b"]);
        assert_eq!(allowed(&scoped, Resource::Queue(&own, "a1")), [Post, Transact]);
        assert_eq!(allowed(&scoped, Resource::Queue(&own, "b")), [Manage, Transact, Administer]);
        assert_eq!(allowed(&scoped, Resource::Queue(&own, "c")), []);
        assert_eq!(allowed(&scoped, Resource::Queue(&other, "a1")), []);
        assert_eq!(allowed(&scoped, Resource::Cluster), []);
        assert!(scoped.may(&own, Role::Reader).is_err());
    }

    #[test]
    fn an_unconfirmed_token_gets_stale_reads_of_its_own_names_only() {
        let own = ProjectId::new("own");
        let caller = Caller { is_unconfirmed: true, ..token(Role::Reader, &["read:a", "post:a"]) };
        let later = |refused| matches!(refused, Err(ServiceError::NotDone(NotDone::NoLeader)));
        assert!(caller.may_read_named(&own, "a", Freshness::Stale).is_ok());
        assert!(later(caller.may_read_named(&own, "a", Freshness::Current)));
        assert!(later(caller.may_do(ScopedAction::Post, &own, "a")));
        let refused = caller.may_read_named(&own, "b", Freshness::Stale);
        assert!(matches!(refused, Err(ServiceError::Forbidden(_))));
    }
}
