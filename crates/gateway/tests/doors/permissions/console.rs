//! The console's files, sessions and request guards. `matrix.rs` checks its permissions.

use std::io::Read;

use bessemer_gateway::{ConsoleOptions, HttpOptions};
use bessemer_harness::ADMIN;
use bessemer_model::{Millis, Quota, Role};
use bessemer_service::NewToken;
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::fixture::{Fixture, NOW_MS, RUNNER_TOKEN};
use crate::client::{Answer, Server};

pub const OWN: &str = "X-Bessemer-Console: 1\r\n";
const QUEUES: &str = "/ui/api/v1/projects/p/queues";
const SCRIPT: &[u8] = &[b';'; 1_000];

pub fn options(cluster_id: &str) -> HttpOptions {
    const ASSETS: &[(&str, &[u8])] =
        &[("index.html", b"<!doctype html>"), ("lib/a.js", SCRIPT), ("a.css", b"")];
    let console = ConsoleOptions { assets: ASSETS, cluster_id: cluster_id.into(), provider: None };
    HttpOptions { console: Some(console), ..HttpOptions::default() }
}

/// `headers` are whole lines.
pub async fn send(server: &Server, method: &str, path: &str, headers: &str, body: &str) -> Answer {
    let head = format!("Host: x\r\n{headers}Content-Length: {}", body.len());
    server.raw(format!("{method} {path} HTTP/1.1\r\n{head}\r\n\r\n{body}").as_bytes()).await
}

/// The whole response, for those without a length or a body.
async fn text(server: &Server, method: &str, path: &str, headers: &str) -> String {
    let request =
        format!("{method} {path} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n{headers}\r\n");
    let (mut stream, mut text) = (server.connect().await, String::new());
    stream.write_all(request.as_bytes()).await.unwrap();
    stream.read_to_string(&mut text).await.unwrap();
    text
}

pub async fn sign_in(server: &Server, token: &str) -> Answer {
    send(server, "POST", "/ui/session", OWN, &json!({"token": token}).to_string()).await
}

/// The cookie that `answer` sets, with its attributes.
fn set_cookie(answer: &Answer) -> Option<&str> {
    let mut cookies = answer.head.lines().filter_map(|line| line.strip_prefix("set-cookie: "));
    cookies.find(|cookie| !cookie.contains("Max-Age=0"))
}

/// The headers of the console's requests after the sign-in `answer`.
pub fn signed(answer: &Answer) -> String {
    let cookie = set_cookie(answer).and_then(|cookie| cookie.split(';').next());
    format!("Cookie: other=é; {}\r\n{OWN}", cookie.unwrap_or_default())
}

#[tokio::test]
async fn files_have_their_type_are_compressed_and_revalidate() {
    let server = Server::with(options("c"), Quota::default()).await;
    let get = async |path: &str, headers: &str| send(&server, "GET", path, headers, "").await;
    let plain = get("/ui/assets/lib/a.js", "Accept-Encoding: gzip;q=0\r\n").await;
    assert_eq!(plain.header("content-type"), Some("text/javascript; charset=utf-8"));
    assert_eq!((&plain.body[..], plain.header("content-encoding")), (SCRIPT, None));
    let small = get("/ui/assets/lib/a.js", "Accept-Encoding: br, GZIP\r\n").await;
    let mut decoded = Vec::new();
    flate2::read::GzDecoder::new(&small.body[..]).read_to_end(&mut decoded).unwrap();
    assert_eq!((&decoded[..], small.header("content-encoding")), (SCRIPT, Some("gzip")));

    let known = format!("If-None-Match: \"a\", {}\r\n", small.header("etag").unwrap());
    assert!(text(&server, "GET", "/ui/assets/lib/a.js", &known).await.starts_with("HTTP/1.1 304"));
    let other = get("/ui/assets/a.css", &known).await;
    assert_eq!(
        (other.status, other.header("content-type")),
        (200, Some("text/css; charset=utf-8"))
    );
    let head = text(&server, "HEAD", "/ui/assets/lib/a.js", "").await;
    assert!(head.contains("content-length: 1000\r\n") && head.ends_with("\r\n\r\n"), "{head}");
    for missing in ["", "lib", "b.js", "../Cargo.toml", "lib/../a.css", "%2e%2e/build.rs"] {
        assert_eq!(get(&format!("/ui/assets/{missing}"), "").await.status, 404, "{missing}");
    }
    assert_eq!(send(&server, "POST", "/ui/", "", "").await.status, 405);
}

