//! Encoding of what formats 2 and 3 added to codes, tasks and runners, in commands and in rows.
//!
//! Not here: where the fields stand: in a command's prefix (`fields.rs`), or at the end of a row.

use bessemer_model::work::{Capabilities, CodeSettings, Headers, RunnerMemory, TaskDefaults};
use bessemer_model::{Millis, PoolName, ProjectId, WorkCommand};

use crate::codec::bytes::{Reader, Writer};
use crate::codec::push::{put_destination, take_destination};
use crate::codec::security::{put_list_field, put_permissions, take_list_field, take_permissions};
use crate::codec::trace::{put_trace, put_traces, take_trace, take_traces};
use crate::codec::{code_limits, egress};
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
/// Only in a command.
const LIMITS: u8 = 40;
/// Tags of a webhook, and the second also of a submit.
const ENV: u8 = 1;
const TRACE: u8 = 2;
/// Tag of a manual retry.
const RETRY_POOL: u8 = 1;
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

pub(crate) fn put_command_fields(writer: &mut Writer, command: &WorkCommand) {
    match command {
        WorkCommand::PutCode { settings, .. } => {
            put_settings_fields(writer, settings);
            code_limits::put_patch_field(writer, LIMITS, &settings.limits);
        }
        WorkCommand::RetryTask { pool, .. } => {
            writer.field(RETRY_POOL, pool.as_ref().map(PoolName::as_str), Writer::text);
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
        WorkCommand::JoinRunner { capabilities, .. } => {
            put_capabilities(writer, capabilities.as_ref());
        }
        _ => {}
    }
}

pub(crate) fn take_command_fields(
    reader: &mut Reader<'_>,
    command: &mut WorkCommand,
) -> Result<(), DecodeError> {
    match command {
        WorkCommand::PutCode { settings, .. } => {
            take_settings_fields(reader, settings)?;
            settings.limits = code_limits::take_patch_field(reader, LIMITS)?;
        }
        WorkCommand::RetryTask { pool, .. } => {
            *pool = reader.field(RETRY_POOL, Reader::text)?.map(PoolName::new);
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
        WorkCommand::JoinRunner { capabilities, .. } => *capabilities = take_capabilities(reader)?,
        _ => {}
    }
    Ok(())
}

pub(crate) fn put_settings_fields(writer: &mut Writer, settings: &CodeSettings) {
    writer.field(STACK, Some(&*settings.stack).filter(|stack| !stack.is_empty()), Writer::text);
    writer.flag_field(WRITABLE_ROOT, settings.writable_root);
    put_list_field(writer, SECRETS, &settings.secrets, |writer, name| writer.text(name));
    put_permissions(writer, ALLOW, &settings.allow);
    writer.field(ON_SUCCESS, settings.on_success.as_ref(), put_destination);
    writer.field(ON_FAILURE, settings.on_failure.as_ref(), put_destination);
    writer.flag_field(WARM, settings.warm);
    writer.field(HANDLER, Some(&*settings.handler).filter(|name| !name.is_empty()), Writer::text);
    writer.number_field(WARM_MIN, settings.warm_min.into(), 0);
    writer.number_field(RETRY_DELAY_MAX, settings.retry_delay_max.0, 0);
    put_text_field(writer, GIT_COMMIT, &settings.git_commit);
    let TaskDefaults { pool, timeout, memory_mib } = &settings.defaults;
    writer.field(POOL, pool.as_ref().map(PoolName::as_str), Writer::text);
    writer.field(TIMEOUT, timeout.map(|timeout| timeout.0), Writer::var);
    writer.field(MEMORY_MIB, memory_mib.map(u64::from), Writer::var);
}

pub(crate) fn take_settings_fields(
    reader: &mut Reader<'_>,
    settings: &mut CodeSettings,
) -> Result<(), DecodeError> {
    settings.stack = take_text_field(reader, STACK)?;
    settings.writable_root = reader.flag_field(WRITABLE_ROOT)?;
    settings.secrets = take_list_field(reader, SECRETS, |reader| reader.text().map(Into::into))?;
    settings.allow = take_permissions(reader, ALLOW)?;
    settings.on_success = reader.field(ON_SUCCESS, take_destination)?;
    settings.on_failure = reader.field(ON_FAILURE, take_destination)?;
    settings.warm = reader.flag_field(WARM)?;
    settings.handler = take_text_field(reader, HANDLER)?;
    settings.warm_min =
        u32::try_from(reader.number_field(WARM_MIN, 0)?).map_err(|_| reader.malformed())?;
    settings.retry_delay_max = Millis(reader.number_field(RETRY_DELAY_MAX, 0)?);
    settings.git_commit = take_text_field(reader, GIT_COMMIT)?;
    settings.defaults = TaskDefaults {
        pool: reader.field(POOL, Reader::text)?.map(PoolName::new),
        timeout: reader.field(TIMEOUT, Reader::var)?.map(Millis),
        memory_mib: reader.field(MEMORY_MIB, Reader::var32)?,
    };
    Ok(())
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
    writer.field(MEMORY, capabilities.and_then(|known| known.memory), |writer, memory| {
        writer.var(memory.total_mib.into());
        writer.option_var(memory.task_mib_max.map(u64::from));
    });
    writer.flag_field(STOPPING, capabilities.is_some_and(|known| known.stopping));
    writer.flag_field(TRANSIENT, capabilities.is_some_and(|known| known.transient));
}

pub(crate) fn take_capabilities(
    reader: &mut Reader<'_>,
) -> Result<Option<Capabilities>, DecodeError> {
    reader.field(CAPABILITIES, |reader| {
        let containers = reader.flag()?;
        Ok(Capabilities {
            containers,
            stacks: reader.list(|reader| reader.text().map(Into::into))?,
            egress: reader.field(EGRESS, egress::take_report)?,
            version: take_text_field(reader, PROGRAM_VERSION)?,
            handlers: reader.flag_field(HANDLERS)?,
            memory: reader.field(MEMORY, |reader| {
                Ok(RunnerMemory {
                    total_mib: reader.var32()?,
                    task_mib_max: reader.option_var32()?,
                })
            })?,
            stopping: reader.flag_field(STOPPING)?,
            transient: reader.flag_field(TRANSIENT)?,
        })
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
