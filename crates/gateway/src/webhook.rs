//! Webhook requests: their compressed bodies, and the headers that a worker may see.
//!
//! Not here: the routes; each API has its own.
//! Invariants: the size limit applies to the decoded body, which counts as held while it grows; no
//! header that is passed on contains a token that the request presented to Bessemer.

use std::collections::BTreeMap;
use std::io::Read;

use axum::body::Body;
use bessemer_model::limits::BODY_BYTES_MAX;
use bessemer_model::work::Headers;
use bessemer_model::{NotDone, ProjectId};
use bessemer_service::ServiceError;
use bessemer_wire_core::operation::{Admission, Spec};
use flate2::bufread::{DeflateDecoder, MultiGzDecoder, ZlibDecoder};
use http::HeaderMap;
use http::header::{CONTENT_ENCODING, CONTENT_LENGTH};
use percent_encoding::percent_decode_str;
use tokio::sync::OwnedSemaphorePermit;

use crate::call::Call;
use crate::limits::{BodyReader, HeldBody};
use crate::pipeline::{Admitted, Authorized, Pipeline};
use crate::respond::Refusal;

/// Bytes decoded before other tasks get a turn.
const STEP_BYTES: usize = 256 << 10;

/// Headers about the connection, and credentials that a proxy or a browser adds for this host.
const WITHHELD: [&str; 10] = [
    "connection",
    "cookie",
    "expect",
    "keep-alive",
    "proxy-authorization",
    "proxy-connection",
    "te",
    "trailer",
    "transfer-encoding",
    "upgrade",
];

/// The query parameters in which the APIs accept a token.
pub(crate) const TOKEN_PARAMETERS: [&str; 2] = ["token", "oauth"];
/// A shorter value is a parameter of the sender's own, and could be part of any header.
pub(crate) const TOKEN_BYTES_MIN: usize = 16;

/// Reads and decodes the body. Refuses: `WebhookTooLarge`, `Bad` for damaged compressed data, and
/// what `BodyReader::read` refuses.
pub(crate) async fn admit<'a>(
    pipeline: &Pipeline,
    spec: &Spec,
    authorized: Authorized<'a>,
    headers: &mut HeaderMap,
    body: Body,
) -> Result<(Admitted<'a>, HeldBody), Refusal> {
    let limit =
        BodyLimit::of(pipeline, authorized.project(), spec.admission == Admission::Produce)?;
    let read = async {
        let (admitted, held) = authorized.admit(headers, body, limit.bytes_max).await?;
        Ok((admitted, decode(&pipeline.bodies, headers, held, limit.bytes_max).await?))
    };
    read.await.map_err(|refusal| limit.explain(refusal))
}

/// The size limit of a decoded body.
#[derive(Clone, Copy)]
pub(crate) struct BodyLimit {
    pub bytes_max: usize,
    is_quota: bool,
}

impl BodyLimit {
    pub fn of(
        pipeline: &Pipeline,
        project: &ProjectId,
        is_post: bool,
    ) -> Result<BodyLimit, Refusal> {
        let quota = pipeline.service.quota(project)?.webhook_bytes_max as usize;
        // A queue's webhook also accepts whatever an ordinary post does.
        let bytes_max = match is_post {
            true => quota.min(BODY_BYTES_MAX).max(pipeline.bodies.options().request_bytes_max),
            false => quota,
        };
        Ok(BodyLimit { bytes_max, is_quota: !is_post || bytes_max < BODY_BYTES_MAX })
    }

    /// Turns `TooLarge` into `WebhookTooLarge`.
    pub fn explain(self, refusal: Refusal) -> Refusal {
        match refusal {
            Refusal::TooLarge { bytes_max } => {
                Refusal::WebhookTooLarge { bytes_max, is_quota: self.is_quota }
            }
            other => other,
        }
    }
}

