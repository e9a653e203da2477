//! Backups in S3 or a compatible store, configured by the standard `AWS_*` variables.
//!
//! Invariant: an object appears only when its multipart upload is completed, and the completion is
//! conditional on the key being free.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use object_store::aws::{AmazonS3, AmazonS3Builder, AmazonS3ConfigKey};
use object_store::list::{PaginatedListOptions, PaginatedListStore};
use object_store::multipart::{MultipartStore, PartId};
use object_store::path::Path;
use object_store::{
    ClientOptions, GetOptions, GetRange, HeaderMap, HeaderValue, ObjectMeta, ObjectStore,
    ObjectStoreExt, PutPayload, RetryConfig,
};

use crate::catalog::Listed;
use crate::error::Error;

/// For one request, which carries one part at most.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(120);
const RETRIES_MAX: usize = 8;
const RETRY_TIMEOUT: Duration = Duration::from_secs(150);
/// S3's limit.
const PARTS_MAX: usize = 10_000;
/// A listing reads at most this many pages, each of at most `PAGE_KEYS_MAX` keys.
const PAGES_MAX: usize = 100;
const PAGE_KEYS_MAX: usize = 1000;
/// An error response may be a whole web page.
const DETAIL_CHARS_MAX: usize = 600;
/// Each is a source of credentials other than the instance role, if all its variables are set.
const CREDENTIAL_SOURCES: [&[&str]; 4] = [
    &["AWS_ACCESS_KEY_ID"],
    &["AWS_WEB_IDENTITY_TOKEN_FILE", "AWS_ROLE_ARN"],
    &["AWS_CONTAINER_CREDENTIALS_RELATIVE_URI"],
    &["AWS_CONTAINER_CREDENTIALS_FULL_URI", "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"],
];

/// The size from which a part is uploaded. It grows, so that 10,000 parts hold 242 GiB.
fn part_bytes(index: usize) -> usize {
    match index {
        ..1000 => 8 << 20,
        1000..4000 => 16 << 20,
        _ => 32 << 20,
    }
}

/// The `AWS_*` variables. An empty one counts as unset, as Compose and Helm produce those.
fn variables() -> impl Iterator<Item = (String, String)> {
    std::env::vars_os()
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)))
        .filter(|(name, value)| name.starts_with("AWS_") && !value.is_empty())
}

fn builder(bucket: &str, headers: HeaderMap) -> AmazonS3Builder {
    let options = ClientOptions::new().with_timeout(REQUEST_TIMEOUT).with_default_headers(headers);
    // Whoever configures an http:// endpoint has chosen plain HTTP.
    let is_plain = variables()
        .any(|(name, value)| name.starts_with("AWS_ENDPOINT") && value.starts_with("http://"));
    let retry = RetryConfig {
        max_retries: RETRIES_MAX,
        retry_timeout: RETRY_TIMEOUT,
        ..RetryConfig::default()
    };
    let mut builder = AmazonS3Builder::new()
        .with_client_options(options.with_allow_http(is_plain))
        .with_retry(retry);
    for (name, value) in variables() {
        if name == "AWS_EC2_METADATA_SERVICE_ENDPOINT" {
            builder = builder.with_metadata_endpoint(value.trim_end_matches('/'));
        } else if let Ok(key) = name.to_ascii_lowercase().parse::<AmazonS3ConfigKey>() {
            builder = builder.with_config(key, value);
        }
    }
    builder.with_bucket_name(bucket)
}

