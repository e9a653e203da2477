//! PEM files with certificates and private keys, however they were saved.
//!
//! Invariant: an error never quotes a file's contents.

use std::fs::File;
use std::io::Read;
use std::path::Path;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use rustls::RootCertStore;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

use crate::{der, formats};

/// Several times the size of a system's CA bundle.
const FILE_BYTES_MAX: u64 = 4 << 20;
const LINE_BYTES: usize = 48;
/// OpenSSL's other labels for a certificate, which rustls skips.
const OTHER_LABELS: [&str; 2] = ["TRUSTED CERTIFICATE", "X509 CERTIFICATE"];
/// The encoded object identifiers of extended key usages.
const SERVER_AUTH: &[u8] = b"\x2b\x06\x01\x05\x05\x07\x03\x01";
const CLIENT_AUTH: &[u8] = b"\x2b\x06\x01\x05\x05\x07\x03\x02";
const ANY_USAGE: &[u8] = b"\x55\x1d\x25\x00";

/// Whom the CAs in a file verify.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Purpose {
    Servers,
    /// Other nodes, which are both servers and clients.
    Peers,
}

impl Purpose {
    /// Applies the trust settings of a `TRUSTED CERTIFICATE` section as OpenSSL does: a list of
    /// trusted uses rejects all others. Damaged settings allow nothing.
    fn is_allowed_by(self, settings: &[u8]) -> bool {
        let Some(fields) = der::fields(settings) else { return settings.is_empty() };
        let allows = |usage: &[u8]| {
            fields.iter().all(|&(tag, list)| {
                let is_listed = der::elements(list)
                    .map(|oids| oids.iter().any(|&(_, oid)| oid == usage || oid == ANY_USAGE));
                match tag {
                    der::SEQUENCE => is_listed == Some(true),
                    der::CONTEXT_0 => is_listed == Some(false),
                    _ => true,
                }
            })
        };
        allows(SERVER_AUTH) && (self == Purpose::Servers || allows(CLIENT_AUTH))
    }

    fn rejection(self) -> String {
        let usages = if self == Purpose::Peers { "serverAuth or clientAuth" } else { "serverAuth" };
        format!(
            "a TRUSTED CERTIFICATE section whose trust settings reject {usages}. To trust that CA, \
             convert it with `openssl x509 -in FILE -out NEW`"
        )
    }
}

