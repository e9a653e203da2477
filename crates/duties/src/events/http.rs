//! A route's request as an HTTP event of format 2.0, and the handler's response to it.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bessemer_model::limits::{RESPONSE_HEADERS_BYTES_MAX, RESULT_BYTES_MAX};
use bessemer_model::route::{
    CLIENT_VARIABLE, EventFormat, METHOD_VARIABLE, PARAMETERS_VARIABLE, PATH_VARIABLE,
    QUERY_VARIABLE, ROUTE_VARIABLE,
};
use bessemer_model::work::response::{allowed_header, is_content_type, is_header_value};
use bessemer_model::work::{Job, TaskResult, Variables};
use bessemer_model::{Millis, ProjectId};
use serde_json::{Value, json};

use super::utc;
use crate::sqs::{Account, as_text};

const DEFAULT: &str = "$default";
const JSON: &str = "application/json";

pub(super) fn event(
    job: &Job,
    variables: &Variables,
    at: Millis,
    project: &ProjectId,
    account: Account<'_>,
) -> Value {
    let (path, query) = (find(variables, PATH_VARIABLE), find(variables, QUERY_VARIABLE));
    let (host, format) = (find(&job.headers, "host"), EventFormat::of_task(variables));
    let text = match format {
        None => as_text(&job.payload),
        Some(_) => str::from_utf8(&job.payload)
            .ok()
            .filter(|text| text.is_empty() || is_text_type(find(&job.headers, "content-type"))),
    };
    let route_key = match (format, find(variables, ROUTE_VARIABLE)) {
        (Some(EventFormat::HttpApi), route) if route != "ANY /*" => route,
        _ => DEFAULT,
    };
    let client = Some(find(variables, CLIENT_VARIABLE)).filter(|ip| !ip.is_empty());
    let mut event = json!({
        "version": "2.0",
        "routeKey": route_key,
        "rawPath": path,
        "rawQueryString": query,
        "isBase64Encoded": text.is_none(),
        "requestContext": {
            "accountId": account.number.to_string(),
            "apiId": project.as_str(),
            "domainName": host,
            "domainPrefix": host.split('.').next(),
            "requestId": job.task.to_string(),
            "routeKey": route_key,
            "stage": DEFAULT,
            "time": utc(at).format("%d/%b/%Y:%H:%M:%S +0000").to_string(),
            "timeEpoch": at.0,
            "http": {
                "method": find(variables, METHOD_VARIABLE),
                "path": path,
                "protocol": "HTTP/1.1",
                // Strict parsers need an address.
                "sourceIp": client.unwrap_or("0.0.0.0"),
                "userAgent": find(&job.headers, "user-agent"),
            },
        },
    });
    event["headers"] = job.headers.iter().map(|(name, value)| (&**name, &**value)).collect();
    if let Some(client) = format.and(client) {
        event["headers"]["x-forwarded-for"] = match find(&job.headers, "x-forwarded-for") {
            "" => client.into(),
            earlier => format!("{earlier}, {client}").into(),
        };
    }
    if let Ok(parameters) = serde_json::from_str(find(variables, PARAMETERS_VARIABLE)) {
        event["pathParameters"] = parameters;
    }
    let mut parameters: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for (name, value) in form_urlencoded::parse(query.as_bytes()) {
        parameters.entry(name).or_default().push(value);
    }
    if !parameters.is_empty() {
        let joined = parameters.into_iter().map(|(name, values)| (name, values.join(",")));
        event["queryStringParameters"] = joined.collect();
    }
    if !job.payload.is_empty() {
        event["body"] = text.map_or_else(|| STANDARD.encode(&job.payload), str::to_owned).into();
    }
    event
}

/// AWS encodes a body of any other type as base64, even a form.
fn is_text_type(content_type: &str) -> bool {
    let media_type = content_type.split(';').next().unwrap_or_default().trim().to_ascii_lowercase();
    media_type.starts_with("text/")
        || matches!(media_type.rsplit(['/', '+']).next(), Some("json" | "xml" | "javascript"))
}

/// Empty if it is missing.
fn find<'a>(pairs: &'a Variables, name: &str) -> &'a str {
    pairs.iter().find(|(known, _)| **known == *name).map_or("", |(_, value)| value)
}

/// Replaces a result that has a `statusCode` with the response that it describes. An error fails
/// the task. With a format, a returned string loses its quotes.
pub(super) fn interpret(
    result: &mut TaskResult,
    format: Option<EventFormat>,
) -> Result<(), String> {
    let returned = super::lenient::parse(&result.body).unwrap_or_default();
    if returned.get("statusCode").is_some() {
        *result =
            response(&returned, format).map_err(|why| format!("The HTTP response has {why}"))?;
    } else if let (Some(_), Value::String(text)) = (format, returned) {
        let (body, content_type) = (text.into_bytes(), JSON.into());
        *result = TaskResult { body, status: 200, content_type, ..TaskResult::default() };
    }
    Ok(())
}

