//! Decides which values are credentials although nobody has declared them as secrets.
//!
//! Invariant: a value that could be ordinary text is never chosen, because masking it would garble
//! the log, and would reveal the value to anyone who can guess the sentence.

use std::path::Path;

use super::escapes::Encoding;

/// A word of a name that ends with one of these, as in `PGPASSWORD`, marks a secret.
const SECRET_ENDINGS: [&str; 9] = [
    "PASSWORD",
    "PASSWD",
    "PASSPHRASE",
    "SECRET",
    "TOKEN",
    "CREDENTIAL",
    "APIKEY",
    "ACCESSKEY",
    "ACCOUNTKEY",
];
const SECRET_WORDS: [&str; 9] =
    ["KEY", "PASS", "PWD", "PW", "PAT", "SALT", "AUTHORIZATION", "SECRETKEY", "PRIVATEKEY"];
/// These mark a secret only at the end of a name, so `AUTH_USER_MODEL` is none.
const SECRET_NAME_ENDINGS: [&str; 3] = ["AUTH", "WEBHOOK", "WEBHOOK_URL"];
/// A name that ends with one of these describes a secret, as `TOKEN_URL` does.
const DESCRIPTIONS: [&str; 20] = [
    "ALGORITHM",
    "ARN",
    "BACKEND",
    "DIR",
    "DOMAIN",
    "EMAIL",
    "ENDPOINT",
    "FILE",
    "HEADER",
    "HOST",
    "ID",
    "NAME",
    "PATH",
    "PREFIX",
    "REGION",
    "TYPE",
    "URI",
    "URL",
    "USER",
    "USERNAME",
];
/// Keys that are no secrets.
const OTHER_KEYS: [&str; 7] =
    ["PUBLIC", "PUBLISHABLE", "CACHE", "PARTITION", "ROUTING", "SORT", "IDEMPOTENCY"];
const COMMON_VALUES: [&str; 18] = [
    "anonymous",
    "bessemer",
    "changeme",
    "database",
    "development",
    "disabled",
    "insecure",
    "localhost",
    "optional",
    "password",
    "placeholder",
    "postgres",
    "postgresql",
    "production",
    "rabbitmq",
    "required",
    "sha256",
    "undefined",
];
/// For a value that has letters and other characters.
const MIXED_BYTES_MIN: usize = 6;
/// For one that could be a word or a number.
const PLAIN_BYTES_MIN: usize = 8;
/// A user name of this length without a password is a token, as in Sentry's DSN.
const TOKEN_USER_BYTES_MIN: usize = 20;

/// What must be masked of these environment variables, by name and value.
pub(super) fn credentials_in(variables: impl IntoIterator<Item = (String, String)>) -> Vec<String> {
    let mut found = Vec::new();
    for (name, value) in variables {
        found.extend(embedded(&value));
        if is_secret_name(&name) && is_distinctive(value.trim()) {
            found.push(value);
        }
    }
    found.sort();
    found.dedup();
    found
}

/// The passwords in URLs and the secrets among `name=value` pairs, as written and percent-decoded.
/// Each kind has at most the bytes of `value`.
pub(super) fn embedded(value: &str) -> Vec<String> {
    let urls = value.split_whitespace().flat_map(|word| word.split("://").skip(1));
    let passwords = urls.filter_map(|url| {
        let userinfo = url.rsplit_once('@')?.0;
        let (user, password) = userinfo.split_once(':').unwrap_or((userinfo, ""));
        let is_token = password.is_empty() && user.len() >= TOKEN_USER_BYTES_MIN;
        (!user.contains('/') && user != password).then_some(if is_token { user } else { password })
    });
    let pairs = value.split([' ', '\n', ';', '&', '?', ',']).filter_map(|it| it.split_once('='));
    let pairs = pairs.filter(|(name, _)| is_secret_name(name));
    let parts = passwords.chain(pairs.map(|(_, value)| value.trim_matches(['"', '\''])));
    let decoded =
        |part: &str| String::from_utf8(Encoding::Percent.decode(part.as_bytes(), true)?.text).ok();
    let forms = parts.flat_map(|part| decoded(part).into_iter().chain([part.to_owned()]));
    forms.filter(|form| is_distinctive(form)).collect()
}

