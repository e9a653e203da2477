//! The settings of an S3 client, from the standard `AWS_*` variables.

use std::time::Duration;

use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey};
use object_store::{Certificate, ClientOptions, RetryConfig};
use rustls::pki_types::CertificateDer;

use crate::error::Error;

/// For one request, which carries one part at most. Below the 5 minutes that a node waits for the
/// reader of a backup.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(240);
const RETRIES_MAX: usize = 8;
const RETRY_TIMEOUT: Duration = Duration::from_secs(270);
/// Each is a source of credentials other than the instance role, if all its variables are set.
const CREDENTIAL_SOURCES: [&[&str]; 4] = [
    &["AWS_ACCESS_KEY_ID"],
    &["AWS_WEB_IDENTITY_TOKEN_FILE", "AWS_ROLE_ARN"],
    &["AWS_CONTAINER_CREDENTIALS_RELATIVE_URI"],
    &["AWS_CONTAINER_CREDENTIALS_FULL_URI", "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"],
];

/// The `AWS_*` variables. An empty one counts as unset, as Compose and Helm produce those.
fn variables() -> impl Iterator<Item = (String, String)> {
    std::env::vars_os().filter_map(|(name, value)| {
        let name = name.into_string().ok().filter(|name| name.starts_with("AWS_"))?;
        // Ignoring an endpoint that is not UTF-8 would send the backup to AWS.
        let value = value.to_string_lossy();
        let value = match name.as_str() {
            "AWS_SECRET_ACCESS_KEY" => value.trim_matches(['\r', '\n']),
            _ => &value,
        };
        (!value.is_empty()).then(|| (name, value.to_owned()))
    })
}

pub(super) fn variable(wanted: &str) -> Option<String> {
    variables().find_map(|(name, value)| (name == wanted).then_some(value))
}

/// Reads a boolean as `object_store` does.
pub(super) fn is_on(name: &str) -> bool {
    let value = variable(name).unwrap_or_default().to_ascii_lowercase();
    matches!(value.as_str(), "1" | "true" | "on" | "yes" | "y")
}

/// S3 Express signs with session keys, which only `object_store` has.
pub(super) fn is_express() -> bool {
    is_on("AWS_S3_EXPRESS")
}

pub(super) fn region() -> String {
    let region = variable("AWS_REGION").or_else(|| variable("AWS_DEFAULT_REGION"));
    region.unwrap_or_else(|| "us-east-1".to_owned())
}

/// The CAs to trust in addition to the system's.
pub(super) fn authorities() -> Result<Vec<CertificateDer<'static>>, String> {
    let Some(path) = variable("AWS_CA_BUNDLE") else { return Ok(Vec::new()) };
    bessemer_tls::external::authorities("AWS_CA_BUNDLE", path.as_ref())
}

/// Reads the system's CAs and `AWS_CA_BUNDLE`. An unusable bundle is reported only when TLS fails:
/// the store may not need it.
pub(super) fn client_options() -> object_store::Result<ClientOptions> {
    // Whoever configures an http:// endpoint has chosen plain HTTP.
    let is_plain = variables()
        .any(|(name, value)| name.starts_with("AWS_ENDPOINT") && value.starts_with("http://"));
    let mut options = ClientOptions::new().with_timeout(REQUEST_TIMEOUT).with_allow_http(is_plain);
    for (name, value) in variables() {
        if let Ok(AmazonS3ConfigKey::Client(key)) = name.to_ascii_lowercase().parse() {
            options = options.with_config(key, value);
        }
    }
    // If reqwest loads the system's CAs itself and finds none, it fails even for plain HTTP.
    let system = bessemer_tls::external::system_authorities();
    for der in system.into_iter().chain(authorities().unwrap_or_default()) {
        options = options.with_root_certificate(Certificate::from_der(&der)?);
    }
    Ok(options.with_no_system_certificates(true))
}

