//! Authorization: whether a caller may perform an action on a resource.
//!
//! Every protocol asks here before it admits a request. Use cases check the role again, so a wrong
//! declaration of an operation cannot grant more than the role does.

use bessemer_model::{ProjectId, Role};

use crate::caller::Caller;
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

impl Caller {
    /// Refuses with `Forbidden`, or with `NoLeader` if the token may have been revoked and the
    /// action is not a read.
    pub fn authorize(&self, action: Action, resource: Resource<'_>) -> Result<(), ServiceError> {
        self.may_enter(action == Action::Run)?;
        match (action, resource.project()) {
            // A read of the cluster shows a token only what concerns its own project.
            (Action::Run, _) | (Action::Read, None) => Ok(()),
            (Action::Operate, _) | (_, None) => self.may_operate(),
            // The use case refuses such a token a read that must be current.
            (Action::Read, Some(project)) => self.may_read(project, Freshness::Stale),
            (Action::Administer, Some(project)) => self.may(project, Role::Owner),
            (
                Action::Post
                | Action::Consume
                | Action::Invoke
                | Action::Deploy
                | Action::Manage
                | Action::Transact,
                Some(project),
            ) => self.may(project, Role::Member),
        }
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

    #[test]
    fn each_caller_has_its_actions_in_its_project_only() {
        let (own, other) = (ProjectId::new("own"), ProjectId::new("other"));
        let token = |role| Caller::Token { project: own.clone(), role, id: TokenId::new("t") };
        let apart = Caller::Apart { project: own.clone() };
        let callers = [
            (apart, 1),
            (token(Role::Reader), 1),
            (token(Role::Member), 7),
            (token(Role::Owner), 8),
        ];
        for (caller, count) in callers {
            assert_eq!(allowed(&caller, Resource::Queue(&own, "q")), ALL[..count], "{caller:?}");
            assert_eq!(allowed(&caller, Resource::Code(&other, "c")), [], "{caller:?}");
            assert_eq!(allowed(&caller, Resource::Cluster), [Read], "{caller:?}");
        }
        assert_eq!(allowed(&Caller::Admin, Resource::Project(&other)), ALL[..9]);
        assert_eq!(allowed(&Caller::Runner { pools: None }, Resource::Project(&own)), [Run]);
    }
}
