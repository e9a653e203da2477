//! `bessemer bench push`: messages per second from a post to their arrival at a receiver that runs
//! in this process.
//!
//! Posts are part of the work, as in `bench queue`. They stay a fixed number of messages ahead of
//! the deliveries, so no backlog grows.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::Context;
use bessemer_connection::access::Access;
use bessemer_connection::exit::{Exit, ended};
use bessemer_connection::random::random_hex;
use bessemer_wire_core::v1::{
    DeleteQueueRequest, PushPatch, PutQueueRequest, QueuePatch, Subscriber, Subscribers,
};
use bytes::{Buf, BytesMut};
use serde::Serialize;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::client::{posted, whole};
use super::exchange::Exchange;
use super::queue_path;
use crate::commands::output;

/// Messages per client that may be posted and not yet delivered.
const WINDOW: usize = 4;
const POST_TIMEOUT: Duration = Duration::from_secs(20);
const PAUSE_AFTER_ERROR: Duration = Duration::from_millis(50);
const HEADERS_MAX: usize = 32;

#[derive(Clone, Debug, clap::Args)]
pub struct PushArgs {
    /// Concurrent posting clients, and the subscriber's concurrency, 1 to 1000.
    #[arg(long, default_value_t = 64, value_parser = clap::value_parser!(u32).range(1..=1000))]
    pub clients: u32,
    /// Message size in bytes.
    #[arg(long, default_value_t = 1024, value_parser = clap::value_parser!(u32).range(1..=1 << 20))]
    pub size: u32,
    /// Duration of the measurement in seconds.
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u64).range(1..=86_400))]
    pub secs: u64,
    /// Warm-up before the measurement in seconds.
    #[arg(long, default_value_t = 2)]
    pub warmup_secs: u64,
    /// Address of the receiver. The nodes must reach it, and push_allow_networks must allow it.
    #[arg(long, value_name = "IP:PORT", default_value = "127.0.0.1:0")]
    pub listen: SocketAddr,
}

#[derive(Debug, Serialize)]
struct Report {
    clients: u32,
    body_bytes: u32,
    nodes: usize,
    secs: u64,
    deliveries: u64,
    deliveries_per_s: f64,
    failed_posts: u64,
}

struct Progress {
    window: Semaphore,
    deliveries: AtomicU64,
    failed_posts: AtomicU64,
}

pub async fn run(args: &PushArgs, access: &Access) -> anyhow::Result<()> {
    let target = access.target()?;
    let (token, mut session) = (target.token()?, target.session()?);
    let listener = TcpListener::bind(args.listen).await;
    let listener = listener.with_context(|| format!("cannot listen on {}", args.listen))?;
    let queue = format!("bench-{}", random_hex::<4>());
    let request = put_queue(&queue, listener.local_addr()?, args.clients);
    session.call(request).await.context("cannot create a queue")?;

    let progress = Arc::new(Progress {
        window: Semaphore::new(WINDOW * args.clients as usize),
        deliveries: AtomicU64::new(0),
        failed_posts: AtomicU64::new(0),
    });
    let receiver = tokio::spawn(receive(listener, progress.clone()));
    let (path, mut clients) = (queue_path(session.project(), &queue), JoinSet::new());
    for address in target.addresses.iter().cycle().take(args.clients as usize) {
        let head = format!(
            "POST {path}/messages HTTP/1.1\r\nHost: {}\r\nAuthorization: OAuth {token}\r\n\
             Content-Type: application/json\r\n",
            address.trim_start_matches("https://")
        );
        let exchange = Exchange::new(address, POST_TIMEOUT, &target.trust);
        let request = whole(&head, &posted(1, args.size as usize));
        clients.spawn(post(exchange, request, progress.clone()));
    }
    sleep(Duration::from_secs(args.warmup_secs)).await;
    let (before, started) = (progress.deliveries.load(Ordering::Relaxed), Instant::now());
    sleep(Duration::from_secs(args.secs)).await;
    let deliveries = progress.deliveries.load(Ordering::Relaxed) - before;
    let deliveries_per_s = (deliveries as f64 / started.elapsed().as_secs_f64()).round();
    // A post that arrived after the delete would create the queue again.
    progress.window.close();
    clients.join_all().await;
    let request = DeleteQueueRequest { queue, ..Default::default() };
    session.call(request).await.context("cannot delete a queue")?;
    receiver.abort();

    let report = Report {
        clients: args.clients,
        body_bytes: args.size,
        nodes: target.addresses.len(),
        secs: args.secs,
        deliveries,
        deliveries_per_s,
        failed_posts: progress.failed_posts.load(Ordering::Relaxed),
    };
    output::print(if access.json { serde_json::to_string(&report)? } else { text(&report) });
    if deliveries == 0 {
        let why = "no message was delivered. Check that the nodes can reach --listen, and that \
                   their push_allow_networks allows it";
        return Err(ended(Exit::Failure, why));
    }
    Ok(())
}

