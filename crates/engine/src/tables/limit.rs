//! Shared limits, their keys, and the settings of single keys, which format 5 added.
//!
//! Table `Row`: `<` project number, name → number · `(` number → limit · `)` number, key → shared
//! key · `{` project number, number of a limit or id of a code, key → settings.
//! Invariant: a shared key has a row while it has waiting or held tasks, or until `keep_until`.

use bessemer_model::limits::BACKOFF_MAX;
use bessemer_model::work::{CodeLimits, KeySettings};
use bessemer_model::{CodeId, Millis};
use bessemer_seam::kv::{KvRead, Table};

use crate::codec::bytes::{Reader, Writer};
use crate::codec::code_limits::{put_count, put_limits, take_limits};
use crate::codec::shared_limit::{put_key_settings, take_key_settings};
use crate::fault::{DecodeError, Fault};
use crate::tables::bucket::Bucket;
use crate::tables::prefixes::row;
use crate::tables::stats::Embedded;
use crate::tables::task_key::KeyRow;
use crate::tables::{bytes_key, number_at, number_key, read};

const VERSION: u8 = 1;
/// Tag of the field that format 6 added to a limit's row.
const CLAIM: u8 = 1;

/// A pause that a task has asked for.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Backoff(Option<Millis>);

impl Backoff {
    /// What is left of it. A rewound clock ends it, instead of making it longer than allowed.
    pub fn at(self, now: Millis) -> Backoff {
        Backoff(self.0.filter(|until| now < *until && *until <= now.after(BACKOFF_MAX)))
    }

    pub fn until(self) -> Option<Millis> {
        self.0
    }

    /// Makes it last for at least `duration` from `now`, up to `BACKOFF_MAX`.
    pub fn extend(&mut self, now: Millis, duration: Millis) {
        *self = Backoff(self.at(now).0.max(Some(now.after(duration.min(BACKOFF_MAX))))).at(now);
    }
}

impl Embedded for Backoff {
    fn put(self, writer: &mut Writer) {
        writer.option_var(self.0.map(|until| until.0));
    }

    fn take(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Ok(Backoff(reader.option_var()?.map(Millis)))
    }
}

/// Closes a limit to all functions but one, which waits for its other limits (`limit/claims.rs`).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Claim {
    pub code: CodeId,
    pub since: Millis,
    pub until: Millis,
}

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct LimitRow {
    pub project: u64,
    pub name: Box<str>,
    pub concurrency_max: Option<u32>,
    pub limits: CodeLimits,
    pub paused: bool,
    pub backoff: Backoff,
    /// Tasks that hold a permit.
    pub running: u64,
    pub bucket: Bucket,
    /// It allowed no start when it was saved.
    pub is_closed: bool,
    /// Its `Timer::Limit`: the end of its backoff, its next token, or the end of its claim.
    pub wake_at: Option<Millis>,
    /// Counts its starts.
    pub last_turn: u64,
    /// Those that use it, at most `LIMIT_FUNCTIONS_MAX`.
    pub functions: Vec<CodeId>,
    pub claim: Option<Claim>,
}

/// One key across the functions of a shared limit.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct SharedKeyRow {
    /// Its running tasks, bucket, settings, backoff and `Timer::SharedKey`. The functions' own rows
    /// have its waiting tasks.
    pub permits: KeyRow,
    /// When its bucket will be full and its backoff over.
    pub keep_until: Millis,
    /// Those with waiting tasks of this key. A start moves a function to the end.
    pub functions: Vec<CodeId>,
}

pub(crate) fn names(project: u64) -> Vec<u8> {
    number_key(row::LIMIT_NAME, project)
}

pub(crate) fn name_key(project: u64, name: &str) -> Vec<u8> {
    bytes_key(row::LIMIT_NAME, project, name.as_bytes())
}

pub(crate) fn key(limit: u64) -> Vec<u8> {
    number_key(row::LIMIT, limit)
}

pub(crate) fn shared_key(limit: u64, key: &str) -> Vec<u8> {
    bytes_key(row::SHARED_KEY, limit, key.as_bytes())
}

pub(crate) fn settings_of_project(project: u64) -> Vec<u8> {
    number_key(row::KEY_SETTINGS, project)
}

/// With an empty key, the prefix of all settings of the scope.
pub(crate) fn settings_key((project, scope): (u64, u64), key: &str) -> Vec<u8> {
    [&settings_of_project(project)[..], &scope.to_be_bytes(), key.as_bytes()].concat()
}

/// The number of the project's limit with this name.
pub(crate) fn number(rows: &dyn KvRead, project: u64, name: &str) -> Result<Option<u64>, Fault> {
    rows.get(Table::Row, &name_key(project, name))?.map(|bytes| number_at(&bytes, 0)).transpose()
}

/// A limit that another row names.
pub(crate) fn get(rows: &dyn KvRead, limit: u64) -> Result<LimitRow, Fault> {
    let row = read(rows, Table::Row, &key(limit), LimitRow::decode)?;
    row.ok_or_else(|| Fault::corrupt("a shared limit is missing", key(limit)))
}

pub(crate) fn find_key(
    rows: &dyn KvRead,
    limit: u64,
    key: &str,
) -> Result<Option<SharedKeyRow>, Fault> {
    read(rows, Table::Row, &shared_key(limit, key), SharedKeyRow::decode)
}

pub(crate) fn encode_settings(settings: &KeySettings) -> Vec<u8> {
    let mut writer = Writer::default();
    writer.u8(VERSION);
    put_key_settings(&mut writer, settings);
    writer.finish()
}

