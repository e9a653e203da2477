//! The 23 actions: the name, the permission and the parser of each.
//!
//! Each has the permission and the admission class of its native counterpart, except that any
//! permission for a queue allows describing it. Use cases check those.

use bessemer_model::QueueName;
use bessemer_model::message::shortened;
use bessemer_wire_core::operation::{self, Operation, Spec};
use bessemer_wire_core::v1;
use http::Uri;

use super::address::{is_account, is_queue_path, queue_of_url, split_url};
use super::error::{Code, Error};
use super::params::Param;
use super::protocol::Protocol;
use super::{change, moves, policy, queues, receive, send, tree};

pub(super) struct Action {
    pub name: &'static str,
    pub spec: Spec,
    /// Whether a Query response has a result element.
    pub has_result: bool,
    parse: Parser,
}

type Parser = fn(&Input<'_>) -> Result<Request, Error>;

const POST: Spec = v1::PostMessagesRequest::SPEC;
const RESERVE: Spec = v1::ReserveMessagesRequest::SPEC;
const CONSUME: Spec = v1::AckMessagesRequest::SPEC;
const MANAGE: Spec = v1::PutQueueRequest::SPEC;
const DELETE: Spec = v1::DeleteQueueRequest::SPEC;
const DESCRIBE: Spec = Spec { action: operation::Action::Identify, ..v1::GetQueueRequest::SPEC };

const fn returning(name: &'static str, spec: Spec, parse: Parser) -> Action {
    Action { name, spec, has_result: true, parse }
}

const fn void(name: &'static str, spec: Spec, parse: Parser) -> Action {
    Action { name, spec, has_result: false, parse }
}

static ACTIONS: [Action; 23] = [
    returning("SendMessage", POST.named("send_message"), send::one),
    returning("ReceiveMessage", RESERVE.named("receive_message"), receive::parse),
    void("DeleteMessage", CONSUME.named("delete_message"), change::delete),
    void("ChangeMessageVisibility", CONSUME.named("change_message_visibility"), change::visibility),
    returning("SendMessageBatch", POST.named("send_message_batch"), send::batch),
    returning("DeleteMessageBatch", CONSUME.named("delete_message_batch"), change::delete_batch),
    returning(
        "ChangeMessageVisibilityBatch",
        CONSUME.named("change_message_visibility_batch"),
        change::visibility_batch,
    ),
    returning("CreateQueue", MANAGE.named("create_queue"), queues::create),
    returning("GetQueueUrl", DESCRIBE.named("get_queue_url"), queues::get_url),
    returning("ListQueues", DESCRIBE.named("list_queues"), queues::list),
    void("DeleteQueue", DELETE.named("delete_queue"), queues::delete),
    void("PurgeQueue", MANAGE.named("purge_queue"), queues::purge),
    returning("GetQueueAttributes", DESCRIBE.named("get_queue_attributes"), queues::get_attributes),
    void("SetQueueAttributes", MANAGE.named("set_queue_attributes"), queues::set_attributes),
    void("TagQueue", MANAGE.named("tag_queue"), queues::tag),
    void("UntagQueue", MANAGE.named("untag_queue"), queues::untag),
    returning("ListQueueTags", DESCRIBE.named("list_queue_tags"), queues::list_tags),
    returning(
        "ListDeadLetterSourceQueues",
        DESCRIBE.named("list_dead_letter_source_queues"),
        queues::list_sources,
    ),
    returning("StartMessageMoveTask", CONSUME.named("start_message_move_task"), moves::start),
    returning("ListMessageMoveTasks", DESCRIBE.named("list_message_move_tasks"), moves::list),
    returning("CancelMessageMoveTask", CONSUME.named("cancel_message_move_task"), moves::cancel),
    void("AddPermission", MANAGE.named("add_permission"), policy::add),
    void("RemovePermission", MANAGE.named("remove_permission"), policy::remove),
];

impl Action {
    pub fn named(name: &[u8]) -> Option<&'static Action> {
        ACTIONS.iter().find(|action| action.name.as_bytes() == name)
    }

    /// From the value of `X-Amz-Target`.
    pub fn of_target(target: &[u8]) -> Option<&'static Action> {
        Action::named(target.strip_prefix(b"AmazonSQS.")?)
    }
}

/// A valid request. It borrows nothing from the body.
pub(super) struct Request {
    /// Empty for ListQueues.
    pub queue: QueueName,
    pub work: Work,
}

pub(super) enum Work {
    Send(send::Sending),
    Receive(receive::Receiving),
    Change(change::Changing),
    Queue(queues::QueueRequest),
    Policy(policy::PolicyChange),
    Move(moves::MoveRequest),
}

/// An authenticated request, not yet decoded.
pub(super) struct Incoming<'a> {
    pub protocol: Protocol,
    pub uri: &'a Uri,
    pub body: &'a [u8],
    pub account: u64,
    /// The access key's id.
    pub sender: &'a str,
}

impl Incoming<'_> {
    /// `known` is the action in the header of a JSON request. For Query it is set as soon as it is
    /// read, so that an invalid request is counted under its action.
    pub fn parse(
        &self,
        known: &mut Option<&'static Action>,
    ) -> Result<(&'static Action, Request), Error> {
        let tree = match self.protocol {
            Protocol::Json => tree::from_json(self.body)?,
            _ => tree::from_query(self.uri.query().unwrap_or_default().as_bytes(), self.body)?,
        };
        let params = Param::root(&tree, self.protocol);
        let mut name = "in X-Amz-Target";
        if self.protocol != Protocol::Json {
            name = params.text("Action")?.ok_or_else(|| {
                Error::new(Code::MISSING_ACTION, "The request must contain the parameter Action.")
            })?;
            *known = Action::named(name.as_bytes());
        }
        let action = known.ok_or_else(|| {
            let why = format!("The action {} is not valid for this endpoint.", shortened(name));
            Error::new(Code::INVALID_ACTION, why)
        })?;
        let input =
            Input { params, path: self.uri.path(), account: self.account, sender: self.sender };
        Ok((action, (action.parse)(&input)?))
    }
}

/// What an action's parser reads.
pub(super) struct Input<'a> {
    pub params: Param<'a>,
    path: &'a str,
    pub account: u64,
    pub sender: &'a str,
}

impl Input<'_> {
    /// The queue in `QueueUrl`, or else in the request's own URL.
    pub fn queue(&self) -> Result<QueueName, Error> {
        let is_in_path = || {
            is_queue_path(self.path)
                || split_url(self.path).is_some_and(|(owner, _)| is_account(owner))
        };
        let url = match self.params.text("QueueUrl")? {
            None | Some("") if is_in_path() => self.path,
            None | Some("") => return Err(Error::missing("QueueUrl")),
            Some(url) => url,
        };
        queue_of_url(url, self.account)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn released_actions_exist() {
        for name in include_str!("../../../../tests/compat/api-0.6.0/sqs-actions.txt").lines() {
            assert!(Action::named(name.as_bytes()).is_some(), "released, but removed: {name}");
        }
    }
}
