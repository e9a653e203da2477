//! What the kernel is asked about networks, in its own words. Source: netlink(7), rtnetlink(7).

use std::io;

use rustix::io::{read, write};
use rustix::net::{AddressFamily, SocketFlags, SocketType, socket_with};

/// Has the kernel do what is asked for.
pub(crate) fn ask(request: &[u8]) -> io::Result<()> {
    let flags = SocketFlags::CLOEXEC;
    // The protocol of routes is the first.
    let kernel = socket_with(AddressFamily::NETLINK, SocketType::RAW, flags, None)?;
    write(&kernel, request)?;
    let mut answer = [0; 256];
    let length = read(&kernel, &mut answer)?;
    // After its head of 16 bytes it holds a negated number of an error.
    let code = answer[..length].get(16..20).ok_or(io::ErrorKind::UnexpectedEof)?;
    match i32::from_ne_bytes(code.try_into().expect("these are four")) {
        0 => Ok(()),
        code => Err(io::Error::from_raw_os_error(-code)),
    }
}

/// Asks for something, and for an answer.
pub(crate) fn request(kind: u16, head: &[u8], attributes: &[(u16, Vec<u8>)]) -> Vec<u8> {
    /// A request, to be answered; what is asked for may be new.
    const FLAGS: u16 = 0x1 | 0x4 | 0x400;
    let mut body = head.to_vec();
    for (name, value) in attributes {
        body.extend((4 + value.len() as u16).to_ne_bytes());
        body.extend(name.to_ne_bytes());
        body.extend(value);
        body.resize(body.len().next_multiple_of(4), 0);
    }
    let mut request = (16 + body.len() as u32).to_ne_bytes().to_vec();
    request.extend(kind.to_ne_bytes());
    request.extend(FLAGS.to_ne_bytes());
    request.extend([0; 8]);
    request.extend(body);
    request
}