pub(crate) fn decode_settings(bytes: &[u8]) -> Result<KeySettings, DecodeError> {
    let mut reader = Reader::new("key settings", bytes);
    reader.version(VERSION)?;
    let settings = take_key_settings(&mut reader)?;
    reader.end().map(|()| settings)
}

fn put_functions(writer: &mut Writer, functions: &[CodeId]) {
    writer.list(functions, |writer, id| writer.var(id.0));
}

fn take_functions(reader: &mut Reader<'_>) -> Result<Vec<CodeId>, DecodeError> {
    reader.list(|reader| reader.var().map(CodeId))
}

/// Writes the numbers of shared limits as two fields. Format 5 has only the first number.
pub(crate) fn put_numbers(writer: &mut Writer, [first, more]: [u8; 2], numbers: &[u64]) {
    writer.field(first, numbers.first().copied(), Writer::var);
    writer.field(more, numbers.get(1..).filter(|rest| !rest.is_empty()), |writer, rest| {
        writer.list(rest, |writer, number| writer.var(*number));
    });
}

pub(crate) fn take_numbers(
    reader: &mut Reader<'_>,
    [first, more]: [u8; 2],
) -> Result<Vec<u64>, DecodeError> {
    let Some(number) = reader.field(first, Reader::var)? else { return Ok(Vec::new()) };
    match reader.field(more, |reader| reader.list(Reader::var))? {
        Some(rest) if rest.is_empty() => Err(reader.malformed()),
        rest => Ok([number].into_iter().chain(rest.into_iter().flatten()).collect()),
    }
}

impl LimitRow {
    /// Whether it allowed no start of this function when it was saved.
    pub fn is_closed_to(&self, code: CodeId) -> bool {
        self.is_closed || self.claim.is_some_and(|claim| claim.code != code)
    }

    /// Its claim, unless that has expired or the clock was rewound.
    pub fn claim_at(&self, now: Millis) -> Option<Claim> {
        self.claim.filter(|claim| (claim.since..claim.until).contains(&now))
    }

    /// What `wake_at` must be at `now`.
    pub fn next_wake(&self, now: Millis) -> Option<Millis> {
        self.closed_until(now).or(self.claim_at(now).map(|claim| claim.until))
    }

    pub fn free_permits(&self) -> u64 {
        self.concurrency_max.map_or(u64::MAX, |max| u64::from(max).saturating_sub(self.running))
    }

    /// When its rate and its backoff allow the next start; `None` if that is now.
    pub fn closed_until(&self, now: Millis) -> Option<Millis> {
        let until = self.limits.rate.and_then(|rate| self.bucket.empty_until(rate, now));
        until.max(self.backoff.at(now).until())
    }

    /// The starts that it allows at `now`.
    pub fn starts_at(&self, now: Millis) -> u64 {
        if self.paused || self.backoff.at(now).until().is_some() {
            return 0;
        }
        self.free_permits().min(self.bucket.starts_at(self.limits.rate, now))
    }

    pub fn encode(&self) -> Vec<u8> {
        let mut writer = Writer::with_capacity(96);
        writer.u8(VERSION);
        writer.var(self.project);
        writer.text(&self.name);
        put_count(&mut writer, self.concurrency_max);
        put_limits(&mut writer, &self.limits);
        writer.u8(self.paused.into());
        self.backoff.put(&mut writer);
        writer.var(self.running);
        self.bucket.put(&mut writer);
        writer.u8(self.is_closed.into());
        writer.option_var(self.wake_at.map(|at| at.0));
        writer.var(self.last_turn);
        put_functions(&mut writer, &self.functions);
        writer.field(CLAIM, self.claim, |writer, Claim { code, since, until }| {
            [code.0, since.0, until.0].into_iter().for_each(|number| writer.var(number));
        });
        writer.finish()
    }

    pub fn decode(bytes: &[u8]) -> Result<LimitRow, DecodeError> {
        let mut reader = Reader::new("shared limit row", bytes);
        reader.version(VERSION)?;
        let row = LimitRow {
            project: reader.var()?,
            name: reader.text()?.into(),
            concurrency_max: reader.option_var32()?,
            limits: take_limits(&mut reader)?,
            paused: reader.flag()?,
            backoff: Backoff::take(&mut reader)?,
            running: reader.var()?,
            bucket: Bucket::take(&mut reader)?,
            is_closed: reader.flag()?,
            wake_at: reader.option_var()?.map(Millis),
            last_turn: reader.var()?,
            functions: take_functions(&mut reader)?,
            claim: reader.field(CLAIM, |reader| {
                let code = CodeId(reader.var()?);
                Ok(Claim { code, since: Millis(reader.var()?), until: Millis(reader.var()?) })
            })?,
        };
        reader.end()?;
        Ok(row)
    }
}

impl SharedKeyRow {
    pub fn is_idle(&self) -> bool {
        self.permits.running == 0 && self.functions.is_empty()
    }

    pub fn encode(&self) -> Vec<u8> {
        let mut writer = Writer::with_capacity(64);
        writer.u8(VERSION);
        writer.slice(&self.permits.encode());
        writer.var(self.keep_until.0);
        put_functions(&mut writer, &self.functions);
        writer.finish()
    }

    pub fn decode(bytes: &[u8]) -> Result<SharedKeyRow, DecodeError> {
        let mut reader = Reader::new("shared key row", bytes);
        reader.version(VERSION)?;
        let row = SharedKeyRow {
            permits: KeyRow::decode(reader.slice()?)?,
            keep_until: Millis(reader.var()?),
            functions: take_functions(&mut reader)?,
        };
        reader.end()?;
        Ok(row)
    }
}
