//! Streams a backup from a file or from S3, checking it on the way.

use bytes::Bytes;

use crate::catalog::Folder;
use crate::decode::{Chunk, Decoder, Summary};
use crate::envelope::{Ciphertext, Decryption};
use crate::error::Error;
use crate::files::OpenFile;
use crate::keys::Identities;
use crate::location::Location;
use crate::manifest::Manifest;
use crate::s3::OpenObject;

const READ_BYTES: usize = 8 << 20;

pub(crate) enum Source {
    File(OpenFile),
    Object(OpenObject),
}

impl Source {
    pub fn bytes(&self) -> u64 {
        match self {
            Source::File(file) => file.bytes,
            Source::Object(object) => object.bytes(),
        }
    }

    /// Up to `length_max` bytes from `offset`; none at the end.
    pub async fn read(&self, offset: u64, length_max: usize) -> Result<Bytes, Error> {
        let length = self.bytes().saturating_sub(offset).min(length_max as u64) as usize;
        match self {
            _ if length == 0 => Ok(Bytes::new()),
            Source::File(file) => file.read(offset, length).await,
            Source::Object(object) => object.read(offset, length).await,
        }
    }
}

/// Reads one backup from start to end, in bounded memory. Needs a tokio runtime.
pub struct Reader {
    location: Location,
    frames: Frames,
    decryption: Option<Decryption>,
    manifest: Manifest,
}

impl Reader {
    /// Opens a backup, or the newest one of a directory or prefix, and reads its manifest.
    ///
    /// Refuses a newer format or cluster version. Refuses a directory or prefix whose newest backup
    /// is unreadable or dated in the future, or that holds backups of several clusters.
    pub async fn open(location: &Location) -> Result<Reader, Error> {
        let folder = Folder::open(location).await?;
        let (location, source) = match folder.source(location).await? {
            Some(source) => (location.clone(), source),
            None => {
                let newest = folder.newest().await?;
                let deleted = || Error::Missing(format!("{newest} was deleted meanwhile"));
                let source = folder.source(&newest).await?.ok_or_else(deleted)?;
                (newest, source)
            }
        };
        let (mut decoder, mut position) = (Decoder::default(), 0);
        loop {
            if let Some(manifest) = decoder.manifest()?.cloned() {
                let frames = Frames { source, position, decoder };
                return Ok(Reader { location, frames, decryption: None, manifest });
            }
            let bytes = source.read(position, READ_BYTES).await?;
            if bytes.is_empty() {
                return Err(Error::Truncated { bytes: position });
            }
            position += bytes.len() as u64;
            decoder.push(&bytes);
        }
    }

    /// The file or object that is being read.
    pub fn location(&self) -> &Location {
        &self.location
    }

    pub fn manifest(&self) -> &Manifest {
        &self.manifest
    }

    /// The size of the backup.
    pub fn total_bytes(&self) -> u64 {
        self.frames.source.bytes()
    }

    /// Bytes read so far, for progress.
    pub fn position(&self) -> u64 {
        self.frames.position
    }

    /// Call it before the first `next_chunk`, which otherwise yields the ciphertext of an encrypted
    /// backup. Does nothing for an unencrypted one. Refuses: `WrongKey`, `Altered`.
    pub async fn decrypt_with(&mut self, identities: &Identities) -> Result<(), Error> {
        if self.manifest.is_encrypted() {
            let mut ciphertext = Ciphertext::default();
            self.frames.refill(&mut ciphertext).await?;
            self.decryption = Some(Decryption::new(&self.manifest, ciphertext, identities)?);
        }
        Ok(())
    }

    /// Whether `next_chunk` yields the state's rows instead of ciphertext.
    pub fn yields_state(&self) -> bool {
        !self.manifest.is_encrypted() || self.decryption.is_some()
    }

    /// The next rows, in ascending order of (group, table, key). `None` means that the trailer
    /// matched: until then, treat what was read as provisional.
    pub async fn next_chunk(&mut self) -> Result<Option<Chunk>, Error> {
        let Some(decryption) = &mut self.decryption else { return self.frames.next_chunk().await };
        loop {
            if let Some(chunk) = decryption.next_chunk()? {
                return Ok(Some(chunk));
            }
            self.frames.refill(&mut decryption.ciphertext).await?;
            if !decryption.decrypt_more()? {
                return decryption.finish().map(|_| None);
            }
        }
    }

    /// Checks whatever was not read yet. Returns the file's size and hash, and the number of rows
    /// that `next_chunk` yields.
    pub async fn finish(&mut self) -> Result<Summary, Error> {
        while self.next_chunk().await?.is_some() {}
        let mut summary = self.frames.decoder.finish()?;
        if let Some(decryption) = &mut self.decryption {
            summary.rows = decryption.finish()?.rows;
        }
        Ok(summary)
    }
}

/// The frames of a file, as they are stored.
struct Frames {
    source: Source,
    position: u64,
    decoder: Decoder,
}

impl Frames {
    async fn next_chunk(&mut self) -> Result<Option<Chunk>, Error> {
        loop {
            if let Some(chunk) = self.decoder.next_chunk()? {
                return Ok(Some(chunk));
            }
            let bytes = self.source.read(self.position, READ_BYTES).await?;
            if bytes.is_empty() {
                return self.decoder.finish().map(|_| None);
            }
            self.position += bytes.len() as u64;
            self.decoder.push(&bytes);
        }
    }

    async fn refill(&mut self, ciphertext: &mut Ciphertext) -> Result<(), Error> {
        while ciphertext.is_low() {
            ciphertext.push(self.next_chunk().await?);
        }
        Ok(())
    }
}
