//! `bessemer backup create`: from a node's stream to a file or S3.

use std::time::Duration;

use bessemer_backup::{Error, Location, Saved};
use bessemer_connection::access::Access;
use bytes::Bytes;
use futures_util::stream;
use http_body_util::BodyExt;
use hyper::body::Incoming;

use super::progress::Progress;
use super::{failed, report};
use crate::commands::node::signaled;

/// A healthy node sends something every few seconds.
const SILENCE_MAX: Duration = Duration::from_secs(60);

pub async fn run(target: &Location, access: &Access) -> anyhow::Result<()> {
    target.check_key().map_err(failed)?;
    let body = access.target()?.admin_session()?.backup().await?;
    // A signal fails the stream, so that the partial file or upload is removed.
    let (signal, second_signal) = (Box::pin(signaled()?), twice_signaled());
    let state = (body, signal, Progress::new("backing up", None), 0);
    let bytes =
        stream::try_unfold(state, |(mut body, mut signal, mut progress, total)| async move {
            let bytes = tokio::select! {
                biased;
                name = &mut signal => Err(incomplete(&format!("{name} was received"))),
                bytes = next(&mut body) => bytes,
            };
            Ok(bytes?.map(|bytes| {
                let total = total + bytes.len() as u64;
                progress.set(total);
                (bytes, (body, signal, progress, total))
            }))
        });
    let saved = tokio::select! {
        saved = bessemer_backup::save(target, Box::pin(bytes)) => saved,
        Ok(()) = second_signal => Err(Error::Source(format!(
            "interrupted twice; {target} may hold a complete backup or the parts of an upload"
        ))),
    };
    let Saved { location, manifest, summary } = saved.map_err(failed)?;
    report::show(access.json, "created", &location, &manifest, &summary, !manifest.is_encrypted());
    Ok(())
}

/// For a target that does not respond, and so does not notice the first signal.
async fn twice_signaled() -> std::io::Result<()> {
    signaled()?.await;
    signaled()?.await;
    Ok(())
}

async fn next(body: &mut Incoming) -> Result<Option<Bytes>, Error> {
    match tokio::time::timeout(SILENCE_MAX, body.frame()).await {
        Ok(None) => Ok(None),
        Ok(Some(Ok(frame))) => Ok(Some(frame.into_data().unwrap_or_default())),
        Ok(Some(Err(_))) => Err(incomplete("the connection to the node broke")),
        Err(_) => Err(incomplete(&format!("the node sent nothing for {SILENCE_MAX:?}"))),
    }
}

fn incomplete(cause: &str) -> Error {
    Error::Source(format!(
        "{cause} before the backup was complete, so no backup was written. Run the command again."
    ))
}
