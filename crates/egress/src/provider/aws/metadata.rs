//! The EC2 instance metadata service, version 2 (IMDSv2): the region and the role's credentials.
//!
//! Invariant: no error contains any part of a response's body.

use std::time::Duration;

use aws_credential_types::Credentials;
use bytes::Bytes;
use http::header::CONTENT_LENGTH;
use http::request::Builder;
use http::{Method, StatusCode};
use serde_json::Value;
use tokio::time::timeout;

use super::account::is_token;
use crate::http::{Url, exchange};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
const RESPONSE_BYTES_MAX: usize = 64 << 10;
/// A session token serves one lookup.
const TOKEN_TTL_S: &str = "60";
const ROLES: &str = "meta-data/iam/security-credentials/";

pub(super) struct Metadata {
    url: Url,
}

impl Metadata {
    pub fn new(url: Url) -> Metadata {
        Metadata { url }
    }

    pub async fn region(&self) -> Result<String, String> {
        let read = async { self.get(&self.token().await?, "meta-data/placement/region").await };
        read.await.map_err(|why| {
            format!(
                "Cannot read the region from the instance metadata at {}: {why}. Set \
                 egress_aws_region",
                self.url.authority
            )
        })
    }

    pub async fn credentials(&self) -> Result<Credentials, String> {
        self.read_credentials().await.map_err(|why| {
            format!(
                "Cannot read credentials from the instance metadata at {}: {why}. Attach an \
                 instance role, or set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY",
                self.url.authority
            )
        })
    }

    async fn read_credentials(&self) -> Result<Credentials, String> {
        let token = self.token().await?;
        let roles = self.get(&token, ROLES).await?;
        let role = roles.lines().next().ok_or("the instance has no role")?;
        let document = self.get(&token, &format!("{ROLES}{role}")).await?;
        let json: Value = serde_json::from_str(&document).unwrap_or_default();
        let field = |name: &str| {
            let value = json[name].as_str().filter(|value| is_token(value));
            value.map(str::to_owned).ok_or_else(|| format!("the response has no valid {name}"))
        };
        let (id, secret) = (field("AccessKeyId")?, field("SecretAccessKey")?);
        Ok(Credentials::new(id, secret, Some(field("Token")?), None, "instance role"))
    }

    async fn token(&self) -> Result<String, String> {
        let request = (self.request(Method::PUT, "api/token"))
            .header("x-aws-ec2-metadata-token-ttl-seconds", TOKEN_TTL_S)
            .header(CONTENT_LENGTH, 0);
        self.send(request).await
    }

    async fn get(&self, token: &str, path: &str) -> Result<String, String> {
        self.send(self.request(Method::GET, path).header("x-aws-ec2-metadata-token", token)).await
    }

    fn request(&self, method: Method, path: &str) -> Builder {
        let base = self.url.target.trim_end_matches('/');
        self.url.request(method, &format!("{base}/latest/{path}"))
    }

    async fn send(&self, request: Builder) -> Result<String, String> {
        let response = timeout(REQUEST_TIMEOUT, async {
            exchange(self.url.connect().await?, request, Bytes::new(), RESPONSE_BYTES_MAX).await
        });
        let response = response.await;
        let response = response
            .map_err(|_| format!("no response within {} s", REQUEST_TIMEOUT.as_secs()))??;
        match response.status {
            StatusCode::OK => Ok(String::from_utf8_lossy(&response.body).trim().to_owned()),
            status => Err(format!("the status is {status}")),
        }
    }
}
