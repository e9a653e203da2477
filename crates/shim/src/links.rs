//! Removes what an engine of containers has forgotten: one that is killed while it makes a container leaves the link that
//! it has made for it, and one that makes a network its bridge.

use std::ffi::OsStr;
use std::fs;
use std::io::{self, ErrorKind};
use std::path::Path;

use rustix::io::Errno;

use crate::netlink::{ask, request};
use crate::protocol::boot_ms;

/// Where the kernel shows the links of a network, and those that hang on each.
const LINKS: &str = "/sys/class/net";
const DELETE_LINK: u16 = 17;
/// Begins the names that engines give to those of containers.
const OF_CONTAINER: &str = "veth";

/// Removes links of containers that hang on `bridge`: `all`, and so their other ends, wherever those are; or the `lost`,
/// whose other ends were never given to a container. No container may have one that is removed, or be about to get it;
/// whoever knows that does so until `until_ms` (as `boot_ms`): later nothing is removed. With `itself` the bridge goes.
pub(crate) fn remove(which: &str, bridge: &str, until_ms: &str) -> io::Result<()> {
    let until_ms: u64 = until_ms.parse().map_err(io::Error::other)?;
    let links = Path::new(LINKS);
    if which == "itself" {
        return delete(bridge.as_ref(), until_ms);
    }
    let Some(found) = if_there(fs::read_dir(links.join(bridge).join("brif")))? else {
        return Ok(());
    };
    for link in found {
        let name = link?.file_name();
        let is_one = name.to_string_lossy().starts_with(OF_CONTAINER);
        if is_one && (which == "all" || has_both_ends_here(&name)?) {
            delete(&name, until_ms)?;
        }
    }
    Ok(())
}

fn delete(link: &OsStr, until_ms: u64) -> io::Result<()> {
    let Some(number) = number(link, "ifindex")? else { return Ok(()) };
    if boot_ms() >= until_ms {
        return Err(io::Error::new(ErrorKind::TimedOut, "the deadline has already passed"));
    }
    let mut head = [0; 16];
    head[4..8].copy_from_slice(&number.to_ne_bytes());
    if_there(ask(&request(DELETE_LINK, &head, &[]))).map(drop)
}

/// Two links that name each other are the ends of one.
fn has_both_ends_here(name: &OsStr) -> io::Result<bool> {
    let end = (number(name, "iflink")?, number(name, "ifindex")?);
    for other in fs::read_dir(LINKS)? {
        let other = other?.file_name();
        // Elsewhere, numbers begin anew: that of a card may name a link, and be named by it, without being its end.
        let is_one = other != name && other.to_string_lossy().starts_with(OF_CONTAINER);
        if is_one && (number(&other, "ifindex")?, number(&other, "iflink")?) == end {
            return Ok(true);
        }
    }
    Ok(false)
}

/// `None` where there is no such link any more.
fn number(link: &OsStr, of: &str) -> io::Result<Option<i32>> {
    let text = match fs::read_to_string(Path::new(LINKS).join(link).join(of)) {
        // One that is going says so.
        Err(error) if Errno::from_io_error(&error) == Some(Errno::INVAL) => None,
        read => if_there(read)?,
    };
    text.map(|text| text.trim().parse().map_err(io::Error::other)).transpose()
}

/// `None` for what has gone by itself.
fn if_there<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) if Errno::from_io_error(&error) == Some(Errno::NODEV) => Ok(None),
        result => result.map(Some),
    }
}
