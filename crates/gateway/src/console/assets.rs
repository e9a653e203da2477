//! The console's files: content types, gzip and revalidation.
//!
//! A file is hashed and compressed once, at its first request. The page refers to the other files
//! by relative URLs, so it works under any path prefix that a proxy removes.

use std::collections::HashMap;
use std::sync::OnceLock;

use axum::body::Body;
use axum::response::Response;
use bytes::Bytes;
use flate2::Compression;
use http::header::{CONTENT_ENCODING, CONTENT_LENGTH, CONTENT_TYPE, ETAG, IF_NONE_MATCH, VARY};
use http::{HeaderMap, HeaderValue, StatusCode};

use super::{gzip, items};

/// Path segments below `/ui/` that a view may have.
const SEGMENTS_MAX: usize = 32;

pub(super) struct Assets {
    files: HashMap<&'static str, (&'static [u8], OnceLock<Prepared>)>,
    /// The page for each number of directories between `/ui/` and the view.
    pages: Vec<OnceLock<Prepared>>,
}

struct Prepared {
    contents: Bytes,
    /// The quoted hash of the contents. It is sent as a weak tag, which covers both encodings.
    tag: String,
    /// `None` if it would not be smaller.
    gzip: Option<Bytes>,
}

impl Prepared {
    fn new(contents: Bytes) -> Prepared {
        let gzip = gzip::compress(&contents, Compression::best());
        Prepared {
            tag: format!("\"{}\"", &blake3::hash(&contents).to_hex()[..24]),
            gzip: (gzip.len() < contents.len()).then(|| Bytes::from(gzip)),
            contents,
        }
    }

    fn respond(&self, name: &str, request: &HeaderMap) -> Response {
        let Prepared { contents, tag, gzip } = self;
        let mut response = Response::new(Body::empty());
        let etag = HeaderValue::from_str(&format!("W/{tag}")).expect("a tag is ASCII");
        response.headers_mut().insert(ETAG, etag);
        response.headers_mut().insert(VARY, HeaderValue::from_static("Accept-Encoding"));
        let is_current = |given: &str| given == "*" || given.trim_start_matches("W/") == tag;
        if items(request, IF_NONE_MATCH).any(is_current) {
            *response.status_mut() = StatusCode::NOT_MODIFIED;
            return response;
        }
        let gzip = gzip.clone().filter(|_| gzip::is_accepted(request));
        let headers = response.headers_mut();
        if gzip.is_some() {
            headers.insert(CONTENT_ENCODING, HeaderValue::from_static("gzip"));
        }
        let body = gzip.unwrap_or_else(|| contents.clone());
        headers.insert(CONTENT_TYPE, HeaderValue::from_static(content_type(name)));
        headers.insert(CONTENT_LENGTH, body.len().into());
        *response.body_mut() = Body::from(body);
        response
    }
}

impl Assets {
    pub fn new(files: &'static [(&'static str, &'static [u8])]) -> Assets {
        let files = files.iter().map(|&(name, contents)| (name, (contents, OnceLock::new())));
        let pages = (0..SEGMENTS_MAX).map(|_| OnceLock::new());
        Assets { files: files.collect(), pages: pages.collect() }
    }

    /// For a path below `/ui/`. Outside `assets/` it is a view, which the page's router resolves.
    /// `None` if there is no such file.
    pub fn respond(&self, path: &str, request: &HeaderMap) -> Option<Response> {
        let file = path.strip_prefix("assets/");
        let name = file.unwrap_or("index.html");
        let (contents, prepared) = self.files.get(name)?;
        let prepared = if file.is_some() {
            prepared.get_or_init(|| Prepared::new(Bytes::from_static(contents)))
        } else {
            let depth = path.matches('/').count();
            self.pages.get(depth)?.get_or_init(|| {
                let root = format!("\"{}", "../".repeat(depth));
                Prepared::new(String::from_utf8_lossy(contents).replace("\"/ui/", &root).into())
            })
        };
        Some(prepared.respond(name, request))
    }
}

fn content_type(name: &str) -> &'static str {
    match name.rsplit_once('.').map_or("", |(_, extension)| extension) {
        "html" => "text/html; charset=utf-8",
        "js" | "mjs" => "text/javascript; charset=utf-8",
        "css" => "text/css; charset=utf-8",
        "json" => "application/json",
        "svg" => "image/svg+xml",
        "png" => "image/png",
        "" | "md" | "txt" => "text/plain; charset=utf-8",
        _ => "application/octet-stream",
    }
}
