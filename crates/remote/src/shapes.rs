//! Between the words of `model::work::runner` and those of `proto/bessemer/v1/runners.proto`, both ways.
//!
//! Invariants: each is taken apart by name, so that a new field is missed by the compiler; what one end
//!   writes, the other reads as it was.

use std::fmt;
use std::sync::Arc;

use bessemer_model::limits::{PLACES_COUNT_MAX, WORKER_POOLS_MAX};
use bessemer_model::work::{
    Architecture, AttemptUsage, Capabilities, Cause, Cpus, End, Event, GraceDefaults, GraceRequest,
    Grant, Job, JobProblem, Login, LossCause, Offer, Program, Ran, Report, RetryHint, Sensitive,
    SharedSlot, SuccessorRequest, TaskCredential, TaskLimits, TaskResult, Terms, Took, Volumes,
};
use bessemer_model::{
    Attribute, CodeName, Millis, PackageId, Permission, PoolName, ProjectId, RunnerId, ScheduleId,
    TaskId,
};
use bessemer_wire_core::v1;
use bessemer_wire_core::v1::attempt_report;

use crate::{egress, resources, warm};

mod held;

pub use held::{list, list_of};

/// The other end is of another version, or something else: what it says cannot be read. Names the field.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Unreadable(pub &'static str);

impl fmt::Display for Unreadable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} is missing or has an unknown value", self.0)
    }
}

impl std::error::Error for Unreadable {}

/// `start` is who asks, `again` whether it has joined before.
pub fn join_of(offer: Offer, start: v1::RunnerStart, again: bool) -> v1::RunnerJoinRequest {
    let Offer { runner: _, boot, slots, pools, capabilities } = offer;
    let pools = pools.iter().map(ToString::to_string).collect();
    let capabilities = capabilities.map(|known| {
        let Capabilities {
            containers,
            stacks,
            egress,
            version,
            handlers,
            resources: offered,
            volumes,
            stopping,
            transient,
            lambda_compat,
            concurrent_instances,
            threads,
            architecture,
            graces,
            grace_request,
            mixed_concurrency,
            // A node derives it from the token.
            worker: _,
        } = known;
        let stacks = stacks.into_iter().map(Into::into).collect();
        v1::RunnerCapabilities {
            containers,
            stacks,
            egress: egress.map(egress::report_of),
            program_version: version.into(),
            architecture: architecture.map(|it| it.to_string()).unwrap_or_default(),
            handlers,
            memory_mib: offered.as_ref().map(|it| it.total.memory_mib()),
            task_memory_mib_max: offered.as_ref().and_then(|it| it.task_max.memory_mib),
            resources: offered.as_ref().map(|it| resources::amounts_of(&it.total)),
            task_resources_max: offered.as_ref().map(resources::task_max_of),
            volumes: volumes.map(resources::grants_of),
            stopping,
            transient,
            lambda_compat,
            concurrent_instances,
            threads,
            mixed_concurrency,
            grace_request: grace_request.map(|request| v1::RunnerGraceRequest {
                clock_ms: request.clock.0,
                grace_ms: request.grace.map(|grace| grace.0),
            }),
            graces: graces.map(|GraceDefaults { rerun, at_most_once }| v1::RunnerGraces {
                rerun_ms: rerun.0,
                at_most_once_ms: at_most_once.0,
            }),
        }
    });
    v1::RunnerJoinRequest {
        start: Some(start),
        again,
        boot,
        slots,
        pools,
        capabilities,
        ..Default::default()
    }
}

