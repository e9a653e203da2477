//! The part of a code's row that format 5 added for its `Policy`, its keys' settings and its
//! backoff. Unused, it writes nothing.

use bessemer_model::work::cost::FUNCTION_LIMITS_MAX;
use bessemer_model::work::{CodeLimits, Policy};
use bessemer_model::{CodeId, Millis};

use crate::codec::bytes::{Reader, Writer};
use crate::codec::code_limits::{put_limits, take_limits};
use crate::codec::security::{put_list_field, take_list_field};
use crate::fault::DecodeError;
use crate::tables::limit::Backoff;
use crate::tables::stats::Embedded;

/// Tag of the field that format 6 added for a function with several shared limits.
const MORE_LINKS: u8 = 154;
/// Added by format 6.
const ALIASES: u8 = 155;
const ALIAS_CALLS: u8 = 156;

/// The chosen retention of successes, then that of failures.
pub(crate) type Ages = [Option<Millis>; 2];

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct CodePolicy {
    pub unfinished_max: Option<u64>,
    pub ages: Ages,
    /// At most `FUNCTION_LIMITS_MAX`, in the order in which they were given.
    pub links: Vec<Link>,
    /// One of its keys has had settings of its own.
    pub has_key_settings: bool,
    pub backoff: Backoff,
    /// Its other names (`code/aliases.rs`), and the sum of their `CodeRow::calls`.
    pub aliases: Vec<CodeId>,
    pub alias_calls: u64,
}

/// A function's copy of what a shared limit says, so that readers need only the code's row.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Link {
    pub limit: u64,
    pub name: Box<str>,
    pub limits: CodeLimits,
    /// The limit allows this function no start.
    pub is_closed: bool,
    /// The limit's number of this function's last start or claim.
    pub turn: u64,
    /// When `is_closed` was last set. Zero in a function's only link.
    pub closed_at: Millis,
    /// The function's claims on the limit since its last start. Zero in a function's only link.
    pub unused_claims: u8,
}

impl Link {
    /// Writes what format 5 has.
    fn put(writer: &mut Writer, link: &Link) {
        writer.var(link.limit);
        writer.text(&link.name);
        put_limits(writer, &link.limits);
        writer.u8(link.is_closed.into());
        writer.var(link.turn);
    }

    fn take(reader: &mut Reader<'_>) -> Result<Link, DecodeError> {
        Ok(Link {
            limit: reader.var()?,
            name: reader.text()?.into(),
            limits: take_limits(reader)?,
            is_closed: reader.flag()?,
            turn: reader.var()?,
            closed_at: Millis::ZERO,
            unused_claims: 0,
        })
    }
}

fn put_more_links(writer: &mut Writer, links: &[Link]) {
    writer.list(&links[1..], Link::put);
    for link in links {
        writer.var(link.closed_at.0);
        writer.u8(link.unused_claims);
    }
}

/// `links` has the first link.
fn take_more_links(reader: &mut Reader<'_>, links: &mut Vec<Link>) -> Result<(), DecodeError> {
    let more = reader.list(Link::take)?;
    if links.is_empty() || !(1..FUNCTION_LIMITS_MAX).contains(&more.len()) {
        return Err(reader.malformed());
    }
    links.extend(more);
    for link in links {
        (link.closed_at, link.unused_claims) = (Millis(reader.var()?), reader.u8()?);
    }
    Ok(())
}

impl CodePolicy {
    pub fn link(&self, limit: u64) -> Option<&Link> {
        self.links.iter().find(|link| link.limit == limit)
    }

    pub fn settings(&self) -> Policy {
        let [keep_successes, keep_failures] = self.ages;
        let names = Vec::from_iter(self.links.iter().map(|link| &*link.name));
        let limit = (!names.is_empty()).then(|| names.join(",").into());
        Policy { limit, unfinished_max: self.unfinished_max, keep_successes, keep_failures }
    }

    pub fn put_field(&self, writer: &mut Writer, tag: u8) {
        writer.field(tag, (*self != CodePolicy::default()).then_some(()), |writer, ()| {
            writer.option_var(self.unfinished_max);
            self.ages.iter().for_each(|age| writer.option_var(age.map(|age| age.0)));
            writer.option(self.links.first(), Link::put);
            writer.u8(self.has_key_settings.into());
            self.backoff.put(writer);
            let several = Some(&self.links[..]).filter(|links| links.len() > 1);
            writer.field(MORE_LINKS, several, put_more_links);
            put_list_field(writer, ALIASES, &self.aliases, |writer, id| writer.var(id.0));
            writer.number_field(ALIAS_CALLS, self.alias_calls, 0);
        });
    }

    pub fn take_field(reader: &mut Reader<'_>, tag: u8) -> Result<CodePolicy, DecodeError> {
        let found = reader.field(tag, |reader| {
            let mut policy = CodePolicy {
                unfinished_max: reader.option_var()?,
                ages: [reader.option_var()?.map(Millis), reader.option_var()?.map(Millis)],
                links: Vec::from_iter(reader.option(Link::take)?),
                has_key_settings: reader.flag()?,
                backoff: Backoff::take(reader)?,
                ..CodePolicy::default()
            };
            reader.field(MORE_LINKS, |reader| take_more_links(reader, &mut policy.links))?;
            policy.aliases = take_list_field(reader, ALIASES, |reader| reader.var().map(CodeId))?;
            policy.alias_calls = reader.number_field(ALIAS_CALLS, 0)?;
            Ok(policy)
        })?;
        match found {
            Some(policy) if policy == CodePolicy::default() => Err(reader.malformed()),
            policy => Ok(policy.unwrap_or_default()),
        }
    }
}
