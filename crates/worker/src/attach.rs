//! `bessemer dev --attach`: workers for processes that a developer runs elsewhere.
//!
//! Each connection gets an ordinary `bessemer worker`, whose command only relays the worker protocol
//! through this module. So the worker supervises the relay, and nothing can stop the real process.
//! Invariant: nothing is started or written for a connection before its token is accepted.

use std::io;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use bessemer_connection::cluster_file;
use bessemer_deploy::manifest::MANIFEST;
use rustix::process::{Pid, Signal, kill_process, set_parent_process_death_signal};
use serde::Deserialize;
use tokio::io::{AsyncBufRead, AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::tcp::OwnedWriteHalf;
use tokio::net::{TcpListener, TcpStream, UnixListener};
use tokio::process::{Child, Command};
use tokio::sync::Mutex;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

const CONNECTIONS_MAX: usize = 32;
const HEAD_BYTES_MAX: u64 = 128;
const REQUEST_BYTES_MAX: usize = 1 << 20;
const REQUEST_TIME_MAX: Duration = Duration::from_secs(5);
/// For a worker to hand its tasks back.
const STOP_TIME_MAX: Duration = Duration::from_secs(15);
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);

/// The body of the frame `attach`.
#[derive(Deserialize)]
struct Request {
    token: String,
    manifest: Option<String>,
}

/// Serves the development cluster in `dir` until it is dropped.
pub async fn serve(listener: TcpListener, dir: PathBuf) {
    let mut sessions = JoinSet::new();
    loop {
        let accepted = listener.accept().await;
        while sessions.try_join_next().is_some() {}
        match accepted {
            Ok(_) if sessions.len() >= CONNECTIONS_MAX => {}
            Ok((connection, _)) => drop(sessions.spawn(session(connection, dir.clone()))),
            Err(_) => sleep(ACCEPT_RETRY_DELAY).await,
        }
    }
}

async fn session(connection: TcpStream, dir: PathBuf) -> io::Result<()> {
    connection.set_nodelay(true)?;
    let (reader, writer) = connection.into_split();
    let (mut reader, writer) = (BufReader::new(reader), Mutex::new(writer));
    let served = async {
        let request = timeout(REQUEST_TIME_MAX, read_request(&mut reader)).await;
        let Request { token, manifest } =
            request.context("The frame `attach` did not arrive")??;
        check_token(&token, &dir)?;
        work(&mut reader, &writer, manifest, &dir).await
    };
    if let Err(error) = served.await {
        send(&writer, "refused", &format!("{error:#}")).await?;
    }
    writer.lock().await.shutdown().await?;
    // Closing with unread input would reset the connection, and could discard the last frames.
    let mut rest = reader.take(REQUEST_BYTES_MAX as u64);
    timeout(REQUEST_TIME_MAX, tokio::io::copy(&mut rest, &mut tokio::io::sink())).await?.map(drop)
}

async fn read_head(from: &mut (impl AsyncBufRead + Unpin)) -> io::Result<String> {
    let mut head = Vec::new();
    from.take(HEAD_BYTES_MAX).read_until(b'\n', &mut head).await?;
    Ok(String::from_utf8_lossy(&head).into_owned())
}

async fn read_request(from: &mut (impl AsyncBufRead + Unpin)) -> anyhow::Result<Request> {
    let head = read_head(from).await?;
    let bytes = match Vec::from_iter(head.trim_end().split(' '))[..] {
        ["attach", "1", bytes] => bytes.parse().ok().filter(|bytes| *bytes <= REQUEST_BYTES_MAX),
        ["attach", _, _] => bail!("This cluster speaks version 1 of the worker protocol"),
        _ => bail!("This port is for the SDKs' `serve`, whose first frame is `attach`"),
    };
    let mut body = vec![0; bytes.context("The frame `attach` may have at most 1 MiB")?];
    from.read_exact(&mut body).await?;
    serde_json::from_slice(&body).ok().context("The frame `attach` must be JSON with a token")
}

fn check_token(token: &str, dir: &Path) -> anyhow::Result<()> {
    let file = cluster_file::read(dir).ok().flatten().context("The cluster is not ready yet")?;
    let known = [Some(file.token), file.worker_token].into_iter().flatten();
    // Hashes are compared in constant time.
    let mut hashes = known.map(|known| blake3::hash(known.as_bytes()));
    ensure!(
        hashes.any(|known| known == blake3::hash(token.as_bytes())),
        "The token is not this development cluster's. Set BESSEMER_TOKEN to the token that \
         `bessemer dev` has printed"
    );
    Ok(())
}

async fn send(to: &Mutex<OwnedWriteHalf>, kind: &str, text: &str) -> io::Result<()> {
    to.lock().await.write_all(format!("{kind} - 0 {}\n{text}", text.len()).as_bytes()).await
}

