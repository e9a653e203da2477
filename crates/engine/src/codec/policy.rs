//! Encoding of changes to a function's policy.

use bessemer_model::Millis;
use bessemer_model::work::PolicyPatch;

use crate::codec::bytes::{Reader, Writer};
use crate::fault::DecodeError;

/// Added by format 6. It comes first, where older patches have a byte that is 0 or 1.
const SHORTENS_ENDED: u8 = 2;

/// Writes nothing for an empty patch.
pub(crate) fn put_patch_field(writer: &mut Writer, tag: u8, patch: &PolicyPatch) {
    writer.field(tag, Some(patch).filter(|patch| !patch.is_empty()), |writer, patch| {
        writer.flag_field(SHORTENS_ENDED, patch.shortens_ended);
        writer.option(patch.limit.as_ref().map(Option::as_deref), Writer::option_text);
        writer.option(patch.unfinished_max, Writer::option_var);
        for age in [patch.keep_successes, patch.keep_failures] {
            writer.option(age.map(|age| age.map(|age| age.0)), Writer::option_var);
        }
    });
}

pub(crate) fn take_patch_field(
    reader: &mut Reader<'_>,
    tag: u8,
) -> Result<PolicyPatch, DecodeError> {
    let age = |reader: &mut Reader<'_>| Ok(reader.option_var()?.map(Millis));
    let found = reader.field(tag, |reader| {
        Ok(PolicyPatch {
            shortens_ended: reader.flag_field(SHORTENS_ENDED)?,
            limit: reader.option(|reader| Ok(reader.option_text()?.map(Box::from)))?,
            unfinished_max: reader.option(Reader::option_var)?,
            keep_successes: reader.option(age)?,
            keep_failures: reader.option(age)?,
        })
    })?;
    match found {
        Some(patch) if patch.is_empty() => Err(reader.malformed()),
        patch => Ok(patch.unwrap_or_default()),
    }
}