#[tokio::test]
async fn every_view_is_the_page_under_a_strict_policy() {
    let server = Server::with(options("c"), Quota::default()).await;
    for path in ["/ui/", "/ui/p/x/queues/a.js?b=c", "/ui/apis", "/ui/%ff"] {
        let page = send(&server, "GET", path, "", "").await;
        assert_eq!((page.status, &page.body[..]), (200, &b"<!doctype html>"[..]), "{path}");
        let policy = page.header("content-security-policy").unwrap();
        for none in ["default-src", "frame-ancestors", "base-uri", "form-action", "worker-src"] {
            assert!(policy.contains(&format!("{none} 'none'")), "{policy}");
        }
        assert!(!policy.contains("unsafe"), "{policy}");
        assert_eq!(page.header("x-content-type-options"), Some("nosniff"));
        assert_eq!(page.header("cache-control"), Some("no-cache"));
        assert_eq!(page.header("referrer-policy"), Some("same-origin"));
        assert_eq!(page.header("cross-origin-opener-policy"), Some("same-origin"));
    }
    for (path, accept) in [("/ui", ""), ("/", "Accept: text/html,*/*\r\n")] {
        let moved = send(&server, "GET", path, accept, "").await;
        assert_eq!((moved.status, moved.header("location")), (302, Some("ui/")));
    }
    assert_eq!(send(&server, "GET", &format!("/ui{}", "/a".repeat(33)), "", "").await.status, 404);
    assert_eq!(send(&server, "GET", "/", "", "").await.status, 404);
}

#[tokio::test]
async fn without_the_console_its_paths_do_not_exist() {
    let server = Server::start().await;
    for path in ["/", "/ui", "/ui/", "/ui/session", QUEUES] {
        assert_eq!(send(&server, "GET", path, "Accept: text/html\r\n", "").await.status, 404);
    }
    assert_eq!(sign_in(&server, ADMIN).await.status, 404);
}

#[tokio::test]
async fn a_session_describes_its_token_and_hides_it() {
    let fixture = Fixture::start().await;
    let (server, token) = (&fixture.server, fixture.scoped(&["post:a*"]).await.token);
    let answer = sign_in(server, &format!(" {token}\n")).await;
    let cookie = set_cookie(&answer).unwrap();
    assert!(cookie.ends_with("; Max-Age=43200; HttpOnly; SameSite=Strict"), "{cookie}");
    assert!(!format!("{}{}", answer.head, answer.json()).contains(&token[21..]));
    let session = send(server, "GET", "/ui/session", &signed(&answer), "").await;
    assert_eq!(session.header("cache-control"), Some("no-store"));
    let session = session.json();
    assert_eq!(session, answer.json());
    assert_eq!(session["project"], json!({"id": "p", "name": "test"}));
    let shown = ["kind", "name", "role", "scoped", "permissions"].map(|key| &session[key]);
    assert_eq!(json!(shown), json!(["project", "scoped", null, true, ["post:a*"]]));
    assert_eq!(
        sign_in(server, &fixture.role(Role::Member).await.token).await.json()["role"],
        "member"
    );
    assert_eq!(sign_in(server, &fixture.operator().await.token).await.json()["kind"], "operator");
    assert_eq!(sign_in(server, ADMIN).await.json()["kind"], "admin");

    let out = send(server, "DELETE", "/ui/session", &signed(&answer), "").await;
    let name = cookie.split('=').next().unwrap();
    assert!(out.head.contains(&format!("{name}=; Max-Age=0;")), "{out:?}");
    // A cookie's name is derived from a secret, so only its holder learns it.
    for guess in [OWN.to_owned(), format!("Cookie: {name}=AAAA\r\n{OWN}")] {
        let out = send(server, "DELETE", "/ui/session", &guess, "").await;
        assert_eq!((out.status, out.header("set-cookie")), (200, None));
    }
    assert_eq!(answer.head.matches("set-cookie").count(), 1);
    for proxy in ["X-Forwarded-Proto: https\r\n", "Origin: https://x\r\n"] {
        let body = json!({"token": ADMIN}).to_string();
        let answer = send(server, "POST", "/ui/session", &format!("{OWN}{proxy}"), &body).await;
        assert!(set_cookie(&answer).unwrap().ends_with("; Secure"), "{answer:?}");
    }
}

