//! The file in which a worker or runner names its fallback node for its tasks.
//!
//! Its first line is that node's URL, or empty while a configured address works.

use std::fs::File;
use std::io::Read;
use std::path::PathBuf;

const BYTES_MAX: u64 = 512;

/// `BESSEMER_FALLBACK_URL_FILE`, as one client in a task sees it.
pub struct FallbackFile {
    path: PathBuf,
    scheme: &'static str,
}

impl FallbackFile {
    /// The variable that has the file's path.
    pub const VARIABLE: &str = "BESSEMER_FALLBACK_URL_FILE";

    /// Returns `None` unless all `urls` are in `BESSEMER_NODE_URLS`, because a client with other
    /// URLs may mean another cluster.
    pub fn from_env(urls: &[String]) -> Option<FallbackFile> {
        let (path, nodes) =
            (std::env::var_os(Self::VARIABLE)?, std::env::var("BESSEMER_NODE_URLS"));
        let nodes = nodes.ok()?;
        let applies = urls.iter().all(|url| nodes.split(',').any(|node| node == url));
        applies.then(|| FallbackFile { path: path.into(), scheme: scheme_of(urls) })
    }

    /// The URL that the file has now.
    pub fn url(&self) -> Option<String> {
        let mut text = String::new();
        File::open(&self.path).ok()?.take(BYTES_MAX).read_to_string(&mut text).ok()?;
        let (url, _) = text.split_once('\n')?;
        url.starts_with(self.scheme).then(|| url.to_owned())
    }
}

/// That of an address which a client with these `urls` has learned: TLS if any of them has it.
pub(crate) fn scheme_of(urls: &[String]) -> &'static str {
    let is_clear = |url: &String| url.get(..7).is_some_and(|it| it.eq_ignore_ascii_case("http://"));
    if urls.iter().all(is_clear) { "http://" } else { "https://" }
}
