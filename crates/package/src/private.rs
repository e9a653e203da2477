//! Recognizes private files by their names and contents, and the files of installed dependencies.

use std::path::{Component, Path, PathBuf};

/// Larger files are programs or data, and some runtimes embed keys for their self-tests.
pub(crate) const SCANNED_BYTES_MAX: u64 = 1 << 20;

const HISTORY: [&str; 3] = [".git", ".hg", ".svn"];
const CREDENTIALS: [&str; 6] = [".envrc", ".envs", ".direnv", ".npmrc", ".netrc", ".pypirc"];
const TEMPLATES: [&str; 4] = [".example", ".sample", ".template", ".dist"];
/// Folders that only an installer writes.
const INSTALLED: [&str; 5] =
    ["node_modules", ".yarn", "site-packages", "dist-packages", "vendor/bundle"];

/// The tokens of Bessemer, GitHub, GitLab, Slack, Stripe, npm, PyPI, Anthropic, OpenAI, age and AWS:
/// a prefix, the least length of the rest, and what that has besides letters and digits.
const TOKENS: [(&str, usize, &str); 19] = [
    ("bsa_", 64, ""),
    ("bsm_", 81, "_"),
    ("ghp_", 36, ""),
    ("gho_", 36, ""),
    ("ghs_", 36, ""),
    ("ghu_", 36, ""),
    ("github_pat_", 82, "_"),
    ("glpat-", 20, "_-"),
    ("xoxb-", 40, "-"),
    ("xoxp-", 40, "-"),
    ("sk_live_", 24, ""),
    ("rk_live_", 24, ""),
    ("npm_", 36, ""),
    ("pypi-AgE", 50, "_-"),
    ("sk-ant-", 48, "_-"),
    ("sk-proj-", 48, "_-"),
    ("AGE-SECRET-KEY-1", 58, ""),
    ("aws_secret_access_key", 40, "/+"),
    ("AWS_SECRET_ACCESS_KEY", 40, "/+"),
];

/// What a file holds that must not be packed unasked.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Secret {
    PrivateKey,
    Token,
    Backup,
}

/// The beginning of every backup of a cluster.
pub(crate) const BACKUP_MAGIC: &[u8] = b"BSMBAKUP";

/// `contents` is only the beginning of a file that is too large to scan, or empty.
pub(crate) fn secret_in(path: &Path, contents: &[u8]) -> Option<Secret> {
    let (extension, text) =
        (path.extension().unwrap_or_default(), String::from_utf8_lossy(contents));
    if contents.starts_with(BACKUP_MAGIC) {
        return Some(Secret::Backup);
    }
    // An encryption key is plain hex or base64.
    if ["key", "p12", "pfx"].iter().any(|it| extension == *it) || has_private_key(&text) {
        return Some(Secret::PrivateKey);
    }
    // The admin token can be any text.
    let is_token_file = extension == "token" || path.ends_with(".token");
    (has_token(&text) || has_pool_token(&text) || (is_token_file && !text.is_empty()))
        .then_some(Secret::Token)
}

/// PEM, also inside a JSON string, or PuTTY's format. Code that only names the header has none.
fn has_private_key(text: &str) -> bool {
    let mut blocks = text.split("-----BEGIN ").skip(1).filter_map(|rest| rest.split_once("-----"));
    text.starts_with("PuTTY-User-Key-File-")
        || blocks.any(|(label, body)| {
            let body = body.trim_start_matches("\\r");
            let body = body.strip_prefix("\\n").or(body.strip_prefix(['\r', '\n']));
            label.contains("PRIVATE KEY")
                && body.is_some_and(|body| body.trim_start().starts_with(char::is_alphanumeric))
        })
}

fn has_token(text: &str) -> bool {
    TOKENS.into_iter().any(|(prefix, length, others)| {
        let is_part = |byte: &u8| byte.is_ascii_alphanumeric() || others.as_bytes().contains(byte);
        text.split(prefix).skip(1).any(|rest| {
            // AWS's keys have no prefix, so they are known by the name that they are assigned to.
            let rest = rest.trim_start_matches([' ', '"', '\'', ':', '=']).as_bytes();
            rest.get(..length).is_some_and(|it| it.iter().all(is_part) && !is_placeholder(it))
        })
    })
}

/// `pool_NAME_HASH`, in which the name has any length.
fn has_pool_token(text: &str) -> bool {
    text.split("pool_").skip(1).any(|rest| {
        let word = rest.split(char::is_whitespace).next().unwrap_or_default();
        word.split('_').skip(1).any(|part| {
            let length = part.bytes().take_while(u8::is_ascii_hexdigit).count();
            length == 64 && !is_placeholder(&part.as_bytes()[..length])
        })
    })
}

/// Documentation shows tokens such as `ghp_xxxxxxxxxx` and `glpat-your-own-token-goes-here`.
fn is_placeholder(token: &[u8]) -> bool {
    !token.iter().any(|byte| byte.is_ascii_digit() || byte.is_ascii_uppercase())
        || token.windows(10).any(|run| run.iter().all(|it| *it == run[0]) || run == b"EXAMPLEKEY")
}

/// Whether it is the name of a repository's history.
pub(crate) fn is_history(name: &str) -> bool {
    HISTORY.contains(&name)
}

/// Whether it is the name of a `.env` file, other than a template such as `.env.example`.
pub(crate) fn is_env_file(name: &str) -> bool {
    (name.starts_with(".env.") || name.ends_with(".env"))
        && !TEMPLATES.iter().any(|ending| name.ends_with(ending))
}

/// Whether a file or folder of this name holds credentials. A folder `.env` is a virtualenv.
pub(crate) fn holds_credentials(name: &str, is_folder: bool) -> bool {
    CREDENTIALS.contains(&name) || (!is_folder && is_env_file(name))
}

/// Whether it is the data of `bessemer dev`.
pub(crate) fn is_development_cluster(folder: &Path) -> bool {
    let file = folder.join("cluster.json");
    file.metadata().is_ok_and(|about| about.is_file() && about.len() <= SCANNED_BYTES_MAX)
        && std::fs::read_to_string(file).is_ok_and(|text| text.contains("\"admin_token\""))
}

/// Whether the folder's name says that it has only installed dependencies.
pub(crate) fn is_installed_name(folder: &Path) -> bool {
    INSTALLED.iter().any(|name| folder.ends_with(name))
}

/// As `is_installed_name`, for a folder on disk. It also knows virtualenvs, Composer and Go.
pub(crate) fn is_installed(folder: &Path) -> bool {
    let has = |names: &[&str]| names.iter().any(|name| folder.join(name).exists());
    is_installed_name(folder)
        || has(&["pyvenv.cfg", "conda-meta"])
        || (folder.ends_with("vendor") && has(&["autoload.php", "modules.txt"]))
}

/// Whether it is the folder in which a Python distribution lists its files, in `RECORD`.
pub(crate) fn is_distribution(folder: &Path) -> bool {
    folder.extension().is_some_and(|extension| extension == "dist-info")
}

/// The files that a `RECORD` lists, if its distribution was installed into `folder`.
pub(crate) fn recorded(folder: &Path, record: &[u8]) -> Vec<PathBuf> {
    let text = String::from_utf8_lossy(record);
    let paths = text.lines().filter_map(|line| line.rsplitn(3, ',').nth(2));
    // `pip install --target` records its programs as `../../bin/NAME`, and moves them to `bin`.
    let below = |path: &str| {
        let parts = Path::new(path.trim_matches('"')).components();
        folder.join(PathBuf::from_iter(parts.filter(|part| matches!(part, Component::Normal(_)))))
    };
    paths.map(below).collect()
}
