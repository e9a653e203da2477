//! Bytes in and out: the few shapes all our encodings are made of.
//!
//! Not here: what the bytes mean. Reading is total: any input gives a value or a `DecodeError`,
//! and never allocates more than a bounded multiple of the input.

use crate::fault::DecodeError;

/// Appends values to a buffer.
#[derive(Default)]
pub struct Writer {
    bytes: Vec<u8>,
}

impl Writer {
    pub fn with_capacity(bytes: usize) -> Writer {
        Writer { bytes: Vec::with_capacity(bytes) }
    }

    pub fn finish(self) -> Vec<u8> {
        self.bytes
    }

    #[inline]
    pub fn u8(&mut self, value: u8) {
        self.bytes.push(value);
    }

    /// Eight bytes, most significant first: keys keep the order of numbers.
    #[inline]
    pub fn fixed(&mut self, value: u64) {
        self.bytes.extend_from_slice(&value.to_be_bytes());
    }

    /// One to ten bytes, seven bits each, least significant first.
    pub fn var(&mut self, mut value: u64) {
        while value >= 0x80 {
            self.bytes.push(value as u8 | 0x80);
            value >>= 7;
        }
        self.bytes.push(value as u8);
    }

    /// As they are, without a length.
    pub fn raw(&mut self, bytes: &[u8]) {
        self.bytes.extend_from_slice(bytes);
    }

    /// Length, then the bytes.
    pub fn slice(&mut self, bytes: &[u8]) {
        self.var(bytes.len() as u64);
        self.raw(bytes);
    }

    pub fn text(&mut self, text: &str) {
        self.slice(text.as_bytes());
    }

    /// 0 for `None`; 1 and the number otherwise.
    pub fn option_var(&mut self, value: Option<u64>) {
        match value {
            None => self.u8(0),
            Some(value) => {
                self.u8(1);
                self.var(value);
            }
        }
    }

    /// 0 for `None`; 1 and what `put` writes otherwise.
    pub fn option<T>(&mut self, value: Option<T>, put: impl FnOnce(&mut Writer, T)) {
        self.u8(value.is_some().into());
        if let Some(value) = value {
            put(self, value);
        }
    }

    /// How many, then each as `put` writes it.
    pub fn list<T>(&mut self, items: &[T], mut put: impl FnMut(&mut Writer, &T)) {
        self.var(items.len() as u64);
        for item in items {
            put(self, item);
        }
    }

    /// A field that a later format added to the end of a record: its tag, then its value. `None`
    /// writes nothing, so a record that does not use the field keeps its older encoding.
    ///
    /// Write fields last, in ascending order of their tags, and set one only at a cluster version
    /// that knows it.
    #[inline]
    pub fn field<T>(&mut self, tag: u8, value: Option<T>, put: impl FnOnce(&mut Writer, T)) {
        if let Some(value) = value {
            self.u8(tag);
            put(self, value);
        }
    }

    /// A `field` whose absence means `default`.
    #[inline]
    pub fn number_field(&mut self, tag: u8, value: u64, default: u64) {
        self.field(tag, (value != default).then_some(value), Writer::var);
    }

    /// A `field` whose presence means true.
    #[inline]
    pub fn flag_field(&mut self, tag: u8, value: bool) {
        self.field(tag, value.then_some(()), |_, ()| {});
    }

    pub fn option_text(&mut self, value: Option<&str>) {
        match value {
            None => self.u8(0),
            Some(value) => {
                self.u8(1);
                self.text(value);
            }
        }
    }
}

/// Takes values from the front of a buffer. `what` names the record in errors.
pub struct Reader<'a> {
    rest: &'a [u8],
    what: &'static str,
}

