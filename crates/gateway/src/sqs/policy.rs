//! AddPermission and RemovePermission. They edit the attribute `Policy`, which is stored but not
//! enforced: access keys decide what a caller may do.

use bessemer_model::{OptionsPatch, QueuePatch, Rejection};
use bessemer_service::{Freshness, ServiceError};
use serde_json::{Map, Value, json};

use super::action::{Input, Request, Work};
use super::address::is_account;
use super::error::{Code, Error};
use super::protocol::Collection;
use super::settings::{POLICY, json_object};
use super::text::is_name;
use super::{Call, action, queues};
use crate::pipeline::Context;

const ACCOUNTS: Collection = Collection::new("AWSAccountIds", "AWSAccountId");
const ACTIONS: Collection = Collection::new("Actions", "ActionName");
/// The limits of AWS for one statement.
const ACCOUNTS_MAX: usize = 50;
const ACTIONS_MAX: usize = 7;
/// How often the policy is read and written while other requests change it.
const TRIES_MAX: usize = 16;

pub(super) struct PolicyChange {
    label: String,
    /// `None` removes the statement.
    grant: Option<Grant>,
}

struct Grant {
    principals: Vec<String>,
    actions: Vec<String>,
}

pub(super) fn add(input: &Input<'_>) -> Result<Request, Error> {
    let read = |list: &Collection, count_max: usize, is_valid: fn(&str) -> bool, prefix: &str| {
        let items = input.params.texts(list)?;
        if items.is_empty() {
            return Err(Error::missing(list.json));
        }
        if items.len() > count_max {
            let why = format!(
                "{} {} were found, maximum allowed is {count_max}.",
                items.len(),
                list.json
            );
            return Err(Error::new(Code::OVER_LIMIT, why));
        }
        match items.iter().find(|item| !is_valid(item)) {
            Some(item) => {
                Err(Error::value(item, list.query, "It is not an account id or an action"))
            }
            None => Ok(items.iter().map(|item| format!("{prefix}{item}")).collect::<Vec<_>>()),
        }
    };
    let is_action = |name: &str| name == "*" || action::Action::named(name.as_bytes()).is_some();
    let accounts = read(&ACCOUNTS, ACCOUNTS_MAX, is_account, "arn:aws:iam::")?;
    let principals = accounts.into_iter().map(|account| account + ":root").collect();
    let actions = read(&ACTIONS, ACTIONS_MAX, is_action, "SQS:")?;
    parse(input, Some(Grant { principals, actions }))
}

pub(super) fn remove(input: &Input<'_>) -> Result<Request, Error> {
    parse(input, None)
}

fn parse(input: &Input<'_>, grant: Option<Grant>) -> Result<Request, Error> {
    let (queue, label) = (input.queue()?, input.params.required("Label")?);
    if !is_name(label) {
        let reason =
            "Can only include alphanumeric characters, hyphens, or underscores. 1 to 80 in length";
        return Err(Error::value(label, "Label", reason));
    }
    Ok(Request { queue, work: Work::Policy(PolicyChange { label: label.to_owned(), grant }) })
}

/// A policy has a single value in place of a list of one.
fn one_or_list(items: &[String]) -> Value {
    match items {
        [item] => json!(item),
        items => json!(items),
    }
}

impl PolicyChange {
    /// The policy after the change; `None` if no statement is left.
    fn apply(&self, policy: Option<&str>, arn: &str) -> Result<Option<String>, Error> {
        let mut policy = policy.and_then(json_object).unwrap_or_else(|| {
            Map::from_iter([
                ("Version".to_owned(), json!("2012-10-17")),
                ("Id".to_owned(), json!(format!("{arn}/SQSDefaultPolicy"))),
            ])
        });
        let mut statements = match policy.remove("Statement") {
            Some(Value::Array(statements)) => statements,
            statement => Vec::from_iter(statement),
        };
        let label = self.label.as_str();
        let found = statements.iter().position(|statement| statement["Sid"] == label);
        match (&self.grant, found) {
            (Some(grant), None) => statements.push(json!({
                "Sid": label,
                "Effect": "Allow",
                "Principal": {"AWS": one_or_list(&grant.principals)},
                "Action": one_or_list(&grant.actions),
                "Resource": arn,
            })),
            (None, Some(index)) => drop(statements.remove(index)),
            (Some(_), Some(_)) => return Err(Error::value(label, "Label", "Already exists")),
            (None, None) => {
                return Err(Error::value(label, "Label", "can't find label on existing policy"));
            }
        }
        if statements.is_empty() {
            return Ok(None);
        }
        policy.insert("Statement".to_owned(), Value::Array(statements));
        Ok(Some(Value::Object(policy).to_string()))
    }

    pub async fn run(self, call: &mut Call<'_>) -> Result<(), Error> {
        let Context { service, caller, project, .. } = call.cx;
        let (queue, arn) = (&call.queue, call.site.arn(&call.queue));
        for _ in 0..TRIES_MAX {
            let mut found =
                service.queue_annotations(caller, project, queue, Freshness::Current).await?;
            let before = found.attributes.remove(POLICY);
            let after = self.apply(before.as_deref(), &arn)?;
            let options = OptionsPatch {
                attributes: vec![(POLICY.into(), after.map(Box::from))],
                expected_attributes: vec![(POLICY.into(), before)],
                ..OptionsPatch::default()
            };
            let patch = queues::update(QueuePatch::default(), options);
            match service.put_queue(caller, project, queue.clone(), patch, None).await {
                Ok(_) => return Ok(()),
                Err(ServiceError::Rejected(Rejection::QueueDiffers { .. })) => {}
                Err(error) => return Err(error.into()),
            }
        }
        let why =
            "Other requests keep changing the queue's policy; this one was not applied. Retry it.";
        Err(Error::new(Code::UNAVAILABLE, why))
    }
}
