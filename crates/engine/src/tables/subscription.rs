//! Subscriptions to notifications. Table `Row`: `$` length of the project id, that id, name → row.

use bessemer_model::notify::{NotifyFormat, OpenItem, SubscriptionPatch};
use bessemer_model::{Millis, ProjectId, Rejection};

use crate::codec::bytes::{Reader, Writer};
use crate::codec::notify::{put_format, put_item, put_kinds, take_format, take_item, take_kinds};
use crate::fault::DecodeError;
use crate::tables::bytes_key;
use crate::tables::prefixes::row;

const VERSION: u8 = 1;
/// Added by format 5.
const ROUTING_KEY: u8 = 1;
/// Added by format 6.
const REPEAT_BEFORE: u8 = 2;

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct SubscriptionRow {
    pub name: Box<str>,
    /// Replaced by each `Put` and `Report`. Never reused, even after a deletion.
    pub version: u64,
    /// The time of the last `Put`.
    pub changed_at: Millis,
    /// A ciphertext, like the next three. Each is empty if it is not set, which for the URL is
    /// possible only with PagerDuty.
    pub url: Vec<u8>,
    pub heartbeat_url: Vec<u8>,
    pub signing_secret: Vec<u8>,
    /// Set exactly if the format is PagerDuty's.
    pub routing_key: Vec<u8>,
    pub format: NotifyFormat,
    /// Empty for the default kinds.
    pub kinds: Vec<Box<str>>,
    pub include_errors: bool,
    /// In the past unless it is muted.
    pub muted_until: Millis,
    pub open: Vec<OpenItem>,
    /// An open item with an earlier `since` was announced to a previous receiver. Always zero below
    /// cluster version 6.
    pub repeat_before: Millis,
}

pub(crate) fn prefix(project: &ProjectId) -> Vec<u8> {
    bytes_key(row::SUBSCRIPTION, project.as_str().len() as u64, project.as_str().as_bytes())
}

pub(crate) fn key(project: &ProjectId, name: &str) -> Vec<u8> {
    [prefix(project).as_slice(), name.as_bytes()].concat()
}

pub(crate) fn project_of(key: &[u8]) -> Result<ProjectId, DecodeError> {
    let mut reader = Reader::new("subscription key", key);
    reader.u8()?;
    let length = u64::from_be_bytes(reader.array()?);
    let id = str::from_utf8(reader.raw(length as usize)?);
    id.map(ProjectId::new).map_err(|_| reader.malformed())
}

impl SubscriptionRow {
    /// Those that are set.
    pub fn ciphertexts(&self) -> impl Iterator<Item = &Vec<u8>> {
        let all = [&self.url, &self.heartbeat_url, &self.signing_secret, &self.routing_key];
        all.into_iter().filter(|ciphertext| !ciphertext.is_empty())
    }

    /// Whether `status` means that the receiver is deleted. Discord restricts a sender that goes on,
    /// whereas another receiver may respond with 404 while it is being deployed.
    pub fn is_gone(&self, status: u16) -> bool {
        self.format == NotifyFormat::Discord && status == 404
    }

    /// The URL and the routing key after `patch`. A routing key is only ever sent to the URL that
    /// it was set with, so that nobody can read it by changing the URL. Rejects: `SettingInvalid`.
    pub fn receiver_after(&self, patch: &SubscriptionPatch) -> Result<[Vec<u8>; 2], Rejection> {
        let is_pagerduty = patch.format.unwrap_or(self.format) == NotifyFormat::PagerDuty;
        let keeps_url = is_pagerduty == (self.format == NotifyFormat::PagerDuty);
        let url = patch.url.as_ref().or(keeps_url.then_some(&self.url));
        let url = url.cloned().unwrap_or_default();
        let kept_key = (is_pagerduty && url == self.url).then_some(&self.routing_key);
        let key = patch.routing_key.as_ref().or(kept_key).cloned().unwrap_or_default();
        Err(Rejection::setting(match (is_pagerduty, key.is_empty()) {
            (true, true) => {
                "The format pagerduty needs a routing key, also when the URL changes. Use the \
                 integration key of an Events API v2 integration"
            }
            (false, false) => "A routing key needs the format pagerduty",
            (false, true) if url.is_empty() => "A notification needs a URL",
            _ => return Ok([url, key]),
        }))
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut writer = Writer::default();
        writer.u8(VERSION);
        writer.text(&self.name);
        writer.var(self.version);
        writer.var(self.changed_at.0);
        writer.slice(&self.url);
        writer.slice(&self.heartbeat_url);
        writer.slice(&self.signing_secret);
        put_format(&mut writer, self.format);
        put_kinds(&mut writer, &self.kinds);
        writer.u8(self.include_errors.into());
        writer.var(self.muted_until.0);
        writer.list(&self.open, put_item);
        let routing_key = Some(&self.routing_key[..]).filter(|key| !key.is_empty());
        writer.field(ROUTING_KEY, routing_key, Writer::slice);
        writer.number_field(REPEAT_BEFORE, self.repeat_before.0, 0);
        writer.finish()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<SubscriptionRow, DecodeError> {
        let mut reader = Reader::new("subscription row", bytes);
        reader.version(VERSION)?;
        let row = SubscriptionRow {
            name: reader.text()?.into(),
            version: reader.var()?,
            changed_at: Millis(reader.var()?),
            url: reader.slice()?.to_vec(),
            heartbeat_url: reader.slice()?.to_vec(),
            signing_secret: reader.slice()?.to_vec(),
            format: take_format(&mut reader)?,
            kinds: take_kinds(&mut reader)?,
            include_errors: reader.flag()?,
            muted_until: Millis(reader.var()?),
            open: reader.list(take_item)?,
            routing_key: match reader.field(ROUTING_KEY, Reader::slice)? {
                Some([]) => return Err(reader.malformed()),
                key => key.unwrap_or_default().to_vec(),
            },
            repeat_before: Millis(reader.number_field(REPEAT_BEFORE, 0)?),
        };
        reader.end()?;
        Ok(row)
    }
}