impl<'a> Reader<'a> {
    pub fn new(what: &'static str, bytes: &'a [u8]) -> Reader<'a> {
        Reader { rest: bytes, what }
    }

    pub fn left(&self) -> usize {
        self.rest.len()
    }

    /// Room to reserve for `count` items of which each takes at least one byte.
    pub fn room(&self, count: u64) -> usize {
        count.min(self.rest.len() as u64) as usize
    }

    pub fn malformed(&self) -> DecodeError {
        DecodeError::Malformed { what: self.what }
    }

    pub fn unknown(&self, tag: u8) -> DecodeError {
        DecodeError::UnknownTag { what: self.what, tag }
    }

    pub fn raw(&mut self, count: usize) -> Result<&'a [u8], DecodeError> {
        let (taken, rest) = self.rest.split_at_checked(count).ok_or(self.malformed())?;
        self.rest = rest;
        Ok(taken)
    }

    pub fn array<const N: usize>(&mut self) -> Result<[u8; N], DecodeError> {
        let (taken, rest) = self.rest.split_first_chunk::<N>().ok_or(self.malformed())?;
        self.rest = rest;
        Ok(*taken)
    }

    #[inline]
    pub fn u8(&mut self) -> Result<u8, DecodeError> {
        Ok(self.array::<1>()?[0])
    }

    #[inline]
    pub fn fixed(&mut self) -> Result<u64, DecodeError> {
        Ok(u64::from_be_bytes(self.array()?))
    }

    /// Refuses a number that is written longer than it needs: each has one form.
    #[inline]
    pub fn var(&mut self) -> Result<u64, DecodeError> {
        if let [byte @ ..0x80, rest @ ..] = self.rest {
            self.rest = rest;
            return Ok(u64::from(*byte));
        }
        self.take_var().ok_or_else(|| self.malformed())
    }

    /// Returns its result in registers, unlike a function that returns a `DecodeError`.
    fn take_var(&mut self) -> Option<u64> {
        let mut value = 0u64;
        for (at, &byte) in self.rest.iter().take(10).enumerate() {
            value |= u64::from(byte & 0x7f) << (7 * at);
            if byte < 0x80 {
                self.rest = &self.rest[at + 1..];
                let (is_padded, overflows) = (at > 0 && byte == 0, at == 9 && byte > 1);
                return (!is_padded && !overflows).then_some(value);
            }
        }
        None
    }

    #[inline]
    pub fn var32(&mut self) -> Result<u32, DecodeError> {
        u32::try_from(self.var()?).map_err(|_| self.malformed())
    }

    pub fn slice(&mut self) -> Result<&'a [u8], DecodeError> {
        let count = usize::try_from(self.var()?).map_err(|_| self.malformed())?;
        self.raw(count)
    }

    pub fn text(&mut self) -> Result<&'a str, DecodeError> {
        let bytes = self.slice()?;
        std::str::from_utf8(bytes).map_err(|_| self.malformed())
    }

    #[inline]
    pub fn flag(&mut self) -> Result<bool, DecodeError> {
        match self.u8()? {
            0 => Ok(false),
            1 => Ok(true),
            other => Err(self.unknown(other)),
        }
    }

    pub fn option_var(&mut self) -> Result<Option<u64>, DecodeError> {
        if self.flag()? { self.var().map(Some) } else { Ok(None) }
    }

    pub fn option_var32(&mut self) -> Result<Option<u32>, DecodeError> {
        if self.flag()? { self.var32().map(Some) } else { Ok(None) }
    }

    pub fn var16(&mut self) -> Result<u16, DecodeError> {
        u16::try_from(self.var()?).map_err(|_| self.malformed())
    }

    /// What `Writer::option` wrote.
    pub fn option<T>(
        &mut self,
        take: impl FnOnce(&mut Reader<'a>) -> Result<T, DecodeError>,
    ) -> Result<Option<T>, DecodeError> {
        if self.flag()? { take(self).map(Some) } else { Ok(None) }
    }

    /// What `Writer::list` wrote.
    pub fn list<T>(
        &mut self,
        mut take: impl FnMut(&mut Reader<'a>) -> Result<T, DecodeError>,
    ) -> Result<Vec<T>, DecodeError> {
        let count = self.var()?;
        // Items are larger in memory than on the wire: grow beyond this as they really come.
        let mut items = Vec::with_capacity(self.room(count).min(1024));
        for _ in 0..count {
            items.push(take(self)?);
        }
        Ok(items)
    }

    pub fn option_text(&mut self) -> Result<Option<&'a str>, DecodeError> {
        if self.flag()? { self.text().map(Some) } else { Ok(None) }
    }

    /// What `Writer::field` wrote. A field with an unknown tag stays unread, so `end` refuses it.
    #[inline]
    pub fn field<T>(
        &mut self,
        tag: u8,
        take: impl FnOnce(&mut Reader<'a>) -> Result<T, DecodeError>,
    ) -> Result<Option<T>, DecodeError> {
        let Some(rest) = self.rest.strip_prefix(&[tag]) else { return Ok(None) };
        self.rest = rest;
        take(self).map(Some)
    }

    /// What `Writer::number_field` wrote. Refuses an explicit `default`: each value has one form.
    #[inline]
    pub fn number_field(&mut self, tag: u8, default: u64) -> Result<u64, DecodeError> {
        match self.field(tag, Reader::var)? {
            Some(value) if value == default => Err(self.malformed()),
            value => Ok(value.unwrap_or(default)),
        }
    }

    /// What `Writer::flag_field` wrote.
    #[inline]
    pub fn flag_field(&mut self, tag: u8) -> Result<bool, DecodeError> {
        Ok(self.field(tag, |_| Ok(()))?.is_some())
    }

    /// Reads the leading version byte and refuses any but `known`.
    #[inline]
    pub fn version(&mut self, known: u8) -> Result<(), DecodeError> {
        let version = self.u8()?;
        if version == known {
            Ok(())
        } else {
            Err(DecodeError::UnknownVersion { what: self.what, version })
        }
    }

    /// Everything must have been read.
    #[inline]
    pub fn end(&self) -> Result<(), DecodeError> {
        if self.rest.is_empty() { Ok(()) } else { Err(self.malformed()) }
    }

    pub fn rest(&mut self) -> &'a [u8] {
        std::mem::take(&mut self.rest)
    }
}
