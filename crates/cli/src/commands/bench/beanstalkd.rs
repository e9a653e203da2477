//! A benchmark client of the beanstalkd protocol: put, reserve and delete.
//!
//! It sends no login job, and works against beanstalkd itself too.

use std::time::{Duration, Instant};

use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::QueueArgs;
use super::client::random_body;
use super::cycle::{BAD_RESPONSE, Cycle, StepError};
use super::exchange::Broken;
use super::report::{Step, Tally};

/// The default of greenstalk. Like that of most clients, it differs from the server's default.
const PRIORITY: u32 = 1 << 16;
const LINE_BYTES_MAX: u64 = 224;

pub struct BeanstalkdClient {
    servers: Vec<String>,
    /// Index of the server in use.
    at: usize,
    tube: String,
    put: Vec<u8>,
    timeout: Duration,
    /// `None` before the first cycle and after an error.
    connection: Option<Connection>,
}

impl BeanstalkdClient {
    pub fn new(args: &QueueArgs, number: usize, tube: &str) -> BeanstalkdClient {
        let (bytes, body) = (args.size, random_body(args.size));
        BeanstalkdClient {
            servers: args.beanstalkd.clone(),
            at: number % args.beanstalkd.len(),
            tube: tube.to_owned(),
            put: format!("put {PRIORITY} 0 60 {bytes}\r\n{body}\r\n").into_bytes(),
            timeout: Duration::from_millis(args.patience_ms),
            connection: None,
        }
    }

    async fn connect(&self) -> Result<Connection, StepError> {
        let connected = timeout(self.timeout, TcpStream::connect(&self.servers[self.at])).await;
        let stream = connected.ok().and_then(Result::ok).ok_or(Broken::NotSent)?;
        stream.set_nodelay(true).map_err(|_| Broken::NotSent)?;
        let stream = BufReader::new(stream);
        let mut connection = Connection { stream, timeout: self.timeout, line: String::new() };
        let tube = &self.tube;
        for command in [format!("use {tube}"), format!("watch {tube}"), "ignore default".into()] {
            let reply = connection.call(format!("{command}\r\n").as_bytes()).await?;
            expect(reply, if command.starts_with("use") { "USING" } else { "WATCHING" })?;
        }
        Ok(connection)
    }
}

impl Cycle for BeanstalkdClient {
    async fn cycle(&mut self, tally: &Tally, begun: Instant) -> Result<usize, StepError> {
        let record = |step: Step, begun: Instant| {
            tally.count_late(|figures| figures.step(step, begun.elapsed()));
            Instant::now()
        };
        let mut connection = match self.connection.take() {
            Some(connection) => connection,
            None => self.connect().await?,
        };
        expect(connection.call(&self.put).await?, "INSERTED")?;
        let begun = record(Step::Post, begun);
        let reply = connection.call(b"reserve-with-timeout 0\r\n").await?;
        let mut deleted = 0;
        if reply != "TIMED_OUT" {
            let (id, _) = expect(reply, "RESERVED ")?.split_once(' ').ok_or(BAD_RESPONSE)?;
            let delete = format!("delete {id}\r\n");
            let begun = record(Step::Reserve, begun);
            expect(connection.call(delete.as_bytes()).await?, "DELETED")?;
            record(Step::Delete, begun);
            deleted = 1;
        }
        self.connection = Some(connection);
        Ok(deleted)
    }

    fn use_next_node(&mut self) {
        self.at = (self.at + 1) % self.servers.len();
    }
}

/// What follows `word` in the reply.
fn expect<'a>(reply: &'a str, word: &str) -> Result<&'a str, StepError> {
    let class = match reply {
        "DRAINING" => "DRAINING",
        "JOB_TOO_BIG" => "JOB_TOO_BIG",
        "OUT_OF_MEMORY" => "OUT_OF_MEMORY",
        _ => BAD_RESPONSE.class,
    };
    reply.strip_prefix(word).ok_or(StepError { class, move_on: false })
}

struct Connection {
    stream: BufReader<TcpStream>,
    timeout: Duration,
    line: String,
}

impl Connection {
    /// Sends a command and returns the first line of the reply. A job's body is discarded.
    async fn call(&mut self, command: &[u8]) -> Result<&str, StepError> {
        let done = timeout(self.timeout, self.exchange(command)).await;
        done.ok().flatten().ok_or(Broken::Lost)?;
        Ok(self.line.trim_end())
    }

    async fn exchange(&mut self, command: &[u8]) -> Option<()> {
        self.stream.write_all(command).await.ok()?;
        self.line.clear();
        (&mut self.stream).take(LINE_BYTES_MAX).read_line(&mut self.line).await.ok()?;
        let line = self.line.strip_suffix("\r\n")?;
        if line.starts_with("RESERVED ") {
            let bytes = line.rsplit(' ').next()?.parse::<u64>().ok()?.checked_add(2)?;
            let mut body = (&mut self.stream).take(bytes);
            let read = tokio::io::copy_buf(&mut body, &mut tokio::io::sink()).await.ok()?;
            return (read == bytes).then_some(());
        }
        Some(())
    }
}
