//! Encoding of changes to an application.

use bessemer_model::Millis;
use bessemer_model::work::application::{ApplicationUpdate, OwnedResource, ResourceKind};

use crate::codec::bytes::{Reader, Writer};
use crate::codec::work::take_one;
use crate::fault::DecodeError;

pub(crate) fn put_update(writer: &mut Writer, update: &ApplicationUpdate) {
    writer.text(&update.name);
    writer.text(&update.lock_id);
    writer.text(&update.holder);
    writer.var(update.lock_for.0);
    writer.u8(u8::from(update.renew));
    writer.option_text(update.environment.as_deref());
    writer.list(&update.own, put_resource);
    writer.list(&update.disown, put_resource);
}

pub(crate) fn take_update(reader: &mut Reader<'_>) -> Result<ApplicationUpdate, DecodeError> {
    Ok(ApplicationUpdate {
        name: reader.text()?.into(),
        lock_id: reader.text()?.into(),
        holder: reader.text()?.into(),
        lock_for: Millis(reader.var()?),
        renew: reader.flag()?,
        environment: reader.option_text()?.map(Into::into),
        own: reader.list(take_resource)?,
        disown: reader.list(take_resource)?,
    })
}

pub(crate) fn put_resource(writer: &mut Writer, resource: &OwnedResource) {
    writer.u8(resource.kind as u8);
    writer.text(&resource.name);
}

pub(crate) fn take_resource(reader: &mut Reader<'_>) -> Result<OwnedResource, DecodeError> {
    Ok(OwnedResource { kind: take_one(reader, &ResourceKind::ALL)?, name: reader.text()?.into() })
}
