//! Uploads of code: streaming, the size quota, kept settings and rollbacks.

use std::io::{Cursor, Write};
use std::time::Duration;

use bessemer_gateway::HttpOptions;
use bessemer_model::Quota;
use bessemer_wire_core::v1::code_service_client::CodeServiceClient;
use bessemer_wire_core::v1::stream_service_client::StreamServiceClient;
use bessemer_wire_core::v1::*;
use futures_util::stream;
use serde_json::json;
use tokio::io::AsyncWriteExt;
use tonic::Status;
use zip::ZipWriter;
use zip::write::SimpleFileOptions;

use crate::client::{Server, read_answer, request};
use crate::grpc::{admin, reason};

/// An uncompressed zip with one file, `x`, of this size.
pub fn zip_of(bytes: usize) -> Vec<u8> {
    let mut writer = ZipWriter::new(Cursor::new(Vec::new()));
    let stored = SimpleFileOptions::default().compression_method(zip::CompressionMethod::Stored);
    writer.start_file("x", stored).unwrap();
    writer.write_all(&vec![b'z'; bytes]).unwrap();
    writer.finish().unwrap().into_inner()
}

fn head(method: &str, path: &str, length: usize, more: &[(&str, &str)]) -> Vec<u8> {
    let length = length.to_string();
    let own = [("Content-Type", "multipart/form-data; boundary=b"), ("Content-Length", &length)];
    let head = String::from_utf8(request(method, path, &[&own, more].concat(), "")).unwrap();
    // The helper says that there is no body.
    head.replace("Content-Length: 0\r\n", "").into_bytes()
}

/// A request with a form, as curl sends it.
pub fn form(method: &str, path: &str, parts: &[(&str, &[u8])]) -> Vec<u8> {
    let mut body = Vec::new();
    for (name, data) in parts {
        write!(body, "--b\r\nContent-Disposition: form-data; name=\"{name}\"\r\n\r\n").unwrap();
        body.extend([data, &b"\r\n"[..]].concat());
    }
    body.extend(b"--b--\r\n");
    [head(method, path, body.len(), &[]), body].concat()
}

const CODE: &str = "/v1/projects/p/codes/c";

fn put() -> PutCodeRequest {
    let settings = Some(CodeSettings { command: "true".into(), ..Default::default() });
    PutCodeRequest { project: "p".into(), code: "c".into(), settings, ..Default::default() }
}

async fn streamed(server: &Server, zip: &[u8], announced: usize) -> Result<u32, Status> {
    let first = UploadCodeRequest {
        put: Some(put()),
        package_bytes: announced as u64,
        ..Default::default()
    };
    let part = |part: &[u8]| UploadCodeRequest { part: part.to_vec().into(), ..Default::default() };
    let all: Vec<_> = [first].into_iter().chain(zip.chunks(64 << 10).map(part)).collect();
    let mut client = StreamServiceClient::new(server.channel());
    Ok(client.upload_code(admin(stream::iter(all))).await?.into_inner().revision)
}

