//! Queue URLs and ARNs.
//!
//! Invariant: the access key selects the project. An address with another account names no queue.

use bessemer_model::QueueName;
use bessemer_service::sqs::Account;
use http::request::Parts;

use super::error::Error;
use super::text::is_queue_name;
use crate::console::OverTls;

const ACCOUNT_DIGITS: usize = 12;

/// What the addresses in a response are built from.
pub(super) struct Site<'a> {
    pub head: &'a Parts,
    pub region: &'a str,
    pub account: u64,
}

impl Site<'_> {
    /// Under the address by which the client reached this node, since some SDKs connect to it.
    pub fn url(&self, queue: &QueueName) -> String {
        let header = |name: &str| self.head.headers.get(name)?.to_str().ok();
        let is_tls = self.head.extensions.get::<OverTls>().is_some()
            || header("x-forwarded-proto").is_some_and(|scheme| scheme.starts_with("https"));
        let scheme = if is_tls { "https" } else { "http" };
        // A host name has at most 253 bytes, and a list repeats it 1,000 times.
        let host = header("host").unwrap_or("localhost");
        format!("{scheme}://{host:.260}/{:012}/{queue}", self.account)
    }

    pub fn arn(&self, queue: &QueueName) -> String {
        self.owner().arn(queue)
    }

    pub fn owner(&self) -> Account<'_> {
        Account { region: self.region, number: self.account }
    }
}

pub(super) fn is_account(text: &str) -> bool {
    text.len() == ACCOUNT_DIGITS && text.bytes().all(|byte| byte.is_ascii_digit())
}

/// Whether it is `/<12 digits>/` and more.
pub(super) fn is_queue_path(path: &str) -> bool {
    path.as_bytes().get(1 + ACCOUNT_DIGITS) == Some(&b'/')
        && path.get(1..=ACCOUNT_DIGITS).is_some_and(is_account)
}

/// `None` unless `name` is valid in SQS.
pub(super) fn queue_named(name: &str) -> Option<QueueName> {
    is_queue_name(name).then(|| QueueName::new(name))
}

/// Fails with `missing` unless `name` is valid and `owner` is `account`. For another account
/// number, the message adds the right one.
pub(super) fn queue_of(
    owner: &str,
    name: &str,
    account: u64,
    missing: impl FnOnce() -> Error,
) -> Result<QueueName, Error> {
    if is_account(owner) && owner.parse() == Ok(account) {
        return queue_named(name).ok_or_else(missing);
    }
    if owner.is_empty() || !owner.bytes().all(|byte| byte.is_ascii_digit()) {
        return Err(missing());
    }
    let Error { code, message } = missing();
    let remedy = format!("Use the account number of this access key, {account:012}.");
    Err(Error::new(code, format!("{message} {remedy}")))
}

/// The owner and the name in a queue's URL or path: its last two segments.
pub(super) fn split_url(url: &str) -> Option<(&str, &str)> {
    let (rest, name) = url.strip_suffix('/').unwrap_or(url).rsplit_once('/')?;
    Some((rest.rsplit('/').next()?, name))
}

/// The queue of a URL, of its path, or of a bare name. The host is ignored.
pub(super) fn queue_of_url(url: &str, account: u64) -> Result<QueueName, Error> {
    match split_url(url) {
        Some((owner, name)) => queue_of(owner, name, account, Error::queue_missing),
        None => queue_named(url).ok_or_else(Error::queue_missing),
    }
}

/// The owner and the name in a queue's ARN. The partition and the region are ignored.
pub(super) fn split_arn(arn: &str) -> Option<(&str, &str)> {
    match arn.splitn(6, ':').collect::<Vec<_>>()[..] {
        ["arn", _, "sqs", _, owner, name] => Some((owner, name)),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_names_a_queue_of_the_own_account_only() {
        let queue = |url| queue_of_url(url, 123_456_789_012).ok().map(|queue| queue.to_string());
        for url in ["https://any:1/123456789012/a.fifo", "/123456789012/a.fifo/", "a.fifo"] {
            assert_eq!(queue(url).as_deref(), Some("a.fifo"), "{url}");
        }
        for url in ["http://h/123456789013/a", "http://h/a", "/123456789012/a.b", "a b", "/"] {
            assert_eq!(queue(url), None, "{url}");
        }
    }
}
