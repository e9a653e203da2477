//! The checks of one machine, for a running node and for `--config`: what to probe, and within
//! what time.
//!
//! Invariant: each probe runs on a blocking thread under a timeout, so a hung disk delays a check
//! by at most `PROBE_TIMEOUT`, and never the node's clients.

use std::collections::BTreeSet;
use std::io::{self, ErrorKind};
use std::net::IpAddr;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bessemer_doctor::machine::{self as judge, OpenFiles};
use bessemer_doctor::{Check, Finding, Status, counted};
use bessemer_runner::process::{CgroupSupport, ContainerSettings};
use bessemer_storage::LOG_DIR;
use bessemer_tls::Pem;
use bessemer_tls::certificate::{last_expiry_s, now_s};
use bessemer_tls::issue::is_for_host;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::timeout;

use super::probes;
use crate::commands::cluster::quoted;
use crate::config::tls::{ClientFiles, Expiry, PeerFiles, readable_by_others};
use crate::config::{NodeConfig, RunnerConfig};
use crate::open_files::{Budget, needed_by_runner};

pub const PROBE_TIMEOUT: Duration = Duration::from_secs(5);
/// Beside the configuration file. The systemd units load it.
pub const ENVIRONMENT_FILE: &str = "bessemer.env";
pub const AS_SERVICE_USER: &str = "Run this command as root, or as the user of the service";

/// The configuration of what is examined.
pub enum Role {
    Node(Box<NodeConfig>),
    Runner(Box<RunnerConfig>),
}

/// The same expression for the keys that nodes and runners share.
macro_rules! of_either {
    ($role:expr, $config:ident => $value:expr) => {
        match $role {
            Role::Node($config) => $value,
            Role::Runner($config) => $value,
        }
    };
}

impl Role {
    pub fn data_dir(&self) -> &Path {
        of_either!(self, config => &config.data_dir)
    }

    /// The directory of the first group's runner.
    pub fn runner_dir(&self) -> PathBuf {
        match self {
            Role::Node(config) => config.data_dir.join("runner/0"),
            Role::Runner(config) => config.data_dir.join("0"),
        }
    }

    pub fn runs_tasks(&self) -> bool {
        !matches!(self, Role::Node(config) if config.runner_slots == 0)
    }

    pub fn engine(&self) -> &str {
        of_either!(self, config => &config.container_engine)
    }
}

/// The result of loading the configuration as a start would.
pub struct Reloaded {
    /// Its warnings, or its error.
    pub loaded: Result<Vec<String>, String>,
    /// Changed keys that need a restart.
    pub pending: Vec<String>,
}

pub struct Subject {
    pub role: Role,
    pub file: Option<PathBuf>,
    pub load: Box<dyn Fn() -> Reloaded + Send + Sync>,
    /// Its name in `/proc`, if it is running.
    pub process: Option<String>,
    /// Containers that the engine does not remove; known only inside the process.
    pub stuck: Option<Arc<AtomicU64>>,
    /// Released when the last probe has ended, even after its timeout.
    pub _permit: Option<OwnedSemaphorePermit>,
}

/// The findings of `Check::OF_MACHINE`, within `PROBE_TIMEOUT`.
pub async fn examine(subject: &Arc<Subject>) -> Vec<Finding> {
    let (config, certificates, modes, files, disk, fsync, cgroups, engine, images, egress) = tokio::join!(
        probe(subject, Check::CONFIG, Subject::config),
        probe(subject, Check::CERTIFICATES, Subject::certificates),
        probe(subject, Check::FILE_MODES, Subject::file_modes),
        probe(subject, Check::OPEN_FILES, Subject::open_files),
        probe(subject, Check::DISK, Subject::disk),
        probe(subject, Check::FSYNC, Subject::fsync),
        probe(subject, Check::CGROUPS, Subject::cgroups),
        subject.engine(),
        subject.images(),
        subject.egress(),
    );
    [config, certificates, modes, files, disk, fsync, cgroups, vec![engine, images], egress]
        .concat()
}

/// Runs `probe` off the async threads. An error means that the check could not run.
pub async fn probe(
    subject: &Arc<Subject>,
    check: Check,
    probe: fn(&Subject) -> io::Result<Vec<Finding>>,
) -> Vec<Finding> {
    let subject = subject.clone();
    let result = timeout(PROBE_TIMEOUT, tokio::task::spawn_blocking(move || probe(&subject))).await;
    vec![match result.map(|joined| joined.map_err(io::Error::other).and_then(|found| found)) {
        Ok(Ok(found)) => return found,
        Ok(Err(error)) if error.kind() == ErrorKind::PermissionDenied => {
            check.unknown(error.to_string(), AS_SERVICE_USER)
        }
        Ok(Err(error)) => check.unknown(error.to_string(), "Check data_dir and its file system"),
        Err(_) => hung(check),
    }]
}

