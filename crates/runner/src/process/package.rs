//! Fetches a package and unpacks it on a blocking thread.
//!
//! Not here: the rules for zips (crate `package`).

use std::path::PathBuf;

use bessemer_package::Error;
use tokio::task::spawn_blocking;

use crate::backend::{NoPlace, Package};

/// Unpacks `package` into `dir`, which exists and is empty.
pub(crate) async fn unpack(package: Package<'_>, dir: PathBuf) -> Result<(), NoPlace> {
    let Package { file, start } = package;
    let file = file.await?;
    let unpacked = spawn_blocking(move || bessemer_package::unpack(file, &start, &dir)).await;
    match unpacked.map_err(|error| NoPlace::Machine(error.to_string()))? {
        Ok(()) => Ok(()),
        Err(Error::Invalid(why)) => Err(NoPlace::Task(why)),
        Err(Error::Io(error)) => {
            Err(NoPlace::Machine(format!("Cannot unpack the package: {error}")))
        }
    }
}
