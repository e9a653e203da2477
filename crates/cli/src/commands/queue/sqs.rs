//! What `bessemer queue` knows about SQS: its names of FIFO queues.

use bessemer_connection::exit::{Exit, ended, has_code};
use bessemer_connection::session::Session;
use bessemer_wire_core::v1::{GetQueueRequest, PutQueueRequest};

/// Refuses to create a standard queue whose name promises an order that it would not keep.
pub async fn check_fifo_name(session: &mut Session, put: &PutQueueRequest) -> anyhow::Result<()> {
    let is_fifo = put.settings.as_ref().is_some_and(|settings| settings.fifo == Some(true));
    if is_fifo || !put.queue.ends_with(".fifo") {
        return Ok(());
    }
    let request = GetQueueRequest { queue: put.queue.clone(), ..Default::default() };
    match session.call(request).await {
        Err(error) if has_code(&error, "QueueMissing") => Err(ended(
            Exit::Usage,
            "a name that ends in .fifo is for a FIFO queue. Give --fifo, or choose another name",
        )),
        Ok(_) | Err(_) => Ok(()),
    }
}
