//! Encoding of what formats 2 to 5 added to codes, tasks and runners, in commands and in rows.
//!
//! Not here: where the fields stand: in a command's prefix (`fields.rs`), or at the end of a row.

use bessemer_model::work::worker::WorkerOffer;
use bessemer_model::work::worker_version::WorkerVersion;
use bessemer_model::work::{
    Architecture, Capabilities, CodeSettings, GraceDefaults, GraceRequest, Headers, RevisionPolicy,
    RunnerResources, TaskDefaults,
};
use bessemer_model::{CodeName, Millis, PoolName, ProjectId, WorkCommand};

use crate::codec::bytes::{Reader, Writer};
use crate::codec::push::{put_destination, take_destination};
use crate::codec::security::{put_list_field, put_permissions, take_list_field, take_permissions};
use crate::codec::trace::{put_trace, put_traces, take_trace, take_traces};
use crate::codec::{application, code_limits, egress, policy, resources};
use crate::fault::DecodeError;

/// Tags of a code's settings.
const STACK: u8 = 1;
const WRITABLE_ROOT: u8 = 2;
const SECRETS: u8 = 3;
const ALLOW: u8 = 4;
const ON_SUCCESS: u8 = 5;
const ON_FAILURE: u8 = 6;
const WARM: u8 = 7;
const HANDLER: u8 = 8;
const WARM_MIN: u8 = 9;
const POOL: u8 = 60;
const TIMEOUT: u8 = 61;
const MEMORY_MIB: u8 = 62;
const RETRY_DELAY_MAX: u8 = 10;
const GIT_COMMIT: u8 = 11;
const LAMBDA_COMPAT: u8 = 12;
const ON_WORKERS: u8 = 30;
const AT_MOST_ONCE: u8 = 31;
const ON_ABORT: u8 = 32;
const INSTANCE_CONCURRENCY: u8 = 33;
const RUNS_LATEST: u8 = 80;
/// Also a tag of a runner.
const ARCHITECTURE: u8 = 120;
const DISCONNECT_GRACE: u8 = 130;
/// Tells `retries = 0` from a revision that sets none.
const NO_RETRIES: u8 = 170;
const PINNED: u8 = 173;
const BATCH: u8 = 245;
const BATCH_WAIT: u8 = 246;
const ON_CANCEL: u8 = 247;
const ALIASES: u8 = 248;
/// Only in a command.
const LIMITS: u8 = 40;
const MOVES_WAITING: u8 = 81;
const POLICY: u8 = 150;
/// Tags of a webhook, and the second also of a submit.
const ENV: u8 = 1;
const TRACE: u8 = 2;
/// Tags of a manual retry.
const RETRY_POOL: u8 = 1;
const KEEPS_DUE: u8 = 90;
const FRESH: u8 = 110;
const PAYLOAD: u8 = 180;
/// Tags of an application's update.
const REGISTRATION: u8 = 1;
const DEPLOYMENT: u8 = 85;
/// Also a tag of a runner, where it directly follows `WORKER`.
const WORKER_VERSION: u8 = 160;
/// Tag of a runner, directly after `WORKER_VERSION`. Added by format 7.
const WORKER_REGISTRATION: u8 = 161;
/// Tag of a pool's settings.
const PROJECT_ONLY: u8 = 1;
/// Tags of a runner. Its row continues them.
const CAPABILITIES: u8 = 1;
const EGRESS: u8 = 2;
const PROGRAM_VERSION: u8 = 3;
/// Stays with the other capabilities, so in a row it precedes the row's own tags 4 and 5.
const HANDLERS: u8 = 6;
const MEMORY: u8 = 7;
const STOPPING: u8 = 12;
const TRANSIENT: u8 = 13;
const HAS_LAMBDA_COMPAT: u8 = 14;
const WORKER: u8 = 30;
const CONCURRENT_INSTANCES: u8 = 33;
const THREADS: u8 = 34;
const GRACES: u8 = 130;
const MIXED_CONCURRENCY: u8 = 140;
const GRACE_REQUEST: u8 = 210;
/// Tag of assignments.
const SLOTS: u8 = 33;

