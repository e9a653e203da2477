//! Some names: a list in TOML, or one text with commas between them.

use std::path::Path;

use bessemer_runner::process::{ContainerSettings, CredentialHelpers, Stacks};
use serde::{Deserialize, Deserializer, Serialize};

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize)]
pub struct Names(pub Vec<String>);

impl Names {
    /// Those of a machine's stacks; what is wrong with them, if they are none.
    pub fn stacks(&self) -> Result<Stacks, String> {
        Stacks::parse(self.0.iter().map(String::as_str))
    }

    /// Reads them as `container_credential_helpers`.
    pub fn credential_helpers(&self) -> Result<CredentialHelpers, String> {
        CredentialHelpers::parse(self.0.iter().map(String::as_str))
            .map_err(|why| format!("container_credential_helpers: {why}"))
    }

    /// Containers of the engine behind `socket`, with these images, or those in `archives`; none without it.
    pub fn containers(
        &self,
        socket: &str,
        archives: &Path,
    ) -> Result<Option<ContainerSettings>, String> {
        let images = self.0.iter().map(String::as_str);
        (!socket.is_empty()).then(|| ContainerSettings::parse(socket, images, archives)).transpose()
    }
}

impl<'de> Deserialize<'de> for Names {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Names, D::Error> {
        #[derive(Deserialize)]
        #[serde(untagged, expecting = "comma-separated names, or a list of names")]
        enum Form {
            Text(String),
            List(Vec<String>),
        }
        Ok(Names(match Form::deserialize(from)? {
            Form::Text(text) => text
                .split(',')
                .map(str::trim)
                .filter(|name| !name.is_empty())
                .map(str::to_owned)
                .collect(),
            Form::List(names) => names,
        }))
    }
}
