//! Routes. `t` project number, path, 0, method → route.

use bessemer_model::route::{Route, RouteKey};

use crate::codec::bytes::{Reader, Writer};
use crate::codec::routing::{put_route, take_route};
use crate::fault::DecodeError;
use crate::tables::number_key;
use crate::tables::prefixes::row;

const VERSION: u8 = 1;

pub(crate) fn prefix(project: u64) -> Vec<u8> {
    number_key(row::ROUTE, project)
}

pub(crate) fn key(project: u64, key: &RouteKey) -> Vec<u8> {
    [&prefix(project), key.path.as_bytes(), &[0], key.method.as_bytes()].concat()
}

pub(crate) fn encode(route: &Route) -> Vec<u8> {
    let mut writer = Writer::default();
    writer.u8(VERSION);
    put_route(&mut writer, route);
    writer.finish()
}

pub(crate) fn decode(bytes: &[u8]) -> Result<Route, DecodeError> {
    let mut reader = Reader::new("route row", bytes);
    reader.version(VERSION)?;
    let route = take_route(&mut reader)?;
    reader.end()?;
    Ok(route)
}
