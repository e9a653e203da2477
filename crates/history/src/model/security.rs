//! The oracle's secrets, active key, operator tokens, audit events and current attempts.
//!
//! Not here: which attempts start and which reports count; that is taken from the log's outcomes.
//! The audit events are not bounded.

use std::collections::{BTreeMap, BTreeSet};

use bessemer_model::limits::{OPERATOR_TOKENS_MAX, SECRETS_MAX};
use bessemer_model::rejection::Quotum;
use bessemer_model::security::check_secret_name;
use bessemer_model::work::{Event, MessageTask};
use bessemer_model::{
    AttemptId, AuditEvent, Encrypted, KeyId, Outcome, ProjectId, Rejection, RunnerId,
    SecurityCommand, TaskId, TokenId, WorkCommand, WorkOutcome,
};

use super::{Model, Told, within};

/// The part that belongs to the group. Ciphertexts are in their projects.
#[derive(Clone, Debug, Default)]
pub struct Security {
    pub active_key: Option<KeyId>,
    pub operators: BTreeSet<TokenId>,
    /// Oldest first.
    pub audit: Vec<AuditEvent>,
    /// Number and runner of each task's attempt, from its assignment until it ends or is lost.
    attempts: BTreeMap<TaskId, (u32, RunnerId)>,
    /// Whether any function has had a `disconnect_grace`.
    pub(super) has_graces: bool,
    /// Tasks whose runner's lease has expired while a grace may keep their attempt. Check T5 decides
    /// whether it should, so the log is believed until it first rejects the attempt.
    in_doubt: BTreeSet<TaskId>,
    /// The projects in which a job may have been superseded, which ends its token before its attempt.
    /// The simulator's checker of superseding decides which, so there the log is believed too.
    superseding: BTreeSet<ProjectId>,
    /// Project number of each task. No outcome names that of a scheduled or retried one.
    owners: BTreeMap<TaskId, u64>,
}

impl Security {
    fn check_key(&self, ciphertext: &[u8]) -> Result<(), Rejection> {
        match self.active_key.filter(|active| KeyId::of(ciphertext) != Some(*active)) {
            Some(active) => Err(Rejection::EncryptionKeyChanged { active }),
            None => Ok(()),
        }
    }

    pub(super) fn stored(&mut self, ciphertext: &[u8]) {
        self.active_key = self.active_key.or(KeyId::of(ciphertext));
    }

    pub(super) fn lose_runner(&mut self, runner: &RunnerId) {
        self.attempts.retain(|_, (_, holder)| holder != runner);
    }

    pub(super) fn expire_lease(&mut self, runner: &RunnerId) {
        if !self.has_graces {
            return self.lose_runner(runner);
        }
        let held = self.attempts.iter().filter(|(_, (_, holder))| holder == runner);
        self.in_doubt.extend(held.map(|(task, _)| *task));
    }

    /// Puts a task in doubt if it may have been superseded.
    pub(super) fn doubt_if_superseding(&mut self, project: &ProjectId, task: TaskId) {
        if self.superseding.contains(project) {
            self.in_doubt.insert(task);
        }
    }

    /// Ends an attempt that is in doubt, if the log has rejected its request.
    pub(super) fn settle_doubt(&mut self, AttemptId { task, number }: AttemptId, told: &Told) {
        let is_current = self.attempts.get(&task).is_some_and(|(current, _)| *current == number);
        let has_ended = *told == Err(Rejection::AttemptEnded { task });
        if is_current && has_ended && self.in_doubt.remove(&task) {
            self.attempts.remove(&task);
        }
    }
}

impl Model {
    /// Rejects the request of an attempt that is not a current one of the project.
    pub(super) fn fence(&self, id: &ProjectId, attempt: AttemptId) -> Result<(), Rejection> {
        let AttemptId { task, number } = attempt;
        let owner = self.security.owners.get(&task);
        let is_own = self.projects.get(id).is_some_and(|of| owner.is_none_or(|n| *n == of.number));
        let current = self.security.attempts.get(&task).map(|(current, _)| *current);
        if is_own && current == Some(number) {
            Ok(())
        } else {
            Err(Rejection::AttemptEnded { task })
        }
    }

    /// Notes the attempts that a command started or ended.
    pub(super) fn track_attempts(
        &mut self,
        id: &ProjectId,
        command: &WorkCommand,
        told: &WorkOutcome,
    ) {
        let Security { attempts: current, owners, in_doubt, superseding, .. } = &mut self.security;
        if let WorkCommand::SubmitTasks { tasks } = command
            && tasks.iter().any(|task| task.options.supersede.is_some())
        {
            superseding.insert(id.clone());
        }
        let mut own = |task: TaskId, id: &ProjectId| {
            owners.extend(self.projects.get(id).map(|project| (task, project.number)));
        };
        match (command, told) {
            (_, WorkOutcome::Submitted { ids }) => ids.iter().for_each(|task| own(*task, id)),
            (WorkCommand::AssignTasks { assignments }, WorkOutcome::Assigned { attempts }) => {
                for (one, attempt) in assignments.iter().zip(attempts) {
                    current.extend(attempt.map(|number| (one.task, (number, one.runner.clone()))));
                    if attempt.is_some() {
                        in_doubt.remove(&one.task);
                    }
                }
            }
            (WorkCommand::AssignMessages { slots }, WorkOutcome::MessagesAssigned { tasks }) => {
                for (slot, task) in slots.iter().zip(tasks) {
                    if let MessageTask::Began { task, .. } = task {
                        own(*task, &slot.project);
                        current.insert(*task, (1, slot.runner.clone()));
                    }
                }
            }
            (WorkCommand::ReportAttempts { reports }, WorkOutcome::Reported { accepted }) => {
                for (report, accepted) in reports.iter().zip(accepted) {
                    if *accepted
                        && matches!(
                            report.event,
                            Event::Ended(_) | Event::Lost | Event::LostBy(_) | Event::Unstarted(_)
                        )
                    {
                        current.remove(&report.task);
                    }
                }
            }
            _ => {} // `lose_runner` handles lost and restarted runners.
        }
    }