pub(crate) fn put_command_fields(writer: &mut Writer, command: &WorkCommand) {
    match command {
        WorkCommand::PutCode { settings, upload, .. } => {
            put_settings_fields(writer, settings);
            code_limits::put_patch_field(writer, LIMITS, &upload.limits);
            writer.flag_field(MOVES_WAITING, upload.moves_waiting);
            policy::put_patch_field(writer, POLICY, &upload.policy);
        }
        WorkCommand::SetCodeLimits { policy, .. } => {
            policy::put_patch_field(writer, POLICY, policy)
        }
        WorkCommand::RetryTask { pool, keeps_due, fresh, payload, .. } => {
            writer.field(RETRY_POOL, pool.as_ref().map(PoolName::as_str), Writer::text);
            writer.flag_field(KEEPS_DUE, *keeps_due);
            writer.flag_field(FRESH, *fresh);
            writer.field(PAYLOAD, payload.as_deref(), Writer::slice);
        }
        WorkCommand::PutPool { settings, .. } => {
            let project = settings.project_only.as_ref().map(ProjectId::as_str);
            writer.field(PROJECT_ONLY, project, Writer::text);
        }
        WorkCommand::SubmitTasks { tasks } => {
            put_traces(writer, TRACE, tasks.iter().map(|task| task.trace.as_ref()));
        }
        WorkCommand::SubmitWebhook { task, env, .. } => {
            put_list_field(writer, ENV, env, put_pair);
            writer.field(TRACE, task.trace.as_ref(), put_trace);
        }
        WorkCommand::UpdateApplication(update) => {
            put_text_field(writer, REGISTRATION, &update.registration);
            writer.field(DEPLOYMENT, update.deployment.as_ref(), application::put_report);
            let version = update.deployment.as_ref().map_or("", |report| &report.version);
            put_text_field(writer, WORKER_VERSION, version);
        }
        WorkCommand::JoinRunner { capabilities, .. } => {
            put_capabilities(writer, capabilities.as_ref());
        }
        WorkCommand::AssignTasks { assignments } => {
            put_slots(writer, assignments.iter().map(|it| it.slot))
        }
        WorkCommand::AssignMessages { slots } => put_slots(writer, slots.iter().map(|it| it.slot)),
        _ => {}
    }
}

pub(crate) fn take_command_fields(
    reader: &mut Reader<'_>,
    command: &mut WorkCommand,
) -> Result<(), DecodeError> {
    match command {
        WorkCommand::PutCode { settings, upload, .. } => {
            take_settings_fields(reader, settings)?;
            upload.limits = code_limits::take_patch_field(reader, LIMITS)?;
            upload.moves_waiting = reader.flag_field(MOVES_WAITING)?;
            upload.policy = policy::take_patch_field(reader, POLICY)?;
        }
        WorkCommand::SetCodeLimits { policy, .. } => {
            *policy = policy::take_patch_field(reader, POLICY)?
        }
        WorkCommand::RetryTask { pool, keeps_due, fresh, payload, .. } => {
            *pool = reader.field(RETRY_POOL, Reader::text)?.map(PoolName::new);
            *keeps_due = reader.flag_field(KEEPS_DUE)?;
            *fresh = reader.flag_field(FRESH)?;
            *payload = reader.field(PAYLOAD, Reader::slice)?.map(Vec::from);
        }
        WorkCommand::PutPool { settings, .. } => {
            settings.project_only = reader.field(PROJECT_ONLY, Reader::text)?.map(ProjectId::new);
        }
        WorkCommand::SubmitTasks { tasks } => {
            take_traces(reader, TRACE, tasks.iter_mut().map(|task| &mut task.trace))?;
        }
        WorkCommand::SubmitWebhook { task, env, .. } => {
            *env = take_list_field(reader, ENV, take_pair)?;
            task.trace = reader.field(TRACE, take_trace)?;
        }
        WorkCommand::UpdateApplication(update) => {
            update.registration = take_text_field(reader, REGISTRATION)?;
            update.deployment = reader.field(DEPLOYMENT, application::take_report)?;
            if let Some(report) = &mut update.deployment {
                report.version = take_text_field(reader, WORKER_VERSION)?;
            }
        }
        WorkCommand::JoinRunner { capabilities, .. } => *capabilities = take_capabilities(reader)?,
        WorkCommand::AssignTasks { assignments } => {
            take_slots(reader, assignments.iter_mut().map(|it| &mut it.slot))?;
        }
        WorkCommand::AssignMessages { slots } => {
            take_slots(reader, slots.iter_mut().map(|it| &mut it.slot))?;
        }
        _ => {}
    }
    Ok(())
}

/// One optional number per assignment, if any of them has one.
fn put_slots(writer: &mut Writer, slots: impl Iterator<Item = Option<u32>> + Clone) {
    let has_any = slots.clone().any(|slot| slot.is_some());
    writer.field(SLOTS, has_any.then_some(slots), |writer, slots| {
        slots.for_each(|slot| writer.option_var(slot.map(u64::from)));
    });
}