/// A certificate, and its trust settings if it has any.
type Section = (CertificateDer<'static>, Vec<u8>);

/// `text` follows `-----BEGIN `. `None` unless it is a valid section with one of `OTHER_LABELS`.
fn other_section(text: &str) -> Option<Section> {
    let label = OTHER_LABELS.iter().find(|label| text.starts_with(**label))?;
    let relabeled = format!("-----BEGIN {}", text.replace(*label, "CERTIFICATE"));
    let bytes = CertificateDer::from_pem_slice(relabeled.as_bytes()).ok()?;
    let (_, settings) = der::split(&bytes)?;
    Some((bytes[..bytes.len() - settings.len()].to_vec().into(), settings.to_vec()))
}

/// Plain PEM, which every TLS library reads.
pub fn encode_certificates(certificates: &[CertificateDer<'_>]) -> String {
    let mut text = String::new();
    for der in certificates {
        text += "-----BEGIN CERTIFICATE-----\n";
        text.extend(der.chunks(LINE_BYTES).map(|line| BASE64_STANDARD.encode(line) + "\n"));
        text += "-----END CERTIFICATE-----\n";
    }
    text
}

/// The contents of a PEM file, or why it could not be read. Equal values have equal contents.
#[derive(Clone, PartialEq, Eq)]
pub struct Pem {
    /// How errors refer to it, such as `tls_key_file /etc/node.key`.
    name: String,
    text: Result<String, String>,
    /// What the file is, for when it lacks the section that is needed.
    format: Option<&'static str>,
}

impl Pem {
    /// Reads `path`, which the option `key` names. A failure is reported on use.
    pub fn read(key: &str, path: &Path) -> Pem {
        let name = format!("{key} {}", path.display());
        let mut bytes = Vec::new();
        match File::open(path).and_then(|f| f.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes)) {
            Ok(count) if count as u64 <= FILE_BYTES_MAX => Pem::new(&name, &bytes),
            Ok(_) => Pem { text: Err(format!("{name} is larger than 4 MiB")), name, format: None },
            Err(error) => {
                Pem { text: Err(format!("cannot read {name}: {error}")), name, format: None }
            }
        }
    }

    /// Accepts byte order marks, UTF-16, CRLF, indentation, and files that were concatenated
    /// without a line break.
    pub fn new(name: &str, bytes: &[u8]) -> Pem {
        // PEM is ASCII, so this removes only byte order marks and the high bytes of UTF-16.
        let ascii = bytes.iter().filter(|byte| (1..0x80).contains(*byte));
        let text: String = ascii.map(|byte| char::from(*byte)).collect();
        let text = text.replace("-----BEGIN ", "\n-----BEGIN ");
        let lines: Vec<&str> = text.lines().map(str::trim).collect();
        let format = formats::describe(bytes, &text);
        Pem { name: name.to_owned(), text: Ok(lines.join("\n")), format }
    }

    pub fn name(&self) -> &str {
        &self.name
    }

    fn text(&self) -> Result<&str, String> {
        self.text.as_deref().map_err(Clone::clone)
    }

    fn damaged(&self) -> String {
        let mut why = format!("{} is truncated or is not valid PEM", self.name);
        if self.text().is_ok_and(|text| text.contains("-----\\n")) {
            why += r". It has \n for line breaks; convert it with `sed 's/\\n/\n/g' FILE > NEW`";
        }
        why
    }

    fn sections(&self) -> Result<Vec<Section>, String> {
        let text = self.text()?;
        let all = CertificateDer::pem_slice_iter(text.as_bytes());
        let all = all.map(|der| der.map(|der| (der, Vec::new())));
        let mut all = all.collect::<Result<Vec<_>, _>>().map_err(|_| self.damaged())?;
        all.extend(text.split("-----BEGIN ").filter_map(other_section));
        if all.is_empty() && text.contains("CERTIFICATE-----") {
            return Err(self.damaged());
        }
        if all.is_empty() {
            let advice = self.format.unwrap_or("It needs a BEGIN CERTIFICATE section");
            return Err(format!("{} contains no PEM certificate. {advice}", self.name));
        }
        Ok(all)
    }

    /// All certificates in the file, at least one.
    pub fn certificates(&self) -> Result<Vec<CertificateDer<'static>>, String> {
        Ok(self.sections()?.into_iter().map(|(der, _)| der).collect())
    }

    /// The certificates whose trust settings, if they have any, allow `purpose`; at least one.
    pub fn authorities(&self, purpose: Purpose) -> Result<Vec<CertificateDer<'static>>, String> {
        let mut sections = self.sections()?;
        sections.retain(|(_, settings)| purpose.is_allowed_by(settings));
        if sections.is_empty() {
            return Err(format!("{} has only {}", self.name, purpose.rejection()));
        }
        Ok(sections.into_iter().map(|(der, _)| der).collect())
    }

    /// The trust anchors for servers.
    pub fn roots(&self) -> Result<RootCertStore, String> {
        self.roots_for(Purpose::Servers)
    }

    /// Certificates that rustls cannot use are skipped, since a system's bundle may have some.
    pub(crate) fn roots_for(&self, purpose: Purpose) -> Result<RootCertStore, String> {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(self.authorities(purpose)?);
        if roots.is_empty() {
            return Err(format!("{} contains no valid CA certificate", self.name));
        }
        Ok(roots)
    }

    /// A warning if a usable CA file also has certificates that are not trusted.
    pub fn skipped(&self, purpose: Purpose) -> Option<String> {
        let (text, sections) = (self.text().ok()?, self.sections().ok()?);
        let is_label =
            |line: &&str| line.starts_with("-----BEGIN ") && line.ends_with("CERTIFICATE-----");
        let valid =
            sections.iter().filter(|(der, _)| webpki::anchor_from_trusted_cert(der).is_ok());
        let what = if text.contains("BEGIN PKCS7") {
            "a PKCS#7 section. Convert it with `openssl pkcs7 -print_certs -in FILE`".to_owned()
        } else if valid.count() < text.lines().filter(is_label).count() {
            "a damaged certificate. Replace or remove it".to_owned()
        } else if sections.iter().any(|(_, settings)| !purpose.is_allowed_by(settings)) {
            purpose.rejection()
        } else {
            return None;
        };
        Some(format!("{}: ignoring {what}", self.name))
    }

    /// The first private key in the file: PKCS#8, PKCS#1 or SEC1.
    pub fn private_key(&self) -> Result<PrivateKeyDer<'static>, String> {
        let (text, name) = (self.text()?, &self.name);
        if text.contains("BEGIN ENCRYPTED PRIVATE KEY") || text.contains("Proc-Type: 4,ENCRYPTED") {
            return Err(format!(
                "{name} is encrypted, and encrypted keys are not supported. Decrypt it with \
                 `openssl pkey -in FILE -out NEW`, and give the new file mode 0600"
            ));
        }
        match PrivateKeyDer::pem_slice_iter(text.as_bytes()).next() {
            Some(key) => key.map_err(|_| self.damaged()),
            None => {
                let needed =
                    "It needs a BEGIN PRIVATE KEY, RSA PRIVATE KEY or EC PRIVATE KEY section";
                Err(format!(
                    "{name} contains no PEM private key. {}",
                    self.format.unwrap_or(needed)
                ))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECTION: &str = "-----BEGIN CERTIFICATE-----\nAQID\n-----END CERTIFICATE-----";

    #[test]
    fn files_are_read_however_they_were_saved() {
        let two = format!("subject=é\n{SECTION}\n{SECTION}\ntrailing text");
        let utf16 = format!("\u{feff}{two}").encode_utf16().flat_map(u16::to_le_bytes).collect();
        for bytes in [
            two.replace('\n', "\r\n").into_bytes(),
            two.replace('\n', " \n  ").into_bytes(),
            format!("\u{feff}{SECTION}\u{feff}{SECTION}").into_bytes(),
            utf16,
        ] {
            let certificates = Pem::new("file", &bytes).certificates().unwrap();
            assert_eq!(certificates, vec![CertificateDer::from(vec![1, 2, 3]); 2]);
        }
    }

    #[test]
    fn errors_name_the_file_and_do_not_quote_it() {
        for (text, part) in [
            ("-----BEGIN PRIVATE KEY-----\nSECRET", "truncated"),
            ("-----BEGIN PRIVATE KEY----- SECRET -----END", "not valid PEM"),
            ("-----BEGIN ENCRYPTED PRIVATE KEY-----\nSECRET", "not supported"),
            ("SECRET", "no PEM private key"),
        ] {
            let why = Pem::new("file", text.as_bytes()).private_key().unwrap_err();
            assert!(why.starts_with("file ") && why.contains(part), "{why}");
            assert!(!why.contains("SECRET"), "{why}");
        }
    }
}