    pub(super) fn security_command(&mut self, id: &ProjectId, command: &SecurityCommand) -> Told {
        let is_taken = matches!(command, SecurityCommand::CreateAccessKey { key }
            if self.projects.values().any(|other| other.tokens.contains(&key.token.id)));
        let (security, project) = (&mut self.security, self.projects.get_mut(id));
        let project = project.ok_or_else(|| Rejection::ProjectMissing { project: id.clone() });
        match command {
            SecurityCommand::PutSecret { name, ciphertext } => {
                let secrets = &mut project?.secrets;
                check_secret_name(name)?;
                security.check_key(ciphertext)?;
                let more = u64::from(!secrets.contains_key(name));
                within(Quotum::Secrets, secrets.len() as u64, more, SECRETS_MAX as u64)?;
                security.stored(ciphertext);
                secrets.insert(name.clone(), ciphertext.clone());
            }
            SecurityCommand::DeleteSecret { name } => {
                let secrets = &mut project?.secrets;
                check_secret_name(name)?;
                secrets
                    .remove(name)
                    .ok_or_else(|| Rejection::SecretMissing { name: name.clone() })?;
            }
            SecurityCommand::ActivateKey { key, from } => match security.active_key {
                Some(active) if ![Some(*key), *from].contains(&Some(active)) => {
                    return Err(Rejection::EncryptionKeyChanged { active });
                }
                _ => security.active_key = Some(*key),
            },
            SecurityCommand::Reencrypt { what, from, to } => {
                security.check_key(to)?;
                let stored = project.ok().and_then(|project| match what {
                    Encrypted::Secret { name } => project.secrets.get_mut(name),
                    Encrypted::Login { registry } => project.logins.get_mut(registry),
                    Encrypted::AccessKey { id } => project.access_keys.get_mut(id),
                    Encrypted::Subscription { .. } => None,
                });
                if let Some(stored) = stored.filter(|stored| *stored == from) {
                    stored.clone_from(to);
                    security.stored(to);
                }
            }
            SecurityCommand::CreateOperator { token } => {
                if security.operators.contains(&token.id) {
                    return Err(Rejection::TokenExists { token: token.id.clone() });
                }
                let (used, limit) = (security.operators.len() as u64, OPERATOR_TOKENS_MAX as u64);
                within(Quotum::OperatorTokens, used, 1, limit)?;
                security.operators.insert(token.id.clone());
                return Ok(Outcome::TokenCreated { id: token.id.clone() });
            }
            SecurityCommand::RevokeOperator { id } => {
                if !security.operators.remove(id) {
                    return Err(Rejection::TokenMissing { token: id.clone() });
                }
            }
            SecurityCommand::CreateAccessKey { key } => {
                let (project, id) = (project?, &key.token.id);
                if is_taken {
                    return Err(Rejection::TokenExists { token: id.clone() });
                }
                within(Quotum::Tokens, project.tokens.len() as u64, 1, project.quota.tokens_max)?;
                if !id.is_access_key() {
                    return Err(Rejection::SecretInvalid { why: "Not an access key id".into() });
                }
                security.check_key(&key.ciphertext)?;
                security.stored(&key.ciphertext);
                project.tokens.insert(id.clone());
                project.access_keys.insert(id.clone(), key.ciphertext.clone());
                return Ok(Outcome::TokenCreated { id: id.clone() });
            }
            // The workload stays within the limits, and checks each sign-in by using it.
            SecurityCommand::SignIn { .. } | SecurityCommand::SignOut { .. } => {}
            SecurityCommand::Record | SecurityCommand::RecordActivity { .. } => {}
        }
        Ok(Outcome::Done)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_grace_keeps_an_attempt_beyond_its_lease_and_never_after_a_rejection() {
        let (task, runner) = (TaskId(1), RunnerId::new("a"));
        let (attempt, ended) =
            (AttemptId { task, number: 1 }, Err(Rejection::AttemptEnded { task }));
        for has_graces in [false, true] {
            let mut security = Security { has_graces, ..Security::default() };
            security.attempts.insert(task, (1, runner.clone()));
            security.settle_doubt(attempt, &ended);
            assert!(security.attempts.contains_key(&task), "its lease has not expired");
            security.expire_lease(&runner);
            security.settle_doubt(attempt, &Ok(Outcome::Done));
            assert_eq!(security.attempts.contains_key(&task), has_graces);
            security.settle_doubt(attempt, &ended);
            assert!(security.attempts.is_empty());
        }
    }
}
