//! How calls turn messages into bytes: as tonic's own codec does, in buffers no larger than their messages.
//!
//! That one gives each call 8 KiB for each direction and walks through them, so that every frame of hundreds of streams
//! lands in memory that no cache holds (decision 0024).

use std::marker::PhantomData;

use prost::Message;
use tonic::Status;
use tonic::codec::{BufferSettings, EncodeBuf, Encoder};
use tonic_prost::ProstDecoder;

/// What a buffer begins with; it grows to the messages that it meets.
const BUFFER_BYTES: usize = 64;
/// Messages that are ready together are handed on at so many bytes. Source: tonic's default.
const READY_BYTES_MAX: usize = 32 << 10;

/// The buffer sizes for every codec of the native protocol.
pub fn buffer_settings() -> BufferSettings {
    BufferSettings::new(BUFFER_BYTES, READY_BYTES_MAX)
}

/// Of a call that sends `T` and gets `U`.
pub struct Codec<T, U>(PhantomData<(T, U)>);

impl<T, U> Default for Codec<T, U> {
    fn default() -> Self {
        Codec(PhantomData)
    }
}

impl<T: Message + 'static, U: Message + Default + 'static> tonic::codec::Codec for Codec<T, U> {
    type Encode = T;
    type Decode = U;
    type Encoder = Self;
    type Decoder = ProstDecoder<U>;

    fn encoder(&mut self) -> Self {
        Codec::default()
    }

    fn decoder(&mut self) -> ProstDecoder<U> {
        ProstDecoder::new(buffer_settings())
    }
}

impl<T: Message, U> Encoder for Codec<T, U> {
    type Item = T;
    type Error = Status;

    fn encode(&mut self, item: T, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        // At once: else a large one is moved again and again while its buffer grows.
        buffer.reserve(item.encoded_len());
        item.encode(buffer).map_err(|error| Status::internal(error.to_string()))
    }

    fn buffer_settings(&self) -> BufferSettings {
        self::buffer_settings()
    }
}