fn put_queue(queue: &str, receiver: SocketAddr, concurrency: u32) -> PutQueueRequest {
    let subscriber = Subscriber {
        name: "bench".to_owned(),
        url: format!("http://{receiver}/"),
        concurrency: Some(concurrency),
        ..Default::default()
    };
    let replace = Some(Subscribers { subscribers: vec![subscriber] });
    let push = PushPatch { replace, ..Default::default() };
    let settings = Some(QueuePatch { push: Some(push), ..Default::default() });
    PutQueueRequest { queue: queue.to_owned(), settings, ..Default::default() }
}

fn text(report: &Report) -> String {
    let Report { deliveries_per_s, clients, body_bytes, nodes, secs, failed_posts, .. } = report;
    format!(
        "{deliveries_per_s} deliveries/s ({clients} clients, {body_bytes} bytes, {nodes} nodes, \
         {secs} s, {failed_posts} failed posts)"
    )
}

/// Posts until the window is closed.
async fn post(mut exchange: Exchange, request: Vec<u8>, progress: Arc<Progress>) {
    while let Ok(place) = progress.window.acquire().await {
        if matches!(exchange.call(&request).await, Ok((200..=299, _))) {
            place.forget();
        } else {
            progress.failed_posts.fetch_add(1, Ordering::Relaxed);
            sleep(PAUSE_AFTER_ERROR).await;
        }
    }
}

/// Dropping it closes all connections.
async fn receive(listener: TcpListener, progress: Arc<Progress>) {
    let mut connections = JoinSet::new();
    while let Ok((stream, _)) = listener.accept().await {
        while connections.try_join_next().is_some() {}
        connections.spawn(answer(stream, progress.clone()));
    }
}

/// Answers each request with 200, until the connection ends or carries something else.
async fn answer(mut stream: TcpStream, progress: Arc<Progress>) -> Option<()> {
    let mut buffer = BytesMut::new();
    loop {
        match request_bytes(&buffer)?.filter(|bytes| *bytes <= buffer.len()) {
            Some(bytes) => {
                buffer.advance(bytes);
                stream.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n").await.ok()?;
                progress.deliveries.fetch_add(1, Ordering::Relaxed);
                progress.window.add_permits(1);
            }
            None if buffer.len() > 2 << 20 => return None,
            None => {
                buffer.reserve(8 << 10);
                stream.read_buf(&mut buffer).await.ok().filter(|read| *read > 0)?;
            }
        }
    }
}

/// The length of the first request. `Some(None)` while its head is incomplete; `None` if it is not
/// a request with a length.
fn request_bytes(bytes: &[u8]) -> Option<Option<usize>> {
    let mut headers = [httparse::EMPTY_HEADER; HEADERS_MAX];
    let mut request = httparse::Request::new(&mut headers);
    let httparse::Status::Complete(head_bytes) = request.parse(bytes).ok()? else {
        return Some(None);
    };
    let length = request.headers.iter().find(|it| it.name.eq_ignore_ascii_case("content-length"));
    head_bytes.checked_add(str::from_utf8(length?.value).ok()?.parse().ok()?).map(Some)
}
