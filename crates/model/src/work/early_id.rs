//! Early ids: ids that submitters choose for their tasks. They need cluster version 6.
//!
//! A submit inside a database transaction must return an id before the cluster has heard of the
//! task. An early id has the length of a task id, so it fits wherever an application stores those.

use std::fmt;
use std::str::FromStr;

/// The early ids that one task keeps. Only submits that are merged into it add more than one.
pub const PER_TASK_MAX: usize = 100;

/// Shown as `ea` and 22 hexadecimal digits in lower case.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct EarlyId(pub [u8; 11]);

impl fmt::Display for EarlyId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ea")?;
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

impl FromStr for EarlyId {
    type Err = ();

    fn from_str(text: &str) -> Result<EarlyId, ()> {
        let is_digit = |byte: u8| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
        let digits =
            text.strip_prefix("ea").filter(|it| it.len() == 22 && it.bytes().all(is_digit));
        let number = u128::from_str_radix(digits.ok_or(())?, 16).map_err(|_| ())?;
        number.to_be_bytes().last_chunk().copied().map(EarlyId).ok_or(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_early_id_has_one_spelling() {
        let text = "ea00112233445566778899ff";
        assert_eq!(text.parse::<EarlyId>().unwrap().to_string(), text);
        for other in [&text[..23], &text.to_uppercase(), "ea+0112233445566778899ff", ""] {
            assert_eq!(other.parse::<EarlyId>(), Err(()), "{other}");
        }
    }
}
