//! An attempt's secrets, API access, attributes and result, as environment variables and files.
//!
//! Not here: the variables that describe the task, and masking (crate `shim`).
//! Invariants: a variable that the code package sets is never replaced; secrets and the token are
//! only in `Private`, which is not written to disk.

use std::io;

use bessemer_model::work::Job;
use bessemer_shim::{Private, ROUTES_MAX, Relay, Route, Warm, port_placeholder};

use super::api::{Api, Endpoint};
use super::files::blocking;
use super::results::{ATTRIBUTES, RESPONSE, RESULT, RETRY, attributes_json};

const URL: &str = "BESSEMER_URL";
const NODE_URLS: &str = "BESSEMER_NODE_URLS";
/// `$BESSEMER_FALLBACK_URL_FILE`, beside the payload.
pub(super) const FALLBACK_FILE: &str = "fallback-url";
const CA_FILE: &str = "ca.pem";
const BUNDLE_FILE: &str = "ca-bundle.pem";
/// Where Debian, Red Hat, SUSE and Alpine keep the system's roots.
const SYSTEM_BUNDLES: [&str; 4] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/ssl/cert.pem",
];

#[derive(Default)]
pub(crate) struct Environment {
    pub private: Private,
    /// Names and contents of files beside the payload.
    pub files: Vec<(&'static str, Vec<u8>)>,
    /// As `Spec::env_files`.
    pub env_files: Vec<(String, String)>,
    /// As `Spec::warm`.
    pub warm: Option<Warm>,
}

impl Environment {
    /// Fails if a configured CA file has never been readable.
    pub async fn of(job: &Job, api: &Api, in_container: bool) -> io::Result<Environment> {
        let mut environment = Environment::default();
        // A handler returns its result, and gets its token with each event.
        let is_warm = job.program.warm;
        let files: &[_] =
            if is_warm { &[ATTRIBUTES] } else { &[ATTRIBUTES, RESULT, RESPONSE, RETRY] };
        for file in files {
            environment.name_file(file.variable, file.name);
        }
        environment.files.push((ATTRIBUTES.name, attributes_json(&job.attributes)));
        let private = &mut environment.private;
        for (name, value) in &job.secrets {
            private.env.push((name.to_string(), value.0.to_string()));
            private.masked.push(value.0.to_string());
        }
        let for_iron = job.credential.as_ref().is_some_and(|credential| credential.for_iron);
        if let Some(credential) = &job.credential {
            let (token, project) = (credential.token.0.to_string(), credential.project.to_string());
            let project = [("BESSEMER_PROJECT", project.clone()), ("IRON_PROJECT_ID", project)];
            private.env.extend(applicable(job, for_iron, project));
            if !is_warm {
                private.masked.push(token.clone());
                let token = [("BESSEMER_TOKEN", token.clone()), ("IRON_TOKEN", token)];
                private.env.extend(applicable(job, for_iron, token));
            }
            let (addresses, routes) = addresses(api, in_container);
            let env = applicable(job, for_iron, addresses);
            if routes.is_empty() || env.is_empty() {
                private.env.extend(env);
            } else {
                private.relay = Some(Relay { routes, env });
            }
            if let Some(line) = api.fallback_line(in_container) {
                environment.name_file("BESSEMER_FALLBACK_URL_FILE", FALLBACK_FILE);
                environment.files.push((FALLBACK_FILE, line));
            }
        }
        if let Some(certificates) = api.certificates().await? {
            // Iron clients have no setting for a CA, so their HTTP libraries must trust it.
            if for_iron {
                environment.trust_everywhere(&certificates).await?;
            }
            environment.name_file("BESSEMER_CA_FILE", CA_FILE);
            environment.files.push((CA_FILE, certificates.into_bytes()));
        }
        Ok(environment)
    }

    fn name_file(&mut self, variable: &str, file: &str) {
        self.env_files.push((variable.to_owned(), file.to_owned()));
    }

    async fn trust_everywhere(&mut self, certificates: &str) -> io::Result<()> {
        self.name_file("NODE_EXTRA_CA_CERTS", CA_FILE);
        let read = || Ok(SYSTEM_BUNDLES.iter().find_map(|path| std::fs::read(path).ok()));
        // These variables replace the default roots, so the file must have those too.
        if let Some(roots) = blocking(read).await? {
            self.name_file("REQUESTS_CA_BUNDLE", BUNDLE_FILE);
            self.name_file("SSL_CERT_FILE", BUNDLE_FILE);
            self.files.push((BUNDLE_FILE, [certificates.as_bytes(), &roots].concat()));
        }
        Ok(())
    }
}

/// The variables that lead to the API, and the routes whose port placeholders they contain.
fn addresses(api: &Api, in_container: bool) -> (Vec<(&'static str, String)>, Vec<Route>) {
    let (mut variables, mut urls, mut routes) = (Vec::new(), Vec::new(), Vec::new());
    for Endpoint { scheme, host, port, path, relayed } in &api.endpoints() {
        let (host, port) = match relayed.as_ref().filter(|_| in_container) {
            Some(_) if routes.len() == ROUTES_MAX => continue,
            Some((host, route)) => {
                routes.push(*route);
                (host, port_placeholder(routes.len() - 1))
            }
            None => (host, port.to_string()),
        };
        let url = format!("{scheme}://{host}:{port}{path}");
        if urls.is_empty() {
            variables.extend([
                (URL, url.clone()),
                ("IRON_HOST", host.clone()),
                ("IRON_PORT", port),
                ("IRON_SCHEME", (*scheme).to_owned()),
                // The Python client's name for it.
                ("IRON_PROTOCOL", (*scheme).to_owned()),
            ]);
        }
        urls.push(url);
    }
    if urls.len() > 1 || api.fallback_line(in_container).is_some() {
        variables.push((NODE_URLS, urls.join(",")));
    }
    (variables, routes)
}

/// Leaves out what the code package sets itself, and `IRON_*` unless it is `for_iron`.
fn applicable(
    job: &Job,
    for_iron: bool,
    variables: impl IntoIterator<Item = (&'static str, String)>,
) -> Vec<(String, String)> {
    let is_set = |name: &str| {
        job.program.env.iter().any(|(own, _)| **own == *name)
            || job.secrets.iter().any(|(own, _)| **own == *name)
    };
    // The package's own URL may be that of another cluster.
    let is_replaced = |name: &str| is_set(name) || (name == NODE_URLS && is_set(URL));
    let applies = |name: &str| !is_replaced(name) && (for_iron || !name.starts_with("IRON_"));
    let variables = variables.into_iter().filter(|(name, _)| applies(name));
    variables.map(|(name, value)| (name.to_owned(), value)).collect()
}
