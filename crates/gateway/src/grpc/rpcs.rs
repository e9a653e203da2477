//! Every call there is: its path, its name in metrics, and what the door must know of it.

/// A call by its path.
#[derive(Debug)]
pub(super) struct Rpc {
    pub path: &'static str,
    /// As `/v1` calls it in metrics.
    pub verb: &'static str,
    pub kind: Kind,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Kind {
    /// Looks: nothing is ever unknown.
    Look,
    /// Changes something: cut off, its outcome is unknown.
    Change,
    /// The same, and may bring a package.
    Upload,
    /// Looks for as long as there is something to be told.
    Watch,
    /// One side or both speak for as long as they like.
    Stream,
    /// Says nothing that is anybody's: needs no token.
    Open,
}

use Kind::{Change, Look, Open, Stream, Upload, Watch};

const fn rpc(path: &'static str, verb: &'static str, kind: Kind) -> Rpc {
    Rpc { path, verb, kind }
}

const RPCS: &[Rpc] = &[
    // The busiest first.
    rpc("/bessemer.v1.QueueService/PostMessages", "post", Change),
    rpc("/bessemer.v1.QueueService/ReserveMessages", "reserve", Change),
    rpc("/bessemer.v1.QueueService/AckMessages", "ack", Change),
    rpc("/bessemer.v1.QueueService/TouchMessage", "touch", Change),
    rpc("/bessemer.v1.QueueService/ExtendMessage", "extend", Change),
    rpc("/bessemer.v1.QueueService/ReleaseMessage", "release", Change),
    rpc("/bessemer.v1.StreamService/Produce", "produce", Stream),
    rpc("/bessemer.v1.StreamService/Consume", "consume", Stream),
    rpc("/bessemer.v1.QueueService/Transact", "transact", Change),
    rpc("/bessemer.v1.QueueService/PeekMessages", "peek", Look),
    rpc("/bessemer.v1.QueueService/GetMessage", "get_message", Look),
    rpc("/bessemer.v1.QueueService/ListQueues", "list_queues", Look),
    rpc("/bessemer.v1.QueueService/PutQueue", "put_queue", Change),
    rpc("/bessemer.v1.QueueService/GetQueue", "get_queue", Look),
    rpc("/bessemer.v1.QueueService/DeleteQueue", "delete_queue", Change),
    rpc("/bessemer.v1.QueueService/ClearQueue", "clear", Change),
    rpc("/bessemer.v1.TaskService/SubmitTasks", "submit", Change),
    rpc("/bessemer.v1.TaskService/ListTasks", "list_tasks", Look),
    rpc("/bessemer.v1.TaskService/GetTask", "get_task", Look),
    rpc("/bessemer.v1.TaskService/ExplainTask", "explain_task", Look),
    rpc("/bessemer.v1.TaskService/FollowLog", "task_log", Watch),
    rpc("/bessemer.v1.TaskService/CancelTask", "cancel_task", Change),
    rpc("/bessemer.v1.TaskService/RetryTask", "retry_task", Change),
    rpc("/bessemer.v1.TaskService/SetProgress", "set_progress", Change),
    rpc("/bessemer.v1.CodeService/ListCodes", "list_codes", Look),
    rpc("/bessemer.v1.CodeService/PutCode", "put_code", Upload),
    rpc("/bessemer.v1.StreamService/UploadCode", "put_code", Stream),
    rpc("/bessemer.v1.CodeService/RollbackCode", "rollback_code", Change),
    rpc("/bessemer.v1.CodeService/GetCode", "get_code", Look),
    rpc("/bessemer.v1.CodeService/DeleteCode", "delete_code", Change),
    rpc("/bessemer.v1.CodeService/ListRevisions", "list_revisions", Look),
    rpc("/bessemer.v1.CodeService/GetPackage", "download_code", Watch),
    rpc("/bessemer.v1.CodeService/PauseCode", "pause_code", Change),
    rpc("/bessemer.v1.CodeService/ResumeCode", "resume_code", Change),
    rpc("/bessemer.v1.CodeService/CancelTasks", "cancel_all", Change),
    rpc("/bessemer.v1.ScheduleService/CreateSchedules", "create_schedules", Change),
    rpc("/bessemer.v1.ScheduleService/ListSchedules", "list_schedules", Look),
    rpc("/bessemer.v1.ScheduleService/GetSchedule", "get_schedule", Look),
    rpc("/bessemer.v1.ScheduleService/UpdateSchedule", "update_schedule", Change),
    rpc("/bessemer.v1.ScheduleService/CancelSchedule", "cancel_schedule", Change),
    rpc("/bessemer.v1.ScheduleService/PatchSchedule", "patch_schedule", Change),
    rpc("/bessemer.v1.ScheduleService/PauseSchedule", "pause_schedule", Change),
    rpc("/bessemer.v1.ScheduleService/ResumeSchedule", "resume_schedule", Change),
    rpc("/bessemer.v1.ScheduleService/RunSchedule", "run_schedule", Change),
    rpc("/bessemer.v1.ScheduleService/PreviewSchedule", "preview_schedule", Look),
    rpc("/bessemer.v1.ScheduleService/PreviewTimetable", "preview_timetable", Look),
    rpc("/bessemer.v1.ProjectService/CreateProject", "create_project", Change),
    rpc("/bessemer.v1.ProjectService/ListProjects", "list_projects", Look),
    rpc("/bessemer.v1.ProjectService/GetProject", "get_project", Look),
    rpc("/bessemer.v1.ProjectService/UpdateProject", "update_quota", Change),
    rpc("/bessemer.v1.ProjectService/SetShare", "set_share", Change),
    rpc("/bessemer.v1.ProjectService/PutLogin", "put_login", Change),
    rpc("/bessemer.v1.ProjectService/ListLogins", "list_logins", Look),
    rpc("/bessemer.v1.ProjectService/DeleteLogin", "delete_login", Change),
    rpc("/bessemer.v1.ProjectService/DeleteProject", "delete_project", Change),
    rpc("/bessemer.v1.TokenService/CreateToken", "create_token", Change),
    rpc("/bessemer.v1.TokenService/ListTokens", "list_tokens", Look),
    rpc("/bessemer.v1.TokenService/RevokeToken", "revoke_token", Change),
    rpc("/bessemer.v1.PoolService/ListPools", "list_pools", Look),
    rpc("/bessemer.v1.PoolService/PutPool", "put_pool", Change),
    rpc("/bessemer.v1.PoolService/DeletePool", "delete_pool", Change),
    rpc("/bessemer.v1.PoolService/GetPoolToken", "pool_token", Look),
    rpc("/bessemer.v1.ClusterService/GetStatus", "cluster_status", Look),
    rpc("/bessemer.v1.ClusterService/Join", "join", Change),
    rpc("/bessemer.v1.ClusterService/Leave", "leave", Change),
    rpc("/bessemer.v1.ClusterService/Replace", "replace", Change),
    rpc("/bessemer.v1.ClusterService/Transfer", "transfer", Change),
    rpc("/bessemer.v1.ClusterService/Upgrade", "cluster_upgrade", Change),
    rpc("/bessemer.v1.ClusterService/GetSettings", "get_settings", Look),
    rpc("/bessemer.v1.ClusterService/UpdateSettings", "update_settings", Change),
    rpc("/bessemer.v1.ClusterService/RewindClock", "rewind_clock", Change),
    rpc("/bessemer.v1.RunnerService/GetGroups", "runner_groups", Look),
    rpc("/bessemer.v1.RunnerService/Join", "runner_join", Change),
    rpc("/bessemer.v1.RunnerService/Held", "runner_held", Watch),
    rpc("/bessemer.v1.RunnerService/GetJob", "runner_job", Look),
    rpc("/bessemer.v1.RunnerService/GetPackage", "runner_package", Watch),
    rpc("/bessemer.v1.RunnerService/Report", "runner_report", Change),
    rpc("/grpc.health.v1.Health/Check", "health", Open),
    rpc("/grpc.health.v1.Health/Watch", "health", Open),
    rpc("/grpc.reflection.v1.ServerReflection/ServerReflectionInfo", "reflection", Open),
    rpc("/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo", "reflection", Open),
];

impl Rpc {
    pub fn of(path: &str) -> Option<&'static Rpc> {
        RPCS.iter().find(|rpc| rpc.path == path)
    }

