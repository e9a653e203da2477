//! Who sent a request, and what it can lack.
//!
//! Not here: finding out who it is (`authorize.rs`), and the rules (`access.rs`).

use std::fmt;
use std::sync::{Arc, LazyLock};

use bessemer_engine::read_security::RunningAttempt;
use bessemer_model::{
    AttemptId, Permission, Permissions, ProjectId, Role, ScopedAction, TokenId, TraceContext,
};

use crate::runner_tokens::Pools;
use crate::sign_ins::Person;

/// Someone whose token was checked.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Caller {
    pub principal: Principal,
    /// This node could not reach a leader, so the token may have been revoked. The caller gets
    /// stale reads and nothing else.
    pub is_unconfirmed: bool,
    /// The client's IP address, for the audit log; empty if unknown.
    pub address: Arc<str>,
    /// The API that it uses, as metrics name it; empty if unknown.
    pub protocol: &'static str,
    /// It uses the IronMQ API, whose queues and subscribers have defaults of their own.
    pub is_ironmq: bool,
    pub credential: Credential,
    /// The trace context in the request's headers.
    pub trace: Option<TraceContext>,
    /// The row of an outbox that it is sending.
    pub outbox: Option<Arc<bessemer_model::work::outbox::OutboxRow>>,
}

/// The secret of the project or operator token that a caller sent, which no node stores.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Credential(pub(crate) Option<[u8; 32]>);

impl fmt::Debug for Credential {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Credential(…)")
    }
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Principal {
    /// The token in the nodes' configuration: every project, and the cluster itself.
    Admin,
    /// A named, revocable token with the same rights.
    Operator { id: TokenId, name: Arc<str> },
    /// A project's token or access key. With any permissions in `allow`, it has those instead of
    /// `role`.
    Token { project: ProjectId, id: TokenId, name: Arc<str>, role: Role, allow: Permissions },
    /// Someone who signed in through the identity provider, with roles in any number of projects.
    Person(Arc<Person>),
    /// A client of a beanstalkd listener that the configuration binds to a project and a role.
    Listener { project: ProjectId, role: Role },
    /// The current attempt of a task.
    Task { project: ProjectId, attempt: Arc<RunningAttempt> },
    /// A machine that runs tasks of these pools, and may do nothing else; `None` for any pool.
    Runner { pools: Pools },
}

impl Caller {
    pub fn new(principal: Principal) -> Caller {
        let (address, credential) = Default::default();
        Caller {
            principal,
            is_unconfirmed: false,
            address,
            protocol: "",
            is_ironmq: false,
            credential,
            trace: None,
            outbox: None,
        }
    }

    /// The bearer of the admin token, at an unknown address.
    pub fn admin() -> &'static Caller {
        static ADMIN: LazyLock<Caller> = LazyLock::new(|| Caller::new(Principal::Admin));
        &ADMIN
    }

    /// The one project of a token or a task; `None` for operators, runners and people, so it
    /// does not imply access to every project: see `is_in`.
    pub fn project(&self) -> Option<&ProjectId> {
        match &self.principal {
            Principal::Admin
            | Principal::Operator { .. }
            | Principal::Runner { .. }
            | Principal::Person(_) => None,
            Principal::Token { project, .. }
            | Principal::Listener { project, .. }
            | Principal::Task { project, .. } => Some(project),
        }
    }

    /// `None` for a caller that has a role instead.
    pub fn permissions(&self) -> Option<&[Permission]> {
        match &self.principal {
            Principal::Token { allow, .. } if !allow.is_empty() => Some(allow),
            Principal::Task { attempt, .. } => Some(&attempt.allow),
            _ => None,
        }
    }

    /// Whether its token is too powerful for a URL: it has a role, or can change what a project
    /// runs or keeps.
    pub fn is_broad(&self) -> bool {
        use ScopedAction::{Deploy, Erase, Manage, ManageFunctions, Work};
        self.permissions().is_none_or(|allow| {
            allow
                .iter()
                .any(|one| matches!(one.action, Deploy | Manage | ManageFunctions | Erase | Work))
        })
    }

    pub(crate) fn attempt(&self) -> Option<&RunningAttempt> {
        match &self.principal {
            Principal::Task { attempt, .. } => Some(attempt),
            _ => None,
        }
    }

    /// The attempt that must still be current when the log applies this caller's command.
    pub(crate) fn fence(&self) -> Option<AttemptId> {
        self.attempt().map(|attempt| attempt.id)
    }

    /// The id and the name under which the audit log knows it.
    pub fn actor(&self) -> (String, &str) {
        match &self.principal {
            Principal::Admin => ("admin".to_owned(), ""),
            Principal::Operator { id, name } => (format!("operator:{id}"), name),
            Principal::Person(person) => (format!("user:{}", person.subject), &person.name),
            Principal::Listener { .. } => ("beanstalkd".to_owned(), ""),
            Principal::Token { id, name, .. } if id.is_access_key() => {
                (format!("access_key:{id}"), name)
            }
            Principal::Token { id, name, .. } => (format!("token:{id}"), name),
            Principal::Task { attempt, .. } => {
                (format!("task:{}", attempt.id.task), attempt.code.as_str())
            }
            Principal::Runner { .. } => ("runner".to_owned(), ""),
        }
    }
}

