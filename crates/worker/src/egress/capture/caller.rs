//! Reads the arguments and the socket of a waiting system call, through `/proc`.
//!
//! An unprivileged container may not use `pidfd_getfd`, so the socket itself is out of reach.

use std::fs::{self, File};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::os::unix::fs::{FileExt, MetadataExt};

use rustix::fs::{OFlags, getxattr};
use rustix::io::Errno;

use super::seccomp::{Call, Listener};

/// The size of `sockaddr_in6`, and the part of it and of `sockaddr_in` that the kernel requires.
const ADDRESS_BYTES_MAX: u64 = 28;
const IPV6_BYTES_MIN: usize = 24;
const IPV4_BYTES_MIN: usize = 16;

/// A thread whose call has a socket as its first argument.
pub struct Caller<'a> {
    pub listener: &'a Listener,
    pub call: &'a Call,
}

impl Caller<'_> {
    fn path(&self, folder: &str) -> String {
        format!("/proc/{}/{folder}/{}", self.call.thread, self.call.args[0] as u32)
    }

    /// Identifies the socket while it is open.
    pub fn inode(&self) -> io::Result<u64> {
        Ok(fs::metadata(self.path("fd"))?.ino())
    }

    /// The kernel's name of the socket's protocol, such as `TCP` or `UDPv6`.
    pub fn protocol(&self) -> io::Result<Vec<u8>> {
        let mut name = [0; 32];
        let length = getxattr(self.path("fd"), "system.sockprotoname", &mut name[..])?;
        Ok(name[..length].to_vec())
    }

    /// The flags of the socket's descriptor.
    pub fn flags(&self) -> io::Result<OFlags> {
        let text = fs::read_to_string(self.path("fdinfo"))?;
        let octal = text.lines().find_map(|line| line.strip_prefix("flags:")).unwrap_or_default();
        u32::from_str_radix(octal.trim(), 8).map(OFlags::from_bits_retain).map_err(io::Error::other)
    }

    pub fn read(&self, at: u64, bytes: &mut [u8]) -> io::Result<()> {
        let memory = File::open(format!("/proc/{}/mem", self.call.thread))?;
        memory.read_exact_at(bytes, at).map_err(|_| Errno::FAULT.into())
    }

    /// The `sockaddr` of a `connect`, as far as it can be that of an IP address.
    pub fn address(&self) -> io::Result<Vec<u8>> {
        let [_, at, length, ..] = self.call.args;
        let mut bytes = vec![0; u64::from(length as u32).min(ADDRESS_BYTES_MAX) as usize];
        self.read(at, &mut bytes).map(|()| bytes)
    }

    /// Returns `value` as `getpeername` and `getsockopt` do: it is cut to the length at `length_at`,
    /// which becomes its own.
    pub fn write_result(&self, at: u64, length_at: u64, value: &[u8]) -> io::Result<()> {
        let mut room = [0; 4];
        self.read(length_at, &mut room)?;
        let memory = File::options().write(true).open(format!("/proc/{}/mem", self.call.thread))?;
        self.listener.check(self.call)?;
        memory.write_all_at(&value[..value.len().min(u32::from_ne_bytes(room) as usize)], at)?;
        memory.write_all_at(&(value.len() as u32).to_ne_bytes(), length_at)
    }
}

/// Parses a `sockaddr`. `None` if it has no IP address, or is so short that the kernel refuses it.
/// An IPv4-mapped address becomes IPv4.
pub fn parse_address(bytes: &[u8]) -> Option<SocketAddr> {
    let family = i32::from(u16::from_ne_bytes(*bytes.first_chunk()?));
    let address = match family {
        libc::AF_INET => IpAddr::from(*bytes.get(4..IPV4_BYTES_MIN)?.first_chunk::<4>()?),
        libc::AF_INET6 => IpAddr::from(*bytes.get(8..IPV6_BYTES_MIN)?.first_chunk::<16>()?),
        _ => return None,
    };
    Some(SocketAddr::new(address.to_canonical(), u16::from_be_bytes([bytes[2], bytes[3]])))
}
