//! The echo client.

use std::net::Ipv4Addr;

use bessemer_egress::echo::Echo;
use bessemer_tls::Pem;
use bessemer_tls::certificate::Certificate;
use bessemer_tls::issue::{Ca, Validity};
use bessemer_tls::server::Acceptor;
use tokio::net::TcpStream;

use crate::namespace::{assert_contains, isolated};
use crate::server::{Reply, Server, reply};

const SEEN: Ipv4Addr = Ipv4Addr::new(203, 0, 113, 7);

async fn ask(url: &str) -> Result<Ipv4Addr, String> {
    let echo = Echo::parse(url).unwrap();
    echo.ask(TcpStream::connect(echo.resolve().await?).await.unwrap()).await
}

async fn answer_to(reply: Reply) -> Result<Ipv4Addr, String> {
    let server = Server::start(move |_| reply.clone()).await;
    let result = ask(&format!("{}/ip?token=hunter2", server.url())).await;
    assert!(!format!("{result:?}").contains("hunter2"), "{result:?}");
    let requests = server.take();
    assert_eq!(requests.len(), 1);
    assert_eq!(requests[0].line, "GET /ip?token=hunter2");
    assert_eq!(requests[0].headers["host"], format!("127.0.0.1:{}", server.port));
    result
}

#[tokio::test]
async fn reads_text_and_json() {
    for body in [
        "203.0.113.7",
        " 203.0.113.7\r\n",
        "\u{feff}203.0.113.7\n",
        "::ffff:203.0.113.7",
        r#"{"ip": "203.0.113.7", "city": "Köln"}"#,
        "\u{feff}{\n  \"origin\": \"203.0.113.7, 203.0.113.7\"\n}\n",
    ] {
        assert_eq!(answer_to(reply(200, body)).await, Ok(SEEN), "{body:?}");
    }
    for raw in [
        "HTTP/1.0 200 OK\r\n\r\n203.0.113.7",
        "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n4\r\n203.\r\n7\r\n0.113.7\r\n0\r\n\r\n",
    ] {
        assert_eq!(answer_to(Reply::Bytes(raw.into())).await, Ok(SEEN), "{raw:?}");
    }
}

#[tokio::test]
async fn refuses_other_responses() {
    let raw = |text: &str| Reply::Bytes(text.into());
    for (response, expected) in [
        (reply(200, ""), "is neither one address"),
        (reply(200, "<p>\x1b[2J\n203.0.113.7</p>"), "\"<p>?[2J 203.0.113.7</p>\" is neither"),
        (reply(200, r#"{"origin": "203.0.113.7, 192.0.2.1"}"#), "is neither one address"),
        (reply(200, r#"{"ip": 7}"#), "is neither one address"),
        (reply(200, &"[".repeat(10_000)), "[[[...\" is neither"),
        (reply(200, "2001:db8::1"), "the IPv6 address 2001:db8::1"),
        (reply(200, &" ".repeat(20_000)), "larger than 16384 bytes"),
        (reply(503, "203.0.113.7"), "the status is 503"),
        (raw("HTTP/1.1 302 Found\r\nLocation: /\r\n\r\n"), "redirects are not followed"),
        (raw("HTTP/1.1 200 OK\r\nContent-Length: 12\r\n\r\n203.0.113.7"), "is incomplete"),
        (raw(&format!("HTTP/1.1 200 OK\r\nA: {}\r\n\r\n", "a".repeat(99_999))), "not valid HTTP"),
        (raw("SSH-2.0-OpenSSH\r\n"), "not valid HTTP"),
        (raw(""), "ended without a response"),
        (Reply::Stall(String::new()), "no response within 5 s"),
        (Reply::Stall("HTTP/1.0 200 OK\r\n\r\n203.0.113.7".into()), "no response within 5 s"),
    ] {
        assert_contains(&answer_to(response).await.unwrap_err(), expected);
    }
}

#[test]
fn refuses_invalid_urls() {
    for (url, expected) in [
        ("", "is not a valid URL"),
        ("http://a b/", "is not a valid URL"),
        ("echo.example", "must start with http:// or https://"),
        ("ftp://echo.example", "must start with http:// or https://"),
        ("http://:80/", "has no host"),
        ("http://echo.example:0/", "must have a port from 1 to 65535"),
        ("http://echo.example:65536/", "must have a port from 1 to 65535"),
        ("https://user:secret@echo.example", "must not contain a user name or password"),
        ("http://[2001:db8::1]/", "has an IPv6 address"),
    ] {
        assert_contains(&Echo::parse(url).unwrap_err(), &format!("egress_echo_url {expected}"));
    }
}

#[test]
fn verifies_https_servers() {
    let roots = concat!(env!("CARGO_TARGET_TMPDIR"), "/egress-echo-roots.pem");
    isolated(&[("SSL_CERT_FILE", roots)], async || {
        let [trusted, unknown] = ["a", "b"].map(|name| Ca::new(name, Validity::days(1)).unwrap());
        std::fs::write(roots, trusted.cert_pem()).unwrap();
        let tls = Acceptor::ops();
        let present = |ca: &Ca, name: &str| {
            let issued = ca.issue(&[name], None, Validity::days(1)).unwrap();
            let pem = Pem::new("test", (issued.cert_pem + &issued.key_pem).as_bytes());
            tls.configure(Some(&Certificate::load(&pem, &pem).unwrap()), false);
        };
        let server = Server::on(443, tls.clone(), |_| reply(200, "203.0.113.7")).await;

        present(&trusted, "localhost");
        assert_eq!(ask("https://localhost").await, Ok(SEEN));
        assert_eq!(server.take()[0].line, "GET /");
        present(&trusted, "other.example");
        assert_contains(&ask("https://localhost").await.unwrap_err(), "not valid for localhost");
        present(&unknown, "localhost");
        assert_contains(&ask("https://localhost").await.unwrap_err(), "not signed by a trusted CA");
        assert!(server.take().is_empty());
        assert_contains(&ask("https://echo.invalid").await.unwrap_err(), "echo.invalid failed");
    });
}
