//! What `object_store` cannot do at the level of HTTP: send `Content-MD5` with a part, and stop
//! retrying after an error that will not go away.
//!
//! Object Lock requires a checksum of each part. `Content-MD5` is part of the original S3 API,
//! whereas some compatible stores refuse the newer `x-amz-checksum-*` headers.

use std::io;
use std::sync::{Arc, OnceLock, Weak};

use base64::prelude::{BASE64_STANDARD, Engine};
use data_encoding::HEXLOWER_PERMISSIVE;
use futures_util::TryStreamExt;
use http::{HeaderValue, Method, StatusCode};
use http_body_util::BodyExt;
use md5::{Digest, Md5};
use object_store::aws::{AwsAuthorizer, AwsCredential, AwsCredentialProvider};
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpRequestBody,
    HttpResponse, HttpService, ReqwestConnector,
};
use object_store::{ClientOptions, CredentialProvider};

use super::settings::{self, is_on};

/// Creates the HTTP clients of a store. Clones share their state.
#[derive(Clone, Debug, Default)]
pub(super) struct Connector {
    /// Set once the store is built. Weak, because a provider owns one of the HTTP clients.
    credentials: Arc<OnceLock<Weak<dyn CredentialProvider<Credential = AwsCredential>>>>,
}

impl HttpConnector for Connector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        // reqwest uses the process's provider. The error only says that one is installed already.
        Arc::unwrap_or_clone(bessemer_tls::provider()).install_default().ok();
        let client = ReqwestConnector::default().connect(options)?;
        Ok(HttpClient::new(Transport { client, connector: self.clone() }))
    }
}

impl Connector {
    pub fn credentials(&self) -> Option<AwsCredentialProvider> {
        self.credentials.get()?.upgrade()
    }

    pub fn set_credentials(&self, credentials: &AwsCredentialProvider) {
        self.credentials.get_or_init(|| Arc::downgrade(credentials));
    }

    /// Replaces the signature, if any, with one that covers all headers.
    async fn sign(&self, request: &mut HttpRequest) -> Result<(), HttpError> {
        if is_on("AWS_SKIP_SIGNATURE") {
            return Ok(());
        }
        let credentials = self.credentials().expect("only a store sends requests");
        let credential = credentials.get_credential().await.map_err(permanent)?;
        let digest = request.headers().get("x-amz-content-sha256").and_then(from_hex);
        AwsAuthorizer::new(&credential, "s3", &settings::region())
            .with_sign_payload(!is_on("AWS_UNSIGNED_PAYLOAD"))
            .with_request_payer(is_on("AWS_REQUEST_PAYER"))
            .try_authorize(request, digest.as_deref())
            .map_err(permanent)
    }
}

#[derive(Debug)]
struct Transport {
    client: HttpClient,
    connector: Connector,
}

#[async_trait::async_trait]
impl HttpService for Transport {
    async fn call(&self, mut request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let is_part = request.method() == Method::PUT
            && request.uri().query().is_some_and(|query| query.contains("partNumber="));
        let has_checksum = request.headers().contains_key("x-amz-checksum-sha256");
        if is_part && !has_checksum && !settings::is_express() {
            let checksum = content_md5(request.body().clone()).await?;
            request.headers_mut().insert("content-md5", checksum);
            self.connector.sign(&mut request).await?;
        }
        let response = self.client.execute(request).await.map_err(|error| {
            let is_handshake = error.kind() == HttpErrorKind::Connect
                && bessemer_tls::external::failure(&error, "", "").is_some();
            if is_handshake { HttpError::new(HttpErrorKind::Unknown, error) } else { error }
        })?;
        match response.status() {
            status @ StatusCode::NOT_IMPLEMENTED => {
                Err(permanent(io::Error::other(format!("{status}: {}", text_of(response).await))))
            }
            _ => Ok(response),
        }
    }
}

/// An error that `object_store` does not retry.
fn permanent(error: impl std::error::Error + Send + Sync + 'static) -> HttpError {
    HttpError::new(HttpErrorKind::Unknown, error)
}

async fn text_of(response: HttpResponse) -> String {
    String::from_utf8_lossy(&response.into_body().bytes().await.unwrap_or_default()).into_owned()
}

async fn content_md5(body: HttpRequestBody) -> Result<HeaderValue, HttpError> {
    let pieces: Vec<_> = body.into_data_stream().try_collect().await?;
    let hash = move || pieces.iter().fold(Md5::new(), Digest::chain_update).finalize();
    let digest = tokio::task::spawn_blocking(hash).await.map_err(permanent)?;
    Ok(BASE64_STANDARD.encode(digest).try_into().expect("base64 is valid in a header"))
}

fn from_hex(value: &HeaderValue) -> Option<Vec<u8>> {
    HEXLOWER_PERMISSIVE.decode(value.as_bytes()).ok()
}
