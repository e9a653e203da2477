//! PEM files with certificates and private keys, however they were saved.
//!
//! Invariant: an error never quotes a file's contents.

use std::fs::File;
use std::io::Read;
use std::path::Path;

use rustls::RootCertStore;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

/// Several times the size of a system's CA bundle.
const FILE_BYTES_MAX: u64 = 4 << 20;

/// The contents of a PEM file, or why it could not be read. Equal values have equal contents.
#[derive(Clone, PartialEq, Eq)]
pub struct Pem {
    /// How errors refer to it, such as `tls_key_file /etc/node.key`.
    name: String,
    text: Result<String, String>,
}

impl Pem {
    /// Reads `path`, which the option `key` names. A failure is reported on use.
    pub fn read(key: &str, path: &Path) -> Pem {
        let name = format!("{key} {}", path.display());
        let mut bytes = Vec::new();
        match File::open(path).and_then(|f| f.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes)) {
            Ok(count) if count as u64 <= FILE_BYTES_MAX => Pem::new(&name, &bytes),
            Ok(_) => Pem { text: Err(format!("{name} is larger than 4 MiB")), name },
            Err(error) => Pem { text: Err(format!("cannot read {name}: {error}")), name },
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
        Pem { name: name.to_owned(), text: Ok(lines.join("\n")) }
    }

    pub fn name(&self) -> &str {
        &self.name
    }

    fn text(&self) -> Result<&str, String> {
        self.text.as_deref().map_err(Clone::clone)
    }

    fn damaged(&self) -> String {
        format!("{} is truncated or is not valid PEM", self.name)
    }

    /// All certificates in the file, at least one.
    pub fn certificates(&self) -> Result<Vec<CertificateDer<'static>>, String> {
        let all = CertificateDer::pem_slice_iter(self.text()?.as_bytes());
        let all = all.collect::<Result<Vec<_>, _>>().map_err(|_| self.damaged())?;
        if all.is_empty() {
            return Err(format!(
                "{} contains no PEM certificate. It needs a BEGIN CERTIFICATE section; convert \
                 DER with `openssl x509 -inform der`",
                self.name
            ));
        }
        Ok(all)
    }

    /// The certificates as trust anchors. Those that rustls cannot use are skipped, since a
    /// system's bundle may have some.
    pub fn roots(&self) -> Result<RootCertStore, String> {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(self.certificates()?);
        if roots.is_empty() {
            return Err(format!("{} contains no valid CA certificate", self.name));
        }
        Ok(roots)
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
            None => Err(format!(
                "{name} contains no PEM private key. It needs a BEGIN PRIVATE KEY, RSA PRIVATE KEY \
                 or EC PRIVATE KEY section"
            )),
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
