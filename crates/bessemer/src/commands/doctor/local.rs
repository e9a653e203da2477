//! `bessemer doctor --config`: examines the node or runner of this machine, running or not.
//!
//! Invariant: it takes no lock and listens on no port, so it cannot make a start fail.

use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bessemer_client_core::Outcome;
use bessemer_connection::access::{addresses, trust};
use bessemer_connection::session::Session;
use bessemer_doctor::cluster::{self, Survey};
use bessemer_doctor::{Check, Finding, Status, machine as judge};
use bessemer_model::NodeId;
use bessemer_storage::boot::{BootError, check_boot};
use bessemer_wire_core::v1::{CheckNodeRequest, GetStatusRequest};
use tokio::net::TcpSocket;
use tokio::time::timeout;

use super::machine::{
    self, AS_SERVICE_USER, ENVIRONMENT_FILE, PROBE_TIMEOUT, Reloaded, Role, Subject, probe,
};
use super::probes;
use super::remote::ask;
use super::report::{Report, Scope};
use crate::commands::runner;
use crate::config::{self, NodeConfig, NodeFlags, RunnerConfig, RunnerFlags};
use crate::exit::{Exit, ended};

/// For the requests to a node, which itself responds within 10 seconds.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(11);

pub async fn examine(file: &Path) -> anyhow::Result<Report> {
    let mut report = Report::default();
    let owned = file.to_owned();
    let read = timeout(PROBE_TIMEOUT, tokio::task::spawn_blocking(move || read(&owned))).await;
    let hung = |_| ended(Exit::Failure, format!("reading {} or data_dir hangs", file.display()));
    let (subject, process) = match read.map_err(hung)??? {
        Ok(read) => read,
        Err(why) => {
            report.add(Scope::Machine, judge::config(Err(&why), &[]));
            let fix = "Correct the configuration first";
            let others = Check::OF_MACHINE.into_iter().filter(|check| *check != Check::CONFIG);
            report.add(Scope::Machine, others.map(|check| check.unknown("not examined", fix)));
            return Ok(report);
        }
    };
    let subject = Arc::new(subject);
    let is_stopped = matches!(process, Ok(None));
    let (mut shared, data, isolation) = tokio::join!(
        machine::examine(&subject),
        probe(&subject, Check::DATA, data),
        probe(&subject, Check::ISOLATION, isolation),
    );
    report.add(Scope::Machine, [process_finding(&subject.role, process)]);
    // Only here: each call keeps a file open, and a running node has passed it.
    if subject.role.runs_tasks()
        && !subject.role.engine().is_empty()
        && let Err(error) = crate::shim::program(true)
    {
        shared.retain(|it| it.check != Check::ENGINE.0 || it.fix.is_some());
        shared.push(Check::ENGINE.quoting(
            Status::Failure,
            &error.to_string(),
            "See docs/code/containers.md",
        ));
    }
    report.add(Scope::Machine, [shared, data, isolation].concat());
    match &subject.role {
        Role::Node(config) if is_stopped => report.add(Scope::Machine, ports(config)),
        Role::Node(config) => report.add(Scope::Machine, membership(config).await),
        Role::Runner(config) => report.add(Scope::Machine, [connection(config).await]),
    }
    Ok(report)
}

/// The id of the process that uses the data directory, if one does.
type Process = io::Result<Option<u32>>;

/// The outer error is for a file that cannot be read, the inner one for a file so wrong that
/// nothing else can be checked.
fn read(file: &Path) -> anyhow::Result<Result<(Subject, Process), String>> {
    let text = crate::text::read_file(file).map_err(|error| {
        let shown = file.display();
        ended(Exit::Usage, format!("cannot read the configuration file {shown}: {error}"))
    })?;
    let table = crate::toml_text::parse::<toml::Table>(&text).unwrap_or_default();
    let variables = variables(file)?;
    let has = |key: &str| {
        let variable = format!("{}{}", config::ENV_PREFIX, key.to_uppercase());
        table.contains_key(key) || variables.iter().any(|(name, _)| *name == variable)
    };
    let is_runner = config::is_of_runner(&table) || has("nodes") && !has("node_id");
    let role = match is_runner {
        true => config::unchecked(file, variables.iter().cloned()).map(Box::new).map(Role::Runner),
        false => config::unchecked(file, variables.iter().cloned()).map(Box::new).map(Role::Node),
    };
    let path = file.to_owned();
    let load = Box::new(move || {
        let (file, variables) = (Some(&*path), variables.iter().cloned());
        let loaded = match is_runner {
            true => {
                config::load_runner(file, variables, &RunnerFlags::default()).map(|it| it.warnings)
            }
            false => config::load(file, variables, &NodeFlags::default()).and_then(|mut it| {
                it.warnings.extend(crate::commands::config::check_data(&it.config)?);
                Ok(it.warnings)
            }),
        };
        Reloaded { loaded: loaded.map_err(|error| format!("{error:#}")), pending: Vec::new() }
    });
    let role = match role {
        Ok(role) => role,
        Err(error) => return Ok(Err(format!("{error:#}"))),
    };
    let lock = match &role {
        // The other checks compute with these keys.
        Role::Node(config) => check_keys(config).map(|()| config.data_dir.join("lock")),
        Role::Runner(config) if config.data_dir.as_os_str().is_empty() => {
            Err("data_dir is missing; set it to a directory for the files of tasks".to_owned())
        }
        Role::Runner(_) => Ok(role.runner_dir().join("lock")),
    };
    Ok(lock.map(|lock| {
        let holder = probes::lock_holder(&lock);
        let process = holder.as_ref().ok().and_then(|id| id.map(|id| id.to_string()));
        let file = Some(file.to_owned());
        (Subject { role, file, load, process, stuck: None, _permit: None }, holder)
    }))
}

