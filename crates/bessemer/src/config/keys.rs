//! Every key of a node's configuration, once: name, type, default, description.
//!
//! Not here: relations between keys (`check.rs`). From each key come the TOML key, the variable
//! `BESSEMER_<KEY>` and the flag `--<key>`, with the same text as help.
//! Invariant: a unit is the last part of a name, before any `_min` or `_max`.

use std::net::SocketAddr;
use std::path::PathBuf;

use super::table::keys;
use super::{LogFormat, MemberConfig, Names, TasksOnStop};

keys! {
    /// The whole configuration of a node.
    NodeConfig, NodeFlags:

    /// Number of this node, from 1. Never given to another node of the cluster again.
    node_id: u64 = 0,
    /// Name of the cluster: nodes of different clusters refuse each other. 1 to 64 bytes.
    cluster_id: String = "bessemer".to_owned(),
    /// Groups of Raft, 1 to 16, the same on every node and for ever. Each keeps its own projects and
    /// has its own leader: several use the processors of several nodes, and cost each of them more.
    groups: usize = 1,
    /// Threads that serve clients and other nodes, up to 256; one for each core with 0. A single one does the most with its
    /// time: for a node that shares few cores with others. But then each read from the disk holds up all its clients.
    threads: usize = 0,
    /// Directory that holds everything this node knows. One node, one directory.
    data_dir: PathBuf = PathBuf::new(),
    /// Address of the door for clients.
    http_listen: SocketAddr = SocketAddr::from(([127, 0, 0, 1], 8080)),
    /// Address of the door for operators: /livez, /readyz, /metrics. No authorization: keep it
    /// away from the public.
    ops_listen: SocketAddr = SocketAddr::from(([127, 0, 0, 1], 9080)),
    /// Address of the door for the other nodes. Loopback only, unless insecure_peers is true.
    peer_listen: SocketAddr = SocketAddr::from(([127, 0, 0, 1], 7080)),
    /// `host:port` under which clients reach http_listen; empty takes http_listen.
    http_advertise: String = String::new(),
    /// `host:port` under which the other nodes reach peer_listen; empty takes peer_listen.
    peer_advertise: String = String::new(),
    /// Lets the peer door listen beyond loopback, in clear text: only on a network where nobody can
    /// read or change what machines say to each other.
    insecure_peers: bool = false,
    /// The nodes the cluster begins with, as `[{ id = 1, peer = "host:port", http = "host:port" }]`,
    /// the same on each of them; read at the first start only. Empty for a node that joins later.
    members: Vec<MemberConfig> = Vec::new(),
    /// The operator's token, at least 16 bytes, the same on every node: they know each other by it. Empty closes
    /// what needs it. Further lines are other tokens that nodes may have, while it is changed.
    admin_token: String = String::new(),
    /// File to read admin_token from. Comments that start with `#` are skipped.
    admin_token_file: PathBuf = PathBuf::new(),
    /// File with the tokens of machines that only run tasks (`bessemer runner`), one a line, the same on
    /// every node; behind a token, the pools that it may serve: `gpu,render`. Read again when it changes.
    runner_tokens_file: PathBuf = PathBuf::new(),
    /// Largest body of a client's request.
    request_bytes_max: usize = bessemer_model::limits::REQUEST_BYTES_DEFAULT,
    /// Bytes of all clients' bodies held at once, from their arrival to the answer; over it, 503.
    bodies_bytes_max: usize = 128 << 20,
    /// Messages that one project may post a second at this node; further posts wait for their turn. Any number with 0.
    project_posts_per_s_max: u32 = 0,
    /// Deprecated, has no effect. Set a rate limit per project with `bessemer project quota`.
    flood_delay_ms_max: u64 = 1,
    /// Deprecated, has no effect. Set a rate limit per project with `bessemer project quota`.
    flood_steps_per_s_min: u32 = 150,
    /// Tasks that run at once on this node, 0 to 1000; none with 0.
    runner_slots: u32 = 4,
    /// Whose tasks they take: what tasks call their cluster. 1 to 16 names.
    runner_pools: Vec<String> = vec!["default".to_owned()],
    /// What the `stack` or `runtime` of a code is on this machine, as `NAME=COMMAND`, between commas:
    /// `python=python2.7`. A first word that begins and ends with a slash is an unpacked root:
    /// `ruby=/srv/ruby-2.1/ ruby`. Others are looked for by their usual name.
    runner_stacks: Names = Names::default(),
    /// Socket of a container engine, as /var/run/docker.sock: each task runs in a container of its own then. Empty
    /// runs them as processes of this machine, which are no boundary against bad code.
    container_engine: String = String::new(),
    /// Images for codes that name none, as `NAME=IMAGE`, between commas. NAME is a `stack` or a `runtime`;
    /// an empty NAME is the default for commands. Others have bessemer/NAME, as `./dev stacks` makes it.
    container_images: Names = Names::default(),
    /// Directory of images in files, as `docker save` writes them: for an engine that has not got them.
    container_images_dir: PathBuf = PathBuf::new(),
    /// Docker credential helpers, as `REGISTRY[/PATH]=HELPER`, between commas. The runner calls
    /// docker-credential-HELPER to pull images under that prefix. Every project can run those images.
    container_credential_helpers: Names = Names::default(),
    /// Of the disk that has the engine's images, in percent. Where it is fuller, those that a runner has brought and
    /// nobody uses are removed, the longest unused first.
    container_disk_percent_max: u64 = bessemer_runner::process::DISK_PERCENT_MAX,
    /// Containers that wait for tasks of a project and image are removed once none has come for so long.
    container_idle_ms_max: u64 = bessemer_runner::process::IDLE_MS_MAX,
    /// What becomes of its tasks when the node is stopped. hand_over ends them, and others run them at once.
    /// keep lets them run on for one lease (10 s by default): for a node that is started again at once, as for an upgrade.
    tasks_on_stop: TasksOnStop = TasksOnStop::HandOver,
    /// Memory of one task, swap included; one that needs more is ended.
    task_memory_bytes_max: u64 = 1 << 30,
    /// Processes and threads of one task at once.
    task_processes_max: u64 = 512,
    /// Time of processors that one task may take, in percent of one, as systemd's CPUQuota; 0 lets it take what
    /// is free. Needs control groups.
    task_cpu_percent_max: u64 = 0,
    /// Claim of tasks to processors that are busy, 1 to 10000, as systemd's CPUWeight, where the node has 100: of all
    /// that are processes together, and of each container. What is free they take. Needs control groups.
    task_cpu_weight: u64 = 10,
    /// Files and connections that each process of a task may have open; it begins with 1024 and may raise that.
    task_files_max: u64 = 65_536,
    /// What a task's own directory may take on disk; one that takes more is ended.
    task_disk_bytes_max: u64 = 4 << 30,
    /// Control group below which tasks get theirs, as `/proc/self/cgroup` names groups; empty takes the node's own.
    /// Under systemd tasks outlive a restart of their node only in another unit's.
    task_cgroup: String = String::new(),
    /// Client connections held at once; one more is told so (503) and closed. Lowered, with a warning, to what the
    /// limit on open files allows.
    connections_max: usize = 20_000,
    /// How long a request may wait for its outcome before the answer is "unknown".
    request_wait_ms_max: u64 = 10_000,
    /// After SIGTERM, milliseconds for which /readyz fails while requests are still served, so that load balancers
    /// can remove the node. 0 disables the delay; a second signal ends it.
    drain_delay_ms: u64 = super::drain::DELAY_MS_DEFAULT,
    /// Longest time from SIGTERM to exit, in milliseconds. It includes up to 5000 of drain_delay_ms; a longer delay
    /// is added to it.
    drain_ms_max: u64 = 9_000,
    /// A follower that heard nothing from a leader for a random time from here ...
    election_ms_min: u64 = bessemer_replica::ELECTION_TIMEOUT_MS.0,
    /// ... up to here stands for election.
    election_ms_max: u64 = bessemer_replica::ELECTION_TIMEOUT_MS.1,
    /// How often a leader says that it is there.
    heartbeat_ms: u64 = bessemer_replica::HEARTBEAT_INTERVAL_MS,
    /// Size of one file of the log; it is allocated before it is needed.
    log_segment_bytes: u64 = 32 << 20,
    /// Newest part of the log that is kept in memory for peers and replay.
    log_cache_bytes: usize = 16 << 20,
    /// A log longer than this is cut: a follower further behind gets a snapshot instead. Its files take up to
    /// four segments more: two that are partly used, two that wait to be.
    log_bytes_max: u64 = 256 << 20,
    /// With fewer free bytes on the disk, posts are refused while deletes go on.
    disk_low_water_bytes: u64 = 1 << 30,
    /// Memory for changes of the state before they are flushed to files; also bounds replay.
    memtable_bytes: usize = 128 << 20,
    /// Memory for blocks of the state read from disk.
    block_cache_bytes: usize = 256 << 20,
    /// How log lines are written: text or json.
    log_format: LogFormat = LogFormat::Text,
    /// What is logged: error, warn, info, debug or trace, also per part of the program, as in
    /// `info,bessemer_replica=debug`.
    log_level: String = "info,openraft=error".to_owned(),
    /// File for log lines, appended to; empty writes to standard error.
    log_file: PathBuf = PathBuf::new(),
}
