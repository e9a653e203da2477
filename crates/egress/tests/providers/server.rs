//! An HTTP server on loopback that answers each request with what a function returns.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bessemer_tls::server::Acceptor;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinHandle;

use crate::namespace::skip_time;

#[derive(Clone, Debug)]
pub struct Request {
    /// The method and the target.
    pub line: String,
    /// By name in lower case.
    pub headers: BTreeMap<String, String>,
    pub form: BTreeMap<String, String>,
}

#[derive(Clone)]
pub enum Reply {
    Bytes(String),
    /// Sends these bytes, lets five seconds pass, and leaves the connection open.
    Stall(String),
}

pub fn reply(status: u16, body: &str) -> Reply {
    Reply::Bytes(format!("HTTP/1.1 {status} X\r\nContent-Length: {}\r\n\r\n{body}", body.len()))
}

pub struct Server {
    pub port: u16,
    requests: Arc<Mutex<Vec<Request>>>,
    task: JoinHandle<()>,
}

impl Server {
    pub async fn start(respond: impl FnMut(&Request) -> Reply + Send + 'static) -> Server {
        Server::on(0, Acceptor::ops(), respond).await
    }

    pub async fn on(
        port: u16,
        tls: Arc<Acceptor>,
        mut respond: impl FnMut(&Request) -> Reply + Send + 'static,
    ) -> Server {
        let listener = TcpListener::bind(("127.0.0.1", port)).await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let requests = Arc::<Mutex<Vec<Request>>>::default();
        let log = requests.clone();
        let task = tokio::spawn(async move {
            let mut stalled = Vec::new();
            while let Ok((socket, _)) = listener.accept().await {
                let Some((mut stream, request)) = read(&tls, socket).await else { continue };
                let reply = respond(&request);
                log.lock().unwrap().push(request);
                let (Reply::Bytes(text) | Reply::Stall(text)) = &reply;
                // The client may hang up on a response that is too large.
                stream.write_all(text.as_bytes()).await.ok();
                if matches!(reply, Reply::Stall(_)) {
                    stalled.push(stream);
                    skip_time(Duration::from_secs(5));
                } else {
                    stream.shutdown().await.ok();
                }
            }
        });
        Server { port, requests, task }
    }

    pub fn url(&self) -> String {
        format!("http://127.0.0.1:{}", self.port)
    }

    /// The requests since the last call.
    pub fn take(&self) -> Vec<Request> {
        std::mem::take(&mut self.requests.lock().unwrap())
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn read(tls: &Acceptor, socket: TcpStream) -> Option<(bessemer_tls::Stream, Request)> {
    let mut lines = BufReader::new(tls.accept(socket).await.ok()?).lines();
    let line = lines.next_line().await.ok()??.strip_suffix(" HTTP/1.1")?.to_owned();
    let mut headers = BTreeMap::new();
    while let Some((name, value)) = lines.next_line().await.ok()??.split_once(": ") {
        headers.insert(name.to_lowercase(), value.to_owned());
    }
    let mut body = vec![0; headers.get("content-length").map_or(0, |n| n.parse().unwrap())];
    let mut stream = lines.into_inner();
    stream.read_exact(&mut body).await.ok()?;
    let form = form_urlencoded::parse(&body).into_owned().collect();
    Some((stream.into_inner(), Request { line, headers, form }))
}
