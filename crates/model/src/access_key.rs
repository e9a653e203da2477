//! Access keys: credentials for requests that are signed with AWS Signature Version 4.
//!
//! An access key is a token whose secret is stored encrypted, because a signature cannot be
//! verified with a hash. Invariant: its id is never that of a bearer token.

use crate::access::TokenRecord;
use crate::ids::TokenId;

/// Followed by 16 upper-case hex digits, which makes the 20 characters of an AWS key id.
const ID_PREFIX: &str = "BSMK";

/// An access key as the log stores it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AccessKeyRecord {
    /// Its id and its rights. `secret_hash` is all zeros.
    pub token: TokenRecord,
    /// The secret, under the cluster's encryption key.
    pub ciphertext: Vec<u8>,
}

impl TokenId {
    /// The id of the access key with this number.
    pub fn of_access_key(number: u64) -> TokenId {
        TokenId::new(format!("{ID_PREFIX}{number:016X}"))
    }

    /// The inverse of `of_access_key`; `None` for any other id.
    pub fn access_key_number(&self) -> Option<u64> {
        let digits = self.as_str().strip_prefix(ID_PREFIX)?;
        let is_digit = |byte: u8| matches!(byte, b'0'..=b'9' | b'A'..=b'F');
        let is_valid = digits.len() == 16 && digits.bytes().all(is_digit);
        u64::from_str_radix(digits, 16).ok().filter(|_| is_valid)
    }

    pub fn is_access_key(&self) -> bool {
        self.access_key_number().is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_has_one_spelling() {
        for number in [0, 0xab, u64::MAX] {
            let id = TokenId::of_access_key(number);
            assert_eq!((id.as_str().len(), id.access_key_number()), (20, Some(number)));
        }
        for other in [
            "",
            "BSMK",
            "00000000000000ab",
            "BSMK00000000000000ab",
            "BSMK+0000000000000AB",
            "BSMK000000000000000AB",
            "AKIA00000000000000AB",
        ] {
            assert!(!TokenId::new(other).is_access_key(), "{other}");
        }
    }
}