pub(super) fn builder(bucket: &str, options: ClientOptions) -> AmazonS3Builder {
    let retry = RetryConfig {
        max_retries: RETRIES_MAX,
        retry_timeout: RETRY_TIMEOUT,
        ..RetryConfig::default()
    };
    let mut builder = AmazonS3Builder::new().with_client_options(options).with_retry(retry);
    for (name, value) in variables() {
        if name == "AWS_EC2_METADATA_SERVICE_ENDPOINT" {
            builder = builder.with_metadata_endpoint(value.trim_end_matches('/'));
        } else if let Ok(key) = name.to_ascii_lowercase().parse::<AmazonS3ConfigKey>() {
            builder = builder.with_config(key, value);
        }
    }
    let has_endpoint = variables().any(|(name, _)| name.starts_with("AWS_ENDPOINT"));
    let host = is_on("AWS_VIRTUAL_HOSTED_STYLE_REQUEST").then_some(bucket);
    if let Some(endpoint) = partition_endpoint(&region(), host).filter(|_| !has_endpoint) {
        builder = builder.with_endpoint(endpoint);
    }
    // Some stores lack `DeleteObjects`.
    builder.with_disable_bulk_delete(true).with_bucket_name(bucket)
}

/// S3's address in a region outside amazonaws.com, which is the only domain that `object_store`
/// knows. `bucket` is given if it belongs in the host name.
fn partition_endpoint(region: &str, bucket: Option<&str>) -> Option<String> {
    let domain = match region.split('-').next()? {
        "cn" => "amazonaws.com.cn",
        "eusc" => "amazonaws.eu",
        _ => return None,
    };
    let prefix = bucket.map(|bucket| format!("{bucket}.")).unwrap_or_default();
    Some(format!("https://{prefix}s3.{region}.{domain}"))
}

/// Refuses settings on which `object_store` would panic or ask a disabled metadata service.
pub(super) fn check() -> Result<(), Error> {
    let is_set = |wanted: &&str| variables().any(|(name, _)| name == *wanted);
    let has_credentials = CREDENTIAL_SOURCES.iter().any(|source| source.iter().all(is_set));
    let mut is_metadata_disabled = false;
    for (name, value) in variables() {
        is_metadata_disabled |=
            name == "AWS_EC2_METADATA_DISABLED" && value.eq_ignore_ascii_case("true");
        let is_plain = value.bytes().all(|byte| byte.is_ascii_graphic());
        let expected = match name.as_str() {
            "AWS_ENDPOINT"
            | "AWS_ENDPOINT_URL"
            | "AWS_ENDPOINT_URL_S3"
            | "AWS_EC2_METADATA_SERVICE_ENDPOINT" => {
                let is_url = value.parse::<http::Uri>().is_ok_and(|url| {
                    matches!(url.scheme_str(), Some("http" | "https")) && url.host().is_some()
                });
                // The bucket and the key are appended to it.
                (!is_url || !is_plain || value.contains(['?', '#']))
                    .then_some("a URL such as https://s3.example.com, without a query")
            }
            "AWS_REGION" | "AWS_DEFAULT_REGION" => {
                let is_name = value.chars().all(|c| c.is_ascii_alphanumeric() || "-_".contains(c));
                (!is_name).then_some("a region such as eu-west-1")
            }
            "AWS_ACCESS_KEY_ID" | "AWS_SESSION_TOKEN" => {
                (!is_plain).then_some("a value without spaces or line breaks")
            }
            _ => None,
        };
        if let Some(expected) = expected {
            return Err(Error::Invalid(format!("{name} is invalid. Set it to {expected}.")));
        }
    }
    if is_metadata_disabled && !has_credentials {
        return Err(Error::Invalid(
            "there are no S3 credentials, and AWS_EC2_METADATA_DISABLED rules out the instance \
             role. Set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY."
                .to_owned(),
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_region_outside_the_usual_partition_has_its_own_domain() {
        assert_eq!(partition_endpoint("eu-central-1", None), None);
        let china = partition_endpoint("cn-north-1", None);
        assert_eq!(china.as_deref(), Some("https://s3.cn-north-1.amazonaws.com.cn"));
        let sovereign = partition_endpoint("eusc-de-east-1", Some("b"));
        assert_eq!(sovereign.as_deref(), Some("https://b.s3.eusc-de-east-1.amazonaws.eu"));
    }
}
