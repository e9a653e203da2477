//! `serve`: the connection to the worker, from `hello` to `retire`.

use std::collections::HashMap;
use std::future::pending;
use std::io::{self, ErrorKind, Write as _};
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, fs};

use serde_json::json;
use tokio::io::BufReader;
use tokio::net::TcpStream;
use tokio::net::tcp::OwnedReadHalf;
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::attempt::{Attempt, Connection, Stop};
use super::frames::{self, Frame};
use super::project::{default_token, variable};
use super::run::run;
use super::{BoxFuture, Router};

const PROTOCOL_VERSION: &str = "1";
/// The optional parts of the protocol that a session supports.
const FEATURES: [&str; 2] = ["ping", "leftovers"];
const MANIFEST: &str = "bessemer.app.toml";
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// How long `serve` waits for tasks to stop after the connection has ended.
const STOP_TIMEOUT: Duration = Duration::from_secs(2);

/// Runs the tasks of `router` for the `bessemer worker -- COMMAND` that started this process.
///
/// Await it once the application is ready. It returns when the worker retires the process, which is
/// after the running tasks have ended. The program must then exit within 10 seconds, and at once
/// after an error. With `BESSEMER_ATTACH`, it attaches to a development cluster instead. It then
/// sends the token that [`Project::from_env`](super::Project::from_env) would use, and the file
/// `bessemer.app.toml` if the working directory has one.
///
/// Under a worker, it installs tokio's handler for SIGTERM, so that a signal to all processes of a
/// service does not interrupt the tasks. The application's own listeners still get the signal.
/// Tokio never removes that handler.
pub fn serve(router: Router) -> Serve {
    Serve { router, concurrency: None, shutdown: Box::pin(pending()) }
}

/// The future that [`serve`] returns, with its options. Dropping it stops the running tasks, which
/// then run again elsewhere.
#[must_use = "serve does nothing unless it is awaited"]
pub struct Serve {
    router: Router,
    concurrency: Option<u32>,
    shutdown: BoxFuture<()>,
}

impl Serve {
    /// Sets how many tasks the process runs at once, for functions without `instance_concurrency`.
    /// The default is 1, and the worker's option `--threads` overrides it.
    pub fn concurrency(self, count: u32) -> Serve {
        Serve { concurrency: Some(count), ..self }
    }

    /// Takes no more tasks once `signal` completes, and returns when the running ones have ended.
    pub fn with_graceful_shutdown(
        self,
        signal: impl Future<Output = ()> + Send + 'static,
    ) -> Serve {
        Serve { shutdown: Box::pin(signal), ..self }
    }

    async fn run(self) -> Result<(), ServeError> {
        let connection = Arc::new(Connection::default());
        let address = if let Some(address) = variable("BESSEMER_WORKER_ADDRESS") {
            #[cfg(unix)]
            ignore_sigterm()?;
            address
        } else {
            let address = variable("BESSEMER_ATTACH").ok_or(ServeError::NoWorker)?;
            connection.outbox.send("attach", PROTOCOL_VERSION, attach_body()?.as_bytes());
            address
        };
        let mut hello = json!({"functions": self.router.descriptions(), "features": FEATURES});
        if let Some(count) = self.concurrency {
            hello["concurrency"] = count.into();
        }
        connection.outbox.send("hello", PROTOCOL_VERSION, hello.to_string().as_bytes());
        let (reader, writer) = connect(&address).await?.into_split();

        let mut session = Session {
            router: self.router,
            connection: connection.clone(),
            attempts: HashMap::new(),
            running: JoinSet::new(),
        };
        let write = async {
            let drain = async {
                self.shutdown.await;
                connection.outbox.send("drain", "-", &[]);
            };
            tokio::join!(connection.outbox.write_to(writer), drain);
            // The reader reports a failed connection, because it may still get the worker's reason.
            pending().await
        };
        let ending = tokio::select! {
            ending = session.read(reader) => ending,
            ending = write => ending,
        };
        session.abort_all();
        let stopped = async { while session.running.join_next().await.is_some() {} };
        // A task that blocks its thread cannot be stopped, and ends with the process.
        let _ = timeout(STOP_TIMEOUT, stopped).await;
        ending
    }
}

impl IntoFuture for Serve {
    type Output = Result<(), ServeError>;
    type IntoFuture = BoxFuture<Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.run())
    }
}

impl fmt::Debug for Serve {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Serve").field("router", &self.router).finish_non_exhaustive()
    }
}

struct Session {
    router: Router,
    connection: Arc<Connection>,
    /// The attempts by their id, until their entry in `running` is collected.
    attempts: HashMap<String, Arc<Attempt>>,
    /// Each entry answers one event, and returns that event's id.
    running: JoinSet<String>,
}

