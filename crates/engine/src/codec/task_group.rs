//! Encoding of the commands and outcomes of task groups, and of a task's link to its group.

use bessemer_model::work::task_group::{
    CallbackOptions, GroupLink, GroupOutcome, GroupRef, NewGroup, NewMember, TaskGroupCommand,
    TaskGroupId,
};
use bessemer_model::{Millis, TaskId};

use crate::codec::bytes::{Reader, Writer};
use crate::codec::fields::{put_prefix, take_prefix};
use crate::codec::push::{put_destination, take_destination};
use crate::codec::trace::{put_trace, take_trace};
use crate::codec::work::{put_task, take_task};
use crate::codec::work_fields::{put_text_field, take_text_field};
use crate::fault::DecodeError;

const CREATE: u8 = 1;
const ADD: u8 = 2;
const CANCEL: u8 = 3;
const DELETE: u8 = 4;
/// `CREATE` with `callback_on_success`. Added by format 4.
const CREATE_ON_SUCCESS: u8 = 5;
/// Added by format 4.
const RETRY: u8 = 90;

/// Tags of a callback's options, which format 6 added.
const ACCEPTS_UNKNOWN: u8 = 170;
const INHERITED_KEY: u8 = 171;

pub(crate) fn put_callback_options(writer: &mut Writer, options: &CallbackOptions) {
    writer.flag_field(ACCEPTS_UNKNOWN, options.accepts_unknown);
    put_text_field(writer, INHERITED_KEY, &options.inherited_key);
}

pub(crate) fn take_callback_options(
    reader: &mut Reader<'_>,
) -> Result<CallbackOptions, DecodeError> {
    Ok(CallbackOptions {
        accepts_unknown: reader.flag_field(ACCEPTS_UNKNOWN)?,
        inherited_key: take_text_field(reader, INHERITED_KEY)?,
    })
}

pub(crate) fn put_command(writer: &mut Writer, command: &TaskGroupCommand) {
    match command {
        TaskGroupCommand::Create { group, members, seal } => {
            writer.u8(if group.callback_on_success { CREATE_ON_SUCCESS } else { CREATE });
            writer.text(&group.name);
            put_prefix(writer, |writer| put_callback_options(writer, &group.callback_options));
            writer.option(group.then.as_ref(), put_destination);
            writer.text(&group.payload);
            writer.var(group.seal_within.0);
            writer.option(group.trace.as_ref(), put_trace);
            writer.list(members, put_member);
            writer.u8(u8::from(*seal));
        }
        TaskGroupCommand::Add { group, members, seal } => {
            writer.u8(ADD);
            put_ref(writer, group);
            writer.list(members, put_member);
            writer.u8(u8::from(*seal));
        }
        TaskGroupCommand::Cancel { group } => {
            writer.u8(CANCEL);
            put_ref(writer, group);
        }
        TaskGroupCommand::Retry { group } => {
            writer.u8(RETRY);
            put_ref(writer, group);
        }
        TaskGroupCommand::Delete { group } => {
            writer.u8(DELETE);
            put_ref(writer, group);
        }
    }
}

pub(crate) fn take_command(reader: &mut Reader<'_>) -> Result<TaskGroupCommand, DecodeError> {
    Ok(match reader.u8()? {
        kind @ (CREATE | CREATE_ON_SUCCESS) => TaskGroupCommand::Create {
            group: NewGroup {
                name: reader.text()?.into(),
                callback_options: {
                    let fields = &mut take_prefix(reader)?;
                    let options = take_callback_options(fields)?;
                    fields.end()?;
                    options
                },
                then: reader.option(take_destination)?,
                payload: reader.text()?.into(),
                callback_on_success: kind == CREATE_ON_SUCCESS,
                seal_within: Millis(reader.var()?),
                trace: reader.option(take_trace)?,
            },
            members: reader.list(take_member)?,
            seal: reader.flag()?,
        },
        ADD => TaskGroupCommand::Add {
            group: take_ref(reader)?,
            members: reader.list(take_member)?,
            seal: reader.flag()?,
        },
        CANCEL => TaskGroupCommand::Cancel { group: take_ref(reader)? },
        RETRY => TaskGroupCommand::Retry { group: take_ref(reader)? },
        DELETE => TaskGroupCommand::Delete { group: take_ref(reader)? },
        other => return Err(reader.unknown(other)),
    })
}

fn put_ref(writer: &mut Writer, group: &GroupRef) {
    writer.text(&group.name);
    writer.option_var(group.id.map(|id| id.0));
}

fn take_ref(reader: &mut Reader<'_>) -> Result<GroupRef, DecodeError> {
    Ok(GroupRef { name: reader.text()?.into(), id: reader.option_var()?.map(TaskGroupId) })
}

fn put_member(writer: &mut Writer, member: &NewMember) {
    writer.text(&member.name);
    put_task(writer, &member.task);
    writer.option(member.task.trace.as_ref(), put_trace);
}

fn take_member(reader: &mut Reader<'_>) -> Result<NewMember, DecodeError> {
    let mut member = NewMember { name: reader.text()?.into(), task: take_task(reader)? };
    member.task.trace = reader.option(take_trace)?;
    Ok(member)
}

pub(crate) fn put_outcome(writer: &mut Writer, outcome: &GroupOutcome) {
    writer.var(outcome.id.0);
    writer.u8(outcome.created.into());
    writer.list(&outcome.tasks, |writer, task| writer.var(task.0));
}

pub(crate) fn take_outcome(reader: &mut Reader<'_>) -> Result<GroupOutcome, DecodeError> {
    Ok(GroupOutcome {
        id: TaskGroupId(reader.var()?),
        created: reader.flag()?,
        tasks: reader.list(|reader| reader.var().map(TaskId))?,
    })
}

pub(crate) fn put_link(writer: &mut Writer, link: &GroupLink) {
    writer.var(link.id.0);
    writer.text(&link.name);
    writer.option_var(link.member.map(u64::from));
}

pub(crate) fn take_link(reader: &mut Reader<'_>) -> Result<GroupLink, DecodeError> {
    Ok(GroupLink {
        id: TaskGroupId(reader.var()?),
        name: reader.text()?.into(),
        member: reader.option_var32()?,
    })
}
