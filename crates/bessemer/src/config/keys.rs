//! Every key of a node's configuration, once: name, type, default, description.
//!
//! Not here: relations between keys (`check.rs`). From each key come the TOML key, the variable
//! `BESSEMER_<KEY>` and the flag `--<key>`, with the same text as help.
//! Invariant: a unit is the last part of a name, before any `_min` or `_max`.

use std::net::SocketAddr;
use std::path::PathBuf;

use super::table::keys;
use super::{BeanstalkdRole, LogFormat, MemberConfig, Names, PeerTlsMode, TasksOnStop};

keys! {
    /// The whole configuration of a node.
    NodeConfig, NodeFlags:

    /// Id of this node, 1 or higher. Never reuse an id within a cluster. Required.
    node_id: u64 = 0,
    /// Cluster name, 1 to 64 bytes. Nodes reject peers with a different name.
    cluster_id: String = "bessemer".to_owned(),
    /// Number of Raft groups, 1 to 16. Must be the same on every node and cannot be changed later.
    /// Each group has its own projects and leader, so more groups spread the load over nodes but
    /// add overhead on each.
    groups: usize = 1,
    /// Threads that serve clients and peers, up to 256. 0 uses one per CPU core. A single thread
    /// uses the least CPU per request, but every disk read then blocks all clients.
    threads: usize = 0,
    /// Directory for this node's log and state. Each node needs its own. Required.
    data_dir: PathBuf = PathBuf::new(),
    /// Listen address for the HTTP and gRPC APIs. Any address other than loopback requires
    /// `tls_cert_file` or `tls_allow_plaintext`.
    http_listen: SocketAddr = SocketAddr::from(([127, 0, 0, 1], 8080)),
    /// Listen address for `/livez`, `/readyz` and `/metrics`. It has no authentication; do not
    /// expose it publicly.
    ops_listen: SocketAddr = SocketAddr::from(([127, 0, 0, 1], 9080)),
    /// Maximum queues with their own series in `/metrics`, up to 10000. If there are more, the
    /// largest backlogs get them. 0 disables the series of queues.
    metrics_queues_max: usize = bessemer_service::SeriesLimits::DEFAULT.queues,
    /// Maximum code packages with their own series in `/metrics`, up to 10000. If there are more,
    /// those with the most unfinished and recently failed tasks get them. 0 disables these series.
    metrics_codes_max: usize = bessemer_service::SeriesLimits::DEFAULT.codes,
    /// Maximum projects with their own totals and quotas in `/metrics`, up to 10000. If there are
    /// more, the largest backlogs get them. 0 disables these series.
    metrics_projects_max: usize = bessemer_service::SeriesLimits::DEFAULT.projects,
    /// Listen address for other nodes. Any address other than loopback requires
    /// `peer_tls_cert_file` or `insecure_peers`.
    peer_listen: SocketAddr = SocketAddr::from(([127, 0, 0, 1], 7080)),
    /// `host:port` at which clients reach this node. Empty uses `http_listen`.
    http_advertise: String = String::new(),
    /// `host:port` at which other nodes reach this node. Empty uses `peer_listen`.
    peer_advertise: String = String::new(),
    /// URL at which users and push subscribers reach the cluster, such as that of a load balancer.
    /// It is the base of console links in notifications, and of the header
    /// `Iron-Subscriber-Message-Url`. Empty uses this node's own address.
    public_url: String = String::new(),
    /// Serve the web console at `/ui/` on `http_listen`.
    console: bool = true,
    /// Issuer URL of an OpenID Connect provider, exactly as in its ID tokens. Turns on single
    /// sign-on to the console. Empty turns it off.
    oidc_issuer: String = String::new(),
    /// Client id at `oidc_issuer`.
    oidc_client_id: String = String::new(),
    /// File with the client secret, read at each sign-in. Empty for a public client.
    oidc_client_secret_file: PathBuf = PathBuf::new(),
    /// Redirect URL that is registered at the provider: the console's URL in browsers, ending in
    /// `/ui/callback`.
    oidc_redirect_url: String = String::new(),
    /// PEM file with CAs to trust for the provider, besides the system's.
    oidc_ca_file: PathBuf = PathBuf::new(),
    /// Scopes to request besides `openid`. Some providers report groups only with `groups`.
    oidc_scopes: Names = Names(vec!["profile".to_owned(), "email".to_owned()]),
    /// Claim with a person's groups: a name, or a path such as `realm_access.roles`.
    oidc_groups_claim: String = "groups".to_owned(),
    /// List of `GROUP=PROJECT_ID:ROLE`, with the role reader, member or owner. A person has the
    /// highest role of their groups in each project.
    oidc_roles: Vec<String> = Vec::new(),
    /// List of groups whose members have the rights of the admin token.
    oidc_operator_groups: Vec<String> = Vec::new(),
    /// List of `EMAIL=PROJECT_ID:ROLE`. An address counts only if the provider marks it as verified.
    oidc_email_roles: Vec<String> = Vec::new(),
    /// List of verified email addresses that have the rights of the admin token.
    oidc_operator_emails: Vec<String> = Vec::new(),
    /// List of `SUBJECT=PROJECT_ID:ROLE`. A subject is the provider's permanent id of a person.
    oidc_subject_roles: Vec<String> = Vec::new(),
    /// List of subjects that have the rights of the admin token.
    oidc_operator_subjects: Vec<String> = Vec::new(),
    /// List of audiences that an ID token may name besides `oidc_client_id`, such as the id of a
    /// Zitadel project. Its `azp` must then be `oidc_client_id`.
    oidc_extra_audiences: Vec<String> = Vec::new(),
    /// Lifetime of a single sign-on in milliseconds, at most 12 hours. A change of groups at the
    /// provider takes effect within this time.
    oidc_session_ms: u64 = 43_200_000,
    /// Listen address for the beanstalkd protocol, such as `127.0.0.1:11300`. Empty disables it. Any
    /// address other than loopback requires `beanstalkd_tls` and the login job, or
    /// `insecure_beanstalkd`.
    beanstalkd_listen: String = String::new(),
    /// Id of the project that every beanstalkd client uses, without authentication. If it is empty,
    /// each client must first put the login job `oauth TOKEN PROJECT_ID`.
    beanstalkd_project: String = String::new(),
    /// Role of the clients in `beanstalkd_project`: `reader`, `member` or `owner`.
    beanstalkd_role: BeanstalkdRole = BeanstalkdRole::Member,
    /// Require TLS on `beanstalkd_listen`, with `tls_cert_file`.
    beanstalkd_tls: bool = false,
    /// Maximum size of a job that a beanstalkd client puts, in bytes, up to 1 MiB.
    beanstalkd_job_bytes_max: usize = 65_535,
    /// Maximum beanstalkd connections. Further connections get `OUT_OF_MEMORY` and are closed.
    /// Lowered, with a warning, if the open file limit is too small.
    beanstalkd_connections_max: usize = 10_000,
    /// Allow clear text or `beanstalkd_project` on a `beanstalkd_listen` address other than
    /// loopback. Use this only on a trusted network.
    insecure_beanstalkd: bool = false,
    /// Allow unencrypted peer traffic on a `peer_listen` address other than loopback. Use this only
    /// on a trusted network, or while moving a cluster to TLS.
    insecure_peers: bool = false,
    /// PEM certificate chain for `http_listen`, which then serves HTTP and gRPC over TLS. Changes
    /// to the certificate and key files are picked up within 5 seconds.
    tls_cert_file: PathBuf = PathBuf::new(),
    /// PEM private key for `tls_cert_file`.
    tls_key_file: PathBuf = PathBuf::new(),
    /// PEM file with the CA that signed `tls_cert_file`, which tasks get as `BESSEMER_CA_FILE`.
    /// Leave it empty for a publicly trusted certificate.
    tls_ca_file: PathBuf = PathBuf::new(),
    /// Accept clear text on `http_listen` although it has `tls_cert_file`, or is not a loopback
    /// address. Use this only on a trusted network, or while clients move to TLS.
    tls_allow_plaintext: bool = false,
    /// Serve `ops_listen` over TLS, with `tls_cert_file`.
    ops_tls: bool = false,
    /// PEM certificate chain for mutual TLS between nodes. It must have the URI name
    /// `urn:bessemer:CLUSTER_ID:node:NODE_ID`. Changes to the three peer files are picked up within
    /// 5 seconds.
    peer_tls_cert_file: PathBuf = PathBuf::new(),
    /// PEM private key for `peer_tls_cert_file`.
    peer_tls_key_file: PathBuf = PathBuf::new(),
    /// PEM file with the CAs that sign the certificates of nodes. List two during a CA rotation.
    peer_tls_ca_file: PathBuf = PathBuf::new(),
    /// Step of a move from clear text to TLS between nodes. `accept` accepts both and connects in
    /// clear text, `prefer` accepts both and connects with TLS, and `require` allows only TLS. Has
    /// no effect without `peer_tls_cert_file`.
    peer_tls_mode: PeerTlsMode = PeerTlsMode::Require,
    /// Initial cluster members, as `[{ id = 1, peer = "host:port", http = "host:port" }]`. Must be
    /// the same on each of them at the first start. Later, it only gives a second peer address to
    /// try for each member. Leave it empty on a node that joins an existing cluster.
    members: Vec<MemberConfig> = Vec::new(),
    /// Admin token, at least 16 bytes, the same on every node. Nodes without peer TLS also
    /// authenticate each other with it. If it is empty, only operator tokens can administer the
    /// cluster. During a rotation, additional lines list other tokens that peers may use.
    admin_token: String = String::new(),
    /// File to read `admin_token` from. Comments start with `#`.
    admin_token_file: PathBuf = PathBuf::new(),
    /// File with the keys that encrypt secrets, access keys and registry passwords, the same on
    /// every node: 32 random bytes per line, in hex or base64. `bessemer secret rotate` switches to
    /// the first key. Changes are picked up within 5 seconds.
    encryption_key_file: PathBuf = PathBuf::new(),
    /// File with the tokens of remote runners (`bessemer runner`), one per line, the same on every
    /// node. A token may be followed by the pools it can serve, such as `gpu,render`. Changes are
    /// picked up within 5 seconds.
    runner_tokens_file: PathBuf = PathBuf::new(),
    /// Maximum size of a request body, in bytes, from 1 KiB to 4 MiB. 0 allows 256 KiB, and 4 MiB
    /// for requests that submit tasks or use references on `/v1` or gRPC.
    request_bytes_max: usize = 0,
    /// Maximum total size of the request bodies in flight, in bytes. Requests above it get status
    /// 503.
    bodies_bytes_max: usize = 128 << 20,
    /// Rate limit per project and node, in messages per second. Excess posts are delayed. 0
    /// disables the limit.
    project_posts_per_s_max: u32 = 0,
    /// Networks that push queues may deliver to besides public addresses, as comma-separated CIDRs.
    /// Loopback, private, link-local and other special addresses are denied unless they are listed
    /// here. Every project can send requests to the listed networks.
    push_allow_networks: Names = Names::default(),
    /// PEM file with CAs to trust for `https://` subscribers, besides the system's.
    push_ca_file: PathBuf = PathBuf::new(),
    /// HTTP proxy for push requests, as `http://HOST:PORT` or `http://USER:PASSWORD@HOST:PORT`. It
    /// is never logged. Projects with egress settings do not use it. Empty connects directly;
    /// `HTTP_PROXY` and similar variables are not read.
    push_proxy: String = String::new(),
    /// Subscribers that are reached without `push_proxy`, as comma-separated domains, addresses and
    /// CIDRs. They match the host in the URL, and a domain includes its subdomains.
    push_proxy_exceptions: Names = Names::default(),
    /// Leave the lookup of subscribers' names to `push_proxy`, for nodes without public DNS. Only
    /// the proxy's own rules then keep such names from reaching internal addresses.
    push_proxy_resolves_names: bool = false,
    /// Milliseconds between searches for problems to notify of, from 50 to 3,600,000. Messages and
    /// heartbeats are at least four intervals apart.
    notify_interval_ms: u64 = 15_000,
    /// Milliseconds for which a problem must be absent before it is reported as cleared, up to a day.
    notify_clear_after_ms: u64 = 300_000,
    /// URL of an OpenTelemetry collector's OTLP/HTTP receiver, such as `http://collector:4318`, for
    /// the wait and run spans of sampled tasks. Set it on every node or on none. Empty disables
    /// the export.
    otlp_endpoint: String = String::new(),
    /// Headers of the requests to `otlp_endpoint`, as comma-separated `NAME=VALUE` with
    /// percent-encoded values. They are never logged or printed.
    otlp_headers: String = String::new(),
    /// File to read `otlp_headers` from at start, with one or more headers per line.
    otlp_headers_file: PathBuf = PathBuf::new(),
    /// PEM file with CAs to trust for `otlp_endpoint`, besides the system's.
    otlp_ca_file: PathBuf = PathBuf::new(),
    /// The `service.name` of exported spans.
    otlp_service_name: String = "bessemer".to_owned(),
    /// Maximum concurrent tasks on this node, up to 1000 and at least `groups`. 0 runs no tasks
    /// here.
    runner_slots: u32 = 4,
    /// Pools whose tasks this node runs, as a TOML list of 1 to 16 names. IronWorker clients call a
    /// pool a cluster.
    runner_pools: Vec<String> = vec!["default".to_owned()],
    /// Commands for the stacks and runtimes of code packages, as comma-separated `NAME=COMMAND`,
    /// such as `python=python2.7`. A first word that starts and ends with a slash is an unpacked
    /// root file system: `ruby=/srv/ruby-2.1/ ruby`. Other runtimes are looked up by their usual
    /// name.
    runner_stacks: Names = Names::default(),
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
    container_disk_percent_max: u64 = bessemer_runner::process::DISK_PERCENT_MAX,
    /// Time in milliseconds without a task for a project and image, after which its warm containers
    /// are removed.
    container_idle_ms_max: u64 = bessemer_runner::process::IDLE_MS_MAX,
    /// What happens to running tasks on shutdown. `hand_over` waits for them, as `drain_on_stop_ms`
    /// says. `keep` does not wait, and leaves them running until their lease and grace end, for a
    /// quick restart such as an upgrade.
    tasks_on_stop: TasksOnStop = TasksOnStop::HandOver,
    /// Time in milliseconds for which running tasks may finish after SIGTERM, while no new ones start.
    /// The remaining tasks then get SIGTERM and 30 seconds to exit, and run again elsewhere.
    drain_on_stop_ms: u64 = 60_000,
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
    /// URL at which tasks reach the API, passed to them as `BESSEMER_URL`. Empty uses this node.
    task_api_url: String = String::new(),
    /// Memory limit per task, in bytes, including swap. A task that exceeds it is killed. At least
    /// 16 MiB. 0 means what the code package declares, or else 1 GiB.
    task_memory_bytes_max: u64 = 0,
    /// Memory that the running tasks may declare in total, in bytes, divided among the groups. At
    /// least 16 MiB. 0 means three quarters of the memory of the machine or of this process's cgroup.
    task_memory_total_bytes: u64 = 0,
    /// CPU cores that the running tasks may request in total, divided among the groups. 0 means those
    /// of the machine or of this process's cgroup.
    task_cpus_total: u32 = 0,
    /// Directories that containers may mount by name, as comma-separated `NAME=PATH:PROJECT_ID`,
    /// with `:ro` at the end for read-only. Repeat an entry for each project, or give `*` for all.
    /// PATH must be a mount point, or contain a file named `.bessemer-volume`.
    task_volumes: Names = Names::default(),
    /// Devices that containers may request by name, as comma-separated `NAME=PATH` or
    /// `NAME=CDI_NAME`, with one entry for each device. They are divided among the groups.
    task_devices: Names = Names::default(),
    /// Maximum processes and threads per task. At least 4.
    task_processes_max: u64 = 512,
    /// CPU limit per task, in percent of one core, like systemd's CPUQuota. 0 disables the limit.
    /// Requires cgroups.
    task_cpu_percent_max: u64 = 0,
    /// CPU weight of tasks under contention, 1 to 10000, like systemd's CPUWeight; Bessemer itself
    /// has 100. Applies to all process tasks together, and to each container. Requires cgroups.
    task_cpu_weight: u64 = 10,
    /// Hard limit on open files for each process of a task. The soft limit starts at 1024.
    task_files_max: u64 = 65_536,
    /// Disk limit for a task's working directory, in bytes. A task that exceeds it is killed. 0
    /// means what the code package requests, or else 4 GiB.
    task_disk_bytes_max: u64 = 0,
    /// Disk limit for the cache of unpacked code packages, in bytes. Packages in use can exceed it.
    /// 0 disables the cache, and each task unpacks its own package.
    package_cache_bytes_max: u64 = bessemer_runner::process::PACKAGE_CACHE_BYTES_MAX,
    /// Parent cgroup for tasks, as a path in the format of `/proc/self/cgroup`. Empty uses the
    /// cgroup of this process or, under the shipped systemd units, that of their tasks unit.
    task_cgroup: String = String::new(),
    /// Maximum warm instances, busy and idle; each may use `task_memory_bytes_max`. 0 means twice
    /// the slots. A value below the slots is raised to them.
    handler_instances_max: u32 = 0,
    /// Time in milliseconds without a task after which a warm instance is stopped, unless
    /// `warm_min` keeps it.
    handler_idle_ms_max: u64 = 300_000,
    /// Age in milliseconds after which a warm instance is replaced, between tasks. At least 1.
    handler_age_ms_max: u64 = 3_600_000,
    /// Number of tasks after which a warm instance is replaced. At least 1.
    handler_tasks_max: u64 = 10_000,
    /// Time in milliseconds that a warm instance has to ask for its first task, 1 to 3600000.
    handler_start_ms_max: u64 = 60_000,
    /// Egress addresses that this node can hold, as comma-separated `LOCAL=PUBLIC`, or one address
    /// if both are the same. LOCAL must not be the host's default source address. With
    /// `egress_provider` `external`: the NAT gateway's public addresses.
    egress_addresses: Names = Names::default(),
    /// How an address gets to its holder. `static`: it is already there. `aws`: the holder
    /// associates the Elastic IP. `local`: the holder adds it to an interface and announces it by
    /// ARP. `external`: it is a NAT gateway's, and is only published and verified.
    egress_provider: String = "static".to_owned(),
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
    egress_verify_interval_ms: u64 = 60_000,
    /// Region for `egress_provider` `aws`. Empty uses `AWS_REGION`, `AWS_DEFAULT_REGION` or the
    /// instance metadata.
    egress_aws_region: String = String::new(),
    /// URL of the EC2 API. Empty uses `AWS_ENDPOINT_URL_EC2`, `AWS_ENDPOINT_URL` or the region's.
    egress_aws_endpoint: String = String::new(),
    /// URL of the instance metadata service. Empty uses `AWS_EC2_METADATA_SERVICE_ENDPOINT` or the
    /// standard address.
    egress_aws_metadata_endpoint: String = String::new(),
    /// Directory, or `s3://BUCKET/PREFIX`, for scheduled backups. Set it on every node. S3 settings
    /// come from the `AWS_*` variables or the instance role. Empty disables scheduled backups.
    backup_target: String = String::new(),
    /// Time between scheduled backups, in seconds. 0 takes one every hour, and keeps 24 hourly ones
    /// besides `backup_keep` daily ones; if `backup_keep` is 0 too, it takes one a day.
    backup_interval_s: u64 = 0,
    /// Number of this cluster's scheduled backups to keep in `backup_target`, up to 5000. Older ones
    /// are deleted after a new one has succeeded. 0 keeps all.
    backup_keep: u32 = 7,
    /// Encrypt every backup of this node, scheduled or not, to these age public keys: a TOML list of
    /// up to 16. Restoring then needs the private key of one of them.
    backup_recipients: Vec<String> = Vec::new(),
    /// Rate limit for each backup that this node streams, scheduled or not, in bytes per second. At
    /// least 1 MiB; 0 disables the limit.
    backup_bytes_per_s_max: u64 = 32 << 20,
    /// Maximum client connections. Further connections get status 503 and are closed. Lowered, with
    /// a warning, if the open file limit is too small.
    connections_max: usize = 20_000,
    /// Request timeout in milliseconds. After it, the response reports the outcome as unknown.
    request_wait_ms_max: u64 = 10_000,
    /// Time in milliseconds for which a stopping node, once its tasks have ended, fails `/readyz` but
    /// still serves, so that load balancers can remove the node. Up to 600000. 0 disables the delay; a
    /// second signal ends it.
    drain_delay_ms: u64 = super::drain::DELAY_MS_DEFAULT,
    /// Maximum time from the end of a stopping node's tasks to its exit, in milliseconds, 1000 to
    /// 10000. It includes up to 5000 of `drain_delay_ms`; a longer delay is added to it.
    drain_ms_max: u64 = 9_000,
    /// Lower bound of the randomized Raft election timeout, in milliseconds. At least three times
    /// `heartbeat_ms`.
    election_ms_min: u64 = bessemer_replica::ELECTION_TIMEOUT_MS.0,
    /// Upper bound of the randomized Raft election timeout, in milliseconds.
    election_ms_max: u64 = bessemer_replica::ELECTION_TIMEOUT_MS.1,
    /// Raft heartbeat interval in milliseconds.
    heartbeat_ms: u64 = bessemer_replica::HEARTBEAT_INTERVAL_MS,
    /// Size of one preallocated Raft log file, in bytes. At least 16 MiB.
    log_segment_bytes: u64 = 32 << 20,
    /// Memory for caching the newest Raft log entries, in bytes.
    log_cache_bytes: usize = 16 << 20,
    /// Size in bytes above which the Raft log is truncated; a follower that is further behind
    /// receives a snapshot. At least twice `log_segment_bytes`. The files take up to four more
    /// segments on disk.
    log_bytes_max: u64 = 256 << 20,
    /// Free disk space, in bytes, below which posts are rejected. Deletes still work.
    disk_low_water_bytes: u64 = 1 << 30,
    /// Memory for RocksDB write buffers, in bytes, divided among the groups. It also bounds the log
    /// replay after a restart. At least 4 MiB per group.
    memtable_bytes: usize = 128 << 20,
    /// Memory for the RocksDB block cache, in bytes, divided among the groups.
    block_cache_bytes: usize = 256 << 20,
    /// Log format: `text` or `json`.
    log_format: LogFormat = LogFormat::Text,
    /// Log level: `error`, `warn`, `info`, `debug` or `trace`. Can be set per module, as in
    /// `info,bessemer_replica=debug`.
    log_level: String = "info,openraft=error".to_owned(),
    /// File that log lines are appended to. Empty logs to standard error.
    log_file: PathBuf = PathBuf::new(),
}
