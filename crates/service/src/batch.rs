//! Several commands on their way together, with a result for each of them.
//!
//! Not here: transactions, which fail together.
//! Invariant: a result is `Ok` only when that very command was applied.

use bessemer_model::{AttemptId, Command, Failure, Handle, Outcome, ProjectId, QueueName, Request};

use crate::race::all;
use crate::service::{Service, fenced, mismatched};

impl Service {
    /// Proposes a queue command for each of 1..=100 things; one result each, in order.
    ///
    /// They travel as one transaction. When the log refuses that, each travels alone.
    pub(crate) async fn propose_each<T>(
        &self,
        project: &ProjectId,
        things: &[T],
        command: impl Fn(&T) -> Command,
    ) -> Vec<Result<Outcome, Failure>> {
        if let [one] = things {
            return vec![self.propose_one(None, project, command(one)).await];
        }
        let commands = things.iter().map(&command).collect();
        match self.propose_one(None, project, Command::Transaction { commands }).await {
            Ok(Outcome::Transacted { outcomes }) => outcomes.into_iter().map(Ok).collect(),
            Ok(_) => mismatched("Transaction"),
            Err(Failure::Rejected(_)) => {
                let alone = |thing| self.propose_one(None, project, command(thing));
                all(things.iter().map(alone).collect()).await
            }
            Err(failure) => things.iter().map(|_| Err(failure.clone())).collect(),
        }
    }

    /// Acknowledges 1..=100 different messages; one result each, in order.
    ///
    /// When some were gone and the log does not tell which, all of them are `Unknown`: nobody is
    /// told of an acknowledgement that was another's.
    pub(crate) async fn ack_each(
        &self,
        fence: Option<AttemptId>,
        project: &ProjectId,
        queue: &QueueName,
        handles: &[Handle],
    ) -> Vec<Result<(), Failure>> {
        let alone = |handle: &Handle| Command::AckMessage { queue: queue.clone(), handle: *handle };
        if handles.len() > 1 {
            let (queue, handles) = (queue.clone(), handles.to_vec());
            let count = handles.len();
            let command = Command::AckMessages { queue, handles };
            match self.propose_one(fence, project, command).await {
                Ok(Outcome::Deleted { count: deleted }) => {
                    let known = deleted as usize == count;
                    return vec![if known { Ok(()) } else { Err(Failure::Unknown) }; count];
                }
                Ok(_) => mismatched("AckMessages"),
                // Then nothing was done.
                Err(Failure::Rejected(_)) => (),
                Err(failure) => return vec![Err(failure); count],
            }
        }
        let acks = handles.iter().map(|handle| self.propose_one(fence, project, alone(handle)));
        let acked = all(acks.collect()).await;
        acked.into_iter().map(|outcome| outcome.map(|_| ())).collect()
    }

    fn propose_one(
        &self,
        fence: Option<AttemptId>,
        project: &ProjectId,
        command: Command,
    ) -> bessemer_seam::BoxFuture<'_, Result<Outcome, Failure>> {
        let request =
            Request { project: project.clone(), retry: None, origin: fenced(fence), command };
        let consensus = &self.groups.of_project(project).consensus;
        consensus.propose(request, self.options.patience)
    }
}
