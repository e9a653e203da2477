//! The seccomp filters, and the user notifications that they cause. Source: seccomp_unotify(2).
//!
//! This is the only module of the capture with `unsafe` code. seccompiler builds the filters, but
//! knows no notifications. It also has the one socket option that socket2 lacks.

use std::io;
use std::os::fd::{AsRawFd, BorrowedFd, FromRawFd, OwnedFd};

use rustix::io::Errno;
use seccompiler::{
    BpfProgram, SeccompAction, SeccompCmpArgLen, SeccompCmpOp, SeccompCondition, SeccompFilter,
    SeccompRule,
};

/// A system call that waits for its `Reply`.
#[derive(Clone, Copy)]
pub struct Call {
    id: u64,
    pub thread: u32,
    pub number: i64,
    pub args: [u64; 6],
}

#[derive(Clone, Copy)]
pub enum Reply {
    /// The kernel carries the call out.
    Continue,
    Return(Result<(), Errno>),
}

/// Receives the calls of the thread that installed it, and of all processes that this starts. Once
/// it is closed, those calls fail.
pub struct Listener(OwnedFd);

/// Requires that the argument at `index`, masked, has a value.
type Condition = (u8, SeccompCmpOp, i32);

fn rule(conditions: &[Condition]) -> io::Result<SeccompRule> {
    let all = conditions.iter().map(|(index, operation, value)| {
        SeccompCondition::new(*index, SeccompCmpArgLen::Dword, operation.clone(), *value as u64)
    });
    all.collect::<Result<_, _>>().and_then(SeccompRule::new).map_err(io::Error::other)
}

fn option(level: i32, name: i32) -> io::Result<SeccompRule> {
    rule(&[(1, SeccompCmpOp::Eq, level), (2, SeccompCmpOp::Eq, name)])
}

fn compile(calls: Vec<(i64, Vec<SeccompRule>)>, action: SeccompAction) -> io::Result<BpfProgram> {
    let architecture = std::env::consts::ARCH.try_into().map_err(io::Error::other)?;
    SeccompFilter::new(calls.into_iter().collect(), SeccompAction::Allow, action, architecture)
        .and_then(BpfProgram::try_from)
        .map_err(io::Error::other)
}

/// Refuses the ways to connect without `connect`.
fn refusals() -> io::Result<BpfProgram> {
    let flag = libc::MSG_FASTOPEN;
    let fast_open = |index| rule(&[(index, SeccompCmpOp::MaskedEq(flag as u64), flag)]);
    let calls = vec![
        (libc::SYS_sendto, vec![fast_open(3)?]),
        (libc::SYS_sendmsg, vec![fast_open(2)?]),
        (libc::SYS_sendmmsg, vec![fast_open(3)?]),
        (libc::SYS_setsockopt, vec![option(libc::IPPROTO_TCP, libc::TCP_FASTOPEN_CONNECT)?]),
        (libc::SYS_io_uring_setup, vec![]),
    ];
    compile(calls, SeccompAction::Errno(libc::EOPNOTSUPP as u32))
}

fn notifications() -> io::Result<BpfProgram> {
    let timeouts = [libc::SO_RCVTIMEO, libc::SO_SNDTIMEO].map(|it| option(libc::SOL_SOCKET, it));
    let calls = vec![
        (libc::SYS_connect, vec![]),
        (libc::SYS_getpeername, vec![]),
        (libc::SYS_getsockopt, vec![option(libc::SOL_SOCKET, libc::SO_ERROR)?]),
        (libc::SYS_setsockopt, timeouts.into_iter().collect::<Result<_, _>>()?),
    ];
    // The action `Log` stands in for the notification.
    let mut program = compile(calls, SeccompAction::Log)?;
    let returns = program.iter_mut().filter(|it| u32::from(it.code) == libc::BPF_RET | libc::BPF_K);
    for instruction in returns.filter(|it| it.k == libc::SECCOMP_RET_LOG) {
        instruction.k = libc::SECCOMP_RET_USER_NOTIF;
    }
    Ok(program)
}