/// Decodes gzip and deflate, and removes the headers that described the encoded body. Any other
/// encoding stays, with its header: the sender cannot be changed, and the worker may know it. So does
/// a "gzip" body that a proxy has already decoded.
pub(crate) async fn decode(
    bodies: &BodyReader,
    headers: &mut HeaderMap,
    body: HeldBody,
    bytes_max: usize,
) -> Result<HeldBody, Refusal> {
    let encoding = headers.get(CONTENT_ENCODING).and_then(|value| value.to_str().ok());
    let encoding = encoding.unwrap_or_default().trim().to_ascii_lowercase();
    let encoded = body.bytes();
    let mut decoder: Box<dyn Read + Send> = match encoding.as_str() {
        _ if encoded.is_empty() => return Ok(body),
        "gzip" | "x-gzip" if encoded.starts_with(b"\x1f\x8b") => {
            Box::new(MultiGzDecoder::new(&encoded[..]))
        }
        "deflate" if has_zlib_header(&encoded) => Box::new(ZlibDecoder::new(&encoded[..])),
        // .NET and PHP send the stream without the wrapper that the standard asks for.
        "deflate" => Box::new(DeflateDecoder::new(&encoded[..])),
        _ => return Ok(body),
    };
    let (mut decoded, mut held) = (Vec::new(), None::<OwnedSemaphorePermit>);
    loop {
        let read = decoder.by_ref().take(STEP_BYTES as u64).read_to_end(&mut decoded);
        let read = read.map_err(|error| {
            Refusal::Bad(format!(
                "The body does not match its Content-Encoding {encoding}: {error}"
            ))
        })?;
        if decoded.len() > bytes_max {
            return Err(Refusal::TooLarge { bytes_max });
        }
        let more = bodies.hold(read, true).ok_or(ServiceError::NotDone(NotDone::Overloaded))?;
        match &mut held {
            Some(held) => held.merge(more),
            None => held = Some(more),
        }
        if read < STEP_BYTES {
            break;
        }
        tokio::task::yield_now().await;
    }
    headers.remove(CONTENT_ENCODING);
    headers.remove(CONTENT_LENGTH);
    Ok(body.decoded(decoded, held))
}

/// Source: RFC 1950, section 2.2.
fn has_zlib_header(body: &[u8]) -> bool {
    matches!(*body, [method, flags, ..] if method & 0x0f == 8 && u16::from_be_bytes([method, flags]) % 31 == 0)
}

/// The request's headers for the worker, by ascending name. Repeated ones are joined by commas.
pub(crate) fn headers(call: &Call) -> Headers {
    let in_url = TOKEN_PARAMETERS.iter().filter_map(|name| call.query.get(name));
    let in_url = in_url.filter(|token| token.len() >= TOKEN_BYTES_MIN);
    let tokens: Vec<&str> = in_url.chain([call.identity.token()]).collect();
    headers_without(&call.headers, &tokens)
}

/// As `headers`, without those that contain one of `tokens`.
pub(crate) fn headers_without(headers: &HeaderMap, tokens: &[&str]) -> Headers {
    let mut passed: BTreeMap<&str, String> = BTreeMap::new();
    for (name, value) in headers {
        let value = text(value.as_bytes());
        // Proxies repeat the URL in headers such as X-Original-URI.
        let unescaped = percent_decode_str(&value).decode_utf8_lossy();
        let has_token = |token: &&str| value.contains(token) || unescaped.contains(token);
        if WITHHELD.contains(&name.as_str()) || tokens.iter().any(has_token) {
            continue;
        }
        let joined = passed.entry(name.as_str());
        joined.and_modify(|all| *all = format!("{all}, {value}")).or_insert(value);
    }
    passed.into_iter().map(|(name, value)| (name.into(), value.into())).collect()
}

/// UTF-8, or else Latin-1, which older senders use for header values.
fn text(value: &[u8]) -> String {
    let latin1 = |_| value.iter().copied().map(char::from).collect();
    std::str::from_utf8(value).map_or_else(latin1, str::to_owned)
}
