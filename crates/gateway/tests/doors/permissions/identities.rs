//! Every kind of identity, and what the rules of `rules.txt` mean for it.
//!
//! Invariant: no expectation is computed by the code under test.

use bessemer_harness::ADMIN;
use bessemer_model::{Millis, Quota, Role};
use bessemer_seam::identity::VerifiedIdentity;
use bessemer_service::{Caller, MintedToken, NewToken};

use super::fixture::{Fixture, NOW_MS, RUNNER_TOKEN};

const ACTIONS: [&str; 10] = [
    "post",
    "consume",
    "invoke",
    "read",
    "deploy",
    "manage",
    "reference",
    "signal",
    "erase",
    "limit",
];
/// Matches the names of all objects that the matrix uses.
const MATCHING: &str = "mine-*";

#[derive(Clone, PartialEq, Debug)]
enum Kind {
    Invalid,
    Role(Role),
    OtherOwner,
    /// A scoped token or a task, with its permissions.
    Scoped(Vec<String>),
    Runner,
    Operator,
}

pub struct Identity {
    pub label: String,
    pub token: Option<String>,
    /// As the audit log names it; empty if its requests are never recorded.
    pub actor: String,
    kind: Kind,
}

#[derive(Clone, Copy, PartialEq, Debug)]
pub enum Verdict {
    Allowed,
    Unauthorized,
    Forbidden,
}

impl Identity {
    pub fn is_task(&self) -> bool {
        self.actor.starts_with("task:")
    }

    pub fn is_person(&self) -> bool {
        self.actor.starts_with("user:")
    }

    /// Whether only the Iron APIs accept its token in a URL.
    pub fn is_broad(&self) -> bool {
        let Kind::Scoped(allow) = &self.kind else { return self.kind != Kind::Invalid };
        allow
            .iter()
            .any(|one| ["deploy:", "manage:", "erase:"].iter().any(|it| one.starts_with(it)))
    }

    pub fn verdict(&self, rule: &str) -> Verdict {
        let is_allowed = match (rule, &self.kind) {
            ("open", _) => true,
            (_, Kind::Invalid) => return Verdict::Unauthorized,
            ("sign-in", kind) => *kind != Kind::Runner && !self.is_task(),
            ("runner", kind) => *kind == Kind::Runner,
            ("scale", kind) => matches!(kind, Kind::Runner | Kind::Operator),
            (_, Kind::Runner) | ("own-task" | "worker", _) => false,
            // Only `/2` has this rule, and a person's cookie does not reach it.
            ("identify-any", kind) if self.is_person() => *kind == Kind::Operator,
            (_, Kind::Operator) | ("identify-any", _) => true,
            (_, Kind::OtherOwner) => rule == "cluster",
            ("operator", _) => false,
            ("identify", _) => true,
            ("read" | "watch" | "look-up" | "list" | "read-all" | "cluster", Kind::Role(_)) => true,
            ("owner" | "delete" | "erase", Kind::Role(role)) => *role == Role::Owner,
            (_, Kind::Role(role)) => *role != Role::Reader,
            (_, Kind::Scoped(allow)) => scope_allows(allow, rule),
        };
        if is_allowed { Verdict::Allowed } else { Verdict::Forbidden }
    }
}

fn scope_allows(allow: &[String], rule: &str) -> bool {
    let has = |action: &str, pattern: &str| allow.contains(&format!("{action}:{pattern}"));
    let matches = |action: &str| {
        assert!(ACTIONS.contains(&action), "{rule} is not a rule");
        has(action, MATCHING) || has(action, "*")
    };
    match rule {
        "member" | "owner" => false,
        "list" => allow.iter().any(|one| one.starts_with("read:")),
        "read-all" | "cluster" => has("read", "*"),
        "manage-all" => has("manage", "*"),
        "invoke-all" => has("invoke", "*"),
        "subscribe" => has("read", "*") && has("manage", "*"),
        "watch" => matches("read") || matches("invoke"),
        "look-up" => has("read", "*") || matches("reference"),
        "delete" => matches("manage"),
        _ => rule.split('+').all(matches),
    }
}

fn unrecorded(label: &str, token: Option<&str>, kind: Kind) -> Identity {
    Identity { label: label.into(), token: token.map(Into::into), actor: String::new(), kind }
}

fn of_token(label: &str, minted: MintedToken, kind: Kind) -> Identity {
    let actor =
        format!("{}:{}", if kind == Kind::Operator { "operator" } else { "token" }, minted.id);
    Identity { label: label.into(), token: Some(minted.token), actor, kind }
}

/// Signs in a member of `groups`, which `World` maps to roles.
async fn person(fixture: &Fixture, groups: &str, kind: Kind) -> Identity {
    let (subject, actor) = (groups.to_owned(), format!("user:{groups}"));
    let groups = groups.split('+').map(Into::into).collect();
    let identity = VerifiedIdentity { subject, groups, ..VerifiedIdentity::default() };
    let (token, _) = fixture.service().sign_in(identity, "".into()).await.unwrap();
    Identity { label: actor.clone(), token: Some(token), actor, kind }
}

