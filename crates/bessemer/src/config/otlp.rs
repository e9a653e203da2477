//! The keys that concern the export of spans.
//!
//! Invariants: no error quotes a header or the endpoint, which may be credentials; the standard
//! `OTEL_*` variables are never read, so nothing is sent unless `otlp_endpoint` says where.

use bessemer_model::work::Headers;
use bessemer_outbound::HttpOutbound;
use hyper::header::{HeaderName, HeaderValue};
use percent_encoding::percent_decode_str;

use super::NodeConfig;
use super::tasks::is_base_url;

const TRACES_PATH: &str = "/v1/traces";
const HEADERS_MAX: usize = 32;
const SERVICE_NAME_BYTES_MAX: usize = 255;
/// They describe the request's body or its connection.
const FIXED_HEADERS: [&str; 5] =
    ["connection", "content-encoding", "content-length", "content-type", "transfer-encoding"];

/// Where spans go. It has no `Debug`, because the headers may be credentials.
pub struct Collector {
    pub url: Box<str>,
    pub headers: Headers,
    pub client: HttpOutbound,
}

impl NodeConfig {
    pub fn exports_spans(&self) -> bool {
        !self.otlp_endpoint.is_empty()
    }

    /// `None` without `otlp_endpoint`. Reads files, but does not use the network.
    pub fn collector(&self) -> Result<Option<Collector>, String> {
        if !self.exports_spans() {
            return Ok(None);
        }
        if !is_base_url(&self.otlp_endpoint) {
            let problem = "otlp_endpoint is not a URL such as http://collector:4318. It must start \
                           with http:// or https://, and have no user, query or fragment";
            return Err(problem.to_owned());
        }
        if !(1..=SERVICE_NAME_BYTES_MAX).contains(&self.otlp_service_name.len()) {
            return Err(format!("otlp_service_name must have 1 to {SERVICE_NAME_BYTES_MAX} bytes"));
        }
        let base = self.otlp_endpoint.trim_end_matches('/');
        let url = format!("{}{TRACES_PATH}", base.strip_suffix(TRACES_PATH).unwrap_or(base));
        let ca_file = Some(&*self.otlp_ca_file).filter(|path| !path.as_os_str().is_empty());
        let client = HttpOutbound::unrestricted("otlp_ca_file", ca_file)?;
        Ok(Some(Collector { url: url.into(), headers: self.collector_headers()?, client }))
    }

    fn collector_headers(&self) -> Result<Headers, String> {
        let path = &self.otlp_headers_file;
        if path.as_os_str().is_empty() {
            return headers(&self.otlp_headers).map_err(|why| format!("otlp_headers: {why}"));
        }
        if !self.otlp_headers.is_empty() {
            return Err("otlp_headers and otlp_headers_file are both set. Remove one".to_owned());
        }
        let text = std::fs::read_to_string(path).map_err(|error| {
            format!("cannot read otlp_headers_file {}: {error}", path.display())
        })?;
        headers(&text).map_err(|why| format!("otlp_headers_file: {why}"))
    }
}

/// The format of `OTEL_EXPORTER_OTLP_HEADERS`, also in several lines and with comment lines.
fn headers(text: &str) -> Result<Headers, String> {
    let lines = text.lines().filter(|line| !line.trim_start().starts_with('#'));
    let entries = lines.flat_map(|line| line.split(',')).filter(|entry| !entry.trim().is_empty());
    let mut headers = Headers::new();
    for (number, entry) in (1..).zip(entries) {
        let Some((name, value)) = header(entry) else {
            return Err(format!(
                "header {number} is invalid. Write NAME=VALUE, with a comma in VALUE as %2C"
            ));
        };
        if FIXED_HEADERS.contains(&&*name) || headers.iter().any(|(known, _)| *known == name) {
            return Err(format!("header {number} is given twice, or is one that the node sets"));
        }
        if number > HEADERS_MAX {
            return Err(format!("there are more than {HEADERS_MAX} headers"));
        }
        headers.push((name, value));
    }
    Ok(headers)
}

/// With its name in lower case.
fn header(entry: &str) -> Option<(Box<str>, Box<str>)> {
    let (name, value) = entry.split_once('=')?;
    let name = HeaderName::try_from(name.trim()).ok()?;
    let value = percent_decode_str(value.trim()).decode_utf8().ok()?;
    HeaderValue::from_str(&value).ok()?;
    Some((name.as_str().into(), value.into()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn headers_are_decoded_and_never_quoted() {
        let read = headers("# for the vendor\nAuthorization=Basic%20YQ==, a = b%2Cc\n\n").unwrap();
        let expected = [("authorization", "Basic YQ=="), ("a", "b,c")];
        assert_eq!(read, expected.map(|(name, value)| (name.into(), value.into())));
        for text in ["secret", "a secret=b", "a=secret%0A", "secret=1,SECRET=2", "Content-Type=a"] {
            assert!(!headers(text).unwrap_err().contains("secret"), "{text}");
        }
    }

    #[test]
    fn the_path_is_added_once() {
        for endpoint in ["http://c:4318", "http://c:4318/", "http://c:4318/v1/traces"] {
            let config = NodeConfig { otlp_endpoint: endpoint.into(), ..NodeConfig::default() };
            assert_eq!(&*config.collector().unwrap().unwrap().url, "http://c:4318/v1/traces");
        }
        assert!(NodeConfig::default().collector().unwrap().is_none());
    }
}