#[tokio::test]
async fn packages_do_not_count_against_the_memory_for_bodies() {
    let options = HttpOptions { bodies_bytes_max: 4 << 20, ..HttpOptions::default() };
    let server = Server::with(options, Quota::default()).await;
    let zip = zip_of(10 << 20);
    assert_eq!(streamed(&server, &zip, zip.len()).await.unwrap(), 1);
    let parts = [("package", &zip[..]), ("settings", br#"{"command":"true"}"#)];
    assert_eq!(server.raw(&form("PUT", CODE, &parts)).await.json()["revision"], 2);
    for revision in [1, 2] {
        let path = format!("/codes/c/package?revision={revision}");
        assert!(server.v1("GET", &path, "").await.body == zip);
    }
    let cut = streamed(&server, &zip[..100], zip.len()).await.unwrap_err();
    assert!(cut.message().contains("The parts have 100 bytes"), "{cut}");
}

#[tokio::test]
async fn the_quota_holds_to_the_byte_on_every_api() {
    let (fits, over) = (zip_of(300_000), zip_of(300_001));
    let quota = Quota { package_bytes_max: fits.len() as u64, ..Quota::default() };
    let server = Server::with(HttpOptions::default(), quota).await;
    let mut codes = CodeServiceClient::new(server.channel());
    let names_it = |text: &str| {
        text.contains(&format!("({} bytes)", fits.len())) && text.contains("bessemer project quota")
    };
    for (zip, status) in [(&fits, 200), (&over, 413)] {
        let literal =
            format!("b'{}'", zip.iter().map(|byte| format!("\\x{byte:02x}")).collect::<String>());
        let (settings, data) = (br#"{"command":"true"}"#, br#"{"name":"c"}"#);
        for request in [
            form("PUT", CODE, &[("settings", settings), ("package", zip)]),
            form("POST", "/2/projects/p/codes", &[("data", data), ("file", zip)]),
            form("POST", "/2/projects/p/codes", &[("data", data), ("file", literal.as_bytes())]),
        ] {
            let answer = server.raw(&request).await;
            assert_eq!(answer.status, status, "{answer:?}");
            assert_eq!(names_it(&answer.json().to_string()), status == 413, "{answer:?}");
        }
        let whole = PutCodeRequest { package: Some(zip.clone().into()), ..put() };
        let whole = codes.put_code(admin(whole)).await.err();
        for refused in [whole, streamed(&server, zip, zip.len()).await.err()] {
            let is_told = |told: &Status| names_it(told.message()) && reason(told).2 == "refused";
            assert_eq!(
                refused.as_ref().map(is_told),
                (status == 413).then_some(true),
                "{refused:?}"
            );
        }
    }
    let waits = head("PUT", CODE, 100 << 20, &[("Expect", "100-continue")]);
    assert_eq!(server.raw(&waits).await.status, 413, "without a byte of the body");
    assert_eq!(server.v1("GET", "/codes/c", "").await.json()["revision"], 5);
}

#[tokio::test]
async fn a_form_that_stalls_or_never_begins_is_refused() {
    let options = HttpOptions { body_timeout: Duration::from_millis(300), ..Default::default() };
    let server = Server::with(options, Quota::default()).await;
    let mut stalled = server.connect().await;
    stalled.write_all(&head("PUT", CODE, 1000, &[])).await.unwrap();
    assert_eq!(read_answer(&mut stalled).await.unwrap().status, 408);

    let server = Server::start().await;
    let endless = [head("PUT", CODE, 2 << 20, &[]), vec![b'x'; 2 << 20]].concat();
    let answer = server.raw(&endless).await;
    assert!(answer.json()["detail"].as_str().unwrap().contains("no part boundary"), "{answer:?}");
}

#[tokio::test]
async fn retries_get_their_first_outcome_whatever_was_uploaded_since() {
    let server = Server::start().await;
    let keyed = async |method: &str, rest: &str, key: &str, body: &str| {
        server.call_with(method, &format!("{CODE}{rest}"), &[("Idempotency-Key", key)], body).await
    };
    server.v1("PUT", "/codes/c", r#"{"command":"one","retries":1}"#).await;
    for _ in 0..2 {
        let kept = keyed("PUT", "", "keep", r#"{"keep_settings":true,"config":"x"}"#).await;
        assert_eq!(kept.json(), json!({"name": "c", "revision": 2}));
        assert_eq!(
            keyed("POST", "/rollback", "back", "").await.json(),
            json!({"name": "c", "revision": 3, "restored_revision": 1,
                "dropped_settings": ["config"]})
        );
        server.v1("PUT", "/codes/c", r#"{"command":"other"}"#).await;
    }
    assert_eq!(keyed("POST", "/rollback", "back", r#"{"revision":2}"#).await.status, 422);
    assert_eq!(keyed("PUT", "", "keep", r#"{"command":"one","config":"x"}"#).await.status, 422);
    assert_eq!(server.v1("GET", "/codes/c", "").await.json()["revision"], 5);
}

#[tokio::test]
async fn grpc_keeps_drops_and_rolls_back() {
    let server = Server::start().await;
    let mut codes = CodeServiceClient::new(server.channel());
    let full = CodeSettings {
        command: "true".into(),
        stack: "ruby-2.1".into(),
        writable_root: true,
        retries: Some(2),
        retry_delay_ms: Some(0),
        ..Default::default()
    };
    let package = |bytes| Some(zip_of(bytes).into());
    let first = PutCodeRequest { settings: Some(full.clone()), package: package(1), ..put() };
    codes.put_code(admin(first)).await.unwrap();
    let drop_settings = vec!["retries".to_owned()];
    let kept = PutCodeRequest { keep_settings: true, drop_settings, package: package(2), ..put() };
    let kept = codes.put_code(admin(kept)).await.unwrap().into_inner();
    assert_eq!(kept.dropped_settings, ["retries"]);
    let plain = codes.put_code(admin(put())).await.unwrap().into_inner();
    assert_eq!(plain.dropped_settings, ["stack", "writable_root"]);

    let (project, code) = ("p".to_owned(), "c".to_owned());
    let back = RollbackCodeRequest { project, code, revision: 1, ..Default::default() };
    let done = codes.rollback_code(admin(back.clone())).await.unwrap().into_inner();
    assert_eq!((done.revision, done.restored_revision), (4, 1));
    let get = GetCodeRequest { project: "p".into(), code: "c".into(), stale: false };
    let found = codes.get_code(admin(get)).await.unwrap().into_inner();
    let (priority, revision_policy) = (Priority::Low.into(), RevisionPolicy::Latest.into());
    assert_eq!(found.settings, Some(CodeSettings { priority, revision_policy, ..full }));
    // The shared package outlives the revision that brought it.
    for _ in 0..21 {
        codes.put_code(admin(put())).await.unwrap();
    }
    assert_eq!(server.v1("GET", "/codes/c/package", "").await.body, zip_of(1));
    let gone = codes.rollback_code(admin(back)).await.unwrap_err();
    assert_eq!(reason(&gone).1, "RevisionMissing");
}
