//! Writes a stream of backup bytes to a file or to S3, checking it on the way.
//!
//! Invariant: the target gets its name only after the stream's trailer matched.

use bytes::Bytes;
use futures_util::{Stream, StreamExt};

use crate::decode::{Decoder, Summary};
use crate::error::Error;
use crate::files::NewFile;
use crate::location::Location;
use crate::manifest::Manifest;
use crate::s3::{Bucket, NewObject};

/// A complete and durable backup.
#[derive(Clone, Debug)]
pub struct Saved {
    pub location: Location,
    pub manifest: Manifest,
    pub summary: Summary,
}

/// Saves `stream` as `target`, or under `Manifest::file_name` in it if it is an existing directory
/// or ends with `/`. Needs a tokio runtime.
///
/// After an error nothing new has that name, unless the error came from the last step, when the
/// backup is complete. To cancel, make `stream` fail: dropping the future leaves the parts of an S3
/// upload in the bucket.
pub async fn save(
    target: &Location,
    mut stream: impl Stream<Item = Result<Bytes, Error>> + Unpin,
) -> Result<Saved, Error> {
    let (mut decoder, mut head) = (Decoder::default(), Vec::new());
    let manifest = loop {
        let bytes = stream.next().await.ok_or_else(ended_early)??;
        decoder.push(&bytes);
        head.extend_from_slice(&bytes);
        if let Some(manifest) = decoder.manifest()? {
            break manifest.clone();
        }
    };
    let is_folder = match target {
        _ if target.is_prefix() => true,
        Location::Path(path) => tokio::fs::metadata(path).await.is_ok_and(|found| found.is_dir()),
        Location::S3 { .. } => false,
    };
    let location = if is_folder { target.join(&manifest.file_name()) } else { target.clone() };
    let mut input = Checked { head: Some(head.into()), stream, decoder };
    let summary = match &location {
        Location::Path(path) => {
            let mut file = NewFile::create(path.clone()).await?;
            while let Some(bytes) = input.next().await? {
                file = file.write(bytes).await?;
            }
            let summary = input.finish()?;
            file.commit().await?;
            summary
        }
        Location::S3 { bucket, key } => {
            let mut object = Bucket::connect(bucket).await?.create(key).await?;
            let uploaded = upload(&mut object, &mut input, is_folder).await;
            if uploaded.is_err() {
                object.abort().await;
            }
            uploaded?
        }
    };
    Ok(Saved { location, manifest, summary })
}

async fn upload(
    object: &mut NewObject,
    input: &mut Checked<impl Stream<Item = Result<Bytes, Error>> + Unpin>,
    is_name_generated: bool,
) -> Result<Summary, Error> {
    while let Some(bytes) = input.next().await? {
        object.write(bytes).await?;
    }
    let summary = input.finish()?;
    object.commit(is_name_generated).await?;
    Ok(summary)
}

fn ended_early() -> Error {
    Error::Source("the node ended the backup before it was complete. Try again.".to_owned())
}

/// A stream whose bytes pass through a decoder.
struct Checked<S> {
    /// Already pushed to the decoder, and not yet returned.
    head: Option<Bytes>,
    stream: S,
    decoder: Decoder,
}

impl<S: Stream<Item = Result<Bytes, Error>> + Unpin> Checked<S> {
    async fn next(&mut self) -> Result<Option<Bytes>, Error> {
        if let Some(head) = self.head.take() {
            return Ok(Some(head));
        }
        let Some(bytes) = self.stream.next().await.transpose()? else { return Ok(None) };
        self.decoder.push(&bytes);
        self.decoder.skip_chunks()?;
        Ok(Some(bytes))
    }

    fn finish(&mut self) -> Result<Summary, Error> {
        self.decoder.finish().map_err(|error| match error {
            Error::Truncated { .. } => ended_early(),
            error => error,
        })
    }
}