pub fn offer(runner: RunnerId, join: v1::RunnerJoinRequest) -> Result<Offer, Unreadable> {
    let v1::RunnerJoinRequest {
        start: _,
        again: _,
        boot,
        slots,
        pools,
        capabilities,
        functions: _,
        configured_addresses: _,
        used_address: _,
    } = join;
    if pools.len() > WORKER_POOLS_MAX {
        return Err(Unreadable("pools"));
    }
    let pools = pools.into_iter().map(PoolName::new).collect();
    let capabilities = capabilities.map(|given| {
        let v1::RunnerCapabilities {
            containers,
            stacks,
            egress,
            program_version,
            architecture,
            handlers,
            memory_mib,
            task_memory_mib_max,
            resources: total,
            task_resources_max,
            volumes,
            stopping,
            transient,
            lambda_compat,
            concurrent_instances,
            threads,
            graces,
            grace_request,
            mixed_concurrency,
        } = given;
        let stacks = stacks.into_iter().map(Into::into).collect();
        let egress = egress.map(egress::report).transpose()?;
        let task_max = (task_memory_mib_max, task_resources_max.unwrap_or_default());
        let total = memory_mib.map(|mib| (mib, total.unwrap_or_default()));
        Ok(Capabilities {
            containers,
            stacks,
            egress,
            version: program_version.into(),
            architecture: Architecture::reported(&architecture),
            worker: None,
            handlers,
            resources: total.map(|total| resources::offered(total, task_max)),
            volumes: volumes.map(resources::grants),
            stopping,
            transient,
            lambda_compat,
            concurrent_instances,
            threads,
            mixed_concurrency,
            grace_request: grace_request.map(|request| GraceRequest {
                clock: Millis(request.clock_ms),
                grace: request.grace_ms.map(Millis),
            }),
            graces: graces.map(|v1::RunnerGraces { rerun_ms, at_most_once_ms }| GraceDefaults {
                rerun: Millis(rerun_ms),
                at_most_once: Millis(at_most_once_ms),
            }),
        })
    });
    Ok(Offer { runner, boot, slots, pools, capabilities: capabilities.transpose()? })
}

pub fn grant_of(Grant { incarnation, lease, egress }: Grant) -> v1::RunnerJoinResponse {
    let egress = egress.as_deref().map(egress::plan_of);
    v1::RunnerJoinResponse { incarnation, lease_ms: lease.0, egress, ..Default::default() }
}

pub fn grant(joined: v1::RunnerJoinResponse) -> Result<Grant, Unreadable> {
    let v1::RunnerJoinResponse { incarnation, lease_ms, egress, .. } = joined;
    let lease = Millis(lease_ms);
    Ok(Grant { incarnation, lease, egress: egress.map(egress::plan).transpose()?.map(Arc::new) })
}

pub fn job_of(job: Job) -> v1::Job {
    let Job {
        project,
        task: TaskId(task),
        code,
        revision,
        program,
        terms: _,
        at_most_once,
        warm_min,
        package_digest,
        payload,
        timeout,
        may_defer_start,
        splits_successor,
        planned_stops,
        limits,
        login,
        schedule,
        headers,
        attributes,
        secrets,
        credential,
        problem,
        shared,
        warm,
    } = job;
    let login = login.map(|Login { user, password }| v1::JobLogin {
        user: user.into(),
        password: password.into(),
    });
    v1::Job {
        project,
        task,
        code: code.to_string(),
        revision,
        settings: Some(v1::JobSettings { at_most_once, warm_min, ..settings_of(program) }),
        package_digest: package_digest.map(Vec::from).unwrap_or_default().into(),
        payload: payload.into(),
        timeout_ms: timeout.0,
        may_defer_start,
        splits_successor,
        planned_stops,
        memory_mib: limits.memory_mib,
        disk_mib: limits.disk_mib,
        login,
        schedule: schedule.map(|schedule| schedule.0),
        headers: headers.into_iter().map(variable_of).collect(),
        attributes: attributes.into_iter().map(attribute_of).collect(),
        secrets: secrets.into_iter().map(|(name, value)| variable_of((name, value.0))).collect(),
        credential: credential.map(|TaskCredential { project, token, for_iron }| {
            v1::JobCredential { project: project.to_string(), token: token.0.into(), for_iron }
        }),
        shared: shared.map(|it| v1::SharedSlot { number: it.number, concurrency: it.concurrency }),
        warm: warm.map(|warm| warm::job_of(*warm)),
        problem: problem.map(|problem| match problem {
            JobProblem::Task(message) => v1::JobProblem { message, is_of_node: false },
            JobProblem::Node(message) => v1::JobProblem { message, is_of_node: true },
        }),
    }
}