fn take_slots<'a>(
    reader: &mut Reader<'_>,
    slots: impl Iterator<Item = &'a mut Option<u32>>,
) -> Result<(), DecodeError> {
    reader.field(SLOTS, |reader| {
        let mut has_any = false;
        for slot in slots {
            *slot = reader.option_var32()?;
            has_any |= slot.is_some();
        }
        has_any.then_some(()).ok_or_else(|| reader.malformed())
    })?;
    Ok(())
}

pub(crate) fn put_settings_fields(writer: &mut Writer, settings: &CodeSettings) {
    writer.field(
        STACK,
        Some(&*settings.program.stack).filter(|stack| !stack.is_empty()),
        Writer::text,
    );
    writer.flag_field(WRITABLE_ROOT, settings.program.writable_root);
    put_list_field(writer, SECRETS, &settings.program.secrets, |writer, name| writer.text(name));
    put_permissions(writer, ALLOW, &settings.program.allow);
    writer.field(ON_SUCCESS, settings.scheduling.on_success.as_ref(), put_destination);
    writer.field(ON_FAILURE, settings.scheduling.on_failure.as_ref(), put_destination);
    writer.flag_field(WARM, settings.program.warm);
    writer.field(
        HANDLER,
        Some(&*settings.program.handler).filter(|name| !name.is_empty()),
        Writer::text,
    );
    writer.number_field(WARM_MIN, settings.scheduling.warm_min.into(), 0);
    writer.number_field(RETRY_DELAY_MAX, settings.scheduling.retry_delay_max.0, 0);
    put_text_field(writer, GIT_COMMIT, &settings.git_commit);
    writer.flag_field(LAMBDA_COMPAT, settings.program.lambda_compat);
    writer.flag_field(ON_WORKERS, settings.program.on_workers);
    writer.flag_field(AT_MOST_ONCE, settings.scheduling.at_most_once);
    writer.field(
        ON_ABORT,
        settings.scheduling.on_abort.as_ref().map(CodeName::as_str),
        Writer::text,
    );
    writer.field(
        INSTANCE_CONCURRENCY,
        settings.program.instance_concurrency.map(u64::from),
        Writer::var,
    );
    writer.flag_field(RUNS_LATEST, settings.scheduling.runs_latest());
    let TaskDefaults { pool, timeout } = &settings.scheduling.defaults;
    writer.field(POOL, pool.as_ref().map(PoolName::as_str), Writer::text);
    writer.field(TIMEOUT, timeout.map(|timeout| timeout.0), Writer::var);
    writer.field(MEMORY_MIB, settings.program.memory_mib.map(u64::from), Writer::var);
    writer.field(ARCHITECTURE, settings.scheduling.architecture, put_architecture);
    writer.field(
        DISCONNECT_GRACE,
        settings.scheduling.disconnect_grace.map(|grace| grace.0),
        Writer::var,
    );
    writer.flag_field(NO_RETRIES, settings.scheduling.retries == Some(0));
    writer.flag_field(PINNED, settings.scheduling.is_pinned());
    resources::put_program_fields(writer, &settings.program);
    writer.field(BATCH, settings.scheduling.batch.map(u64::from), Writer::var);
    writer.field(BATCH_WAIT, settings.scheduling.batch_wait.map(|wait| wait.0), Writer::var);
    writer.field(ON_CANCEL, settings.scheduling.on_cancel.as_ref(), put_destination);
    put_list_field(writer, ALIASES, &settings.scheduling.aliases, |writer, name| {
        writer.text(name.as_str());
    });
}