/// Makes a TCP socket drop the packets whose time to live is lower than `ttl`.
pub fn set_min_ttl(socket: BorrowedFd<'_>, ttl: u32) -> io::Result<()> {
    let (value, size) = (std::ptr::from_ref(&ttl).cast(), size_of::<u32>() as libc::socklen_t);
    // SAFETY: the descriptor is open, and `value` points to `size` bytes, which the call copies.
    match unsafe {
        libc::setsockopt(socket.as_raw_fd(), libc::IPPROTO_IP, libc::IP_MINTTL, value, size)
    } {
        -1 => Err(io::Error::last_os_error()),
        _ => Ok(()),
    }
}

impl Listener {
    /// Filters the calling thread for good, and sets its `no_new_privs`.
    pub fn install() -> io::Result<Listener> {
        seccompiler::apply_filter(&refusals()?).map_err(io::Error::other)?;
        let mut program = notifications()?;
        let program =
            libc::sock_fprog { len: program.len() as u16, filter: program.as_mut_ptr().cast() };
        // Without the second flag, a signal could end a `connect` while its socket is being replaced.
        let flags =
            libc::SECCOMP_FILTER_FLAG_NEW_LISTENER | libc::SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV;
        // SAFETY: `program` points to instructions with the kernel's layout, which the call copies.
        match unsafe {
            libc::syscall(libc::SYS_seccomp, libc::SECCOMP_SET_MODE_FILTER, flags, &program)
        } {
            -1 => Err(io::Error::last_os_error()),
            // SAFETY: the call has returned a new descriptor.
            descriptor => Ok(Listener(unsafe { OwnedFd::from_raw_fd(descriptor as i32) })),
        }
    }

    /// # Safety
    /// `T` must be the type that `request` takes.
    unsafe fn ioctl<T>(&self, request: libc::Ioctl, argument: &mut T) -> io::Result<()> {
        // SAFETY: the descriptor is open, and the caller vouches for the argument.
        match unsafe { libc::ioctl(self.0.as_raw_fd(), request, std::ptr::from_mut(argument)) } {
            -1 => Err(io::Error::last_os_error()),
            _ => Ok(()),
        }
    }

    /// Blocks until a call arrives. It also fails if that call was interrupted meanwhile.
    pub fn next(&self) -> io::Result<Call> {
        let data = libc::seccomp_data { nr: 0, arch: 0, instruction_pointer: 0, args: [0; 6] };
        let mut call = libc::seccomp_notif { id: 0, pid: 0, flags: 0, data };
        // SAFETY: this request takes a zeroed `seccomp_notif`.
        unsafe { self.ioctl(libc::SECCOMP_IOCTL_NOTIF_RECV, &mut call) }?;
        Ok(Call {
            id: call.id,
            thread: call.pid,
            number: call.data.nr.into(),
            args: call.data.args,
        })
    }

    /// Fails unless the call still waits, in which case its thread id has not been reused.
    pub fn check(&self, call: &Call) -> io::Result<()> {
        // SAFETY: this request takes a `u64`.
        unsafe { self.ioctl(libc::SECCOMP_IOCTL_NOTIF_ID_VALID, &mut { call.id }) }
    }

    /// Replaces the descriptor that is the call's first argument with `new`.
    pub fn replace(
        &self,
        call: &Call,
        new: BorrowedFd<'_>,
        closes_on_exec: bool,
    ) -> io::Result<()> {
        let mut request = libc::seccomp_notif_addfd {
            id: call.id,
            flags: libc::SECCOMP_ADDFD_FLAG_SETFD as u32,
            srcfd: new.as_raw_fd() as u32,
            newfd: call.args[0] as u32,
            newfd_flags: if closes_on_exec { libc::O_CLOEXEC as u32 } else { 0 },
        };
        // SAFETY: this request takes a `seccomp_notif_addfd`.
        unsafe { self.ioctl(libc::SECCOMP_IOCTL_NOTIF_ADDFD, &mut request) }
    }

    /// Ends the call's wait. Its process may have been killed, and then needs no reply.
    pub fn reply(&self, call: &Call, reply: Reply) {
        let (error, flags) = match reply {
            Reply::Continue => (0, libc::SECCOMP_USER_NOTIF_FLAG_CONTINUE as u32),
            Reply::Return(result) => (result.err().map_or(0, |it| -it.raw_os_error()), 0),
        };
        let mut response = libc::seccomp_notif_resp { id: call.id, val: 0, error, flags };
        // SAFETY: this request takes a `seccomp_notif_resp`.
        let _ = unsafe { self.ioctl(libc::SECCOMP_IOCTL_NOTIF_SEND, &mut response) };
    }
}
