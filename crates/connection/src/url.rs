//! The URL of a node.

/// Adds the default port, and keeps only the scheme `https://`. An error completes a sentence that
/// starts with the URL.
pub fn host_port(url: &str) -> Result<String, &'static str> {
    let (scheme, default_port, rest) = match url.split_once("://") {
        Some((scheme, rest)) if scheme.eq_ignore_ascii_case("https") => ("https://", 443, rest),
        Some((scheme, rest)) if scheme.eq_ignore_ascii_case("http") => ("", 80, rest),
        Some(_) | None => ("", 80, url),
    };
    let rest = rest.trim_end_matches('/');
    if rest.is_empty() || rest.contains(['/', '?', '#', '@']) {
        return Err("is not http://host:port or https://host:port");
    }
    match rest.rsplit_once(':') {
        Some((_, port)) if port.parse::<u16>().is_ok() => Ok(format!("{scheme}{rest}")),
        Some((_, end)) if !end.ends_with(']') => Err("has no valid port"),
        _ => Ok(format!("{scheme}{rest}:{default_port}")),
    }
}
