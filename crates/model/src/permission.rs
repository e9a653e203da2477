//! Permissions of scoped tokens and of tasks: an action on the names that match a pattern.
//!
//! Not here: which operation needs which permission (crate `service`).

use std::fmt;
use std::str::{Chars, FromStr};
use std::sync::Arc;

use crate::limits::PATTERN_BYTES_MAX;
use crate::work::application::check_identifier;

/// The pool of a task that names none.
pub const DEFAULT_POOL: &str = "default";

/// No action includes another, except that `Manage` includes `ManageFunctions`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum ScopedAction {
    Post,
    Consume,
    Invoke,
    Read,
    Deploy,
    Manage,
    /// Running functions as a worker. No role includes it.
    Work,
    /// Reading and changing references, and giving them to tasks.
    Reference,
    /// Sending signals to the tasks of a code package.
    Signal,
    /// Deleting the finished tasks of a code package. Of the roles, only `owner` includes it.
    Erase,
    /// Changing the settings of single keys, under a shared limit or a code package of that name.
    Limit,
    /// The part of `Manage` that concerns a function's tasks, groups and schedules, and no queue.
    /// Needs cluster version 7.
    ManageFunctions,
}

impl ScopedAction {
    pub const ALL: [ScopedAction; 12] = {
        use ScopedAction::*;
        [
            Post,
            Consume,
            Invoke,
            Read,
            Deploy,
            Manage,
            Work,
            Reference,
            Signal,
            Erase,
            Limit,
            ManageFunctions,
        ]
    };

    pub fn name(self) -> &'static str {
        match self {
            ScopedAction::Post => "post",
            ScopedAction::Consume => "consume",
            ScopedAction::Invoke => "invoke",
            ScopedAction::Read => "read",
            ScopedAction::Deploy => "deploy",
            ScopedAction::Manage => "manage",
            ScopedAction::Work => "work",
            ScopedAction::Reference => "reference",
            ScopedAction::Signal => "signal",
            ScopedAction::Erase => "erase",
            ScopedAction::Limit => "limit",
            ScopedAction::ManageFunctions => "manage-functions",
        }
    }

    /// Whether a permission with this action allows `other` on the same names.
    pub fn includes(self, other: ScopedAction) -> bool {
        self == other || (self, other) == (ScopedAction::Manage, ScopedAction::ManageFunctions)
    }

    pub fn needs_version_5(self) -> bool {
        matches!(self, ScopedAction::Erase | ScopedAction::Limit)
    }
}

/// Written `ACTION:PATTERN` or `ACTION@APPLICATION`.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Permission {
    pub action: ScopedAction,
    /// 1..=`PATTERN_BYTES_MAX` bytes. `*` matches any text, and a backslash makes the next
    /// character literal.
    pub pattern: Box<str>,
    /// `pattern` names an application. Such a permission allows nothing by itself: a task's token
    /// gets one for each code package and queue that the application owns.
    pub is_application: bool,
}

/// At most `PERMISSIONS_MAX`.
pub type Permissions = Arc<[Permission]>;

/// Whether one of them is unknown below cluster version 4.
pub fn needs_version_4(allow: &[Permission]) -> bool {
    allow.iter().any(|one| {
        one.is_application
            || matches!(
                one.action,
                ScopedAction::Work | ScopedAction::Reference | ScopedAction::Signal
            )
    })
}

/// Whether one of them is unknown below cluster version 5.
pub fn needs_version_5(allow: &[Permission]) -> bool {
    allow.iter().any(|one| one.action.needs_version_5())
}

/// Whether one of them is unknown below cluster version 7.
pub fn needs_version_7(allow: &[Permission]) -> bool {
    allow.iter().any(|one| one.action == ScopedAction::ManageFunctions)
}

impl Permission {
    /// The permission for this one name, whatever characters it has.
    pub fn exactly(action: ScopedAction, name: &str) -> Permission {
        let pattern = name.replace('\\', r"\\").replace('*', r"\*").into();
        Permission { action, pattern, is_application: false }
    }

    /// The permission for what this application owns.
    pub fn of_application(action: ScopedAction, application: &str) -> Permission {
        Permission { action, pattern: application.into(), is_application: true }
    }

    /// The permission for every name.
    pub fn all(action: ScopedAction) -> Permission {
        Permission { action, pattern: "*".into(), is_application: false }
    }

    pub fn allows(&self, action: ScopedAction, name: &str) -> bool {
        self.action.includes(action)
            && !self.is_application
            && matches(&self.pattern, name.chars().map(Symbol::Literal))
    }

    /// Whether it allows everything that `other` allows.
    pub fn covers(&self, other: &Permission) -> bool {
        self.action.includes(other.action)
            && match (self.is_application, other.is_application) {
                (false, false) => matches(&self.pattern, Symbols(other.pattern.chars())),
                (false, true) => *self.pattern == *"*",
                (true, true) => self.pattern == other.pattern,
                (true, false) => false,
            }
    }
}

/// The name that an `invoke` pattern must match for tasks in `pool`; `None` for the default pool.
pub fn pool_resource(pool: &str) -> Option<String> {
    (!pool.is_empty() && pool != DEFAULT_POOL).then(|| format!("pool:{pool}"))
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Symbol {
    Wildcard,
    Literal(char),
}

#[derive(Clone)]
struct Symbols<'a>(Chars<'a>);

impl Iterator for Symbols<'_> {
    type Item = Symbol;

    fn next(&mut self) -> Option<Symbol> {
        Some(match self.0.next()? {
            '*' => Symbol::Wildcard,
            '\\' => Symbol::Literal(self.0.next().unwrap_or('\\')),
            other => Symbol::Literal(other),
        })
    }
}