#[tokio::test]
async fn refused_sign_ins_set_no_cookie() {
    let fixture = Fixture::start().await;
    fixture.code("c", &["read:*"]).await;
    let task = fixture.task_token(fixture.running("c").await).await;
    let long = "a".repeat(3_000);
    for (token, status) in [
        (RUNNER_TOKEN, 403),
        (task.as_str(), 403),
        ("", 401),
        ("a\r\nb", 401),
        (long.as_str(), 400),
    ] {
        let answer = sign_in(&fixture.server, token).await;
        assert_eq!((answer.status, answer.header("set-cookie")), (status, None), "{token}");
    }
    for body in [String::new(), "{}".into(), r#"{"token":1}"#.into(), format!("\"{ADMIN}\"")] {
        let answer = send(&fixture.server, "POST", "/ui/session", OWN, &body).await;
        assert_eq!(answer.status, 400, "{body}");
        assert!(!answer.json().to_string().contains(ADMIN));
    }
}

#[tokio::test]
async fn a_session_ends_with_its_token() {
    let fixture = Fixture::start().await;
    let (server, revoked) = (&fixture.server, fixture.role(Role::Owner).await);
    let expires_at = Some(Millis(NOW_MS + 60_000));
    let expiring = fixture.mint(NewToken { expires_at, ..NewToken::new("", Role::Owner) }).await;
    let sessions = [
        signed(&sign_in(server, &revoked.token).await),
        signed(&sign_in(server, &expiring.token).await),
    ];
    let expect = async |statuses: [u16; 2]| {
        for (session, status) in sessions.iter().zip(statuses) {
            for path in ["/ui/session", QUEUES] {
                assert_eq!(send(server, "GET", path, session, "").await.status, status, "{path}");
            }
        }
    };
    expect([200, 200]).await;
    fixture.revoke(&revoked).await;
    expect([401, 200]).await;
    server.world.node.pass(60_000);
    expect([401, 401]).await;
}

#[tokio::test]
async fn a_cookie_is_valid_on_the_nodes_of_its_cluster_only() {
    let start = async |cluster: &str| Server::with(options(cluster), Quota::default()).await;
    let (first, second, foreign) = (start("a").await, start("a").await, start("b").await);
    let (own, other) =
        (signed(&sign_in(&first, ADMIN).await), signed(&sign_in(&foreign, ADMIN).await));
    assert_eq!(send(&second, "GET", QUEUES, &own, "").await.status, 200);
    assert_eq!(send(&foreign, "GET", QUEUES, &own, "").await.status, 401);
    // A browser keeps both, because their names differ.
    assert_ne!(own.split('=').nth(1), other.split('=').nth(1));
    assert_eq!(send(&first, "GET", QUEUES, &format!("{other}{own}"), "").await.status, 200);
    let altered = own.replacen("\r\n", "AAAA\r\n", 1);
    assert_eq!(send(&first, "GET", QUEUES, &altered, "").await.status, 401);
}