pub fn job(job: v1::Job) -> Result<Job, Unreadable> {
    let v1::Job {
        project,
        task,
        code,
        revision,
        settings: given,
        package_digest,
        payload,
        timeout_ms,
        may_defer_start,
        splits_successor,
        planned_stops,
        memory_mib,
        disk_mib,
        login,
        schedule,
        headers,
        attributes,
        secrets,
        credential,
        problem,
        shared,
        warm,
    } = job;
    let login = login.map(|v1::JobLogin { user, password }| Login {
        user: user.into(),
        password: password.into(),
    });
    let given = given.ok_or(Unreadable("settings"))?;
    Ok(Job {
        project,
        task: TaskId(task),
        code: CodeName::new(code),
        revision,
        terms: Terms::default(),
        at_most_once: given.at_most_once,
        warm_min: given.warm_min,
        program: program(given)?,
        package_digest: package_digest[..].try_into().ok(),
        payload: payload.into(),
        timeout: Millis(timeout_ms),
        may_defer_start,
        splits_successor,
        planned_stops,
        limits: TaskLimits { memory_mib, disk_mib },
        login,
        schedule: schedule.map(ScheduleId),
        headers: headers.into_iter().map(variable).collect(),
        attributes: attributes.into_iter().map(attribute).collect(),
        secrets: secrets
            .into_iter()
            .map(variable)
            .map(|(name, value)| (name, Sensitive(value)))
            .collect(),
        credential: credential.map(|v1::JobCredential { project, token, for_iron }| {
            TaskCredential {
                project: ProjectId::new(project),
                token: Sensitive(token.into()),
                for_iron,
            }
        }),
        shared: shared.map(|it| SharedSlot { number: it.number, concurrency: it.concurrency }),
        warm: warm.map(warm::job).transpose()?.map(Box::new),
        problem: problem.map(|v1::JobProblem { message, is_of_node }| match is_of_node {
            true => JobProblem::Node(message),
            false => JobProblem::Task(message),
        }),
    })
}

pub(crate) fn variable_of((name, value): (Box<str>, Box<str>)) -> v1::JobVariable {
    v1::JobVariable { name: name.into(), value: value.into() }
}

pub(crate) fn variable(v1::JobVariable { name, value }: v1::JobVariable) -> (Box<str>, Box<str>) {
    (name.into(), value.into())
}

fn attribute_of(Attribute { name, data_type, value }: Attribute) -> v1::JobAttribute {
    v1::JobAttribute { name: name.into(), data_type: data_type.into(), value: value.into() }
}

fn attribute(v1::JobAttribute { name, data_type, value }: v1::JobAttribute) -> Attribute {
    Attribute { name: name.into(), data_type: data_type.into(), value: value.into() }
}

fn result_of(result: TaskResult) -> v1::AttemptResult {
    // The other fields are set by the node that proposes the report.
    let TaskResult { body, status, content_type, headers, .. } = result;
    v1::AttemptResult {
        headers: headers.into_iter().map(variable_of).collect(),
        body: body.into(),
        status: status.into(),
        content_type: content_type.into(),
    }
}

fn task_result(result: v1::AttemptResult) -> Result<TaskResult, Unreadable> {
    let v1::AttemptResult { body, status, content_type, headers } = result;
    let status = status.try_into().map_err(|_| Unreadable("status"))?;
    Ok(TaskResult {
        body: body.into(),
        status,
        content_type: content_type.into(),
        headers: headers.into_iter().map(variable).collect(),
        ..TaskResult::default()
    })
}

/// A runner only compares permissions, to decide which tasks share a process. So all nodes must
/// write the same form, also during a rolling upgrade.
fn permission_of(one: &Permission) -> String {
    format!("{}:{}{}", one.action.name(), if one.is_application { r"\@" } else { "" }, one.pattern)
}

fn settings_of(program: Program) -> v1::JobSettings {
    let requested = program.has_newer_resources().then(|| program.resources());
    // The job has the values of the secrets.
    let Program {
        image,
        command,
        runtime,
        file_name,
        old_flags,
        package,
        config,
        env,
        reuse,
        stack,
        writable_root,
        warm,
        handler,
        lambda_compat,
        on_workers,
        instance_concurrency,
        memory_mib,
        cpus: _,
        disk_mib: _,
        devices: _,
        shm_mib,
        volumes,
        allow,
        secrets: _,
    } = program;
    v1::JobSettings {
        image: image.into(),
        command: command.into(),
        runtime: runtime.into(),
        file_name: file_name.into(),
        old_flags,
        package: package.map(|package| package.0),
        config: config.into(),
        env: env.into_iter().map(variable_of).collect(),
        reuse,
        stack: stack.into(),
        writable_root,
        warm,
        handler: handler.into(),
        lambda_compat,
        on_workers,
        instance_concurrency,
        memory_mib,
        resources: requested.as_ref().map(resources::amounts_of),
        shm_mib,
        volumes: volumes.iter().flat_map(|it| &it.mounts).map(ToString::to_string).collect(),
        volumes_project: volumes.map(|it| it.project.to_string()).unwrap_or_default(),
        allow: allow.iter().filter(|_| warm).map(permission_of).collect(),
        ..Default::default()
    }
}