/// Those of the service's environment file, and then this process's, which override them.
fn variables(file: &Path) -> anyhow::Result<Vec<(String, String)>> {
    let path = file.with_file_name(ENVIRONMENT_FILE);
    let text = match crate::text::read_file(&path) {
        Err(error) if error.kind() == ErrorKind::NotFound => String::new(),
        text => text.map_err(|error| {
            let shown = path.display();
            ended(Exit::Usage, format!("cannot read {shown}: {error}. {AS_SERVICE_USER}"))
        })?,
    };
    let pairs = text.lines().filter_map(|line| {
        let (name, value) = line.split_once('=')?;
        let value = value.trim();
        let inner = |quote: char| value.strip_prefix(quote)?.strip_suffix(quote);
        let value = inner('"').or_else(|| inner('\'')).unwrap_or(value);
        Some((name.trim().to_owned(), value.to_owned()))
    });
    Ok(pairs.chain(std::env::vars()).collect())
}

/// `config::check` for a configuration whose `admin_token_file` has not been read.
fn check_keys(config: &NodeConfig) -> Result<(), String> {
    let mut config = config.clone();
    if !config.admin_token_file.as_os_str().is_empty() {
        config.admin_token = "in admin_token_file, which is checked later".to_owned();
    }
    config::check(&config)
}

fn process_finding(role: &Role, process: Process) -> Finding {
    let check = Check::PROCESS;
    let fix = "Start it, and read its log: `systemctl status` and `journalctl -u` with its unit";
    match (process, role) {
        (Ok(Some(id)), _) => check.ok(format!("running as process {id}")),
        (Err(error), _) => {
            check.unknown(format!("cannot tell whether it is running: {error}"), AS_SERVICE_USER)
        }
        (Ok(None), Role::Node(config)) if config.data_dir.join("lock").exists() => {
            check.warning("the node is not running", fix)
        }
        (Ok(None), Role::Runner(_)) if role.runner_dir().exists() => {
            check.warning("the runner is not running, or waits for the cluster or its engine", fix)
        }
        (Ok(None), _) => check.unused("it has not run with this data_dir yet"),
    }
}

/// Whether the data directory is this node's.
fn data(subject: &Subject) -> io::Result<Vec<Finding>> {
    let (check, Role::Node(config)) = (Check::DATA, &subject.role) else { return Ok(Vec::new()) };
    let (node, cluster) = (NodeId(config.node_id), config.cluster_name());
    Ok(vec![match check_boot(&config.data_dir, node, &cluster) {
        Ok(None) if config.members.is_empty() => check.ok("empty: the node will wait to be joined"),
        Ok(None) => check.ok("empty: the node can start a new cluster, but not rejoin an old one"),
        Ok(Some(0)) => check.ok(format!("restored for node {node} of cluster {cluster}")),
        Ok(Some(_)) => check.ok(format!("belongs to node {node} of cluster {cluster}")),
        Err(BootError::Io { source, .. }) => return Err(source),
        Err(error) => check.quoting(Status::Failure, &error.to_string(), "Correct data_dir"),
    }])
}

