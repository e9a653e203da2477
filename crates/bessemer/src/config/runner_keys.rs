//! Every key of a machine that only runs tasks, once, as `keys.rs` has those of a node.

use std::path::PathBuf;

use super::table::keys;
use super::{LogFormat, Names, NodeConfig, TasksOnStop};

keys! {
    /// The whole configuration of `bessemer runner`.
    RunnerConfig, RunnerFlags:

    /// `host:port` of nodes, as clients reach them, between commas: some or all. One is asked at a time, and
    /// the next when it is gone.
    nodes: Names = Names::default(),
    /// File with this runner's token: one of those in the nodes' runner_tokens_file.
    token_file: PathBuf = PathBuf::new(),
    /// What this machine is called, 1 to 64 bytes; no other runner is called so. Empty takes its host name.
    name: String = String::new(),
    /// Tasks that run at once, 1 to 1000.
    slots: u32 = NodeConfig::default().runner_slots,
    /// Whose tasks they take: what tasks call their cluster. 1 to 16 names, between commas.
    pools: Names = Names(NodeConfig::default().runner_pools),
    /// What the `runtime` of a code is on this machine, as `NAME=COMMAND`, between commas; as runner_stacks of a
    /// node.
    stacks: Names = Names::default(),
    /// Socket of a container engine, as container_engine of a node.
    container_engine: String = String::new(),
    /// Images for codes that name none, as container_images of a node.
    container_images: Names = Names::default(),
    /// Directory of images in files, as `docker save` writes them.
    container_images_dir: PathBuf = PathBuf::new(),
    /// Docker credential helpers, as container_credential_helpers of a node.
    container_credential_helpers: Names = Names::default(),
    /// How full the disk of images may be, as container_disk_percent_max of a node.
    container_disk_percent_max: u64 = NodeConfig::default().container_disk_percent_max,
    /// How long containers wait for tasks, as container_idle_ms_max of a node.
    container_idle_ms_max: u64 = NodeConfig::default().container_idle_ms_max,
    /// Directory of the tasks while they run. One runner, one directory.
    data_dir ("dir"): PathBuf = PathBuf::new(),
    /// Memory of one task, swap included; one that needs more is ended.
    task_memory_bytes_max: u64 = NodeConfig::default().task_memory_bytes_max,
    /// Processes and threads of one task at once.
    task_processes_max: u64 = NodeConfig::default().task_processes_max,
    /// Time of processors that one task may take, in percent of one, as systemd's CPUQuota; 0 lets it take what
    /// is free. Needs control groups.
    task_cpu_percent_max: u64 = NodeConfig::default().task_cpu_percent_max,
    /// Claim of tasks to processors that are busy, 1 to 10000, as systemd's CPUWeight, where this program has 100: of all
    /// that are processes together, and of each container. What is free they take. Needs control groups.
    task_cpu_weight: u64 = NodeConfig::default().task_cpu_weight,
    /// Files and connections that each process of a task may have open; it begins with 1024 and may raise that.
    task_files_max: u64 = NodeConfig::default().task_files_max,
    /// What a task's own directory may take on disk; one that takes more is ended.
    task_disk_bytes_max: u64 = NodeConfig::default().task_disk_bytes_max,
    /// Control group below which tasks get theirs, as `/proc/self/cgroup` names groups; empty takes this
    /// program's own. Under systemd tasks outlive a restart of it only in another unit's.
    task_cgroup: String = String::new(),
    /// What becomes of its tasks when this program is stopped. hand_over ends them, and others run them at
    /// once. keep lets them run on for one lease (10 s by default): for a program that is started again at once.
    tasks_on_stop: TasksOnStop = NodeConfig::default().tasks_on_stop,
    /// Address of a door for operators: /livez, /readyz, /metrics; empty for none. No authorization: keep it
    /// away from the public.
    ops_listen: String = String::new(),
    /// How log lines are written: text or json.
    log_format: LogFormat = LogFormat::Text,
    /// What is logged: error, warn, info, debug or trace, also per part of the program, as in
    /// `info,bessemer_remote=debug`.
    log_level: String = "info".to_owned(),
    /// File for log lines, appended to; empty writes to standard error.
    log_file: PathBuf = PathBuf::new(),
}