pub fn hung(check: Check) -> Finding {
    let message = format!("the check did not finish within {} s", PROBE_TIMEOUT.as_secs());
    let fix = "Look for a stalled disk or an overloaded machine, with `iostat -x` and `dmesg`";
    if check == Check::FSYNC { check.failure(message, fix) } else { check.unknown(message, fix) }
}

impl Subject {
    /// What `config check` finds, without what the checks of certificates and modes report.
    fn config(&self) -> io::Result<Vec<Finding>> {
        let Reloaded { mut loaded, pending } = (self.load)();
        let expiries = self.expiries();
        if let Err(why) = &loaded
            && expiries.iter().any(|one| one.as_ref().err() == Some(why))
        {
            let message = "the next start will fail on a certificate, and the rest was not checked";
            return Ok(vec![Check::CONFIG.unknown(message, "Correct the certificate first")]);
        }
        if let Ok(warnings) = &mut loaded {
            let mut covered: Vec<String> =
                expiries.iter().flatten().filter_map(Expiry::warning).collect();
            let private = self.private_files();
            covered.extend(private.iter().filter_map(|(key, path)| readable_by_others(key, path)));
            warnings.retain(|warning| !covered.contains(warning));
        }
        Ok(judge::config(loaded.as_deref().map_err(String::as_str), &pending))
    }

    /// A running node follows these files, so it uses them unless they are invalid.
    fn expiries(&self) -> Vec<Result<Expiry, String>> {
        let Role::Node(config) = &self.role else { return Vec::new() };
        let client = ClientFiles::read(config).check().map(|checked| checked.expiries);
        let peer = PeerFiles::read(config).check().map(|checked| checked.expiries);
        let each = |checked: Result<Vec<Expiry>, String>| match checked {
            Ok(expiries) => expiries.into_iter().map(Ok).collect(),
            Err(why) => vec![Err(why)],
        };
        [client, peer].into_iter().flat_map(each).collect()
    }

    fn certificates(&self) -> io::Result<Vec<Finding>> {
        if let Role::Runner(config) = &self.role
            && !config.ca_file.as_os_str().is_empty()
        {
            let ca = Pem::read("ca_file", &config.ca_file);
            let left = |unix_s: i64| (ca.name().to_owned(), unix_s.saturating_sub(now_s()));
            return Ok(judge::certificates(&[last_expiry_s(&ca).map(left)]));
        }
        let left = |expiry: Expiry| (expiry.file, expiry.unix_s.saturating_sub(now_s()));
        let files: Vec<_> = self.expiries().into_iter().map(|one| one.map(left)).collect();
        let (mut found, wrong_host) = (judge::certificates(&files), self.wrong_host());
        found.retain(|finding| wrong_host.is_none() || finding.fix.is_some());
        Ok(found.into_iter().chain(wrong_host).collect())
    }

    /// A finding if the certificate for clients is valid, but not for the node's advertised host.
    fn wrong_host(&self) -> Option<Finding> {
        let Role::Node(config) = &self.role else { return None };
        ClientFiles::read(config).check().ok()?.settings?;
        let url = config.own_url();
        let host = url.split_once("://")?.1.rsplit_once(':')?.0.trim_matches(['[', ']']);
        let is_wildcard = host.parse().is_ok_and(|ip: IpAddr| ip.is_unspecified());
        let chain = Pem::read("tls_cert_file", &config.tls_cert_file);
        let key = Pem::read("tls_key_file", &config.tls_key_file);
        let is_valid = is_wildcard || is_for_host(&chain, &key, host);
        (!is_valid).then(|| judge::wrong_host(chain.name(), host))
    }

    fn private_files(&self) -> Vec<(&'static str, &Path)> {
        let mut files = match &self.role {
            Role::Node(config) => config.private_files().to_vec(),
            Role::Runner(config) => vec![("token_file", &*config.token_file)],
        };
        let has_token = |file: &&Path| {
            let text = crate::text::read_file(file).ok();
            let table = text.and_then(|text| crate::toml_text::parse(&text).ok());
            table.is_some_and(|table: toml::Table| {
                table
                    .get("admin_token")
                    .and_then(toml::Value::as_str)
                    .is_some_and(|it| !it.is_empty())
            })
        };
        let own = self.file.as_deref().filter(has_token);
        files.extend(own.map(|file| ("the configuration file", file)));
        files.retain(|(_, path)| !path.as_os_str().is_empty());
        files
    }

