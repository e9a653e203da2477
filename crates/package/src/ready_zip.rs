//! Checks a zip that the user has built for private files. It cannot leave any out.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::Seek;
use std::path::Path;

use crate::findings::{Reason, from_current, pattern};
use crate::pack::{failed, outer_folders};
use crate::private::{self, SCANNED_BYTES_MAX};
use crate::rules::Verdict;
use crate::screen::Screen;
use crate::{Contents, Error, IGNORE_FILE, shown};

const LISTED_MAX: usize = 30;
const RECORD_BYTES_MAX: u64 = 16 << 20;

/// Opens the zip at `path` for an upload. Fails if it has a private key, a token, a `.env` file or a
/// repository's history outside its dependencies, unless a `!` line of an ignore file names the zip.
pub fn open_zip(path: &Path) -> Result<File, Error> {
    let real = path.canonicalize().map_err(|error| failed(path, error))?;
    let mut zip = File::open(path).map_err(|error| failed(path, error))?;
    let mut screen = Screen::new(false);
    screen.start(&real, &outer_folders(&real, true), &[])?;
    if screen.verdict(&real) == Verdict::Included {
        return Ok(zip);
    }
    let found = match private_entries(&zip) {
        // The cluster refuses such a zip, and says why.
        Err(Error::Invalid(_)) => BTreeSet::new(),
        found => found?,
    };
    zip.rewind()?;
    if found.is_empty() {
        return Ok(zip);
    }
    let mut lines = Vec::from_iter(found.iter().take(LISTED_MAX).cloned());
    if found.len() > LISTED_MAX {
        lines.push(format!("and {} more", found.len() - LISTED_MAX));
    }
    Err(Error::Invalid(format!(
        "these files in {} may be private, and every reader of the project can download a \
         package:\n  {}\nBuild the zip without them. To upload it as it is, add `!/{}` to {}.",
        from_current(&real),
        lines.join("\n  "),
        pattern(Path::new(real.file_name().unwrap_or_default())),
        from_current(&real.with_file_name(IGNORE_FILE)),
    )))
}

/// Each with its reason.
fn private_entries(zip: &File) -> Result<BTreeSet<String>, Error> {
    let (mut contents, names) = Contents::open(zip)?;
    let files = || names.iter().enumerate().filter(|(_, name)| !name.ends_with('/'));
    let (mut recorded, mut found) = (BTreeSet::new(), BTreeSet::new());
    for (index, name) in files().filter(|(_, name)| name.ends_with("/RECORD")) {
        let distribution = Path::new(name).parent().filter(|it| private::is_distribution(it));
        if let Some(folder) = distribution.and_then(Path::parent) {
            recorded.extend(private::recorded(folder, &contents.read(index, RECORD_BYTES_MAX)?));
        }
    }
    for (index, name) in files() {
        let path = Path::new(name);
        if recorded.contains(path) || path.ancestors().any(private::is_installed_name) {
            continue;
        }
        let private = path.ancestors().find_map(|part| {
            let own = part.file_name()?.to_str()?;
            let why = match private::is_history(own) {
                true => Some("is the history of a repository"),
                false => private::holds_credentials(own, part != path)
                    .then_some("usually has credentials"),
            };
            Some((part.to_str()?, why?))
        });
        let finding = match private {
            None => {
                let start = contents.read(index, SCANNED_BYTES_MAX + 1)?;
                let scanned = if start.len() as u64 > SCANNED_BYTES_MAX { &[][..] } else { &start };
                private::secret_in(path, scanned).map(|it| (&**name, Reason::Has(it).text()))
            }
            private => private,
        };
        found.extend(finding.map(|(name, why)| format!("{} {why}", shown(name))));
    }
    Ok(found)
}