    /// Whether there is a service of this name.
    pub fn serves(service: &str) -> bool {
        RPCS.iter().any(|rpc| rpc.service() == service)
    }

    /// Whether it is for runners, who may call no other.
    pub fn is_for_runners(&self) -> bool {
        self.service() == "bessemer.v1.RunnerService"
    }

    /// The full name of its service.
    pub fn service(&self) -> &'static str {
        self.path.split('/').nth(1).expect("a path is /service/method")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_method_of_the_protocol_is_known() {
        let set = protox::prost_reflect::DescriptorPool::decode(bessemer_wire::DESCRIPTORS);
        let pool = set.expect("the descriptors are whole");
        let mut methods = 0;
        for method in pool.services().flat_map(|service| service.methods().collect::<Vec<_>>()) {
            let path = format!("/{}/{}", method.parent_service().full_name(), method.name());
            let rpc = Rpc::of(&path).unwrap_or_else(|| panic!("{path} is unknown"));
            let streams = (method.is_client_streaming(), method.is_server_streaming());
            let responds_once = method.name() == "UploadCode";
            let expected =
                (rpc.kind == Stream, matches!(rpc.kind, Stream | Watch) && !responds_once);
            assert_eq!(streams, expected, "{path}");
            assert_eq!(rpc.service(), method.parent_service().full_name());
            methods += 1;
        }
        let ours = RPCS.iter().filter(|rpc| rpc.kind != Kind::Open).count();
        assert_eq!(ours, methods, "and no more");
    }
}