/// Runs a worker until it or the attached process ends.
async fn work(
    reader: &mut (impl AsyncBufRead + Unpin),
    writer: &Mutex<OwnedWriteHalf>,
    manifest: Option<String>,
    dir: &Path,
) -> anyhow::Result<()> {
    let scratch = crate::scratch::Scratch::create()?;
    let socket = scratch.path().join("relay");
    let relays = UnixListener::bind(&socket)?;
    if let Some(manifest) = manifest {
        std::fs::write(scratch.path().join(MANIFEST), manifest)?;
    }
    let mut worker = start_worker(scratch.path(), &socket, dir).context("Cannot start a worker")?;
    let id = worker.id().and_then(|id| Pid::from_raw(id as i32)).expect("nobody has waited for it");
    let stopped = std::sync::Once::new();
    // The signal fails only if the worker has exited.
    let stop = || stopped.call_once(|| _ = kill_process(id, Signal::TERM));
    let mut lines = BufReader::new(worker.stderr.take().expect("it was asked for")).split(b'\n');
    let notes = async {
        while let Ok(Some(line)) = lines.next_segment().await {
            // The relay notices a process that has left.
            let _ = send(writer, "note", &String::from_utf8_lossy(&line)).await;
        }
    };
    let relayed = async {
        let (from_relay, mut to_relay) = relays.accept().await?.0.into_split();
        let upstream = async {
            let _ = tokio::io::copy_buf(reader, &mut to_relay).await;
            // The relay stays, so that the worker hands running tasks back instead of failing them.
            stop();
            std::future::pending().await
        };
        tokio::select! {
            () = upstream => {}
            _ = copy_frames(BufReader::new(from_relay), writer) => {}
        }
        stop();
        drop(to_relay);
        sleep(STOP_TIME_MAX).await;
        io::Result::Ok(())
    };
    tokio::select! {
        () = notes => {}
        result = relayed => result?,
    }
    // Its output has closed, so it is exiting. If it hangs, dropping it kills it.
    let _ = timeout(STOP_TIME_MAX, worker.wait()).await;
    Ok(())
}

fn start_worker(scratch: &Path, socket: &Path, dir: &Path) -> io::Result<Child> {
    let program = std::env::current_exe()?;
    let mut command = Command::new(&program);
    command.args(["worker", "--processes=1", "--apply", "--drain-secs=0"]);
    // Its directory and its command say nothing about the attached application.
    command.args((!scratch.join(MANIFEST).exists()).then_some("--app=worker")).arg("--");
    command.arg(program).args(["worker", "--relay"]).arg(socket).current_dir(scratch);
    for (name, _) in
        std::env::vars_os().filter(|it| it.0.as_encoded_bytes().starts_with(b"BESSEMER_"))
    {
        command.env_remove(name);
    }
    // A context of the CLI must not lead the worker to another cluster.
    command.env("BESSEMER_DIR", dir).env("XDG_CONFIG_HOME", scratch).env_remove("NOTIFY_SOCKET");
    command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::piped());
    // SAFETY: the call between fork and exec neither allocates nor locks.
    unsafe {
        command.pre_exec(|| Ok(set_parent_process_death_signal(Some(Signal::TERM))?));
    }
    command.process_group(0).kill_on_drop(true).spawn()
}

/// Copies whole frames, so that notes fit between them, up to and including `retire`.
async fn copy_frames(
    mut from: impl AsyncBufRead + Unpin,
    to: &Mutex<OwnedWriteHalf>,
) -> io::Result<()> {
    loop {
        let head = read_head(&mut from).await?;
        let lengths = head.split_whitespace().skip(2).flat_map(str::parse::<u64>);
        let mut frame = head.clone().into_bytes();
        (&mut from).take(lengths.sum()).read_to_end(&mut frame).await?;
        // After the process has left, the frames are still read, in order to find `retire`.
        let _ = to.lock().await.write_all(&frame).await;
        if head.is_empty() || head.starts_with("retire ") {
            return Ok(());
        }
    }
}

/// The command of an attached worker: copies between its worker and `serve`, until either closes.
pub(crate) fn relay(socket: &Path) -> anyhow::Result<()> {
    let attached = std::os::unix::net::UnixStream::connect(socket)?;
    let worker = std::net::TcpStream::connect(std::env::var("BESSEMER_WORKER_ADDRESS")?)?;
    worker.set_nodelay(true)?;
    let (mut from, mut to) = (worker.try_clone()?, attached.try_clone()?);
    std::thread::spawn(move || std::process::exit(io::copy(&mut from, &mut to).is_err().into()));
    Ok(io::copy(&mut &attached, &mut &worker).map(drop)?)
}
