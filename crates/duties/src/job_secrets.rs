//! Decrypts what a job needs: its code's secrets, and the password for its image's registry.

use bessemer_engine::{Fault, read_logins, read_security};
use bessemer_model::work::login::registry_of;
use bessemer_model::work::{Job, JobProblem, Sensitive};
use bessemer_model::{KeyId, ProjectId};
use bessemer_seam::kv::KvRead;

use crate::keyring::{Keyring, Owner};

/// Sets `job.problem` instead if one of them is not available.
pub(crate) fn add_secrets(
    keyring: &Keyring,
    rows: &dyn KvRead,
    project: &ProjectId,
    job: &mut Job,
) -> Result<(), Fault> {
    let mut secrets = Vec::new();
    for name in &job.program.secrets {
        let Some(row) = read_security::secret(rows, job.project, name)? else {
            job.problem = Some(JobProblem::Task(format!(
                "Secret {name} was deleted. Set it again with `bessemer secret set {name}`, or \
                 upload the code without it"
            )));
            return Ok(());
        };
        let Some(value) = keyring.decrypt(Owner::Secret { project, name }, &row.ciphertext) else {
            job.problem = Some(undecryptable(&format!("secret {name}"), &row.ciphertext));
            return Ok(());
        };
        secrets.push((name.clone(), Sensitive(value)));
    }
    job.secrets = secrets;
    Ok(())
}

/// Without the password the job still runs: its image may be present or public.
pub(crate) fn add_login(
    keyring: &Keyring,
    rows: &dyn KvRead,
    project: &ProjectId,
    job: &mut Job,
) -> Result<(), Fault> {
    if job.program.image.is_empty() {
        return Ok(());
    }
    let registry = registry_of(&job.program.image);
    let Some(login) = read_logins::login(rows, job.project, registry)? else { return Ok(()) };
    job.login = keyring.decrypt_login(project, &login);
    if job.login.is_none() {
        let cause = match KeyId::of(&login.sealed) {
            Some(key) => format!("its key {key} is not in this node's encryption_key_file"),
            None => "it was stored under a different admin_token".to_owned(),
        };
        tracing::warn!(
            %project,
            registry,
            "cannot decrypt a registry password: {cause}. Restore that, or run `bessemer registry \
             login` again"
        );
    }
    Ok(())
}

fn undecryptable(what: &str, ciphertext: &[u8]) -> JobProblem {
    let key = KeyId::of(ciphertext).map(|key| key.to_string()).unwrap_or_default();
    JobProblem::Node(format!(
        "Cannot decrypt {what}: its encryption key {key} is not in this node's \
         encryption_key_file. Copy that file from another node"
    ))
}
