//! What `bessemer queue` knows about SQS: its names of FIFO queues.

use bessemer_wire_core::v1::Queue;

/// Warns of a standard queue that SQS clients take for a FIFO queue because of its name.
pub fn warn_of_fifo_name(queue: &Queue) {
    if queue.name.ends_with(".fifo") && !queue.fifo {
        eprintln!(
            "warning: this is not a FIFO queue despite its name, so SQS clients cannot send to \
             it. For a FIFO queue, delete it and create it with --fifo"
        );
    }
}