/// What a caller lacks.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Denial {
    Role {
        required: Role,
        given: Role,
    },
    /// A scoped token or a task lacks a permission.
    Permission {
        /// One that would be enough. It is for every name if the request has none.
        required: Permission,
        /// Describes the name instead, if the caller may not learn it.
        subject: Option<&'static str>,
        is_task: bool,
    },
    /// No permission stands in for this role.
    RoleRequired(Role),
    /// A revision would give its tasks a permission that the uploader does not have.
    Delegation(Permission),
    /// `given` is `None` if the person has no role in the project.
    PersonRole {
        required: Role,
        given: Option<Role>,
    },
    /// A sign-in through the identity provider failed. The text says why.
    SignInRefused(Box<str>),
    OtherProject,
    AdminRequired,
    /// Only a task's current attempt writes its journal and its stream.
    AttemptRequired,
    RunnerRequired,
    /// A runner's token was used for another API.
    RunnerOnly,
    /// A runner asked for a pool, or for the tasks of another runner, that its token does not cover.
    RunnerScope,
    /// A task's token was used to sign in to the console.
    SignIn,
    /// A request to the console's session or API did not come from the console's own page.
    NotConsole,
    /// A URL of the native API or of a route has a token that `Caller::is_broad`.
    BroadTokenInUrl,
}

pub(crate) fn role_name(role: Role) -> &'static str {
    match role {
        Role::Reader => "reader",
        Role::Member => "member",
        Role::Owner => "owner",
    }
}

impl Denial {
    /// The message for a caller that signed with an access key.
    pub fn for_access_key(&self) -> String {
        match self {
            Denial::Role { required, given } => format!(
                "This operation requires the {} role; this access key has the {} role",
                role_name(*required),
                role_name(*given)
            ),
            Denial::Permission { required, subject, .. } => format!(
                "This operation requires the permission {}, which this access key lacks. Grant it \
                 with `bessemer access-key create {}`",
                described(required, *subject),
                allow_flag(required)
            ),
            Denial::RoleRequired(role) => format!(
                "This operation requires the {} role; this access key has only scoped permissions",
                role_name(*role)
            ),
            Denial::OtherProject => "This access key belongs to another project".to_owned(),
            other => other.to_string(),
        }
    }
}