pub(crate) fn take_settings_fields(
    reader: &mut Reader<'_>,
    settings: &mut CodeSettings,
) -> Result<(), DecodeError> {
    settings.program.stack = take_text_field(reader, STACK)?;
    settings.program.writable_root = reader.flag_field(WRITABLE_ROOT)?;
    settings.program.secrets =
        take_list_field(reader, SECRETS, |reader| reader.text().map(Into::into))?;
    settings.program.allow = take_permissions(reader, ALLOW)?;
    settings.scheduling.on_success = reader.field(ON_SUCCESS, take_destination)?;
    settings.scheduling.on_failure = reader.field(ON_FAILURE, take_destination)?;
    settings.program.warm = reader.flag_field(WARM)?;
    settings.program.handler = take_text_field(reader, HANDLER)?;
    settings.scheduling.warm_min =
        u32::try_from(reader.number_field(WARM_MIN, 0)?).map_err(|_| reader.malformed())?;
    settings.scheduling.retry_delay_max = Millis(reader.number_field(RETRY_DELAY_MAX, 0)?);
    settings.git_commit = take_text_field(reader, GIT_COMMIT)?;
    settings.program.lambda_compat = reader.flag_field(LAMBDA_COMPAT)?;
    settings.program.on_workers = reader.flag_field(ON_WORKERS)?;
    settings.scheduling.at_most_once = reader.flag_field(AT_MOST_ONCE)?;
    settings.scheduling.on_abort = reader.field(ON_ABORT, Reader::text)?.map(CodeName::new);
    settings.program.instance_concurrency = reader.field(INSTANCE_CONCURRENCY, Reader::var32)?;
    settings.scheduling.revision_policy =
        reader.flag_field(RUNS_LATEST)?.then_some(RevisionPolicy::Latest);
    settings.scheduling.defaults = TaskDefaults {
        pool: reader.field(POOL, Reader::text)?.map(PoolName::new),
        timeout: reader.field(TIMEOUT, Reader::var)?.map(Millis),
    };
    settings.program.memory_mib = reader.field(MEMORY_MIB, Reader::var32)?;
    settings.scheduling.architecture = reader.field(ARCHITECTURE, take_architecture)?;
    settings.scheduling.disconnect_grace = reader.field(DISCONNECT_GRACE, Reader::var)?.map(Millis);
    if reader.flag_field(NO_RETRIES)? && settings.scheduling.retries.replace(0).is_some() {
        return Err(reader.malformed());
    }
    let policy = &mut settings.scheduling.revision_policy;
    if reader.flag_field(PINNED)? && policy.replace(RevisionPolicy::Pinned).is_some() {
        return Err(reader.malformed());
    }
    resources::take_program_fields(reader, &mut settings.program)?;
    settings.scheduling.batch = reader.field(BATCH, Reader::var32)?;
    settings.scheduling.batch_wait = reader.field(BATCH_WAIT, Reader::var)?.map(Millis);
    settings.scheduling.on_cancel = reader.field(ON_CANCEL, take_destination)?;
    settings.scheduling.aliases =
        take_list_field(reader, ALIASES, |reader| reader.text().map(CodeName::new))?;
    Ok(())
}

fn put_architecture(writer: &mut Writer, architecture: Architecture) {
    writer.u8(architecture as u8);
}

fn take_architecture(reader: &mut Reader<'_>) -> Result<Architecture, DecodeError> {
    Architecture::ALL.get(usize::from(reader.u8()?)).copied().ok_or_else(|| reader.malformed())
}

/// Writes nothing for an empty text.
pub(crate) fn put_text_field(writer: &mut Writer, tag: u8, text: &str) {
    writer.field(tag, Some(text).filter(|text| !text.is_empty()), Writer::text);
}

/// Empty if it is absent. Refuses an explicit empty text: each value has one form.
pub(crate) fn take_text_field(reader: &mut Reader<'_>, tag: u8) -> Result<Box<str>, DecodeError> {
    match reader.field(tag, Reader::text)? {
        Some("") => Err(reader.malformed()),
        text => Ok(text.unwrap_or_default().into()),
    }
}

