//! What `bessemer queue` knows about SQS: its form of message ids, and its names of FIFO queues.

use std::convert::Infallible;

use bessemer_wire::v1::Queue;

/// Reads a message id. The UUID that SQS shows becomes the decimal id; the server checks any other.
pub fn message_id(text: &str) -> Result<String, Infallible> {
    let decimal = text
        .split_once("-0000-4000-8000-")
        .filter(|(first, last)| first.len() == 8 && last.len() == 12)
        .and_then(|(first, last)| format!("{first}{last}").parse::<u64>().ok());
    Ok(decimal.map_or_else(|| text.to_owned(), |id| id.to_string()))
}

/// Warns of a standard queue that SQS clients take for a FIFO queue because of its name.
pub fn warn_of_fifo_name(queue: &Queue) {
    if queue.name.ends_with(".fifo") && !queue.fifo {
        eprintln!(
            "warning: this is not a FIFO queue despite its name, so SQS clients cannot send to \
             it. For a FIFO queue, delete it and create it with --fifo"
        );
    }
}
