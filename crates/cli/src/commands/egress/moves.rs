//! `bessemer egress move`: starts or cancels a move, and waits for its end.

use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

use bessemer_connection::exit::{Exit, ended};
use bessemer_connection::session::Session;
use bessemer_connection::terminal::escaped;
use bessemer_connection::text::whole_number;
use bessemer_wire_core::v1::{EgressState, ListEgressRequest, MoveEgressRequest};

use crate::commands::output::show;

const POLL_PERIOD: Duration = Duration::from_millis(250);

#[derive(Debug, clap::Args)]
pub struct MoveArgs {
    /// An assigned public address.
    #[arg(value_name = "ADDRESS")]
    address: Ipv4Addr,
    /// The standby that gets it. Default: one that can take over the holder's tasks and pushes.
    #[arg(long, value_name = "RUNNER", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    to: Option<String>,
    /// Seconds to wait until it is ready there; exits with 1 if it is not. 0 returns at once.
    #[arg(long, value_name = "SECS", default_value_t = 0, value_parser = whole_number)]
    wait_secs: u64,
    /// Cancel a move that is still waiting, so that the holder takes tasks again.
    #[arg(long, conflicts_with_all = ["to", "wait_secs"])]
    cancel: bool,
}

pub(super) async fn run(args: MoveArgs, mut session: Session, json: bool) -> anyhow::Result<()> {
    let (address, to) = (args.address.to_string(), args.to.unwrap_or_default());
    let request = MoveEgressRequest { address: address.clone(), to, cancel: args.cancel };
    let mut done = session.call(request).await?;
    super::warn(&done.warnings);
    if args.wait_secs > 0 {
        done.holder = done.moving_to.take().or(done.holder);
        wait(&mut session, &address, done.holder(), Duration::from_secs(args.wait_secs)).await?;
    }
    let text = match (&done.holder, &done.moving_to) {
        (Some(from), Some(to)) => {
            format!("{address} moves from {from} to {to} once the tasks that use it have finished")
        }
        (Some(holder), None) => format!("{address} is held by {holder}"),
        (None, _) => format!("{address} is not moving"),
    };
    show(json, &done, escaped(&text));
    Ok(())
}

async fn wait(
    session: &mut Session,
    address: &str,
    to: &str,
    limit: Duration,
) -> anyhow::Result<()> {
    let started = Instant::now();
    let why = loop {
        let all = session.call(ListEgressRequest::default()).await?.addresses;
        let found = all.into_iter().find(|one| one.address == address).unwrap_or_default();
        if found.holder() == to && found.state() == EgressState::Ready {
            return Ok(());
        }
        if found.holder() != to && found.moving_to() != to {
            break "the move was cancelled, or that runner could not hold it";
        }
        if started.elapsed() >= limit {
            break "the wait has ended, and the move continues";
        }
        tokio::time::sleep(POLL_PERIOD).await;
    };
    let text = format!("{address} is not ready on {to}: {why}. See `bessemer egress list`");
    Err(ended(Exit::Failure, escaped(&text)))
}