/// Whether `task_user` can take effect.
fn isolation(subject: &Subject) -> io::Result<Vec<Finding>> {
    let check = Check::ISOLATION;
    let (isolation, cgroup) = match &subject.role {
        role if !role.runs_tasks() => (Ok(None), ""),
        Role::Node(config) => (config.task_isolation(), &*config.task_cgroup),
        Role::Runner(config) => (config.task_isolation(), &*config.task_cgroup),
    };
    Ok(vec![match isolation {
        Ok(None) => check.unused("no task runs as task_user"),
        Err(why) => check.unknown(why, "Correct the configuration first"),
        Ok(Some(_)) if !rustix::process::geteuid().is_root() => {
            check.unknown("task_user needs root", "Run this command, and the service, as root")
        }
        Ok(isolation) => match crate::shim::check_isolation(isolation.as_ref(), cgroup) {
            Ok(()) => check.ok("tasks can run as task_user"),
            Err(error) => {
                check.quoting(Status::Failure, &error.to_string(), "See docs/cluster/runners.md")
            }
        },
    }])
}

/// Whether a stopped node could listen. A bound socket that does not listen blocks nobody.
fn ports(config: &NodeConfig) -> Vec<Finding> {
    let check = Check::PORTS;
    let bind = |address: SocketAddr| {
        let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
        socket.set_reuseaddr(true)?;
        socket.bind(address)
    };
    let listeners = [
        ("http_listen", config.http_listen),
        ("peer_listen", config.peer_listen),
        ("ops_listen", config.ops_listen),
    ];
    let beanstalkd = config.beanstalkd_address().map(|address| ("beanstalkd_listen", address));
    let found = listeners.into_iter().chain(beanstalkd).filter_map(|(key, address)| {
        let error = bind(address).err()?;
        let message = format!("cannot listen on {key} {address}: {error}");
        Some(match error.kind() {
            ErrorKind::PermissionDenied => check.unknown(message, AS_SERVICE_USER),
            ErrorKind::AddrInUse => {
                check.failure(message, "Stop the program that `ss -ltnp` shows, or change the port")
            }
            _ => check.failure(message, format!("Set {key} to an address of this machine")),
        })
    });
    let found: Vec<Finding> = found.collect();
    if found.is_empty() { vec![check.ok("the listen addresses are free")] } else { found }
}

/// What a running node says of its own health and clock.
async fn membership(config: &NodeConfig) -> Vec<Finding> {
    let asked = async {
        let session = own_session(config)?;
        tokio::try_join!(ask(&session, GetStatusRequest {}, REQUEST_TIMEOUT), async {
            Ok(ask(&session, CheckNodeRequest {}, REQUEST_TIMEOUT).await.ok())
        },)
    };
    let fix = "Run `bessemer doctor` with the cluster's URLs and an operator token";
    let (status, checks) = match asked.await {
        Ok(replies) => replies,
        Err(error) => {
            let message = format!("cannot ask the node: {error:#}");
            return [Check::QUORUM, Check::CLOCK]
                .map(|it| it.unknown(message.as_str(), fix))
                .into();
        }
    };
    let survey = Survey { statuses: [(status.me, status)].into(), ..Survey::default() };
    let clock = checks.into_iter().flat_map(|it| it.findings).find(|it| it.check == Check::CLOCK.0);
    let clock = clock.unwrap_or_else(|| Check::CLOCK.unknown("the node did not report it", fix));
    [cluster::own_quorum(&survey), clock]
        .into_iter()
        .chain(cluster::missing_upgrade(&survey))
        .collect()
}

/// With the node itself, as the bearer of its admin token.
fn own_session(config: &NodeConfig) -> anyhow::Result<Session> {
    let token = match config.admin_tokens().next() {
        Some(token) => token.to_owned(),
        None if config.admin_token_file.as_os_str().is_empty() => {
            anyhow::bail!("it has no admin token")
        }
        None => bessemer_connection::access::read_token(&config.admin_token_file)?,
    };
    let session = Session::new(&addresses(&[config.own_url()])?, &token);
    Ok(match config.tls_ca_file.as_os_str().is_empty() {
        true => session,
        false => session.trusting(&trust(&config.tls_ca_file)?),
    })
}

/// Whether the cluster accepts a runner's token. The runner is not registered by this.
async fn connection(config: &RunnerConfig) -> Finding {
    let check = Check::CONNECTION;
    let fix = "Check nodes, ca_file, the network, and that the cluster is running";
    let calls = match runner::calls(config) {
        Ok(calls) => calls,
        Err(error) => {
            let fix = "Correct nodes, and put one runner token in token_file";
            return check.quoting(Status::Failure, &format!("{error:#}"), fix);
        }
    };
    match timeout(REQUEST_TIMEOUT, calls.groups()).await {
        Ok(Ok(_)) => check.ok("the cluster accepts this runner's token"),
        Ok(Err(error)) if error.outcome == Outcome::Refused => {
            check.quoting(Status::Failure, &runner::refused(&error, config).to_string(), fix)
        }
        Ok(Err(error)) => check.failure(format!("no node is reachable: {error}"), fix),
        Err(_) => check.failure("no node responds", fix),
    }
}