/// A wildcard in `text` is matched only by a wildcard, which is why glob libraries cannot do this.
/// Takes at most the product of both lengths in steps.
fn matches(pattern: &str, mut text: impl Iterator<Item = Symbol> + Clone) -> bool {
    let mut pattern = Symbols(pattern.chars());
    // The positions right after the last wildcard.
    let mut retry = None;
    loop {
        let expected = pattern.next();
        if expected == Some(Symbol::Wildcard) {
            retry = Some((pattern.clone(), text.clone()));
        } else if expected != text.next() {
            let Some((after, rest)) = &mut retry else { return false };
            if rest.next().is_none() {
                return false;
            }
            (pattern, text) = (after.clone(), rest.clone());
        } else if expected.is_none() {
            return true;
        }
    }
}

impl fmt::Display for Permission {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let separator = if self.is_application { '@' } else { ':' };
        write!(f, "{}{separator}{}", self.action.name(), self.pattern)
    }
}

impl FromStr for Permission {
    /// A sentence for the user.
    type Err = String;

    fn from_str(text: &str) -> Result<Permission, String> {
        let shown: String = text.chars().take(64).collect();
        let Some((action, pattern)) =
            text.split_once([':', '@']).filter(|(_, rest)| !rest.is_empty())
        else {
            return Err(format!(
                "Permission {shown:?} is not ACTION:PATTERN, such as post:orders-*"
            ));
        };
        let is_application = text[action.len()..].starts_with('@');
        let is_it = |known: &ScopedAction| known.name().eq_ignore_ascii_case(action.trim());
        let action = ScopedAction::ALL.into_iter().find(is_it).ok_or_else(|| {
            let names = ScopedAction::ALL.map(ScopedAction::name).join(", ");
            format!("Permission {shown:?} has an unknown action; use one of {names}")
        })?;
        if pattern.len() > PATTERN_BYTES_MAX {
            return Err(format!("A pattern may have at most {PATTERN_BYTES_MAX} bytes"));
        }
        if is_application && action == ScopedAction::Reference {
            return Err("An application owns no references. Use reference:PATTERN".into());
        }
        if is_application {
            check_identifier("application name", pattern).map_err(|why| why.to_string())?;
        }
        Ok(Permission { action, pattern: pattern.into(), is_application })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn post(pattern: &str) -> Permission {
        format!("post:{pattern}").parse().unwrap()
    }

    /// Every text of up to `length` of these characters.
    fn texts(alphabet: &str, length: usize) -> Vec<String> {
        let mut all = vec![String::new()];
        let mut from = 0;
        for _ in 0..length {
            let shorter = all[from..].to_vec();
            from = all.len();
            all.extend(
                shorter.iter().flat_map(|one| alphabet.chars().map(move |c| format!("{one}{c}"))),
            );
        }
        all
    }

    #[test]
    fn a_pattern_matches_whole_names() {
        for (pattern, name, expected) in [
            ("orders-*", "orders-", true),
            ("orders-*", "orders-eu/1", true),
            ("orders-*", "my-orders-eu", false),
            ("orders", "orders-eu", false),
            ("orders", "Orders", false),
            ("*-dead", "a-dead-dead", true),
            ("a*b*c", "abbcbc", true),
            ("a*b*c", "acb", false),
            ("a:é*", "a:éx", true),
            ("a?", "ab", false),
            (r"a\*", "ab", false),
            (r"a\*", "a*", true),
        ] {
            assert_eq!(
                post(pattern).allows(ScopedAction::Post, name),
                expected,
                "{pattern} {name}"
            );
        }
        assert!(!post("*").allows(ScopedAction::Consume, "a"));
    }

    #[test]
    fn an_exact_permission_allows_one_name() {
        let names = texts(r"a*\", 4);
        for own in &names {
            let exact = Permission::exactly(ScopedAction::Invoke, own);
            assert!(
                names.iter().all(|name| exact.allows(ScopedAction::Invoke, name) == (name == own))
            );
        }
    }

    #[test]
    fn covering_means_allowing_all_of_the_same_names() {
        let names = texts("abx", 5);
        let patterns: Vec<Permission> = texts("ab*", 3)[1..].iter().map(|one| post(one)).collect();
        for wide in &patterns {
            for narrow in &patterns {
                let allows = |one: &Permission, name: &str| one.allows(ScopedAction::Post, name);
                let is_subset =
                    names.iter().all(|name| !allows(narrow, name) || allows(wide, name));
                assert_eq!(wide.covers(narrow), is_subset, "{wide} {narrow}");
            }
        }
    }

    #[test]
    fn only_all_names_cover_an_application() {
        let shop: Permission = "post@shop".parse().unwrap();
        assert_eq!(shop.to_string(), "post@shop");
        assert!(post("*").covers(&shop) && shop.covers(&shop));
        assert!(!post("s*").covers(&shop) && !shop.covers(&post("shop")));
        assert!(!shop.allows(ScopedAction::Post, "shop") && !post("a@b").is_application);
        assert!("post@s*".parse::<Permission>().is_err());
    }

    #[test]
    fn manage_includes_manage_functions_but_not_the_reverse() {
        use ScopedAction::{Manage, ManageFunctions};
        let (all, functions) = (Permission::all(Manage), Permission::all(ManageFunctions));
        assert_eq!("manage-functions:*".parse(), Ok(functions.clone()));
        assert!(all.allows(ManageFunctions, "a") && all.covers(&functions));
        assert!(!functions.allows(Manage, "a") && !functions.covers(&all));
    }

    #[test]
    fn bad_permissions_are_explained() {
        assert_eq!(" POST:a".parse(), Ok(post("a")));
        for bad in ["", "post", "post:", "write:a", &format!("post:{}", "a".repeat(600))] {
            assert!(bad.parse::<Permission>().is_err(), "{bad}");
        }
    }
}
