//! What registries are told for a project. `g` project number, registry → row.

use bessemer_model::work::SealedLogin;

use crate::codec::bytes::{Reader, Writer};
use crate::codec::work::{put_login, take_login};
use crate::fault::DecodeError;
use crate::tables::prefixes::row;
use crate::tables::{bytes_key, number_key};

const VERSION: u8 = 1;

pub(crate) fn key(project: u64, registry: &str) -> Vec<u8> {
    bytes_key(row::REGISTRY_LOGIN, project, registry.as_bytes())
}

pub(crate) fn prefix(project: u64) -> Vec<u8> {
    number_key(row::REGISTRY_LOGIN, project)
}

pub(crate) fn encode(login: &SealedLogin) -> Vec<u8> {
    let mut writer = Writer::default();
    writer.u8(VERSION);
    put_login(&mut writer, login);
    writer.finish()
}

pub(crate) fn decode(bytes: &[u8]) -> Result<SealedLogin, DecodeError> {
    let mut reader = Reader::new("login row", bytes);
    reader.version(VERSION)?;
    let login = take_login(&mut reader)?;
    reader.end()?;
    Ok(login)
}