impl Session {
    async fn read(&mut self, reader: OwnedReadHalf) -> Result<(), ServeError> {
        let mut reader = BufReader::new(reader);
        loop {
            let frame = frames::read(&mut reader).await.map_err(ServeError::Disconnected)?;
            while let Some(ended) = self.running.try_join_next() {
                let id = ended.map_err(|error| ServeError::Disconnected(error.into()))?;
                self.attempts.remove(&id);
            }
            match frame.kind.as_str() {
                "event" => self.start(frame).map_err(ServeError::Disconnected)?,
                "timeout" | "cancel" => {
                    if let Some(attempt) = self.attempts.get(&frame.id) {
                        attempt.request_stop(Stop::Aborted);
                    }
                }
                "ping" => {
                    // A task responds, because no event could begin while all threads are blocked.
                    let connection = self.connection.clone();
                    tokio::spawn(async move {
                        tokio::task::yield_now().await;
                        connection.outbox.send("pong", "-", &[]);
                    });
                }
                "retire" => return Ok(()),
                "refused" => {
                    return Err(ServeError::Refused(String::from_utf8_lossy(&frame.body).into()));
                }
                "note" => {
                    // Unlike `eprintln!`, this does not panic if standard error is closed.
                    let note = String::from_utf8_lossy(&frame.body);
                    let _ = writeln!(io::stderr(), "{}", note.trim_end());
                }
                _ => {}
            }
        }
    }

    fn start(&mut self, event: Frame) -> io::Result<()> {
        let attempt = Arc::new(Attempt::new(&event, self.connection.clone())?);
        let handler = self.router.handler(&attempt.function);
        self.attempts.insert(event.id.clone(), attempt.clone());
        self.running.spawn(async move {
            run(&attempt, handler, event.body).await;
            event.id
        });
        Ok(())
    }

    fn abort_all(&self) {
        for attempt in self.attempts.values() {
            attempt.request_stop(Stop::Aborted);
        }
    }
}

// Dropping `running` aborts the futures, but blocking closures stop only if they see the flag.
impl Drop for Session {
    fn drop(&mut self) {
        self.abort_all();
    }
}

/// A handler is used instead of `SIG_IGN`, which child processes would inherit.
#[cfg(unix)]
fn ignore_sigterm() -> Result<(), ServeError> {
    use tokio::signal::unix::{SignalKind, signal};
    let listener = signal(SignalKind::terminate());
    listener.map(drop).map_err(|error| cannot_start("Cannot handle SIGTERM", &error))
}

fn attach_body() -> Result<String, ServeError> {
    let missing = || io::Error::new(ErrorKind::NotFound, "BESSEMER_TOKEN is not set");
    let token =
        default_token().ok_or_else(|| cannot_start("BESSEMER_ATTACH needs a token", &missing()))?;
    let mut body = json!({"token": token});
    match fs::read_to_string(MANIFEST) {
        Ok(manifest) => body["manifest"] = manifest.into(),
        Err(error) if error.kind() == ErrorKind::NotFound => {}
        Err(error) => return Err(cannot_start(&format!("Cannot read {MANIFEST}"), &error)),
    }
    Ok(body.to_string())
}

async fn connect(address: &str) -> Result<TcpStream, ServeError> {
    let connect = async {
        let stream = timeout(CONNECT_TIMEOUT, TcpStream::connect(address)).await??;
        stream.set_nodelay(true)?;
        io::Result::Ok(stream)
    };
    let what = format!("Cannot connect to the worker at {address}");
    connect.await.map_err(|error| cannot_start(&what, &error))
}

fn cannot_start(what: &str, error: &io::Error) -> ServeError {
    ServeError::Start(io::Error::new(error.kind(), format!("{what}: {error}")))
}

/// The reason why [`serve`] has ended without being retired.
#[non_exhaustive]
pub enum ServeError {
    /// No worker has started this process, and `BESSEMER_ATTACH` is not set.
    NoWorker,
    /// The connection could not be prepared or opened.
    Start(io::Error),
    /// The worker did not accept the connection, for this reason.
    Refused(String),
    /// The connection has ended. The tasks were stopped, and may already be running elsewhere.
    Disconnected(io::Error),
}

impl fmt::Display for ServeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ServeError::NoWorker => f.write_str(
                "This process has no worker. Start it with `bessemer worker -- COMMAND`, or set \
                 BESSEMER_ATTACH to the address of `bessemer dev --attach`",
            ),
            ServeError::Start(error) => write!(f, "{error}"),
            ServeError::Refused(why) => write!(f, "The worker refused this process: {why}"),
            ServeError::Disconnected(error) => {
                write!(f, "The connection to the worker has ended: {error}")
            }
        }
    }
}

// A `main` that returns this error prints it with `Debug`, so that form has the remedy too.
impl fmt::Debug for ServeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl std::error::Error for ServeError {}
