//! Has the worker mask secrets in a text that goes to the API instead of the log.

use std::io;
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

const TIMEOUT: Duration = Duration::from_secs(10);

/// Returns `text` unchanged if no worker offers masking, and `***` if the worker does not respond.
pub(super) async fn masked(text: &str) -> String {
    let [address, key] = ["BESSEMER_MASK_ADDRESS", "BESSEMER_MASK_KEY"].map(std::env::var);
    let (Ok(address), Ok(key), false) = (address, key, text.is_empty()) else {
        return text.to_owned();
    };
    let exchange = async {
        let (mut connection, mut response) = (TcpStream::connect(address).await?, String::new());
        connection.write_all((key + text).as_bytes()).await?;
        connection.shutdown().await?;
        connection.read_to_string(&mut response).await?;
        io::Result::Ok(response)
    };
    match tokio::time::timeout(TIMEOUT, exchange).await {
        Ok(Ok(response)) if !response.is_empty() => response,
        _ => "***".to_owned(),
    }
}
