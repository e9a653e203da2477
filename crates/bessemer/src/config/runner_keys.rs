//! Every key of a machine that only runs tasks, once, as `keys.rs` has those of a node.

use std::path::PathBuf;

use super::table::keys;
use super::{LogFormat, Names, NodeConfig, TasksOnStop};

keys! {
    /// The whole configuration of `bessemer runner`.
    RunnerConfig, RunnerFlags:

    /// API addresses of some or all nodes, as comma-separated `https://host:port`, or `host:port`
    /// for clear text. The runner uses one at a time and fails over to the next. Required.
    nodes: Names = Names::default(),
    /// PEM file with the CA that signed the nodes' certificates, which tasks also get as
    /// `BESSEMER_CA_FILE`. Empty uses the system's roots.
    ca_file: PathBuf = PathBuf::new(),
    /// File with this runner's token, which must be listed in the nodes' `runner_tokens_file`.
    /// Required.
    token_file: PathBuf = PathBuf::new(),
    /// Runner name, 1 to 64 bytes, unique in the cluster. Empty uses the host name.
    name: String = String::new(),
    /// Maximum concurrent tasks, 1 to 1000.
    slots: u32 = NodeConfig::default().runner_slots,
    /// Pools whose tasks this runner runs, as 1 to 16 comma-separated names. IronWorker clients
    /// call a pool a cluster.
    pools: Names = Names(NodeConfig::default().runner_pools),
    /// Commands for the stacks and runtimes of code packages, as comma-separated `NAME=COMMAND`,
    /// such as `python=python2.7`. A first word that starts and ends with a slash is an unpacked
    /// root file system: `ruby=/srv/ruby-2.1/ ruby`. Other runtimes are looked up by their usual
    /// name.
    stacks: Names = Names::default(),
    /// Unix socket of a Docker-compatible engine, such as `/var/run/docker.sock`. If set, tasks run
    /// in containers. If empty, they run as host processes; see `task_user`.
    container_engine: String = String::new(),
    /// Allow engines that isolate tasks less: Podman (projects can reach each other), rootless
    /// Docker (tasks run as the runner's user), `userns-remap` and SELinux (turned off for tasks),
    /// and Docker Desktop (deleted files escape the disk limit).
    insecure_container_engine: bool = false,
    /// Images for code packages that specify none, as comma-separated `NAME=IMAGE`. NAME is a stack
    /// or runtime; an empty NAME sets the image for plain commands. Other names use
    /// `bessemer/NAME`, which is never pulled.
    container_images: Names = Names::default(),
    /// Directory of `docker save` archives, loaded when the engine lacks an image.
    container_images_dir: PathBuf = PathBuf::new(),
    /// Docker credential helpers, as comma-separated `REGISTRY[/PATH]=HELPER`. The runner calls
    /// `docker-credential-HELPER` to pull images under that prefix. Every project can run those
    /// images.
    container_credential_helpers: Names = Names::default(),
    /// Usage of the engine's image disk, in percent, above which unused images that the runner
    /// pulled or loaded are removed, least recently used first.
    container_disk_percent_max: u64 = NodeConfig::default().container_disk_percent_max,
    /// Time in milliseconds without a task for a project and image, after which its warm containers
    /// are removed.
    container_idle_ms_max: u64 = NodeConfig::default().container_idle_ms_max,
    /// Directory for the files of running tasks. Each runner needs its own. Required.
    data_dir ("dir"): PathBuf = PathBuf::new(),
    /// User, as a name or `UID[:GID]`, that process tasks run as, without capabilities and without
    /// access to Bessemer's files or to other tasks. Requires root. Empty means `nobody`. Has no
    /// effect on containers.
    task_user: String = String::new(),
    /// If `task_user` is empty, run process tasks as the user of this process, which needs no root.
    /// They can then read its tokens, keys and data, and reach the cloud's metadata service.
    insecure_tasks: bool = false,
    /// Let isolated process tasks reach the cloud's metadata service. Every project whose tasks run
    /// here can then use this machine's cloud credentials.
    insecure_task_metadata: bool = false,
    /// URL at which tasks reach the API, passed to them as `BESSEMER_URL`. Empty uses one of `nodes`.
    task_api_url: String = String::new(),
    /// Memory limit per task, in bytes, including swap. A task that exceeds it is killed. At least
    /// 16 MiB. 0 means what the code package declares, or else 1 GiB.
    task_memory_bytes_max: u64 = NodeConfig::default().task_memory_bytes_max,
    /// Memory that the running tasks may declare in total, in bytes, divided among the groups. At
    /// least 16 MiB. 0 means three quarters of the memory of the machine or of this process's cgroup.
    task_memory_total_bytes: u64 = NodeConfig::default().task_memory_total_bytes,
    /// CPU cores that the running tasks may request in total, divided among the groups. 0 means those
    /// of the machine or of this process's cgroup.
    task_cpus_total: u32 = NodeConfig::default().task_cpus_total,
    /// Directories that containers may mount by name, as comma-separated `NAME=PATH:PROJECT_ID`,
    /// with `:ro` at the end for read-only. Repeat an entry for each project, or give `*` for all.
    /// PATH must be a mount point, or contain a file named `.bessemer-volume`.
    task_volumes: Names = Names::default(),
    /// Devices that containers may request by name, as comma-separated `NAME=PATH` or
    /// `NAME=CDI_NAME`, with one entry for each device. They are divided among the groups.
    task_devices: Names = Names::default(),
    /// Maximum processes and threads per task. At least 4.
    task_processes_max: u64 = NodeConfig::default().task_processes_max,
    /// CPU limit per task, in percent of one core, like systemd's CPUQuota. 0 disables the limit.
    /// Requires cgroups.
    task_cpu_percent_max: u64 = NodeConfig::default().task_cpu_percent_max,
    /// CPU weight of tasks under contention, 1 to 10000, like systemd's CPUWeight; Bessemer itself
    /// has 100. Applies to all process tasks together, and to each container. Requires cgroups.
    task_cpu_weight: u64 = NodeConfig::default().task_cpu_weight,
    /// Hard limit on open files for each process of a task. The soft limit starts at 1024.
    task_files_max: u64 = NodeConfig::default().task_files_max,
    /// Disk limit for a task's working directory, in bytes. A task that exceeds it is killed. 0
    /// means what the code package requests, or else 4 GiB.
    task_disk_bytes_max: u64 = NodeConfig::default().task_disk_bytes_max,
    /// Disk limit for the cache of unpacked code packages, in bytes. Packages in use can exceed it.
    /// 0 disables the cache, and each task unpacks its own package.
    package_cache_bytes_max: u64 = NodeConfig::default().package_cache_bytes_max,
    /// Parent cgroup for tasks, as a path in the format of `/proc/self/cgroup`. Empty uses the
    /// cgroup of this process or, under the shipped systemd units, that of their tasks unit.
    task_cgroup: String = String::new(),
    /// Maximum warm instances, busy and idle; each may use `task_memory_bytes_max`. 0 means twice
    /// the slots. A value below the slots is raised to them.
    handler_instances_max: u32 = NodeConfig::default().handler_instances_max,
    /// Time in milliseconds without a task after which a warm instance is stopped, unless
    /// `warm_min` keeps it.
    handler_idle_ms_max: u64 = NodeConfig::default().handler_idle_ms_max,
    /// Age in milliseconds after which a warm instance is replaced, between tasks. At least 1.
    handler_age_ms_max: u64 = NodeConfig::default().handler_age_ms_max,
    /// Number of tasks after which a warm instance is replaced. At least 1.
    handler_tasks_max: u64 = NodeConfig::default().handler_tasks_max,
    /// Time in milliseconds that a warm instance has to ask for its first task, 1 to 3600000.
    handler_start_ms_max: u64 = NodeConfig::default().handler_start_ms_max,
    /// What happens to running tasks on shutdown. `hand_over` waits for them, as `drain_on_stop_ms`
    /// says. `keep` does not wait, and leaves them running until their lease and grace end, for a
    /// quick restart such as an upgrade.
    tasks_on_stop: TasksOnStop = NodeConfig::default().tasks_on_stop,
    /// Time in milliseconds for which running tasks may finish after SIGTERM, while no new ones start.
    /// The remaining tasks then get SIGTERM and 30 seconds to exit, and run again elsewhere.
    drain_on_stop_ms: u64 = NodeConfig::default().drain_on_stop_ms,
    /// Time in milliseconds without a task after which the runner exits with status 0. 0 keeps it
    /// running.
    idle_exit_ms: u64 = 0,
    /// Egress addresses that this runner can hold, as comma-separated `LOCAL=PUBLIC`, or one
    /// address if both are the same. LOCAL must not be the host's default source address. With
    /// `egress_provider` `external`: the NAT gateway's public addresses.
    egress_addresses: Names = Names::default(),
    /// How an address gets to its holder. `static`: it is already there. `aws`: the holder
    /// associates the Elastic IP. `local`: the holder adds it to an interface and announces it by
    /// ARP. `external`: it is a NAT gateway's, and is only published and verified.
    egress_provider: String = NodeConfig::default().egress_provider,
    /// Unused IPv4 network for task containers, such as `10.200.0.0/16`, with at least a /24 per
    /// Raft group. Setting it turns the egress firewall on, which needs `nft` and root. Containers
    /// need it for destination rules, and for `egress_addresses` unless those are external.
    egress_subnet: String = String::new(),
    /// Networks that only projects with an `allow` rule inside them can reach, such as a peered VPC
    /// or a VPN, as comma-separated IPv4 CIDRs. Tasks must run in containers, with `egress_subnet`.
    egress_private_networks: Names = Names::default(),
    /// IPv6 network for task containers, such as `fd00:be55::/64`. Only projects without egress
    /// settings can use it. If it is empty, the egress firewall drops IPv6.
    egress_ipv6_subnet: String = String::new(),
    /// Interface for `egress_provider` `local`. Empty uses the one whose subnet contains the
    /// address.
    egress_interface: String = String::new(),
    /// HTTP or HTTPS URL that responds with the client's IPv4 address, as text or as JSON with `ip`
    /// or `origin`. It is used to verify egress addresses. Empty disables verification.
    egress_echo_url: String = String::new(),
    /// Time in milliseconds between verifications of each held address, 100 to 86400000.
    egress_verify_interval_ms: u64 = NodeConfig::default().egress_verify_interval_ms,
    /// Region for `egress_provider` `aws`. Empty uses `AWS_REGION`, `AWS_DEFAULT_REGION` or the
    /// instance metadata.
    egress_aws_region: String = String::new(),
    /// URL of the EC2 API. Empty uses `AWS_ENDPOINT_URL_EC2`, `AWS_ENDPOINT_URL` or the region's.
    egress_aws_endpoint: String = String::new(),
    /// URL of the instance metadata service. Empty uses `AWS_EC2_METADATA_SERVICE_ENDPOINT` or the
    /// standard address.
    egress_aws_metadata_endpoint: String = String::new(),
    /// Listen address for `/livez`, `/readyz` and `/metrics`. Empty disables it. It has no
    /// authentication; do not expose it publicly.
    ops_listen: String = String::new(),
    /// Log format: `text` or `json`.
    log_format: LogFormat = LogFormat::Text,
    /// Log level: `error`, `warn`, `info`, `debug` or `trace`. Can be set per module, as in
    /// `info,bessemer_remote=debug`.
    log_level: String = "info".to_owned(),
    /// File that log lines are appended to. Empty logs to standard error.
    log_file: PathBuf = PathBuf::new(),
}
