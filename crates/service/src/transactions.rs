//! Transactions: queue commands of one project, applied whole or not at all.

use bessemer_model::{Command, Outcome, ProjectId};

use crate::caller::Caller;
use crate::delivery::leave_out_gone;
use crate::failure::ServiceError;
use crate::service::{Service, mismatched};

impl Service {
    /// Applies 1..=100 queue commands in order, or none of them; one outcome per command.
    ///
    /// The messages of a reserve inside are not given back when the reply is lost: they lapse. With
    /// a key the caller fetches the same outcome again.
    /// Refuses: `Forbidden` when any of them is not allowed to the caller, and the first
    /// rejection of any of them.
    pub async fn transact(
        &self,
        caller: &Caller,
        project: &ProjectId,
        commands: Vec<Command>,
        key: Option<&str>,
    ) -> Result<Vec<Outcome>, ServiceError> {
        let mut polled = Vec::new();
        for command in &commands {
            if let Command::ReserveMessages { queue, .. } = command {
                polled.push(queue.clone());
            }
        }
        let command = Command::Transaction { commands };
        match self.propose_settings(caller, project, command, key).await? {
            Outcome::Transacted { mut outcomes } => {
                polled.iter().for_each(|queue| self.note_poll(caller, project, queue));
                for outcome in &mut outcomes {
                    if let Outcome::Reserved { messages } = outcome {
                        leave_out_gone(messages);
                    }
                }
                Ok(outcomes)
            }
            _ => mismatched("Transaction"),
        }
    }
}
