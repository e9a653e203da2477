//! Where backups are: a local path, or a key or prefix in an S3 bucket.

use std::fmt;
use std::path::PathBuf;

use crate::error::Error;

/// One backup, or a directory or prefix of backups. Parsing does no I/O.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Location {
    Path(PathBuf),
    /// `key` has no leading `/`. It is a prefix if it is empty or ends with `/`.
    S3 {
        bucket: String,
        key: String,
    },
}

impl Location {
    /// Accepts a path, `s3://bucket`, `s3://bucket/key` and `s3://bucket/prefix/`.
    pub fn parse(text: &str) -> Result<Location, Error> {
        let invalid = |fact: &str| {
            Error::Invalid(format!(
                "the backup location {text:?} {fact}. Give a path, or s3://BUCKET/KEY."
            ))
        };
        let Some(rest) = text.strip_prefix("s3://") else {
            return match text {
                "" => Err(invalid("is empty")),
                _ if text.contains("://") => Err(invalid("has an unsupported scheme")),
                _ if resembles_url(text) => {
                    Err(invalid("resembles a URL (start a local path of that name with ./)"))
                }
                _ => Ok(Location::Path(text.into())),
            };
        };
        let (bucket, key) = rest.split_once('/').unwrap_or((rest, ""));
        let is_allowed = |c: char| c.is_ascii_alphanumeric() || "-._".contains(c);
        if !bucket.starts_with(|c: char| c.is_ascii_alphanumeric())
            || !bucket.chars().all(is_allowed)
        {
            return Err(invalid("has no valid bucket name"));
        }
        if key.starts_with('/') || object_store::path::Path::parse(key).is_err() {
            return Err(invalid("has a control character, or an empty, `.` or `..` segment"));
        }
        Ok(Location::S3 { bucket: bucket.to_owned(), key: key.to_owned() })
    }

    /// Refuses a key that is valid in S3, but unlikely to be meant. `parse` accepts it, so that
    /// existing backups with such a key stay readable.
    pub fn check_key(&self) -> Result<(), Error> {
        let Location::S3 { key, .. } = self else { return Ok(()) };
        let has_query = key.split_once('?').is_some_and(|(_, query)| query.contains('='))
            || key.split('/').any(|segment| segment.starts_with(['?', '#']));
        let problem = if has_query {
            "has a query or a fragment, which S3 takes as part of the key. Remove it, and use \
             variables such as AWS_REGION and AWS_ENDPOINT_URL"
        } else if key.trim_end_matches('/').ends_with(char::is_whitespace) {
            "ends with a space. Remove it"
        } else {
            return Ok(());
        };
        Err(Error::Invalid(format!("the backup location \"{self}\" {problem}.")))
    }

    /// The entry `name` of this directory or prefix.
    pub fn join(&self, name: &str) -> Location {
        match self {
            Location::Path(path) => Location::Path(path.join(name)),
            Location::S3 { bucket, key } => {
                let separator = if self.is_prefix() { "" } else { "/" };
                Location::S3 { bucket: bucket.clone(), key: format!("{key}{separator}{name}") }
            }
        }
    }

    /// Whether it is spelled as a directory or prefix: with a final `/`, or as a bare bucket.
    pub(crate) fn is_prefix(&self) -> bool {
        match self {
            Location::Path(path) => path.as_os_str().as_encoded_bytes().ends_with(b"/"),
            Location::S3 { key, .. } => key.is_empty() || key.ends_with('/'),
        }
    }
}

/// Whether a relative path is probably a mistyped address of a bucket.
fn resembles_url(text: &str) -> bool {
    const SCHEMES: [&str; 9] = ["s3", "s3a", "s3n", "gs", "r2", "b2", "http", "https", "arn"];
    let text = text.trim_start().trim_start_matches(['"', '\'']).to_ascii_lowercase();
    let mut after_scheme = SCHEMES.iter().filter_map(|scheme| text.strip_prefix(scheme));
    after_scheme.any(|rest| rest.starts_with([':', ';']) || rest.starts_with("//"))
        || text.split('/').next().is_some_and(|host| host.ends_with(".amazonaws.com"))
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Location::Path(path) => path.display().fmt(f),
            Location::S3 { bucket, key } => write!(f, "s3://{bucket}/{key}"),
        }
    }
}
