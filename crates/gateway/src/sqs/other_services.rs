//! Requests for AWS services other than SQS. Tools such as Terraform check their credentials with
//! `GetCallerIdentity` of STS, so that is served. All others get an error that their SDK can parse.

use axum::response::Response;
use bessemer_model::message::shortened;
use http::header::CONTENT_TYPE;
use http::{HeaderName, HeaderValue};

use super::Exchange;
use super::auth::Signed;
use super::error::{Code, Error};
use super::params::Param;
use super::protocol::Protocol;
use super::tree;
use super::writer::Writer;
use crate::reply::json_response;

const ACTION: &str = "GetCallerIdentity";
const NAMESPACE: &str = "https://sts.amazonaws.com/doc/2011-06-15/";
/// Has the error code in the REST protocols.
const ERROR_TYPE: HeaderName = HeaderName::from_static("x-amzn-errortype");

/// Serves a request that was signed for STS. As on AWS, it needs no permission.
pub(super) fn sts(
    exchange: &mut Exchange<'_>,
    signed: &Signed,
    body: &[u8],
) -> Result<Vec<u8>, Error> {
    let tree = tree::from_query(exchange.head.uri.query().unwrap_or_default().as_bytes(), body)?;
    let action = Param::root(&tree, Protocol::Query).required("Action")?;
    if action != ACTION {
        let action = shortened(action);
        let why = format!("The STS action {action} is not offered: Bessemer serves only {ACTION}.");
        return Err(Error::new(Code::INVALID_ACTION, why));
    }
    exchange.other_verb = "get_caller_identity";
    let Signed { account, access_key_id, .. } = signed;
    let mut out = Writer::result_in(NAMESPACE, exchange.protocol, ACTION, true);
    out.token("Arn", &format_args!("arn:aws:iam::{account:012}:user/{access_key_id}"));
    out.token("UserId", access_key_id);
    out.token("Account", &format_args!("{account:012}"));
    Ok(out.finish_result(ACTION, true, &exchange.request_id))
}

/// `error` in the format of `service`.
pub(super) fn refuse(exchange: &Exchange<'_>, service: &str, error: Error) -> Response {
    let kind = exchange.head.headers.get(CONTENT_TYPE).map_or(&[][..], HeaderValue::as_bytes);
    let (status, code) = (error.status(), error.code.name);
    let message = quick_xml::escape::escape(error.message.as_str());
    let element = format!("<Error><Code>{code}</Code><Message>{message}</Message></Error>");
    let xml = |text: String| json_response(status, "text/xml", text.into_bytes());
    let mut response = match service {
        "s3" => xml(element),
        "ec2" => xml(format!("<Response><Errors>{element}</Errors></Response>")),
        "cloudfront" | "route53" => error.into_response(Protocol::Query, &exchange.request_id),
        _ if kind.starts_with(b"application/x-www-form-urlencoded") => {
            error.into_response(exchange.protocol, &exchange.request_id)
        }
        _ => error.into_response(Protocol::Json, &exchange.request_id),
    };
    response.headers_mut().insert(ERROR_TYPE, HeaderValue::from_static(code));
    response
}