    fn file_modes(&self) -> io::Result<Vec<Finding>> {
        let environment = self.file.as_ref().map(|file| file.with_file_name(ENVIRONMENT_FILE));
        let has_secret = |file: &&Path| {
            let text = crate::text::read_file(file).unwrap_or_default();
            let mut names = text.lines().filter_map(|line| Some(line.split_once('=')?.0.trim()));
            names.any(|it| !it.starts_with('#') && (it.contains("SECRET") || it.ends_with("TOKEN")))
        };
        let mut paths = self.private_files();
        let environment = environment.as_deref().filter(has_secret);
        paths.extend(environment.map(|file| ("the environment file", file)));
        // A start makes it private.
        paths.extend(self.process.as_ref().map(|_| ("data_dir", self.role.data_dir())));
        let paths = paths.into_iter().map(|(key, path)| probes::private_path(key, path));
        let (mut found, owners) = (judge::file_modes(&paths.collect::<Vec<_>>()), self.owners());
        found.retain(|finding| owners.is_empty() || finding.fix.is_some());
        Ok([found, owners].concat())
    }

    /// Files that a stopped service could not read. To isolate process tasks, it runs as root.
    fn owners(&self) -> Vec<Finding> {
        let is_root = self.role.runs_tasks()
            && of_either!(&self.role, config => config.task_account()).is_some();
        let data_dir = self.role.data_dir().metadata().ok();
        let Some(data_dir) = data_dir.filter(|_| self.process.is_none() && !is_root) else {
            return Vec::new();
        };
        let files = self.private_files().into_iter().map(|(_, path)| path);
        let files: BTreeSet<&Path> = files.chain(self.file.as_deref()).collect();
        let found = files.into_iter().filter_map(|path| {
            let about = path.metadata().ok()?;
            judge::file_owner(&quoted(path.display()), about.uid(), about.mode(), data_dir.uid())
        });
        found.collect()
    }

    fn open_files(&self) -> io::Result<Vec<Finding>> {
        let (limit, open) = probes::open_files(self.process.as_deref().unwrap_or("self"))?;
        let (needed, connections) = match &self.role {
            Role::Node(config) => {
                let budget = Budget::new(config, limit);
                let clients = |budget: Budget| budget.total() - budget.needed;
                (budget.needed, (clients(budget), clients(Budget::new(config, u64::MAX))))
            }
            Role::Runner(config) => (needed_by_runner(config), (0, 0)),
        };
        let open = self.process.as_ref().map(|_| open);
        Ok(vec![judge::open_files(OpenFiles { limit, open, needed, connections })])
    }

    fn disk(&self) -> io::Result<Vec<Finding>> {
        let dir = self.role.data_dir();
        let disks = match &self.role {
            // The log may be on a disk of its own.
            Role::Node(config) => {
                probes::disks(&[dir.into(), dir.join(LOG_DIR)], Some(config.disk_low_water_bytes))
            }
            Role::Runner(_) => probes::disks(&[dir.into()], None),
        };
        Ok(disks?.iter().map(judge::disk).collect())
    }

    fn fsync(&self) -> io::Result<Vec<Finding>> {
        let Role::Node(config) = &self.role else {
            return Ok(vec![Check::FSYNC.unused("a runner has no Raft log")]);
        };
        let (log, dir) = (config.data_dir.join(LOG_DIR), config.data_dir.display());
        Ok(vec![match probes::fsync_times(&log) {
            Ok(samples) => judge::fsync(&samples),
            Err(error) if error.kind() == ErrorKind::PermissionDenied => Check::FSYNC.unknown(
                format!("this user cannot write to {dir}"),
                format!("{AS_SERVICE_USER}, who must own data_dir"),
            ),
            Err(error) => Check::FSYNC.failure(
                format!("cannot write to {dir}: {error}"),
                "Give data_dir a writable disk with free space; `dmesg` shows disk errors",
            ),
        }])
    }

