//! Resolves `task_user` to a user id and a group id.

use std::process::Command;

/// Accepts `USER[:GROUP]`, each a name or a number. The default group is the user's primary group,
/// or its uid if it has no account. Refuses root.
pub fn resolve(text: &str) -> Result<(u32, u32), String> {
    resolve_with(text, entry)
}

/// `entry` takes a database and a name or id, and returns the matching line.
pub fn resolve_with(
    text: &str,
    entry: impl Fn(&str, &str) -> Option<String>,
) -> Result<(u32, u32), String> {
    let (user, group) = text.split_once(':').map_or((text, None), |(u, g)| (u, Some(g)));
    let unknown = |kind: &str, name: &str| {
        format!(
            "task_user: there is no {kind} {name:?} on this machine. Create it, or set task_user \
             to UID:GID"
        )
    };
    let account = entry("passwd", user);
    let field = |entry: &Option<String>, index| number(entry.as_ref()?.split(':').nth(index)?);
    let uid = number(user).or(field(&account, 2)).ok_or_else(|| unknown("user", user))?;
    let gid = match group {
        None => field(&account, 3).unwrap_or(uid),
        Some(group) => number(group)
            .or_else(|| field(&entry("group", group), 2))
            .ok_or_else(|| unknown("group", group))?,
    };
    if uid == 0 || gid == 0 {
        return Err(format!(
            "task_user {text:?} has root's user or group id. Choose an unprivileged user, such as \
             nobody"
        ));
    }
    Ok((uid, gid))
}

/// The kernel reads the largest id as "leave it unchanged".
fn number(text: &str) -> Option<u32> {
    text.parse().ok().filter(|id| *id != u32::MAX)
}

/// The line for a name or id in `/etc/DATABASE`, or else in a directory service such as LDAP.
fn entry(database: &str, key: &str) -> Option<String> {
    let find = |text: Vec<u8>| find_line(&String::from_utf8_lossy(&text), key);
    let local = std::fs::read(format!("/etc/{database}")).ok().and_then(find);
    local.or_else(|| find(Command::new("getent").args(["--", database, key]).output().ok()?.stdout))
}

pub fn find_line(database: &str, key: &str) -> Option<String> {
    let matches = |line: &&str| line.split(':').step_by(2).take(2).any(|field| field == key);
    database.lines().find(matches).map(Into::into)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_need_no_account_and_root_is_refused() {
        assert_eq!(resolve("54321:54322"), Ok((54321, 54322)));
        assert_eq!(resolve("54321"), Ok((54321, 54321)));
        for root in ["root", "0", "00", "54321:0", "54321:root", "0:54321"] {
            assert!(resolve(root).unwrap_err().contains("root's user or group"), "{root}");
        }
        for unknown in ["no-such-user", "-1", "4294967295", "54321:", ":54321", "54321:4294967295"]
        {
            assert!(resolve(unknown).unwrap_err().contains("there is no"), "{unknown}");
        }
    }
}