#[tokio::test]
async fn requests_from_other_origins_are_refused() {
    let server = Server::with(options("c"), Quota::default()).await;
    let own = signed(&sign_in(&server, ADMIN).await);
    let with = |more: &str| format!("{own}{more}\r\n");
    let (queue, token) = (format!("{QUEUES}/q"), json!({"token": ADMIN}).to_string());
    for headers in [
        own.replace(OWN, ""),
        own.replace(OWN, "X-Bessemer-Console: 0\r\n"),
        with("Sec-Fetch-Site: cross-site"),
        with("Sec-Fetch-Site: same-site\r\nOrigin: http://x"),
        with("Origin: null"),
        with("Origin: http://x:81"),
        with("Origin: http://x.example"),
    ] {
        for (method, path, body) in [
            ("PUT", queue.as_str(), "{}"),
            ("GET", QUEUES, ""),
            ("OPTIONS", QUEUES, ""),
            ("POST", "/ui/session", token.as_str()),
            ("GET", "/ui/session", ""),
            ("DELETE", "/ui/session", ""),
        ] {
            let answer = send(&server, method, path, &headers, body).await;
            assert_eq!(answer.status, 403, "{method} {path} {headers}");
            assert!(!answer.head.contains("access-control") && !answer.head.contains("set-cookie"));
        }
    }
    assert_eq!(server.v1("GET", "/queues/q", "").await.status, 404);
    for headers in [
        with("Origin: http://x"),
        with("Origin: https://lb\r\nSec-Fetch-Site: same-origin"),
        with("Origin: http://lb:81\r\nX-Forwarded-Host: lb:81"),
    ] {
        assert_eq!(send(&server, "GET", QUEUES, &headers, "").await.status, 200, "{headers}");
    }
}

#[tokio::test]
async fn the_cookie_authenticates_only_the_console_and_reaches_no_task() {
    let fixture = Fixture::start().await;
    let (server, own) = (&fixture.server, signed(&sign_in(&fixture.server, ADMIN).await));
    fixture.code("c", &[]).await;
    let route = format!("/r/p/{}", fixture.route("c").await);
    for path in ["/v1/projects/p/queues", "/3/projects/p/queues", "/2/projects/p/tasks"] {
        assert_eq!(send(server, "GET", path, &own, "").await.status, 401, "{path}");
    }
    assert_eq!(send(server, "POST", &route, &own, "").await.status, 401);
    assert_eq!(send(server, "GET", "/ui/api/3/projects/p/queues", &own, "").await.status, 404);
    let bearer = format!("{OWN}Authorization: Bearer {ADMIN}\r\n");
    assert_eq!(send(server, "GET", QUEUES, &bearer, "").await.status, 401);

    let path = "/ui/api/v1/projects/p/codes/c/invoke?wait_ms=0";
    let invoked = send(server, "POST", path, &own, "payload").await;
    assert!(invoked.header("content-security-policy").unwrap().starts_with("sandbox;"));
    assert_eq!(invoked.header("cache-control"), Some("no-store"));
    let task = invoked.json()["task"].as_str().unwrap().to_owned();
    let job = format!("{:?}", fixture.job(fixture.assign(task.parse().unwrap())).await);
    assert!(job.contains("x-bessemer-console"), "{job}");
    assert!(!job.contains("bessemer_session") && !job.contains(ADMIN), "{job}");
}

#[tokio::test]
async fn large_json_is_compressed_on_request() {
    let server = Server::with(options("c"), Quota::default()).await;
    let own = signed(&sign_in(&server, ADMIN).await);
    server.post("q", &"a".repeat(5_000)).await;
    let (path, accepts) =
        (format!("{QUEUES}/q/messages"), format!("{own}Accept-Encoding: gzip\r\n"));
    let plain = send(&server, "GET", &path, &own, "").await;
    let small = send(&server, "GET", &path, &accepts, "").await;
    assert_eq!(small.header("content-encoding"), Some("gzip"));
    let mut decoded = Vec::new();
    flate2::read::GzDecoder::new(&small.body[..]).read_to_end(&mut decoded).unwrap();
    assert_eq!(decoded, plain.body);
    assert_eq!(send(&server, "GET", QUEUES, &accepts, "").await.json()["queues"][0]["name"], "q");
}

#[tokio::test]
async fn names_that_a_browser_would_resolve_have_an_escape() {
    let server = Server::with(options("c"), Quota::default()).await;
    let own = signed(&sign_in(&server, ADMIN).await);
    for (segment, name) in [("@.", "."), ("@..", ".."), ("%40.", "@."), ("a%2Fb", "a/b")] {
        let queue = send(&server, "PUT", &format!("{QUEUES}/{segment}"), &own, "{}").await;
        assert_eq!(queue.json()["name"], name, "{queue:?}");
    }
}