fn program(settings: v1::JobSettings) -> Result<Program, Unreadable> {
    let v1::JobSettings {
        image,
        command,
        runtime,
        file_name,
        old_flags,
        package,
        config,
        env,
        reuse,
        stack,
        writable_root,
        warm,
        handler,
        lambda_compat,
        on_workers,
        instance_concurrency,
        memory_mib,
        resources: requested,
        shm_mib,
        volumes,
        volumes_project,
        allow,
        ..
    } = settings;
    let requested = requested.unwrap_or_default();
    let mounts = volumes.iter().map(|text| text.parse().map_err(|_| Unreadable("volumes")));
    let allow = allow.iter().map(|text| text.parse().map_err(|_| Unreadable("allow")));
    Ok(Program {
        image: image.into(),
        command: command.into(),
        runtime: runtime.into(),
        file_name: file_name.into(),
        old_flags,
        package: package.map(PackageId),
        config: config.into(),
        env: env.into_iter().map(variable).collect(),
        reuse,
        stack: stack.into(),
        writable_root,
        warm,
        handler: handler.into(),
        lambda_compat,
        on_workers,
        instance_concurrency,
        memory_mib,
        cpus: requested.millicpus.map(Cpus),
        disk_mib: requested.disk_mib,
        devices: resources::devices(requested),
        shm_mib,
        volumes: Volumes::new(ProjectId::new(volumes_project), mounts.collect::<Result<_, _>>()?),
        allow: allow.collect::<Result<_, _>>()?,
        secrets: Vec::new(),
    })
}

/// Reports of the runner `start`.
pub fn reports_of(reports: Vec<Report>, start: Option<v1::RunnerStart>) -> v1::RunnerReportRequest {
    let reports = reports.into_iter().map(report_of).collect();
    v1::RunnerReportRequest { start, reports }
}

fn report_of(report: Report) -> v1::AttemptReport {
    let Report { task: TaskId(task), attempt, runner: _, incarnation, event } = report;
    let event = match event {
        Event::Preparing => attempt_report::Event::Preparing(v1::AttemptPreparing {}),
        Event::Awaiting(message) => {
            attempt_report::Event::Awaiting(v1::AttemptAwaiting { message: message.into() })
        }
        Event::Pinned(image) => {
            attempt_report::Event::Pinned(v1::AttemptPinned { image: image.into() })
        }
        Event::Running(took) => {
            attempt_report::Event::Running(v1::AttemptRunning { took: Some(steps_of(took)) })
        }
        Event::Logged { from, bytes } => {
            attempt_report::Event::Logged(v1::AttemptLogged { from, bytes: bytes.into() })
        }
        Event::Ended(Ran { end, message, took, mut result, retry, cause }) => {
            let successor =
                result.as_mut().and_then(|result| result.successor_request.take()).map(|it| {
                    v1::AttemptSuccessor { token: it.token.0.into(), request: it.request.into() }
                });
            let end = match end {
                End::Complete => v1::AttemptEnd::Complete,
                End::Error => v1::AttemptEnd::Error,
                End::TimedOut => v1::AttemptEnd::TimedOut,
                End::Cancelled => v1::AttemptEnd::Cancelled,
            };
            let AttemptUsage { exit_code, peak_memory_kib, cpu_ms } = took.usage;
            let (message, took) = (message.into(), Some(steps_of(took)));
            let (end, result) = (end.into(), result.map(|result| result_of(*result)));
            attempt_report::Event::Ended(v1::AttemptEnded {
                end,
                message,
                took,
                result,
                cause: cause_of(cause),
                exit_code,
                peak_memory_kib,
                cpu_ms,
                successor,
                no_retry: retry == Some(RetryHint::Never),
                retry_after_ms: retry.and_then(RetryHint::delay).map(|delay| delay.0),
            })
        }
        Event::Lost => attempt_report::Event::Lost(v1::AttemptLost::default()),
        Event::Unstarted(number) => attempt_report::Event::Unstarted(number),
        Event::LostBy(cause) => attempt_report::Event::Lost(v1::AttemptLost {
            by_lease: Some(cause == LossCause::Lease),
            by_tunnel: cause == LossCause::Tunnel,
        }),
    };
    v1::AttemptReport { task, attempt, incarnation, event: Some(event) }
}

