//! Who asks, and what they may do. Pure; finding out who it is, is `authorize.rs`.

use std::fmt;

use bessemer_model::{NotDone, ProjectId, Role, TokenId};
use bessemer_seam::mutants::{self, Mutant};

use crate::failure::ServiceError;
use crate::runner_tokens::Pools;
use crate::service::Freshness;

/// Someone whose token was checked.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Caller {
    /// The operator: every project, and the cluster itself.
    Admin,
    /// The bearer of a project's token.
    Token { project: ProjectId, role: Role, id: TokenId },
    /// The same, on a node that has no way to a leader and so does not know whether the token was
    /// revoked: it is told what this node holds, and nothing else.
    Apart { project: ProjectId },
    /// A machine that runs tasks of these pools, and may do nothing else; `None` for any pool.
    Runner { pools: Pools },
}

/// What a caller lacks.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Denial {
    Role {
        required: Role,
        given: Role,
    },
    OtherProject,
    AdminRequired,
    RunnerRequired,
    /// A runner's token was used for another API.
    RunnerOnly,
    /// A runner asked for a pool, or for the tasks of another runner, that its token does not cover.
    RunnerScope,
}

impl fmt::Display for Denial {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = |role: &Role| match role {
            Role::Reader => "reader",
            Role::Member => "member",
            Role::Owner => "owner",
        };
        match self {
            Denial::Role { required, given } => write!(
                f,
                "This operation requires the {} role; this token has the {} role",
                name(required),
                name(given)
            ),
            Denial::OtherProject => f.write_str("This token belongs to another project"),
            Denial::AdminRequired => f.write_str("This operation requires the admin token"),
            Denial::RunnerRequired => f.write_str("This operation requires a runner token"),
            Denial::RunnerOnly => f.write_str("This is a runner token; it can only run tasks"),
            Denial::RunnerScope => {
                f.write_str("This runner token does not cover the requested pools or tasks")
            }
        }
    }
}

impl Caller {
    /// Refuses with `Forbidden` unless the caller has at least `role` in `project`.
    pub fn may(&self, project: &ProjectId, role: Role) -> Result<(), ServiceError> {
        match self {
            Caller::Admin => Ok(()),
            Caller::Token { .. } if mutants::on(Mutant::ForeignProjectServed) => Ok(()),
            Caller::Token { project: own, role: given, .. } if own == project && *given >= role => {
                Ok(())
            }
            Caller::Apart { project: own } if own == project => {
                Err(ServiceError::NotDone(NotDone::NoLeader))
            }
            Caller::Token { project: own, role: given, .. } if own == project => {
                Err(ServiceError::Forbidden(Denial::Role { required: role, given: *given }))
            }
            Caller::Token { .. } | Caller::Apart { .. } => {
                Err(ServiceError::Forbidden(Denial::OtherProject))
            }
            Caller::Runner { .. } => Err(ServiceError::Forbidden(Denial::RunnerOnly)),
        }
    }

    /// Refuses with `Forbidden` unless the caller may read in `project`.
    pub fn may_read(&self, project: &ProjectId, freshness: Freshness) -> Result<(), ServiceError> {
        match (self, freshness) {
            (Caller::Apart { project: own }, Freshness::Stale) if own == project => Ok(()),
            _ => self.may(project, Role::Reader),
        }
    }

    /// Refuses with `Forbidden` a caller from the other side: the calls of runners are for them alone, and they
    /// may make no other.
    pub fn may_enter(&self, for_runners: bool) -> Result<(), ServiceError> {
        let is_runner = matches!(self, Caller::Runner { .. });
        let denial = if is_runner { Denial::RunnerOnly } else { Denial::RunnerRequired };
        if is_runner == for_runners { Ok(()) } else { Err(ServiceError::Forbidden(denial)) }
    }

    /// The one project of a token; `None` for the operator, and for runners.
    pub fn project(&self) -> Option<&ProjectId> {
        match self {
            Caller::Admin | Caller::Runner { .. } => None,
            Caller::Token { project, .. } | Caller::Apart { project } => Some(project),
        }
    }

    /// Refuses with `Forbidden` unless the caller is the operator.
    pub fn may_operate(&self) -> Result<(), ServiceError> {
        match self {
            Caller::Admin => Ok(()),
            Caller::Token { .. } | Caller::Apart { .. } | Caller::Runner { .. } => {
                Err(ServiceError::Forbidden(Denial::AdminRequired))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_reaches_its_role_in_its_project_and_no_further() {
        let own = ProjectId::new("a");
        let member =
            Caller::Token { project: own.clone(), role: Role::Member, id: TokenId::new("t") };
        assert!(member.may(&own, Role::Reader).is_ok());
        assert!(member.may(&own, Role::Member).is_ok());
        assert!(matches!(member.may(&own, Role::Owner), Err(ServiceError::Forbidden(_))));
        let foreign = ProjectId::new("b");
        assert!(matches!(member.may(&foreign, Role::Reader), Err(ServiceError::Forbidden(_))));
        assert!(matches!(member.may_operate(), Err(ServiceError::Forbidden(_))));
        assert!(Caller::Admin.may(&foreign, Role::Owner).is_ok());
    }

    #[test]
    fn who_may_have_been_revoked_is_told_what_is_old_and_nothing_else() {
        let (own, foreign) = (ProjectId::new("a"), ProjectId::new("b"));
        let apart = Caller::Apart { project: own.clone() };
        let later = |refused| matches!(refused, Err(ServiceError::NotDone(NotDone::NoLeader)));
        assert!(apart.may_read(&own, Freshness::Stale).is_ok());
        assert!(later(apart.may_read(&own, Freshness::Current)));
        assert!(later(apart.may(&own, Role::Reader)));
        let refused = apart.may_read(&foreign, Freshness::Stale);
        assert!(matches!(refused, Err(ServiceError::Forbidden(_))));
    }
}
