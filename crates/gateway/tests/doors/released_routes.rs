//! Every route of release 0.2.0 is still served.

use std::collections::BTreeSet;
use std::fs;

use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;

use crate::client::{Server, read_answer, request};

const RELEASED: &str =
    concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/compat/api-0.2.0/routes.txt");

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
    let released = fs::read_to_string(RELEASED).unwrap();
    assert!(released.lines().count() > 200);
    let mut lost = Vec::new();
    for route in released.lines() {
        let is_served = match route.split_once(' ').unwrap() {
            (listener @ ("PROBE" | "OPS"), path) => {
                let address = if listener == "OPS" { server.ops } else { server.http };
                let mut stream = TcpStream::connect(address).await.unwrap();
                stream.write_all(&request("GET", path, &[], "")).await.unwrap();
                read_answer(&mut stream).await.unwrap().status == 200
            }
            _ => listed.contains(route),
        };
        lost.extend((!is_served).then_some(route));
    }
    assert!(lost.is_empty(), "removed since 0.2.0: {lost:#?}");
}
