//! Runs a test again as a child process: in a network namespace of its own, which has no link to
//! the outside, and with exactly the environment that the test gives.

use std::io::Write;
use std::pin::pin;
use std::process::Command;
use std::task::{Context, Waker};
use std::time::Duration;
use std::{env, fs};

const INSIDE: &str = "BESSEMER_TEST_IN_NAMESPACE";
const PATH: &str = "/usr/sbin:/usr/bin:/sbin:/bin";
const TEST_TIMEOUT_S: &str = "120";

/// `test` must be a closure in the test function, whose name is taken from the closure's type.
pub fn isolated(variables: &[(&str, &str)], test: impl AsyncFnOnce()) {
    let name = std::any::type_name_of_val(&test).split_once("::").unwrap().1;
    let name = name.trim_end_matches("::{{closure}}");
    if env::var_os(INSIDE).is_some() {
        run("ip link set lo up");
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        return runtime.block_on(test());
    }
    let probe = "ip link add probe0 type veth peer name probe1 && arping -V && nsenter -V";
    let choices: [&[&str]; 2] = [&["--net"], &["--net", "--map-root-user"]];
    let Some(flags) = choices.into_iter().find(|flags| {
        let output = command("unshare").args(*flags).args(["sh", "-c", probe]).output();
        output.is_ok_and(|output| output.status.success())
    }) else {
        return report_skip(name, "needs network namespaces, iproute2 and iputils-arping");
    };
    let output = command("timeout")
        .args([TEST_TIMEOUT_S, "unshare"])
        .args(flags)
        .args(["env", "-i", &format!("{INSIDE}=1"), &format!("PATH={PATH}")])
        .args(variables.iter().map(|(name, value)| format!("{name}={value}")))
        .arg(env::current_exe().unwrap())
        .args(["--exact", name])
        .output()
        .unwrap();
    let text = String::from_utf8_lossy(&output.stdout) + String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success() && text.contains(" 1 passed"), "{}: {text}", output.status);
}

/// See `tests/testkit/skips.py`. Writes to stderr directly, which the test harness does not capture.
fn report_skip(check: &str, reason: &str) {
    std::io::stderr().write_all(format!("SKIPPED {check}: {reason}\n").as_bytes()).unwrap();
    if let Some(path) = env::var_os("TEST_SKIPS_FILE") {
        let mut file = fs::OpenOptions::new().create(true).append(true).open(path).unwrap();
        file.write_all(format!("{check}\t{reason}\n").as_bytes()).unwrap();
    }
}

pub fn command(program: &str) -> Command {
    let mut command = Command::new(program);
    command.env("PATH", PATH);
    command
}

/// Runs a command line, which must succeed, and returns its output.
pub fn run(line: &str) -> String {
    assert!(env::var_os(INSIDE).is_some(), "only inside a namespace");
    let mut words = line.split_whitespace();
    let output = command(words.next().unwrap()).args(words).output().unwrap();
    assert!(output.status.success(), "{line}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

/// Moves tokio's clock forward. It does not yield, so that no other task sees the clock paused.
pub fn skip_time(time: Duration) {
    tokio::time::pause();
    let _ = pin!(tokio::time::advance(time)).poll(&mut Context::from_waker(Waker::noop()));
    tokio::time::resume();
}

/// Polls until `condition` holds. The child's timeout limits the wait.
pub async fn eventually(mut condition: impl FnMut() -> bool) {
    while !condition() {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

#[track_caller]
pub fn assert_contains(text: &str, part: &str) {
    assert!(text.contains(part), "{text:?} lacks {part:?}");
}