/// The error continues a sentence. It quotes nothing, since results are not masked.
fn response(returned: &Value, format: Option<EventFormat>) -> Result<TaskResult, String> {
    let status = scalar(&returned["statusCode"]).and_then(|text| text.parse::<u16>().ok());
    let status = status.filter(|status| (200..=599).contains(status));
    let status = status.ok_or("a statusCode that is not a whole number from 200 to 599")?;
    let body = match &returned["body"] {
        Value::Null => Vec::new(),
        Value::String(text) if returned["isBase64Encoded"].as_bool() == Some(true) => {
            STANDARD.decode(text).map_err(|_| "isBase64Encoded, but a body that is not base64")?
        }
        Value::String(text) => text.clone().into_bytes(),
        other if format == Some(EventFormat::FunctionUrl) => other.to_string().into_bytes(),
        _ => {
            let why = "a body that is not a string. Encode it, for example as JSON, or give the \
                       route the event format function_url";
            return Err(why.into());
        }
    };
    // Numbers such as `1e9` grow when they are encoded again.
    if body.len() > RESULT_BYTES_MAX {
        return Err(format!("a body of more than {} KiB", RESULT_BYTES_MAX >> 10));
    }
    let content_type = match format {
        None => "",
        Some(EventFormat::HttpApi) => "text/plain; charset=utf-8",
        Some(EventFormat::FunctionUrl) => JSON,
    };
    let mut result =
        TaskResult { body, status, content_type: content_type.into(), ..TaskResult::default() };
    let headers = match &returned["headers"] {
        Value::Null => return Ok(result),
        Value::Object(headers) => headers,
        _ => return Err("headers that are not an object".into()),
    };
    // Other headers are dropped, not refused: frameworks add some, such as `Content-Length`.
    for (name, value) in headers.iter().filter(|(_, value)| !value.is_null()) {
        if name.eq_ignore_ascii_case("content-type") {
            let valid = value.as_str().map(str::trim).filter(|text| is_content_type(text));
            result.content_type = valid.ok_or("a Content-Type that is not a media type")?.into();
        } else if let Some(name) = allowed_header(name) {
            let valid = scalar(value).filter(|text| is_header_value(text));
            let value =
                valid.ok_or_else(|| format!("a {name} header that is not one line of text"))?;
            result.headers.push((name.into(), value.into()));
        }
    }
    if result.header_bytes() > RESPONSE_HEADERS_BYTES_MAX {
        return Err(format!("more than {RESPONSE_HEADERS_BYTES_MAX} bytes of headers"));
    }
    Ok(result)
}

fn scalar(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text.clone()),
        Value::Number(_) | Value::Bool(_) => Some(value.to_string()),
        Value::Null | Value::Array(_) | Value::Object(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(returned: &Value) -> Result<TaskResult, String> {
        let mut result = TaskResult { body: returned.to_string().into(), ..TaskResult::default() };
        interpret(&mut result, None).map(|()| result)
    }

    #[test]
    fn a_result_with_a_status_code_is_a_response() {
        let headers = json!({"content-TYPE": "a/b", "Retry-After": 5, "Set-Cookie": "a=b"});
        let full =
            json!({"statusCode": 429, "headers": headers, "body": "/w==", "isBase64Encoded": true});
        let result = read(&full).unwrap();
        assert_eq!((result.status, &*result.content_type, &*result.body), (429, "a/b", &[255][..]));
        assert_eq!(result.headers, [("retry-after".into(), "5".into())]);
        let bare = json!({"statusCode": "204", "headers": null, "cookies": null});
        assert_eq!(read(&bare), Ok(TaskResult { status: 204, ..TaskResult::default() }));
        for other in [json!({"body": "a"}), json!("statusCode"), json!(null)] {
            assert_eq!(read(&other).unwrap().body, other.to_string().as_bytes());
        }
    }

    #[test]
    fn an_invalid_response_is_an_error() {
        for (key, value) in [
            ("statusCode", json!(101)),
            ("statusCode", json!(null)),
            ("body", json!({})),
            ("body", json!("not base64")),
            ("headers", json!([])),
            ("headers", json!({"Content-Type": "html"})),
            ("headers", json!({"Location": "/a\r\nSet-Cookie: a=b"})),
            ("headers", json!({"Location": "a".repeat(RESPONSE_HEADERS_BYTES_MAX)})),
        ] {
            let mut returned = json!({"statusCode": 200, "isBase64Encoded": true});
            returned[key] = value;
            assert!(read(&returned).is_err(), "{returned}");
        }
    }
}