    fn cgroups(&self) -> io::Result<Vec<Finding>> {
        let check = Check::CGROUPS;
        if !self.role.runs_tasks() {
            return Ok(vec![check.unused("runner_slots is 0")]);
        }
        if !self.role.engine().is_empty() {
            return Ok(vec![check.unused("the container engine limits tasks")]);
        }
        let cgroup = of_either!(&self.role, config => &config.task_cgroup);
        let fix = "Run it under systemd with Delegate=yes, or set container_engine: see docs/cluster/runners.md";
        let weak = "so limits apply per process instead of per task, and CPU is not limited";
        Ok(vec![match CgroupSupport::of(&self.role.runner_dir(), cgroup)? {
            CgroupSupport::Active { has_cpu: true } => {
                check.ok("memory, processes and CPU are limited per task")
            }
            CgroupSupport::Active { has_cpu: false } => {
                check.warning("the cpu controller is missing, so tasks can starve Bessemer", fix)
            }
            CgroupSupport::Refused => {
                check.warning(format!("its last start could not create cgroups, {weak}"), fix)
            }
            CgroupSupport::Missing => {
                check.warning(format!("the memory or pids controller is missing, {weak}"), fix)
            }
            CgroupSupport::Available if self.process.is_none() => {
                check.ok("the memory and pids controllers are available")
            }
            CgroupSupport::Available | CgroupSupport::NotDelegated => check.unknown(
                "the controllers exist, but only a start shows whether it can use them",
                "Start it with Delegate=yes, and check again",
            ),
        }])
    }

    async fn engine(&self) -> Finding {
        let (check, socket) = (Check::ENGINE, self.role.engine());
        if socket.is_empty() || !self.role.runs_tasks() {
            return check.unused("no task runs in a container");
        }
        let fix = "Start Docker Engine, let the service's user open its socket, or correct \
                   container_engine: see docs/code/containers.md";
        let checked = async {
            let mut settings = ContainerSettings::parse(socket, [], Path::new(""))?;
            settings.allows_insecure =
                of_either!(&self.role, config => config.insecure_container_engine);
            let lost = settings.check().await?;
            let dir = self.role.runner_dir();
            settings.check_nesting(dir.parent().unwrap_or(&dir)).await.map(|()| lost)
        };
        let stuck = self.stuck.as_ref().map_or(0, |stuck| stuck.load(Ordering::Relaxed));
        match timeout(PROBE_TIMEOUT, checked).await {
            Ok(Ok(_)) if stuck > 0 => check.warning(
                format!("the engine failed to remove {}", counted(stuck as usize, "container")),
                "Remove the containers that the log names, or restart the engine",
            ),
            Ok(Ok(Some(lost))) => check.warning(
                format!("insecure_container_engine allows the engine at {socket}: {lost}"),
                "Run only trusted code on it, or use Docker Engine with its default settings",
            ),
            Ok(Ok(None)) => check.ok(format!("{socket} responds and is supported")),
            Ok(Err(why)) => check.quoting(Status::Failure, &why, fix),
            Err(_) => check.failure(
                format!("the container engine at {socket} does not respond"),
                "Restart the engine",
            ),
        }
    }

    async fn images(&self) -> Finding {
        let check = Check::IMAGES;
        let settings = of_either!(&self.role, config => {
            config.container_images.containers(self.role.engine(), &config.container_images_dir)
        });
        let mut settings = match settings {
            Ok(Some(settings)) if self.role.runs_tasks() => settings,
            Ok(_) => return check.unused("no task runs in a container"),
            Err(why) => return check.unknown(why, "Correct the configuration first"),
        };
        settings.allows_insecure =
            of_either!(&self.role, config => config.insecure_container_engine);
        let listed = async {
            settings.check().await.ok()?;
            let mut images = Vec::new();
            for (name, may_pull) in settings.images_needed() {
                let is_local = settings.has_image(&name).await;
                images.push(judge::Image { name, is_local, may_pull });
            }
            Some(images)
        };
        match timeout(PROBE_TIMEOUT, listed).await {
            Ok(Some(images)) => judge::images(&images),
            Ok(None) | Err(_) => {
                check.unknown("the container engine did not list them", "Repair the engine first")
            }
        }
    }

    async fn egress(&self) -> Vec<Finding> {
        let check = Check::EGRESS;
        let settings = match of_either!(&self.role, config => config.egress()) {
            Ok(Some(settings)) => settings,
            Ok(None) => return vec![check.unused("no egress key is set")],
            Err(why) => return vec![check.unknown(why, "Correct the configuration first")],
        };
        match timeout(PROBE_TIMEOUT, settings.host_problems()).await {
            Ok(problems) if problems.is_empty() => {
                vec![check.ok("the host has what its egress keys need")]
            }
            Ok(problems) => {
                let failure = |why: &String| {
                    check.quoting(Status::Failure, why, "See docs/cluster/egress.md")
                };
                problems.iter().map(failure).collect()
            }
            Err(_) => vec![hung(check)],
        }
    }
}
