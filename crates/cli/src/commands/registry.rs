//! `bessemer registry`: credentials for container image registries.

use std::io::{self, IsTerminal};

use bessemer_connection::access::Access;
use bessemer_connection::terminal::warn;
use bessemer_model::secret_value::white_space_warnings;
use bessemer_wire_core::v1::{DeleteLoginRequest, ListLoginsRequest, PutLoginRequest};

use super::output::{row, show, table};
use super::task::payload;
use crate::cli::examples;

#[derive(Debug, clap::Subcommand)]
pub enum RegistryCommand {
    /// Store the credentials with which runners pull the project's images. Prompts for the
    /// password, or reads it from standard input.
    #[command(after_help = examples(&[
        "registry login registry.example:5000 -u deploy < password.txt",
    ]))]
    Login {
        /// Registry host as in image names, such as registry.example:5000 or docker.io.
        registry: String,
        /// User name at the registry.
        #[arg(long, short)]
        username: String,
    },
    /// Remove the credentials for a registry.
    Logout {
        /// Registry host.
        registry: String,
    },
    /// List registries and user names.
    List,
}

pub async fn run(command: RegistryCommand, access: &Access) -> anyhow::Result<()> {
    let target = access.target()?;
    let (mut session, json) = (target.session()?, access.json);
    match command {
        RegistryCommand::Login { registry, username: user } => {
            let password = match io::stdin().is_terminal() {
                true => rpassword::prompt_password("Password: ")?,
                false => payload("-")?,
            };
            let password = password.trim_end_matches(['\r', '\n']).to_owned();
            let warnings = white_space_warnings(&password);
            let request = PutLoginRequest { registry, user, password, ..Default::default() };
            show(json, &session.call(request).await?, "stored");
            warnings.iter().for_each(|warning| warn(warning));
        }
        RegistryCommand::Logout { registry } => {
            target.confirm(&format!("Remove the credentials for registry {registry:?}"))?;
            let request = DeleteLoginRequest { registry, ..Default::default() };
            show(json, &session.call(request).await?, "forgotten");
        }
        RegistryCommand::List => {
            let all = session.call(ListLoginsRequest::default()).await?;
            let rows = all.registries.iter().map(|login| row![login.registry, login.user]);
            show(json, &all, table(["registry", "user"], rows));
        }
    }
    Ok(())
}
