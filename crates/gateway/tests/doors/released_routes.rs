//! Every released route is still served.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::{env, fs};

use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;

use crate::client::{Server, read_answer, request};

fn snapshot(file: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/compat/api-0.6.0").join(file)
}

/// A line of `routes.txt`. Clients do not see the names of placeholders.
fn line((method, path): (&str, String)) -> String {
    let segments = path.split('/').map(|part| if part.starts_with('{') { "{}" } else { part });
    format!("{method} {}", segments.collect::<Vec<_>>().join("/"))
}

#[tokio::test]
async fn released_routes_are_served() {
    let server = Server::start().await;
    let routes = bessemer_gateway::routes(server.world.service.clone());
    let listed: BTreeSet<_> = routes.into_iter().map(line).collect();
    if env::var_os("BESSEMER_FREEZE_API").is_some() {
        let lines: Vec<&str> = listed.iter().map(String::as_str).collect();
        fs::write(snapshot("routes.txt"), lines.join("\n") + "\n").unwrap();
    }
    let released = fs::read_to_string(snapshot("routes.txt")).unwrap();
    assert!(released.lines().count() > 200);
    let lost: Vec<_> = released.lines().filter(|route| !listed.contains(*route)).collect();
    assert!(lost.is_empty(), "released, but removed: {lost:#?}");
}

#[tokio::test]
async fn released_probes_are_served() {
    let server = Server::start().await;
    for probe in fs::read_to_string(snapshot("probes.txt")).unwrap().lines() {
        let (listener, path) = probe.split_once(' ').unwrap();
        let address = if listener == "OPS" { server.ops } else { server.http };
        let mut stream = TcpStream::connect(address).await.unwrap();
        stream.write_all(&request("GET", path, &[], "")).await.unwrap();
        assert_eq!(read_answer(&mut stream).await.unwrap().status, 200, "{probe}");
    }
}
