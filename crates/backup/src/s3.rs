//! Backups in S3 or a compatible store, configured by the standard `AWS_*` variables.
//!
//! Invariant: an object appears only when its multipart upload is completed, and the completion is
//! conditional on the key being free, if the store supports that.

mod explain;
mod settings;
mod transport;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use object_store::aws::AmazonS3;
use object_store::list::{PaginatedListOptions, PaginatedListStore};
use object_store::multipart::{MultipartStore, PartId};
use object_store::path::Path;
use object_store::{
    GetOptions, GetRange, HeaderMap, HeaderValue, ObjectMeta, ObjectStore, ObjectStoreExt,
    PutPayload,
};

use self::transport::Connector;
use crate::catalog::Listed;
use crate::error::Error;
use crate::files::blocking;

/// S3's limit.
const PARTS_MAX: usize = 10_000;
/// Of every part but the last. Some stores require equal parts, and the size of a backup is not
/// known in advance.
const PART_BYTES: usize = 25 << 20;
const BACKUP_GIB_MAX: u64 = (PARTS_MAX as u64 * PART_BYTES as u64) >> 30;
const _: () = assert!(BACKUP_GIB_MAX == 244, "the manual states this limit");
/// A listing reads at most this many pages, each of at most `PAGE_KEYS_MAX` keys.
const PAGES_MAX: usize = 100;
const PAGE_KEYS_MAX: usize = 1000;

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
    connector: Connector,
    /// Whether a read or a listing has succeeded.
    is_authenticated: Arc<AtomicBool>,
}

impl Bucket {
    /// Sends no request.
    pub async fn connect(name: &str) -> Result<Bucket, Error> {
        settings::check()?;
        let (name, connector) = (Arc::<str>::from(name), Connector::default());
        let store = build(name.clone(), connector.clone(), HeaderMap::new()).await?;
        Ok(Bucket { name, store, connector, is_authenticated: Arc::default() })
    }

    fn explain(&self, doing: &str, key: &str, error: &(dyn std::error::Error + 'static)) -> Error {
        let cause = explain::cause(doing, error, self.is_authenticated.load(Ordering::Relaxed));
        Error::Storage(format!("cannot {doing} s3://{}/{key}: {cause}", self.name))
    }

    /// `None` if there is no such object.
    pub async fn open(&self, key: &str) -> Result<Option<OpenObject>, Error> {
        match self.store.head(&path_of(key)?).await {
            Ok(meta) => {
                self.is_authenticated.store(true, Ordering::Relaxed);
                Ok(Some(OpenObject { bucket: self.clone(), meta }))
            }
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
            self.is_authenticated.store(true, Ordering::Relaxed);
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

    /// Succeeds if there is no such object.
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
    /// conditional completion protects an existing object. Returns whether the key is known to be
    /// free.
    async fn refuse_existing(&self, path: &Path) -> Result<bool, Error> {
        use object_store::Error::{NotFound, PermissionDenied, Unauthenticated};
        match self.store.head(path).await {
            Ok(_) => Err(Error::Exists(format!("s3://{}/{path}", self.name))),
            Err(NotFound { .. }) => Ok(true),
            Err(PermissionDenied { .. } | Unauthenticated { .. }) => Ok(false),
            Err(error) => Err(self.explain("check for an existing", path.as_ref(), &error)),
        }
    }
}

/// A client that adds `headers` to its requests. Building it reads CA certificates.
async fn build(
    bucket: Arc<str>,
    connector: Connector,
    headers: HeaderMap,
) -> Result<AmazonS3, Error> {
    blocking(move || {
        let options = settings::client_options().map_err(invalid_settings)?;
        let mut builder = settings::builder(&bucket, options.with_default_headers(headers));
        if let Some(credentials) = connector.credentials() {
            builder = builder.with_credentials(credentials);
        }
        let store = builder.with_http_connector(connector.clone()).build();
        let store = store.map_err(invalid_settings)?;
        connector.set_credentials(store.credentials());
        Ok(store)
    })
    .await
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
    pub async fn write(&mut self, mut bytes: Bytes) -> Result<(), Error> {
        while !bytes.is_empty() {
            let space = PART_BYTES - self.buffered_bytes;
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
            return Err(Error::Storage(format!(
                "the backup exceeds {BACKUP_GIB_MAX} GiB, the limit for S3. Write it to a file."
            )));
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

    /// `is_unique` says that the key has a random part, so that no other object can have it.
    pub async fn commit(&mut self, is_unique: bool) -> Result<(), Error> {
        if self.buffered_bytes > 0 {
            self.upload_part().await?;
        }
        let bucket = &self.bucket;
        // For stores that ignore or refuse the condition below.
        let is_free = bucket.refuse_existing(&self.path).await? || is_unique;
        // `object_store` has no conditional completion, so a second client adds the header.
        let mut headers = HeaderMap::new();
        headers.insert("if-none-match", HeaderValue::from_static("*"));
        let conditional = build(bucket.name.clone(), bucket.connector.clone(), headers).await?;
        let (path, upload) = (&self.path, &self.upload);
        let mut completed = conditional.complete_multipart(path, upload, self.parts.clone()).await;
        if completed.as_ref().is_err_and(explain::is_not_implemented) {
            if !is_free {
                return Err(Error::Storage(format!(
                    "cannot tell whether s3://{}/{path} exists: the store denies reading it, and \
                     does not support If-None-Match. Allow s3:GetObject and s3:ListBucket, or name \
                     a prefix that ends with /.",
                    bucket.name
                )));
            }
            completed = bucket.store.complete_multipart(path, upload, self.parts.clone()).await;
        }
        match completed {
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
