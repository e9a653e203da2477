//! The files through which a worker gets its attributes and returns a result.
//!
//! Invariant: the worker controls the directory, and the runner may be root. So only a regular file
//! with a single name is read, no link is followed, and opening never blocks.

use std::fs;
use std::io::{self, ErrorKind, Read};
use std::path::{Path, PathBuf};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bessemer_model::encoding::without_mark;
use bessemer_model::limits::{RESPONSE_HEADERS_BYTES_MAX, RESULT_BYTES_MAX};
use bessemer_model::units::ByteSize;
use bessemer_model::work::response::{HEADERS, allowed_header, is_content_type, is_header_value};
use bessemer_model::work::{Headers, TaskResult};
use bessemer_model::{Attribute, AttributeKind};
use rustix::fs::OFlags;
use serde_json::{Map, Value, json};

use super::files::{blocking, open_regular};

/// A variable and the file in `/mnt` that it names. Workers have always been free to use `/mnt`, so
/// the names have a prefix.
#[derive(Clone, Copy)]
pub(crate) struct TaskFile {
    pub variable: &'static str,
    pub name: &'static str,
}

pub(crate) const ATTRIBUTES: TaskFile =
    TaskFile { variable: "ATTRIBUTES_FILE", name: "bessemer-attributes" };
pub(crate) const RESULT: TaskFile = TaskFile { variable: "RESULT_FILE", name: "bessemer-result" };
pub(crate) const RESPONSE: TaskFile =
    TaskFile { variable: "RESPONSE_FILE", name: "bessemer-response" };
pub(crate) const RETRY: TaskFile =
    TaskFile { variable: "BESSEMER_RETRY_FILE", name: "bessemer-retry" };

/// Headers take more bytes in JSON than in HTTP, so this also bounds them.
const RESPONSE_BYTES_MAX: usize = RESPONSE_HEADERS_BYTES_MAX;
const RETRY_BYTES_MAX: usize = 64;
const RESPONSE_EXAMPLE: &str = r#"{"status":201,"content_type":"text/plain"}"#;

/// The contents of `$ATTRIBUTES_FILE`.
pub(crate) fn attributes_json(attributes: &[Attribute]) -> Vec<u8> {
    let entry = |attribute: &Attribute| {
        let value = match attribute.kind() {
            Some(AttributeKind::Binary) => STANDARD.encode(&attribute.value),
            _ => String::from_utf8_lossy(&attribute.value).into_owned(),
        };
        (attribute.name.to_string(), json!({"type": &*attribute.data_type, "value": value}))
    };
    Value::Object(attributes.iter().map(entry).collect()).to_string().into_bytes()
}

/// As `Place::result`, for the worker whose `/mnt` was `dir`.
pub(crate) async fn collect(dir: PathBuf) -> Result<Option<TaskResult>, String> {
    // Most workers write neither, and the kernel knows that without a disk or another thread.
    let is_absent = |file: &TaskFile| {
        fs::symlink_metadata(dir.join(file.name)).is_err_and(|e| e.kind() == ErrorKind::NotFound)
    };
    if [RESULT, RESPONSE].iter().all(is_absent) {
        return Ok(None);
    }
    let read = blocking(move || Ok(read_result(&dir))).await;
    read.unwrap_or_else(|error| Err(format!("Cannot read the result ({error})")))
}

/// As `Place::retry_hint`, for the worker whose `/mnt` was `dir`.
pub(crate) async fn retry_hint(dir: PathBuf) -> Result<String, String> {
    let bytes = blocking(move || Ok(read(&dir, RETRY, RETRY_BYTES_MAX))).await;
    let bytes = bytes.map_err(|error| error.to_string())??.unwrap_or_default();
    Ok(String::from_utf8_lossy(without_mark(&bytes)).trim().to_owned())
}

fn read_result(dir: &Path) -> Result<Option<TaskResult>, String> {
    let body = read(dir, RESULT, RESULT_BYTES_MAX)?;
    let response = read(dir, RESPONSE, RESPONSE_BYTES_MAX)?;
    if body.is_none() && response.is_none() {
        return Ok(None);
    }
    let response = parse_response(&response.unwrap_or_default())
        .map_err(|why| format!("$RESPONSE_FILE {why}. Write JSON such as {RESPONSE_EXAMPLE}"))?;
    Ok(Some(TaskResult { body: body.unwrap_or_default(), ..response }))
}

/// `None` if there is no such file.
fn read(dir: &Path, file: TaskFile, bytes_max: usize) -> Result<Option<Vec<u8>>, String> {
    let variable = file.variable;
    match read_regular(&dir.join(file.name), bytes_max as u64 + 1) {
        Ok(Some(bytes)) if bytes.len() > bytes_max => {
            let limit = ByteSize(bytes_max as u64);
            Err(format!("${variable} is larger than the limit of {limit}. Write less"))
        }
        Ok(Some(bytes)) => Ok(Some(bytes)),
        Ok(None) => Err(format!(
            "${variable} is a link, a directory or a special file. Write or copy the data there"
        )),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(format!("Cannot read ${variable} ({error})")),
    }
}

/// The start of a regular file that has no other name; `None` for anything else.
fn read_regular(path: &Path, bytes_max: u64) -> io::Result<Option<Vec<u8>>> {
    let Some(file) = open_regular(path, OFlags::RDONLY)? else { return Ok(None) };
    let mut bytes = Vec::new();
    file.take(bytes_max).read_to_end(&mut bytes)?;
    Ok(Some(bytes))
}

