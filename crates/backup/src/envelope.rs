//! Encrypts and decrypts a backup piece by piece, without I/O.
//!
//! An envelope has the frames of a backup, so saving, listing and retention check it without a key.
//! The values of its rows, joined, are one age file, which holds a whole unencrypted backup.
//!
//! Invariant: no row is decrypted unless the clear manifest equals the authenticated one inside.

use std::collections::VecDeque;
use std::io::{self, Read, Write};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use age::stream::{StreamReader, StreamWriter};
use age::{DecryptError, Decryptor};
use bessemer_seam::kv::Table;

use crate::decode::{Chunk, Decoder, Summary};
use crate::encode::Encoder;
use crate::error::Error;
use crate::keys::{self, Identities};
use crate::manifest::Manifest;

const ROW_BYTES_MAX: usize = 256 << 10;
/// The plaintext in one chunk of age.
const AGE_CHUNK_BYTES: usize = 64 << 10;
/// More than age's header and one chunk. With this much buffered, age never mistakes the end of the
/// buffer for the end of the file.
const READ_AHEAD_BYTES: usize = 4 * AGE_CHUNK_BYTES;

/// A buffer that is shared with age, whose streams own their reader or writer.
#[derive(Clone, Default)]
struct Pipe(Arc<Mutex<VecDeque<u8>>>);

impl Pipe {
    fn buffer(&self) -> MutexGuard<'_, VecDeque<u8>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Read for Pipe {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.buffer().read(buffer)
    }
}

impl Write for Pipe {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.buffer().write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Wraps the bytes of an unencrypted backup in an envelope.
pub(crate) struct Encryption {
    writer: StreamWriter<Pipe>,
    rows: Rows,
}

struct Rows {
    ciphertext: Pipe,
    encoder: Encoder,
    count: u64,
}

impl Rows {
    fn encode(&mut self) {
        let ciphertext = Vec::from(std::mem::take(&mut *self.ciphertext.buffer()));
        for value in ciphertext.chunks(ROW_BYTES_MAX) {
            self.encoder.push(0, Table::Body, &self.count.to_be_bytes(), value);
            self.count += 1;
        }
    }
}

impl Encryption {
    /// Encrypts to the recipients of `manifest`.
    pub fn new(manifest: &Manifest) -> Result<Encryption, String> {
        let ciphertext = Pipe::default();
        let writer = keys::encryptor(&manifest.recipients)?.wrap_output(ciphertext.clone());
        let writer = writer.map_err(|error| error.to_string())?;
        let rows = Rows { ciphertext, encoder: Encoder::new(manifest), count: 0 };
        Ok(Encryption { writer, rows })
    }

    /// Returns the next bytes of the envelope.
    pub fn push(&mut self, plaintext: &[u8]) -> Result<Vec<u8>, String> {
        self.writer.write_all(plaintext).map_err(|error| error.to_string())?;
        self.rows.encode();
        Ok(self.rows.encoder.take())
    }

    /// Returns the rest of the envelope.
    pub fn finish(mut self, plaintext: &[u8]) -> Result<Vec<u8>, String> {
        let written = self.writer.write_all(plaintext).and_then(|()| self.writer.finish());
        written.map_err(|error| error.to_string())?;
        self.rows.encode();
        Ok(self.rows.encoder.finish())
    }
}

/// The part of an envelope's age file that was read and not yet decrypted.
#[derive(Default)]
pub struct Ciphertext {
    pipe: Pipe,
    is_complete: bool,
}

impl Ciphertext {
    /// Whether `push` must be called before more is decrypted.
    pub fn is_low(&self) -> bool {
        !self.is_complete && self.pipe.buffer().len() < READ_AHEAD_BYTES
    }

    /// Adds the envelope's next chunk; `None` after its trailer.
    pub fn push(&mut self, chunk: Option<Chunk>) {
        self.is_complete = chunk.is_none();
        chunk.iter().flat_map(Chunk::rows).for_each(|(_, value)| self.pipe.buffer().extend(value));
    }
}

/// Yields the rows of the backup inside an envelope.
pub struct Decryption {
    pub ciphertext: Ciphertext,
    reader: StreamReader<Pipe>,
    decoder: Decoder,
}

impl Decryption {
    /// Checks the key and the clear `manifest`. `ciphertext` must not be low.
    pub fn new(
        manifest: &Manifest,
        ciphertext: Ciphertext,
        identities: &Identities,
    ) -> Result<Decryption, Error> {
        let header = Decryptor::new(ciphertext.pipe.clone());
        let reader = match header.and_then(|header| header.decrypt(identities.iter())) {
            Ok(reader) => reader,
            Err(DecryptError::NoMatchingKeys) => {
                return Err(Error::WrongKey { recipients: manifest.short_recipients() });
            }
            Err(_) => return Err(Error::Altered),
        };
        let mut decryption = Decryption { ciphertext, reader, decoder: Decoder::default() };
        // A manifest fits in the first chunk.
        decryption.decrypt_more()?;
        if decryption.decoder.manifest()? != Some(&manifest.unencrypted()) {
            return Err(Error::Altered);
        }
        Ok(decryption)
    }

    /// The next chunk of what was decrypted so far.
    pub fn next_chunk(&mut self) -> Result<Option<Chunk>, Error> {
        self.decoder.next_chunk()
    }

    /// Returns false at the authenticated end. `ciphertext` must not be low.
    pub fn decrypt_more(&mut self) -> Result<bool, Error> {
        let mut plaintext = vec![0; AGE_CHUNK_BYTES];
        let length = self.reader.read(&mut plaintext).map_err(|_| Error::Altered)?;
        self.decoder.push(&plaintext[..length]);
        Ok(length > 0)
    }

    /// Call after `decrypt_more` has returned false.
    pub fn finish(&mut self) -> Result<Summary, Error> {
        if !self.ciphertext.pipe.buffer().is_empty() {
            return Err(Error::Altered);
        }
        self.decoder.finish()
    }
}
