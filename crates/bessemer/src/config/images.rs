//! The images that generated configurations name in `container_images`.

const DEBIAN: &str = "debian:stable-slim";
/// A runtime, the local image that is preferred for it, and the official image to pull otherwise.
pub const IMAGES: [(&str, &str, &str); 11] = [
    ("", "sh", DEBIAN),
    ("sh", "sh", DEBIAN),
    ("bash", "sh", DEBIAN),
    ("binary", "binary", DEBIAN),
    ("go", "go", DEBIAN),
    ("python", "python", "python:3-slim"),
    ("node", "node", "node:lts-slim"),
    ("ruby", "ruby", "ruby:slim"),
    ("php", "php", "php:cli"),
    ("perl", "perl", "perl:slim"),
    ("java", "java", "eclipse-temurin:21-jre"),
];

/// The official image of each runtime, as `NAME=IMAGE`, from `registry` or else Docker Hub.
pub fn official(registry: Option<&str>) -> Vec<String> {
    let prefix = registry.map(|it| format!("{}/", it.trim_end_matches('/'))).unwrap_or_default();
    IMAGES.iter().map(|(runtime, _, image)| format!("{runtime}={prefix}{image}")).collect()
}