impl fmt::Display for Denial {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Denial::Role { required, given } => write!(
                f,
                "This operation requires the {} role; this token has the {} role",
                role_name(*required),
                role_name(*given)
            ),
            Denial::Permission { required, subject, is_task } => write!(
                f,
                "This operation requires the permission {}, which this token lacks. {}",
                described(required, *subject),
                if *is_task { task_remedy(required) } else { token_remedy(required) }
            ),
            Denial::RoleRequired(role) => write!(
                f,
                "This operation requires the {} role; this token has only scoped permissions",
                role_name(*role)
            ),
            Denial::Delegation(permission) => write!(
                f,
                "The function would give its tasks the permission {permission}, which this token \
                 does not have. Use a token that has it, or a narrower permission"
            ),
            Denial::PersonRole { required, given } => write!(
                f,
                "This operation requires the {} role; your role in this project is {}",
                role_name(*required),
                given.map_or("none", role_name)
            ),
            Denial::SignInRefused(why) => f.write_str(why),
            Denial::OtherProject => f.write_str("This token belongs to another project"),
            Denial::AdminRequired => {
                f.write_str("This operation requires the admin token or an operator token")
            }
            Denial::AttemptRequired => f.write_str(
                "Only a task's own token may save its steps, start its waits or emit items. Use \
                 the token that the attempt was given, and do not set BESSEMER_TOKEN for the \
                 function",
            ),
            Denial::RunnerRequired => f.write_str(
                "This operation requires a runner token, or for a worker a project token with the \
                 permission `work`. Create that with `bessemer token create --worker`",
            ),
            Denial::RunnerOnly => f.write_str("This is a runner token; it can only run tasks"),
            Denial::RunnerScope => {
                f.write_str("This runner token does not cover the requested pools or tasks")
            }
            Denial::SignIn => f.write_str(
                "A task's token cannot sign in. Use a project token, an operator token or the \
                 admin token",
            ),
            Denial::BroadTokenInUrl => f.write_str(
                "This URL has a token with a role, or one that may deploy, manage, erase or work, \
                 and URLs end up in logs. Use the URL of `bessemer code webhook NAME`, or a token \
                 of `bessemer token create --allow invoke:NAME` or `--allow post:QUEUE`. Then \
                 revoke this token",
            ),
            Denial::NotConsole => f.write_str(
                "This request did not come from the console: it lacks X-Bessemer-Console, or is \
                 from another origin. Programs use /v1 with a token; a proxy must preserve Host",
            ),
        }
    }
}

/// Errors name `manage` also where `manage-functions` is enough, as the API's reference does.
fn named(required: &Permission) -> Permission {
    let action = match required.action {
        ScopedAction::ManageFunctions => ScopedAction::Manage,
        action => action,
    };
    Permission { action, ..required.clone() }
}

fn described(required: &Permission, subject: Option<&str>) -> String {
    let required = named(required);
    match subject {
        Some(subject) => format!("{}:NAME for {subject}", required.action.name()),
        None => required.to_string(),
    }
}

/// The flag that grants a permission, quoted so that a name cannot become a shell command.
fn allow_flag(required: &Permission) -> String {
    format!("--allow '{}'", named(required).to_string().replace('\'', r"'\''"))
}

fn token_remedy(required: &Permission) -> String {
    let preset = match required.action {
        ScopedAction::Reference | ScopedAction::Signal | ScopedAction::ManageFunctions => {
            ", or use `--client`, which covers ordinary web code"
        }
        ScopedAction::Work => ", or use `--worker`",
        _ => "",
    };
    format!("Grant it with `bessemer token create {}`{preset}", allow_flag(required))
}

/// An application's tasks get the permissions for its own functions and queues without `allow`.
fn task_remedy(required: &Permission) -> String {
    let add = match required.action {
        ScopedAction::Invoke if !required.pattern.starts_with("pool:") => {
            "A job may start the functions of its own application, so if another worker has the \
             function, give both workers the same `--app`. Otherwise add"
        }
        ScopedAction::Post => "Declare the queue in bessemer.app.toml, or add",
        _ => "Add",
    };
    format!("{add} `{}` to the setting `allow` of the calling function", named(required))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_flag_grants_exactly_the_name_in_a_shell() {
        let required = Permission::exactly(ScopedAction::Post, "it's *");
        assert_eq!(allow_flag(&required), r"--allow 'post:it'\''s \*'");
    }
}