fn is_secret_name(name: &str) -> bool {
    let name = name.to_ascii_uppercase();
    let words = name.split(|char: char| !char.is_ascii_alphabetic());
    let words = Vec::from_iter(words.filter(|word| !word.is_empty()));
    let is_secret = |word: &&str| {
        let is_other_key = || words.iter().any(|word| OTHER_KEYS.contains(word));
        [*word, word.strip_suffix('S').unwrap_or(word)].into_iter().any(|word| {
            SECRET_ENDINGS.iter().any(|ending| word.ends_with(ending))
                || (SECRET_WORDS.contains(&word) && !(word == "KEY" && is_other_key()))
        })
    };
    SECRET_NAME_ENDINGS.iter().any(|ending| name.ends_with(ending))
        || (words.iter().any(is_secret)
            && words.last().is_some_and(|last| !DESCRIPTIONS.contains(last)))
}

fn is_distinctive(value: &str) -> bool {
    let letters = value.bytes().filter(u8::is_ascii_alphabetic).count();
    let is_mixed = 0 < letters && letters < value.len();
    value.len() >= if is_mixed { MIXED_BYTES_MIN } else { PLAIN_BYTES_MIN }
        && !COMMON_VALUES.iter().any(|common| value.eq_ignore_ascii_case(common))
        && !(value.starts_with('/') && Path::new(value).exists())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn chosen(name: &str, value: &str) -> Vec<String> {
        credentials_in([(name.to_owned(), value.to_owned())])
    }

    #[test]
    fn a_name_decides_whether_its_value_is_masked() {
        let secret = "PGPASSWORD DB_PASS MYSQL_PWD SECRET_KEY_BASE stripe_api_key GITHUB_TOKEN_2 \
            AWS_SECRET_ACCESS_KEY API_KEYS GCP_CREDENTIALS SLACK_WEBHOOK_URL BASIC_AUTH";
        for name in secret.split_whitespace() {
            assert_eq!(chosen(name, "hunter2"), ["hunter2"], "{name}");
        }
        let other = "PATH TOKEN_URL PASSWORD_FILE AWS_ACCESS_KEY_ID SSH_AUTH_SOCK AUTH_USER_MODEL \
            STRIPE_PUBLISHABLE_KEY SORT_KEY KEYBOARD TOKENIZERS_PARALLELISM BYPASS";
        for name in other.split_whitespace() {
            assert_eq!(chosen(name, "hunter2"), [""; 0], "{name}");
        }
    }

    #[test]
    fn short_and_common_values_and_paths_are_not_masked() {
        let folder = env!("CARGO_MANIFEST_DIR");
        for value in ["", "1", "true", "secret", "3600000", "a1b2c", "Postgres", folder] {
            assert_eq!(chosen("DB_PASSWORD", value), [""; 0], "{value}");
        }
        assert_eq!(chosen("DB_PASSWORD", "correcthorse"), ["correcthorse"]);
    }

    #[test]
    fn passwords_are_found_inside_any_value() {
        for (value, expected) in [
            ("postgres://app:p%40ssword@db/shop", &["p%40ssword", "p@ssword"][..]),
            ("redis://:a/b@c#d1@cache:6379/0", &["a/b@c#d1"]),
            ("amqp://a:first-1@one;amqp://a:second-2@two", &["first-1", "second-2"]),
            ("host=db password='hunter2' user=application", &["hunter2"]),
            ("jdbc:mysql://db/shop?user=app&password=hunter2", &["hunter2"]),
            ("https://0123456789abcdef0123@sentry.test/1", &["0123456789abcdef0123"]),
            ("postgres://shop_app:shop_app@db amqp://guest:guest@mq", &[]),
            ("https://example.test/users/ada:lovelace@home", &[]),
        ] {
            assert_eq!(chosen("SERVICE", value), expected, "{value}");
        }
    }
}
