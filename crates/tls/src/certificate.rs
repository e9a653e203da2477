//! A node's own certificate with its key, checked before it is used.

use std::sync::Arc;

use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use x509_parser::prelude::{FromDer, GeneralName, X509Certificate};

use crate::{Pem, provider};

/// A certificate chain that was valid when it was loaded, and the matching private key.
pub struct Certificate {
    name: String,
    key: Arc<CertifiedKey>,
    expires_s: i64,
}

impl Certificate {
    /// `chain` and `key` may be the same file. An error names the file and the remedy.
    pub fn load(chain: &Pem, key: &Pem) -> Result<Certificate, String> {
        let (name, mut certificates) = (chain.name(), chain.certificates()?);
        let signer = provider().key_provider.load_private_key(key.private_key()?).map_err(|_| {
            format!(
                "{} is damaged or of an unsupported type. Use RSA with 2048 to 4096 bits, ECDSA \
                 P-256 or P-384, or Ed25519",
                key.name()
            )
        })?;
        let parsed = certificates.iter().map(|der| parse(der)).collect::<Option<Vec<_>>>();
        let parsed = parsed.ok_or_else(|| format!("{name} contains a damaged certificate"))?;
        let public_key = signer.public_key();
        let matches = |c: &X509Certificate<'_>| public_key.as_deref() == Some(c.public_key().raw);
        let leaf = parsed.iter().position(matches).ok_or_else(|| {
            format!("{} does not match {name}. Install both files of one pair", key.name())
        })?;
        let (validity, now_s) = (parsed[leaf].validity(), now_s());
        if validity.not_after.timestamp() < now_s {
            return Err(format!("{name} expired on {}. Renew it", validity.not_after));
        }
        if validity.not_before.timestamp() > now_s {
            let from = validity.not_before;
            return Err(format!("{name} is not valid before {from}. Check the clock"));
        }
        let expires_s = parsed.iter().map(expiry_s).min().expect("the chain has a leaf");
        certificates[..=leaf].rotate_right(1);
        ParsedCertificate::try_from(&certificates[0]).map_err(|error| {
            format!("{name} is not usable ({error}). Issue an X.509 v3 certificate")
        })?;
        let key = Arc::new(CertifiedKey::new(certificates, signer));
        Ok(Certificate { name: name.to_owned(), key, expires_s })
    }

    /// When the first certificate of the chain expires, in Unix seconds.
    pub fn expires_s(&self) -> i64 {
        self.expires_s
    }

    /// When the CA in `authorities` that signed this chain expires, in Unix seconds; `None` if none
    /// of them signed it.
    pub fn ca_expires_s(&self, authorities: &Pem) -> Result<Option<i64>, String> {
        let chain: Vec<_> = self.chain().iter().filter_map(|der| parse(der)).collect();
        let authorities = authorities.certificates()?;
        let authorities = authorities.iter().filter_map(|der| parse(der));
        let issuers = authorities.filter(|ca| {
            chain.iter().any(|signed| {
                signed.issuer() == ca.subject()
                    && signed.verify_signature(Some(ca.public_key())).is_ok()
            })
        });
        Ok(issuers.map(|ca| expiry_s(&ca)).max())
    }

    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    pub(crate) fn chain(&self) -> &[CertificateDer<'static>] {
        &self.key.cert
    }

    pub(crate) fn resolver(&self) -> Arc<SingleCertAndKey> {
        Arc::new(self.key.clone().into())
    }
}

/// When the last of the CAs in `authorities` expires, in Unix seconds.
pub fn last_expiry_s(authorities: &Pem) -> Result<i64, String> {
    let all = authorities.certificates()?;
    let last = all.iter().filter_map(|der| parse(der)).map(|ca| expiry_s(&ca)).max();
    last.ok_or_else(|| format!("{} contains a damaged certificate", authorities.name()))
}

/// The clock that certificates are checked against, in Unix seconds.
pub fn now_s() -> i64 {
    i64::try_from(UnixTime::now().as_secs()).unwrap_or(i64::MAX)
}

fn parse(der: &[u8]) -> Option<X509Certificate<'_>> {
    X509Certificate::from_der(der).ok().map(|(_, certificate)| certificate)
}

fn expiry_s(certificate: &X509Certificate<'_>) -> i64 {
    certificate.validity().not_after.timestamp()
}

/// The URIs among the subject alternative names.
pub(crate) fn uri_names(der: &[u8]) -> Vec<String> {
    let Some(certificate) = parse(der) else { return Vec::new() };
    let Ok(Some(names)) = certificate.subject_alternative_name() else { return Vec::new() };
    let uris = names.value.general_names.iter().filter_map(|name| match name {
        GeneralName::URI(uri) => Some((*uri).to_owned()),
        _ => None,
    });
    uris.collect()
}
