//! Symmetric signatures (`v1`) of the Standard Webhooks specification.

use base64::Engine;
use base64::prelude::{BASE64_STANDARD, BASE64_STANDARD_NO_PAD};
use ring::hmac;

/// The value of `webhook-signature`; `None` unless `secret` is base64, optionally after `whsec_`.
pub(crate) fn sign(secret: &str, id: &str, timestamp_s: u64, body: &[u8]) -> Option<String> {
    let secret = secret.trim();
    let secret = secret.strip_prefix("whsec_").unwrap_or(secret).trim_end_matches('=');
    let key = BASE64_STANDARD_NO_PAD.decode(secret).ok().filter(|key| !key.is_empty())?;
    let mut mac = hmac::Context::with_key(&hmac::Key::new(hmac::HMAC_SHA256, &key));
    mac.update(format!("{id}.{timestamp_s}.").as_bytes());
    mac.update(body);
    Some(format!("v1,{}", BASE64_STANDARD.encode(mac.sign())))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The vector in the tests of the specification's reference libraries.
    #[test]
    fn the_reference_vector_is_reproduced() {
        let (id, body) = ("msg_p5jXN8AQM9LWM0D4loKWxJek", br#"{"test": 2432232314}"#);
        for secret in
            ["whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw", "MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw\n"]
        {
            let signature = sign(secret, id, 1_614_265_330, body).unwrap();
            assert_eq!(signature, "v1,g0hM9SsE+OTPJTGt/tmIKtSyZlE3uFJELVlNIOLJ1OE=");
        }
    }

    #[test]
    fn a_secret_that_is_not_base64_signs_nothing() {
        for secret in ["", "whsec_", "whsec_not base64", "whsk_MfKQ9r8G"] {
            assert_eq!(sign(secret, "1", 1, b""), None, "{secret}");
        }
    }
}
