//! The cause and the remedy of a failed S3 request.

use std::error::Error;

use super::settings;

/// An error response may be a whole web page.
const DETAIL_BYTES_MAX: usize = 600;
/// Text in an error, and what it means. The first match applies. `object_store` exposes neither
/// the status nor the error code of a response.
const CAUSES: [(&[&str], &str); 7] = [
    (&["InvalidObjectState"], "it is archived. To read it, restore it from its storage class"),
    (&["RequestTimeTooSkewed"], "this machine's clock differs from the store's. Correct it"),
    (&["ExpiredToken"], "the session has expired. Renew AWS_SESSION_TOKEN and its keys"),
    (&["NoSuchBucket"], "the bucket does not exist. Create it, or check its name"),
    (
        &["redirect without LOCATION", "AuthorizationHeaderMalformed"],
        "the bucket is in another region. Set AWS_REGION",
    ),
    (
        &["/latest/api/token", "/latest/meta-data/"],
        "no credentials were found. Set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or attach an \
         instance role",
    ),
    (
        &["error sending request"],
        "the store did not respond. Check AWS_ENDPOINT_URL, AWS_REGION and the network",
    ),
];

/// Whether the store lacks a feature that the request used.
pub(super) fn is_not_implemented(error: &object_store::Error) -> bool {
    let text = error.to_string();
    text.contains("501 Not Implemented") || text.contains("<Code>NotImplemented<")
}

/// `doing` is the verb of the request. `is_authenticated` says that the store has accepted the
/// credentials for another request.
pub(super) fn cause(doing: &str, error: &(dyn Error + 'static), is_authenticated: bool) -> String {
    let trusted = "a trusted CA. Set AWS_CA_BUNDLE to a PEM file with its CA";
    if let Some(failure) = bessemer_tls::external::failure(error, "the store", trusted) {
        let unusable = settings::authorities().err().map(|why| format!(" ({why})"));
        return format!("TLS failed: {failure}.{}", unusable.unwrap_or_default());
    }
    let mut text = error.to_string();
    let root = std::iter::successors(error.source(), |&cause| cause.source()).last();
    if let Some(root) = root.map(ToString::to_string).filter(|root| !text.contains(root)) {
        text = format!("{text}: {root}");
    }
    let has = |words: &[&str]| words.iter().any(|word| text.contains(word));
    let remedy = match CAUSES.iter().find(|(words, _)| has(words)) {
        Some((_, remedy)) => remedy,
        None if has(&["403 Forbidden", "401 Unauthorized", "InvalidToken"]) => {
            denied(doing, is_authenticated)
        }
        None => "the request failed. Check AWS_REGION, AWS_ENDPOINT_URL and the store",
    };
    let detail = bessemer_model::text::abridged(&text, DETAIL_BYTES_MAX);
    let detail = detail.replace(char::is_control, " ");
    format!("{remedy}. ({detail})")
}

fn denied(doing: &str, is_authenticated: bool) -> &'static str {
    let secret = settings::variable("AWS_SECRET_ACCESS_KEY").unwrap_or_default();
    match doing {
        "read" if is_authenticated => {
            "the store refuses to return this object. It may be archived, or need s3:GetObject or \
             access to its KMS key"
        }
        "delete" => "the store refuses. The object may be locked, or need s3:DeleteObject",
        _ if secret.contains(char::is_whitespace) => {
            "access was denied, and AWS_SECRET_ACCESS_KEY contains a space or a line break. Check \
             its value"
        }
        _ => {
            "access was denied. Check AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY or the instance \
             role, and their permissions for the bucket"
        }
    }
}