/// The number of its `v1::FailureCause`.
pub fn cause_of(cause: Option<Cause>) -> i32 {
    cause.map_or(0, |cause| cause as i32 + 1)
}

fn steps_of(took: Took) -> v1::AttemptSteps {
    let Took { code, create, release, run, is_cold_start: cold_start, clock, usage: _ } = took;
    v1::AttemptSteps {
        code_ms: code.0,
        create_ms: create.0,
        release_ms: release.0,
        run_ms: run.0,
        cold_start,
        clock_ms: clock.map(|clock| clock.0),
    }
}

/// Zeros for a runner that does not say.
fn steps(steps: Option<v1::AttemptSteps>) -> Took {
    let v1::AttemptSteps { code_ms, create_ms, release_ms, run_ms, cold_start, clock_ms } =
        steps.unwrap_or_default();
    let (code, create) = (Millis(code_ms), Millis(create_ms));
    Took {
        code,
        create,
        release: Millis(release_ms),
        run: Millis(run_ms),
        is_cold_start: cold_start,
        clock: clock_ms.map(Millis),
        usage: AttemptUsage::default(),
    }
}

/// Reports of `runner`.
pub fn reports(
    runner: &RunnerId,
    reports: Vec<v1::AttemptReport>,
) -> Result<Vec<Report>, Unreadable> {
    if reports.len() > PLACES_COUNT_MAX {
        return Err(Unreadable("reports"));
    }
    reports.into_iter().map(|told| report(runner, told)).collect()
}

fn report(runner: &RunnerId, report: v1::AttemptReport) -> Result<Report, Unreadable> {
    let v1::AttemptReport { task, attempt, incarnation, event } = report;
    let event = match event.ok_or(Unreadable("event"))? {
        attempt_report::Event::Preparing(v1::AttemptPreparing {}) => Event::Preparing,
        attempt_report::Event::Awaiting(v1::AttemptAwaiting { message }) => {
            Event::Awaiting(message.into())
        }
        attempt_report::Event::Pinned(v1::AttemptPinned { image }) => Event::Pinned(image.into()),
        attempt_report::Event::Running(v1::AttemptRunning { took }) => Event::Running(steps(took)),
        attempt_report::Event::Logged(v1::AttemptLogged { from, bytes }) => {
            Event::Logged { from, bytes: bytes.into() }
        }
        attempt_report::Event::Ended(ended) => {
            let end = match ended.end() {
                v1::AttemptEnd::Complete => End::Complete,
                v1::AttemptEnd::Error => End::Error,
                v1::AttemptEnd::TimedOut => End::TimedOut,
                v1::AttemptEnd::Cancelled => End::Cancelled,
                v1::AttemptEnd::Unspecified => return Err(Unreadable("end")),
            };
            let v1::AttemptEnded {
                end: _,
                message,
                took,
                result,
                no_retry,
                retry_after_ms,
                cause,
                successor,
                exit_code,
                peak_memory_kib,
                cpu_ms,
            } = ended;
            let usage = AttemptUsage { exit_code, peak_memory_kib, cpu_ms };
            let after = retry_after_ms.map(Millis).map(RetryHint::After);
            let retry = no_retry.then_some(RetryHint::Never).or(after);
            let successor_request = successor.map(|v1::AttemptSuccessor { token, request }| {
                Box::new(SuccessorRequest {
                    token: Sensitive(token.into()),
                    request: request.into(),
                })
            });
            let result = result
                .map(task_result)
                .transpose()?
                .map(|result| Box::new(TaskResult { successor_request, ..result }));
            // A cause that this release does not know counts as absent.
            let cause = Cause::ALL.into_iter().find(|known| cause_of(Some(*known)) == cause);
            Event::Ended(Ran {
                end,
                message: message.into(),
                took: Took { usage, ..steps(took) },
                result,
                retry,
                cause,
            })
        }
        attempt_report::Event::Unstarted(number) => Event::Unstarted(number),
        attempt_report::Event::Lost(v1::AttemptLost { by_lease, by_tunnel }) => match by_lease {
            _ if by_tunnel => Event::LostBy(LossCause::Tunnel),
            None => Event::Lost,
            Some(true) => Event::LostBy(LossCause::Lease),
            Some(false) => Event::LostBy(LossCause::Instance),
        },
    };
    Ok(Report { task: TaskId(task), attempt, runner: runner.clone(), incarnation, event })
}

#[cfg(test)]
mod tests;
