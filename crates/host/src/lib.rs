//! What the long-running commands share: a node, a dedicated runner and a worker.

pub mod heard;
pub mod ops;
pub mod stderr;
pub mod systemd;
pub mod telemetry;
pub mod tokio_runtime;

/// Ends the process without flushing or answering anything, because its state is in doubt. Its
/// supervisor starts it again.
pub fn fatal(cause: &str) -> ! {
    tracing::error!(cause, "fatal error; aborting");
    std::process::abort();
}

/// Makes every panic `fatal`, because a panic means that an invariant is broken.
pub fn abort_on_panic() {
    let show = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |info| {
        show(info);
        fatal(&info.to_string());
    }));
}