/// Refuses settings on which `object_store` would panic or ask a disabled metadata service.
fn check_variables() -> Result<(), Error> {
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
                (!is_url).then_some("a URL such as https://s3.example.com")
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

fn invalid_settings(error: object_store::Error) -> Error {
    Error::Invalid(format!("the S3 settings are invalid: {error}. Check the AWS_* variables."))
}

fn path_of(key: &str) -> Result<Path, Error> {
    Path::parse(key).map_err(|error| Error::Invalid(format!("invalid S3 key: {error}")))
}

/// A client for one bucket; clones share its connections and credentials.
#[derive(Clone)]
pub(crate) struct Bucket {
    name: Arc<str>,
    store: AmazonS3,
}

impl Bucket {
    /// Sends no request.
    pub async fn connect(name: &str) -> Result<Bucket, Error> {
        check_variables()?;
        let store = build(builder(name, HeaderMap::new())).await?;
        Ok(Bucket { name: name.into(), store })
    }

    fn explain(&self, doing: &str, key: &str, error: &object_store::Error) -> Error {
        use object_store::Error::{PermissionDenied, Unauthenticated};
        let text = error.to_string();
        // `object_store` classifies the errors of only some requests.
        let has = |words: &[&str]| words.iter().any(|word| text.contains(word));
        let remedy = if matches!(error, PermissionDenied { .. } | Unauthenticated { .. })
            || has(&["403 Forbidden", "401 Unauthorized", "InvalidToken", "ExpiredToken"])
        {
            "access was denied. Check AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY or the instance \
             role, and their permissions for the bucket"
        } else if has(&["NoSuchBucket"]) {
            "the bucket does not exist. Create it, or check its name"
        } else if has(&["/latest/api/token", "/latest/meta-data/"]) {
            "no credentials were found. Set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or attach \
             an instance role"
        } else {
            "the request failed. Check AWS_REGION, AWS_ENDPOINT_URL and the store"
        };
        let detail = text.chars().take(DETAIL_CHARS_MAX);
        let detail: String = detail.map(|c| if c.is_control() { ' ' } else { c }).collect();
        Error::Storage(format!("cannot {doing} s3://{}/{key}: {remedy}. ({detail})", self.name))
    }

    /// `None` if there is no such object.
    pub async fn open(&self, key: &str) -> Result<Option<OpenObject>, Error> {
        match self.store.head(&path_of(key)?).await {
            Ok(meta) => Ok(Some(OpenObject { bucket: self.clone(), meta })),
            Err(object_store::Error::NotFound { .. }) => Ok(None),
            Err(error) => Err(self.explain("read", key, &error)),
        }
    }

    /// Up to `count_max` objects directly under `prefix` whose names end with `suffix`.
    pub async fn list(
        &self,
        prefix: &str,
        suffix: &str,
        count_max: usize,
    ) -> Result<Vec<Listed>, Error> {
        let path = path_of(prefix)?;
        let start = (!prefix.is_empty()).then(|| format!("{path}/"));
        let (mut found, mut page_token) = (Vec::new(), None);
        for _ in 0..PAGES_MAX {
            let options = PaginatedListOptions {
                delimiter: Some("/".into()),
                max_keys: Some(PAGE_KEYS_MAX),
                page_token,
                ..PaginatedListOptions::default()
            };
            let page = self.store.list_paginated(start.as_deref(), options).await;
            let page = page.map_err(|error| self.explain("list", prefix, &error))?;
            found.extend(page.result.objects.into_iter().filter_map(|meta| {
                let name =
                    meta.location.filename().filter(|name| name.ends_with(suffix))?.to_owned();
                let modified_ms = u64::try_from(meta.last_modified.timestamp_millis()).unwrap_or(0);
                Some(Listed { name, bytes: meta.size, modified_ms })
            }));
            page_token = page.page_token.filter(|token| !token.is_empty());
            if page_token.is_none() || found.len() >= count_max {
                found.truncate(count_max);
                return Ok(found);
            }
        }
        Err(Error::Invalid(format!(
            "s3://{}/{prefix} has too many keys to list: more than {PAGES_MAX} pages of \
             {PAGE_KEYS_MAX}. Give the backups a prefix of their own, or name one backup.",
            self.name
        )))
    }

    pub async fn delete(&self, key: &str) -> Result<(), Error> {
        match self.store.delete(&path_of(key)?).await {
            Ok(()) | Err(object_store::Error::NotFound { .. }) => Ok(()),
            Err(error) => Err(self.explain("delete", key, &error)),
        }
    }

    /// Starts an upload, which shows at once whether the credentials may write.
    pub async fn create(&self, key: &str) -> Result<NewObject, Error> {
        let path = path_of(key)?;
        // Other errors are left to the next request, whose response says why.
        if let Err(exists @ Error::Exists(_)) = self.refuse_existing(&path).await {
            return Err(exists);
        }
        let upload = self.store.create_multipart(&path).await;
        let upload = upload.map_err(|error| self.explain("write", key, &error))?;
        let (parts, buffer) = (Vec::new(), Vec::new());
        Ok(NewObject { bucket: self.clone(), path, upload, parts, buffer, buffered_bytes: 0 })
    }

    /// Denied access is not a refusal: credentials that may only write cannot read, and the
    /// conditional completion protects an existing object.
    async fn refuse_existing(&self, path: &Path) -> Result<(), Error> {
        use object_store::Error::{NotFound, PermissionDenied, Unauthenticated};
        match self.store.head(path).await {
            Ok(_) => Err(Error::Exists(format!("s3://{}/{path}", self.name))),
            Err(NotFound { .. } | PermissionDenied { .. } | Unauthenticated { .. }) => Ok(()),
            Err(error) => Err(self.explain("check for an existing", path.as_ref(), &error)),
        }
    }
}

/// Building a client reads the system's CA certificates.
async fn build(builder: AmazonS3Builder) -> Result<AmazonS3, Error> {
    crate::files::blocking(move || builder.build().map_err(invalid_settings)).await
}

/// One version of an object.
pub(crate) struct OpenObject {
    bucket: Bucket,
    meta: ObjectMeta,
}

impl OpenObject {
    pub fn bytes(&self) -> u64 {
        self.meta.size
    }

    /// Fails if the object was replaced since it was opened.
    pub async fn read(&self, offset: u64, length: usize) -> Result<Bytes, Error> {
        let options = GetOptions {
            range: Some(GetRange::Bounded(offset..offset + length as u64)),
            if_match: self.meta.e_tag.clone(),
            ..GetOptions::default()
        };
        let path = &self.meta.location;
        let read = async { self.bucket.store.get_opts(path, options).await?.bytes().await };
        read.await.map_err(|error| match error {
            object_store::Error::NotFound { .. } => {
                Error::Missing(format!("s3://{}/{path} was deleted meanwhile", self.bucket.name))
            }
            error => self.bucket.explain("read", path.as_ref(), &error),
        })
    }
}

/// A multipart upload, which buffers one part. End it with `commit` or `abort`.
pub(crate) struct NewObject {
    bucket: Bucket,
    path: Path,
    upload: String,
    parts: Vec<PartId>,
    buffer: Vec<Bytes>,
    buffered_bytes: usize,
}

impl NewObject {
    /// Parts but the last have exactly the size of `part_bytes`: some stores require equal ones.
    pub async fn write(&mut self, mut bytes: Bytes) -> Result<(), Error> {
        while !bytes.is_empty() {
            let space = part_bytes(self.parts.len()) - self.buffered_bytes;
            let taken = bytes.split_to(space.min(bytes.len()));
            let is_full = taken.len() == space;
            self.buffered_bytes += taken.len();
            self.buffer.push(taken);
            if is_full {
                self.upload_part().await?;
            }
        }
        Ok(())
    }

    async fn upload_part(&mut self) -> Result<(), Error> {
        if self.parts.len() == PARTS_MAX {
            return Err(Error::Storage(
                "the backup exceeds 242 GiB, the limit for S3. Write it to a file.".to_owned(),
            ));
        }
        let payload: PutPayload = self.buffer.drain(..).collect();
        self.buffered_bytes = 0;
        let store = &self.bucket.store;
        let part = store.put_part(&self.path, &self.upload, self.parts.len(), payload).await;
        let part =
            part.map_err(|error| self.bucket.explain("write", self.path.as_ref(), &error))?;
        self.parts.push(part);
        Ok(())
    }

    pub async fn commit(&mut self) -> Result<(), Error> {
        if self.buffered_bytes > 0 {
            self.upload_part().await?;
        }
        let bucket = &self.bucket;
        // For stores that ignore the condition below.
        bucket.refuse_existing(&self.path).await?;
        // `object_store` has no conditional completion, so a second client adds the header.
        let mut headers = HeaderMap::new();
        headers.insert("if-none-match", HeaderValue::from_static("*"));
        let credentials = bucket.store.credentials().clone();
        let conditional =
            build(builder(&bucket.name, headers).with_credentials(credentials)).await?;
        match conditional.complete_multipart(&self.path, &self.upload, self.parts.clone()).await {
            Ok(_) => Ok(()),
            Err(object_store::Error::Precondition { .. }) => {
                Err(Error::Exists(format!("s3://{}/{}", bucket.name, self.path)))
            }
            Err(error) => Err(bucket.explain("write", self.path.as_ref(), &error)),
        }
    }

    /// Frees the uploaded parts, if the store can be reached.
    pub async fn abort(&self) {
        if let Err(error) = self.bucket.store.abort_multipart(&self.path, &self.upload).await {
            let error = self.bucket.explain("abort the upload of", self.path.as_ref(), &error);
            tracing::warn!(%error, "uploaded parts of a failed backup remain in the bucket");
        }
    }
}