/// Creates them all.
pub async fn all(fixture: &Fixture) -> Vec<Identity> {
    let mut all = invalid(fixture).await;
    for role in [Role::Reader, Role::Member, Role::Owner] {
        all.push(of_token(&format!("{role:?}"), fixture.role(role).await, Kind::Role(role)));
    }
    let other = fixture.server.world.node.create_project("other", Quota::default());
    let new = NewToken::new("other", Role::Owner);
    let owner = fixture.service().create_token(Caller::admin(), &other, new, None).await.unwrap();
    all.push(of_token("owner of another project", owner, Kind::OtherOwner));
    all.push(person(fixture, "others", Kind::OtherOwner).await);
    all.push(person(fixture, "others+readers", Kind::Role(Role::Reader)).await);
    all.push(person(fixture, "operators", Kind::Operator).await);

    let each = |pattern: &str| ACTIONS.map(|action| format!("{action}:{pattern}"));
    let single = each(MATCHING).into_iter().chain(each("theirs-*"));
    let combined = [
        "read:*".to_owned(),
        "manage:mine-* invoke:mine-*".to_owned(),
        "manage:mine-* invoke:theirs-*".to_owned(),
        "manage:theirs-* invoke:mine-*".to_owned(),
        each("theirs-*").join(" "),
        each("*").join(" "),
    ];
    let scope = |allow: &[&str]| Kind::Scoped(allow.iter().map(ToString::to_string).collect());
    for label in single.chain(combined) {
        let allow: Vec<&str> = label.split(' ').collect();
        all.push(of_token(&label, fixture.scoped(&allow).await, scope(&allow)));
    }
    for (code, allow) in [("plain", &[][..]), ("allowed", &["post:mine-*", "manage:mine-*"])] {
        fixture.code(code, allow).await;
        let task = fixture.running(code).await;
        let (token, actor) = (Some(fixture.task_token(task).await), format!("task:{task}"));
        all.push(Identity {
            label: format!("task with {allow:?}"),
            token,
            actor,
            kind: scope(allow),
        });
    }
    all.push(unrecorded("runner", Some(RUNNER_TOKEN), Kind::Runner));
    all.push(of_token("operator", fixture.operator().await, Kind::Operator));
    all.push(Identity {
        actor: "admin".into(),
        ..unrecorded("admin", Some(ADMIN), Kind::Operator)
    });
    all
}

/// Each of these could do a lot if it were accepted.
async fn invalid(fixture: &Fixture) -> Vec<Identity> {
    let expiring =
        NewToken { expires_at: Some(Millis(NOW_MS + 1)), ..NewToken::new("", Role::Owner) };
    let expired = fixture.mint(expiring).await;
    let service = fixture.service();
    let expiring =
        service.create_operator_token(Caller::admin(), "ops", Some(Millis(NOW_MS + 1)), None);
    let expired_operator = expiring.await.unwrap();
    fixture.server.world.node.pass(1);
    let revoked = fixture.role(Role::Owner).await;
    service.authenticate(Some(&revoked.token)).await.expect("it is cached now");
    fixture.revoke(&revoked).await;
    let revoked_operator = fixture.operator().await;
    let id = revoked_operator.id.clone();
    service.revoke_operator_token(Caller::admin(), id, None).await.unwrap();
    let every = ACTIONS.map(|action| format!("{action}:*"));
    fixture.code("mighty", &every.each_ref().map(String::as_str)).await;
    let (ended, running) = (fixture.running("mighty").await, fixture.running("mighty").await);
    let ended_token = fixture.task_token(ended).await;
    fixture.end(ended);
    let wrong = |token: String| {
        let (start, last) = token.split_at(token.len() - 1);
        format!("{start}{}", if last == "0" { "1" } else { "0" })
    };
    let sign_in = async || person(fixture, "operators", Kind::Invalid).await.token.unwrap();
    let signed_out = sign_in().await;
    service.sign_out(&signed_out, "".into()).await.unwrap();
    let tokens = [
        ("signed out", signed_out),
        ("person with a wrong secret", wrong(sign_in().await)),
        ("malformed", "bsm_no_token".to_owned()),
        ("wrong secret", wrong(fixture.role(Role::Owner).await.token)),
        ("expired", expired.token),
        ("revoked", revoked.token),
        ("operator with a wrong secret", wrong(fixture.operator().await.token)),
        ("expired operator", expired_operator.token),
        ("revoked operator", revoked_operator.token),
        ("task with a wrong secret", wrong(fixture.task_token(running).await)),
        ("ended attempt", ended_token),
    ];
    let tokens = tokens.iter().map(|(label, token)| unrecorded(label, Some(token), Kind::Invalid));
    tokens.chain([unrecorded("no token", None, Kind::Invalid)]).collect()
}
