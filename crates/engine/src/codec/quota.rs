//! Encoding of quotas: the limits of format 1, and the fields that later formats added.

use bessemer_model::{Quota, QuotaPatch};

use crate::bytes::{Reader, Writer};
use crate::fault::DecodeError;

/// Tag of the field that format 2 added.
const POSTS_PER_S_MAX: u8 = 1;

pub(crate) fn put_quota(writer: &mut Writer, quota: &Quota) {
    writer.var(quota.bytes_max);
    writer.var(quota.messages_max);
    writer.var(quota.queues_max);
    writer.var(quota.retry_keys_max);
    writer.var(quota.tokens_max);
    writer.var(quota.waiters_max);
}

pub(crate) fn take_quota(reader: &mut Reader<'_>) -> Result<Quota, DecodeError> {
    Ok(Quota {
        bytes_max: reader.var()?,
        messages_max: reader.var()?,
        queues_max: reader.var()?,
        retry_keys_max: reader.var()?,
        tokens_max: reader.var()?,
        waiters_max: reader.var()?,
        posts_per_s_max: 0,
    })
}

pub(crate) fn put_quota_patch(writer: &mut Writer, patch: &QuotaPatch) {
    writer.option_var(patch.bytes_max);
    writer.option_var(patch.messages_max);
    writer.option_var(patch.queues_max);
    writer.option_var(patch.retry_keys_max);
    writer.option_var(patch.tokens_max);
    writer.option_var(patch.waiters_max);
}

pub(crate) fn take_quota_patch(reader: &mut Reader<'_>) -> Result<QuotaPatch, DecodeError> {
    Ok(QuotaPatch {
        bytes_max: reader.option_var()?,
        messages_max: reader.option_var()?,
        queues_max: reader.option_var()?,
        retry_keys_max: reader.option_var()?,
        tokens_max: reader.option_var()?,
        waiters_max: reader.option_var()?,
        posts_per_s_max: None,
    })
}

pub(crate) fn put_quota_fields(writer: &mut Writer, quota: &Quota) {
    writer.number_field(POSTS_PER_S_MAX, quota.posts_per_s_max, 0);
}

pub(crate) fn take_quota_fields(
    reader: &mut Reader<'_>,
    quota: &mut Quota,
) -> Result<(), DecodeError> {
    quota.posts_per_s_max = reader.number_field(POSTS_PER_S_MAX, 0)?;
    Ok(())
}

pub(crate) fn put_patch_fields(writer: &mut Writer, patch: &QuotaPatch) {
    writer.field(POSTS_PER_S_MAX, patch.posts_per_s_max, Writer::var);
}

pub(crate) fn take_patch_fields(
    reader: &mut Reader<'_>,
    patch: &mut QuotaPatch,
) -> Result<(), DecodeError> {
    patch.posts_per_s_max = reader.field(POSTS_PER_S_MAX, Reader::var)?;
    Ok(())
}
