//! The keys that concern the export of spans.
//!
//! Invariants: no error quotes a header or the endpoint, which may be credentials; the standard
//! `OTEL_*` variables are never read, so nothing is sent unless `otlp_endpoint` says where.

use bessemer_model::work::Headers;
use bessemer_outbound::HttpOutbound;

use super::NodeConfig;
use super::syntax::headers;
use super::tasks::is_base_url;

const TRACES_PATH: &str = "/v1/traces";
const SERVICE_NAME_BYTES_MAX: usize = 255;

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
        let text = crate::text::read_file(path).map_err(|error| {
            format!("cannot read otlp_headers_file {}: {error}", path.display())
        })?;
        headers(&text).map_err(|why| format!("otlp_headers_file: {why}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_path_is_added_once() {
        for endpoint in ["http://c:4318", "http://c:4318/", "http://c:4318/v1/traces"] {
            let config = NodeConfig { otlp_endpoint: endpoint.into(), ..NodeConfig::default() };
            assert_eq!(&*config.collector().unwrap().unwrap().url, "http://c:4318/v1/traces");
        }
        assert!(NodeConfig::default().collector().unwrap().is_none());
    }
}
