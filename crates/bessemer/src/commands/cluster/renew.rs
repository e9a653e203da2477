//! `bessemer cluster renew`: new certificates for nodes, and the steps of a CA rotation.
//!
//! Invariant: after each step, its files work together with those of the step before, so nodes can
//! get them one at a time.

use std::path::PathBuf;

use bessemer_tls::Pem;

use super::certificates::{self, CA_DAYS, SourceArgs, new_ca, read_certificates};
use super::files::{self, Entry};
use super::inventory::{CA_KEY, ISSUER, Inventory, NODE_CERT, NODE_KEY, Node, TRUSTED};
use super::report::{Report, quoted};
use super::{DEFAULT_OUT, usage};

#[derive(Debug, clap::Args)]
pub struct RenewArgs {
    /// Ids of the nodes to renew. Default: all that have a directory.
    #[arg(value_name = "NODE")]
    nodes: Vec<u64>,
    /// Directory that `cluster init` wrote.
    #[arg(long, short, value_name = "DIR", default_value = DEFAULT_OUT)]
    out: PathBuf,
    /// Validity of the certificates in days, up to 3650. Default: as in `cluster init`.
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..=i64::from(CA_DAYS)))]
    days: Option<u16>,
    /// Start a CA rotation: add a new CA to every ca.pem, and sign with it from now on. Renews no
    /// certificate, because nodes and clients must trust the new CA first.
    #[arg(long, conflicts_with_all = ["nodes", "days", "certs"])]
    new_ca: bool,
    /// With --new-ca, the PEM certificate of your own CA. Default: a new CA.
    #[arg(long, value_name = "FILE", requires = "new_ca")]
    ca_cert: Option<PathBuf>,
    /// End a CA rotation: remove the previous CAs from every ca.pem.
    #[arg(long, conflicts_with_all = ["nodes", "days", "ca_key", "certs", "new_ca"])]
    drop_old_ca: bool,
    #[command(flatten)]
    source: SourceArgs,
}

pub fn renew(args: &RenewArgs) -> anyhow::Result<Report> {
    let (mut inventory, _lock) = Inventory::open(&args.out)?;
    inventory.days = args.days.unwrap_or(inventory.days);
    if args.new_ca {
        add_ca(&inventory, args)
    } else if args.drop_old_ca {
        drop_old_ca(&inventory)
    } else {
        renew_nodes(&inventory, args)
    }
}

fn renew_nodes(inventory: &Inventory, args: &RenewArgs) -> anyhow::Result<Report> {
    let mut nodes: Vec<&Node> =
        args.nodes.iter().map(|id| inventory.node(*id)).collect::<Result<_, _>>()?;
    if nodes.is_empty() {
        nodes = inventory.present();
    }
    if nodes.is_empty() {
        let root = inventory.root.display();
        return Err(usage(format!("{root} has no node directory. Give the ids of the nodes")));
    }
    let (source, trusted) = (args.source.of(inventory)?, read(inventory, TRUSTED)?);
    let (mut report, mut entries) = (Report::new(inventory), Vec::new());
    for node in nodes {
        let certificate = source.certificate(inventory, node, &trusted)?;
        report.add(inventory, node, Some(certificate.expires_s));
        entries.extend(certificate.entries);
    }
    let is_rotating = read(inventory, ISSUER)? != trusted;
    files::write(&entries)?;
    report.reload(inventory, &format!("{NODE_CERT} and {NODE_KEY}"));
    if is_rotating {
        let command = command(inventory, " --drop-old-ca");
        report.step("Once all nodes use their new certificates, end the CA rotation:", [command]);
    }
    Ok(report)
}

fn add_ca(inventory: &Inventory, args: &RenewArgs) -> anyhow::Result<Report> {
    let (key_path, own) = (inventory.root.join(CA_KEY), &args.ca_cert);
    let (issuer, key) = match own {
        Some(path) => {
            let issuer = read_certificates("--ca-cert", path)?;
            args.source.given(&issuer)?;
            (issuer, None)
        }
        None if args.source.ca_key.is_some() => {
            return Err(usage("--new-ca with --ca-key needs that CA's certificate as --ca-cert"));
        }
        None => {
            let ca = new_ca(&inventory.cluster_id)?;
            (ca.cert_pem().to_owned(), Some(Entry::secret(key_path.clone(), ca.key_pem())))
        }
    };
    let trusted = read(inventory, TRUSTED)?;
    if read(inventory, ISSUER).is_ok_and(|current| current == issuer) {
        return Err(usage("--ca-cert is already the cluster's CA; nothing was changed"));
    }
    let (mut report, mut entries) = trust(inventory, &(trusted + &issuer));
    entries.extend(key);
    entries.push(Entry::public(inventory.root.join(ISSUER), issuer));
    files::write(&entries)?;
    let option = if own.is_some() { " --ca-key FILE" } else { "" };
    report.step("Once all of them have it, renew the certificates:", [command(inventory, option)]);
    Ok(report)
}

fn drop_old_ca(inventory: &Inventory) -> anyhow::Result<Report> {
    let issuer = read(inventory, ISSUER)?;
    for node in inventory.present() {
        let directory = inventory.directory(node);
        let [chain, key] =
            [NODE_CERT, NODE_KEY].map(|name| Pem::read("the file", &directory.join(name)));
        if certificates::check(inventory, node, [&chain, &key], &issuer).is_err() {
            return Err(usage(format!(
                "node {} has no valid certificate from the new CA; nothing was changed. Run `{}` \
                 first, or delete {} if the node has left the cluster",
                node.id,
                command(inventory, ""),
                directory.display()
            )));
        }
    }
    let (report, entries) = trust(inventory, &issuer);
    files::write(&entries)?;
    Ok(report)
}

/// The files that make the nodes and their clients trust exactly `trusted`.
fn trust(inventory: &Inventory, trusted: &str) -> (Report, Vec<Entry>) {
    let path = inventory.root.join(TRUSTED);
    let (mut report, mut entries) = (Report::new(inventory), Vec::new());
    for node in inventory.present() {
        report.add(inventory, node, None);
        entries.push(Entry::public(inventory.directory(node).join(TRUSTED), trusted));
    }
    report.reload(inventory, TRUSTED);
    report.step(format!("Give {} to all clients and runners.", path.display()), []);
    entries.push(Entry::public(path, trusted));
    (report, entries)
}

fn read(inventory: &Inventory, name: &str) -> anyhow::Result<String> {
    read_certificates("the CA file", &inventory.root.join(name))
}

fn command(inventory: &Inventory, options: &str) -> String {
    format!("bessemer cluster renew --out {}{options}", quoted(inventory.root.display()))
}