pub(crate) fn put_capabilities(writer: &mut Writer, capabilities: Option<&Capabilities>) {
    writer.field(CAPABILITIES, capabilities, |writer, Capabilities { containers, stacks, .. }| {
        writer.u8(u8::from(*containers));
        writer.list(stacks, |writer, stack| writer.text(stack));
    });
    writer.field(EGRESS, capabilities.and_then(|known| known.egress.as_ref()), egress::put_report);
    let version = capabilities.map(|known| &*known.version).filter(|version| !version.is_empty());
    writer.field(PROGRAM_VERSION, version, Writer::text);
    writer.flag_field(HANDLERS, capabilities.is_some_and(|known| known.handlers));
    writer.field(MEMORY, capabilities.and_then(|known| known.resources.as_ref()), |writer, it| {
        writer.var(it.total.memory_mib().into());
        writer.option_var(it.task_max.memory_mib.map(u64::from));
    });
    writer.flag_field(STOPPING, capabilities.is_some_and(|known| known.stopping));
    writer.flag_field(TRANSIENT, capabilities.is_some_and(|known| known.transient));
    writer.flag_field(HAS_LAMBDA_COMPAT, capabilities.is_some_and(|known| known.lambda_compat));
    writer.field(
        WORKER,
        capabilities.and_then(|known| known.worker.as_deref()),
        |writer, worker| {
            writer.fixed(worker.project);
            writer.raw(&worker.digest);
            writer.list(&worker.functions, |writer, function| writer.raw(function));
            writer.field(WORKER_VERSION, worker.version.as_ref(), |writer, version| {
                application::put_version_id(writer, &version.id);
                writer.text(&version.git_commit);
                put_text_field(writer, WORKER_REGISTRATION, &version.registration);
            });
        },
    );
    writer.flag_field(CONCURRENT_INSTANCES, capabilities.is_some_and(|it| it.concurrent_instances));
    writer.number_field(THREADS, capabilities.map_or(0, |known| known.threads.into()), 0);
    writer.field(ARCHITECTURE, capabilities.and_then(|it| it.architecture), put_architecture);
    writer.field(GRACES, capabilities.and_then(|it| it.graces), |writer, graces| {
        writer.var(graces.rerun.0);
        writer.var(graces.at_most_once.0);
    });
    writer.flag_field(MIXED_CONCURRENCY, Capabilities::mixes(capabilities));
    writer.field(GRACE_REQUEST, capabilities.and_then(|it| it.grace_request), |writer, request| {
        writer.var(request.clock.0);
        writer.option_var(request.grace.map(|grace| grace.0));
    });
    capabilities.into_iter().for_each(|known| resources::put_runner_fields(writer, known));
}

pub(crate) fn take_capabilities(
    reader: &mut Reader<'_>,
) -> Result<Option<Capabilities>, DecodeError> {
    reader.field(CAPABILITIES, |reader| {
        let containers = reader.flag()?;
        let mut known = Capabilities {
            containers,
            stacks: reader.list(|reader| reader.text().map(Into::into))?,
            egress: reader.field(EGRESS, egress::take_report)?,
            version: take_text_field(reader, PROGRAM_VERSION)?,
            handlers: reader.flag_field(HANDLERS)?,
            resources: reader.field(MEMORY, |reader| {
                Ok(RunnerResources::memory(reader.var32()?, reader.option_var32()?))
            })?,
            volumes: None,
            stopping: reader.flag_field(STOPPING)?,
            transient: reader.flag_field(TRANSIENT)?,
            lambda_compat: reader.flag_field(HAS_LAMBDA_COMPAT)?,
            worker: reader.field(WORKER, |reader| {
                let (project, digest) = (reader.fixed()?, reader.array()?);
                Ok(Box::new(WorkerOffer {
                    project,
                    digest,
                    functions: reader.list(Reader::array)?,
                    version: reader.field(WORKER_VERSION, |reader| {
                        let id = application::take_version_id(reader)?;
                        let git_commit = reader.text()?.into();
                        let registration = take_text_field(reader, WORKER_REGISTRATION)?;
                        Ok(WorkerVersion { id, git_commit, registration })
                    })?,
                }))
            })?,
            concurrent_instances: reader.flag_field(CONCURRENT_INSTANCES)?,
            threads: u32::try_from(reader.number_field(THREADS, 0)?)
                .map_err(|_| reader.malformed())?,
            architecture: reader.field(ARCHITECTURE, take_architecture)?,
            graces: reader.field(GRACES, |reader| {
                let (rerun, at_most_once) = (Millis(reader.var()?), Millis(reader.var()?));
                Ok(GraceDefaults { rerun, at_most_once })
            })?,
            mixed_concurrency: reader.flag_field(MIXED_CONCURRENCY)?,
            grace_request: reader.field(GRACE_REQUEST, |reader| {
                let clock = Millis(reader.var()?);
                Ok(GraceRequest { clock, grace: reader.option_var()?.map(Millis) })
            })?,
        };
        resources::take_runner_fields(reader, &mut known)?;
        Ok(known)
    })
}

pub(crate) fn put_headers(writer: &mut Writer, headers: &Headers) {
    writer.list(headers, put_pair);
}

pub(crate) fn take_headers(reader: &mut Reader<'_>) -> Result<Headers, DecodeError> {
    reader.list(take_pair)
}

type Pair = (Box<str>, Box<str>);

pub(super) fn put_pair(writer: &mut Writer, (name, value): &Pair) {
    writer.text(name);
    writer.text(value);
}

pub(super) fn take_pair(reader: &mut Reader<'_>) -> Result<Pair, DecodeError> {
    Ok((reader.text()?.into(), reader.text()?.into()))
}
