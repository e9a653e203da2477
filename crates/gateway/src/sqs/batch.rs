//! The rules that all batch actions share, and their response.

use super::error::{Code, Error};
use super::params::Param;
use super::protocol::Collection;
use super::text::is_name;
use super::writer::Writer;

const ENTRIES_MAX: usize = 10;
const FAILED: Collection = Collection::new("Failed", "BatchResultErrorEntry");

/// The names of one action's entries.
pub(super) struct Names {
    request: Collection,
    result: Collection,
}

impl Names {
    pub const fn new(request: &'static str, result: &'static str) -> Names {
        Names {
            request: Collection::new("Entries", request),
            result: Collection::new("Successful", result),
        }
    }
}

/// The ids of a batch's entries, in the order of the request.
pub(super) struct Batch {
    names: &'static Names,
    ids: Vec<String>,
}

impl Batch {
    /// Also returns the parameters of each entry. Without `names`, the request is not a batch: it
    /// is its own only entry.
    pub fn read<'a>(
        params: Param<'a>,
        names: Option<&'static Names>,
    ) -> Result<(Option<Batch>, Vec<Param<'a>>), Error> {
        let Some(names) = names else { return Ok((None, vec![params])) };
        let entries = params.list(&names.request)?;
        if entries.is_empty() {
            let why =
                format!("There should be at least one {} in the request.", names.request.query);
            return Err(Error::new(Code::EMPTY_BATCH, why));
        }
        if entries.len() > ENTRIES_MAX {
            let why = format!(
                "Maximum number of entries per request are {ENTRIES_MAX}. You have sent {}.",
                entries.len()
            );
            return Err(Error::new(Code::TOO_MANY_ENTRIES, why));
        }
        let mut ids: Vec<String> = Vec::with_capacity(entries.len());
        for entry in &entries {
            let id = entry.text("Id")?.ok_or_else(|| Error::missing("Id"))?;
            if !is_name(id) {
                let why = "A batch entry id can only contain alphanumeric characters, hyphens and \
                           underscores. It can be at most 80 letters long.";
                return Err(Error::new(Code::INVALID_ENTRY_ID, why));
            }
            if ids.iter().any(|known| known == id) {
                return Err(Error::new(Code::IDS_NOT_DISTINCT, format!("Id {id} repeated.")));
            }
            ids.push(id.to_owned());
        }
        Ok((Some(Batch { names, ids }), entries))
    }
}

/// Writes the result of each entry; `members` writes what a success has besides its id. Without a
/// batch, the only entry's result is that of the request.
pub(super) fn write_results<T>(
    out: &mut Writer,
    batch: Option<&Batch>,
    results: &[Result<T, Error>],
    members: fn(&mut Writer, &T),
) -> Result<(), Error> {
    let Some(batch) = batch else {
        return results[0].as_ref().map(|value| members(out, value)).map_err(Error::clone);
    };
    let (mut succeeded, mut failed) = (Vec::new(), Vec::new());
    for (id, result) in batch.ids.iter().zip(results) {
        match result {
            Ok(value) => succeeded.push((id, value)),
            Err(error) => failed.push((id, error)),
        }
    }
    out.list(&batch.names.result, succeeded.len(), &|out, index| {
        let (id, value) = succeeded[index];
        out.text("Id", id);
        members(out, value);
    });
    out.list(&FAILED, failed.len(), &|out, index| {
        let (id, error) = failed[index];
        out.text("Id", id);
        out.literal("SenderFault", &true);
        out.text("Code", error.code.name);
        out.text("Message", &error.message);
    });
    Ok(())
}