/// A result without a body. The error continues a sentence.
pub(crate) fn parse_response(bytes: &[u8]) -> Result<TaskResult, String> {
    let bytes = without_mark(bytes);
    let mut result = TaskResult::default();
    if bytes.trim_ascii().is_empty() {
        return Ok(result);
    }
    let fields: Map<String, Value> = serde_json::from_slice(bytes).map_err(|error| {
        format!("is not a JSON object in UTF-8 (line {}, column {})", error.line(), error.column())
    })?;
    for (name, value) in &fields {
        match name.as_str() {
            "status" | "content_type" | "headers" if value.is_null() => {}
            "headers" => result.headers = parse_headers(value)?,
            "status" => {
                let whole = value.as_f64().filter(|number| number.fract() == 0.0);
                let valid = whole.filter(|status| (200.0..=599.0).contains(status));
                let why = "has a status that is not a whole number from 200 to 599";
                result.status = valid.ok_or(why)? as u16;
            }
            "content_type" => {
                let valid = value.as_str().map(str::trim).filter(|text| is_content_type(text));
                result.content_type =
                    valid.ok_or("has a content_type that is not a media type")?.into();
            }
            // Messages are not masked, so the name stays out.
            _ => return Err("has a key other than status, content_type and headers".to_owned()),
        }
    }
    Ok(result)
}

fn parse_headers(headers: &Value) -> Result<Headers, String> {
    let mut parsed = Vec::new();
    for (name, value) in headers.as_object().ok_or("has headers that are not an object")? {
        let name = allowed_header(name)
            .ok_or_else(|| format!("has a header other than {}", HEADERS.join(", ")))?;
        let valid = value.as_str().filter(|text| is_header_value(text));
        let value =
            valid.ok_or_else(|| format!("has a {name} header that is not one line of text"))?;
        parsed.push((name.into(), value.into()));
    }
    Ok(parsed)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use rustix::fs::{CWD, FileType, Mode, mknodat};

    use super::*;

    #[test]
    fn a_response_is_a_status_a_content_type_and_headers() {
        let moved = parse_response(br#"{"headers": {"Location": "/a"}}"#).unwrap();
        assert_eq!(moved.headers, [("location".into(), "/a".into())]);
        let parse_response =
            |bytes: &[u8]| parse_response(bytes).map(|it| (it.status, it.content_type));
        let text =
            "\u{feff}{\"status\": 201,\r\n\"content_type\": \"text/csv; charset=utf-8\"}\r\n";
        assert_eq!(parse_response(text.as_bytes()), Ok((201, "text/csv; charset=utf-8".into())));
        for unset in ["", "\n", "{}", r#"{"status": null}"#] {
            assert_eq!(parse_response(unset.as_bytes()), Ok((0, "".into())), "{unset}");
        }
        for whole in [r#"{"status": 418.0}"#, r#"{"status": 4.18e2}"#] {
            assert_eq!(parse_response(whole.as_bytes()), Ok((418, "".into())), "{whole}");
        }
        for invalid in [
            r#"{"status": 418.5}"#,
            "201",
            "{",
            r#"{"status": 101}"#,
            r#"{"status": 65737}"#,
            r#"{"status": "201"}"#,
            r#"{"cookies": []}"#,
            r#"{"headers": {"Set-Cookie": "a=b"}}"#,
            r#"{"headers": {"Location": "/\nSet-Cookie: a=b"}}"#,
            r#"{"content_type": "html"}"#,
            r#"{"content_type": "text/plain, text/html"}"#,
            r#"{"content_type": "text/plain;\r\nSet-Cookie: a=b"}"#,
        ] {
            assert!(parse_response(invalid.as_bytes()).is_err(), "{invalid}");
        }
    }

    #[test]
    fn only_a_regular_file_within_the_limit_is_a_result() {
        let result_of = |create: fn(&Path, &Path) -> io::Result<()>| {
            let dir = tempfile::tempdir().unwrap();
            let other = dir.path().join("other");
            fs::write(&other, "private").unwrap();
            create(&other, &dir.path().join(RESULT.name)).unwrap();
            read_result(dir.path()).map(|result| result.map(|result| result.body.len()))
        };
        assert_eq!(result_of(|_, _| Ok(())), Ok(None));
        assert_eq!(result_of(|_, to| fs::write(to, "")), Ok(Some(0)));
        let full = result_of(|_, to| fs::write(to, vec![0; RESULT_BYTES_MAX]));
        assert_eq!(full, Ok(Some(RESULT_BYTES_MAX)));
        let over = result_of(|_, to| fs::File::create(to)?.set_len(1 << 30));
        assert!(over.unwrap_err().contains("larger than the limit"));
        for refused in [
            result_of(|from, to| symlink(from, to)),
            result_of(|_, to| symlink("missing", to)),
            result_of(|from, to| fs::hard_link(from, to)),
            result_of(|_, to| fs::create_dir(to)),
            result_of(|_, to| Ok(mknodat(CWD, to, FileType::Fifo, Mode::RWXU, 0)?)),
        ] {
            assert!(refused.unwrap_err().contains("is a link"));
        }
    }

    #[test]
    fn binary_attributes_are_base64() {
        let binary = Attribute { name: "b".into(), data_type: "Binary.x".into(), value: vec![255] };
        let json = attributes_json(&[Attribute::text("a", "\"é"), binary]);
        let expected = json!({
            "a": {"type": "String", "value": "\"é"},
            "b": {"type": "Binary.x", "value": "/w=="},
        });
        assert_eq!(serde_json::from_slice::<Value>(&json).unwrap(), expected);
        assert_eq!(attributes_json(&[]), b"{}");
    }
}
