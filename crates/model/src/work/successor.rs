//! The request for a successor, which a worker's process puts before its result.
//!
//! Such a result is `PREFIX`, a line with the attempt's token, a line with the body of a request
//! that submits one task, and then the task's own result. The token keeps a task that returns
//! untrusted bytes from submitting anything.

use crate::work::{Sensitive, TaskResult};

pub const PREFIX: &[u8] = b"\0bessemer-successor\n";

/// A node authorizes it, and turns it into `TaskResult::successor`. It is never replicated.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SuccessorRequest {
    pub token: Sensitive,
    pub request: Vec<u8>,
}

impl TaskResult {
    /// Moves the token and the request from `body` to `successor_request`, unless that is set. A
    /// part that is missing is empty.
    pub fn split_successor(&mut self) {
        let unsplit = self.body.strip_prefix(PREFIX).filter(|_| self.successor_request.is_none());
        let Some(rest) = unsplit else { return };
        let mut lines = rest.splitn(3, |byte| *byte == b'\n');
        let [token, request, own] = std::array::from_fn(|_| lines.next().unwrap_or_default());
        let token = Sensitive(String::from_utf8_lossy(token).into());
        let successor = SuccessorRequest { token, request: request.to_vec() };
        (self.body, self.successor_request) = (own.to_vec(), Some(Box::new(successor)));
    }
}
