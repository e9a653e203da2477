//! Tokens of machines that run tasks without a replica: who bears one, and whose tasks it may take.
//!
//! Not here: projects' tokens (`authorize.rs`). These come from the operator, not from the log (decision 0017).
//! Invariant: a token is kept as a hash, and each of them is compared each time.

use std::sync::Arc;

use bessemer_model::PoolName;
use bessemer_model::limits::{POOL_NAME_BYTES_MAX, RUNNER_POOLS_MAX};
use subtle::ConstantTimeEq;

use crate::authorize::hash;

/// Shorter ones can be guessed.
const TOKEN_BYTES_MIN: usize = 16;
/// Each is compared with every token that comes.
const TOKENS_MAX: usize = 1_000;

/// Pools that a runner may serve; `None` for any.
pub(crate) type Pools = Option<Arc<[PoolName]>>;

/// All that are good now.
#[derive(Clone, Default)]
pub struct RunnerTokens(Vec<([u8; 32], Pools)>);

impl RunnerTokens {
    /// Reads one token a line, with the pools behind it that it may serve, parted by commas; without any, it
    /// may serve all. Nothing is read from a `#` on.
    ///
    /// Refuses, with a sentence that names the line: more than a token and its pools, a token of under 16
    /// bytes, one that is there twice, a name that is no pool's; and over 1,000 tokens.
    pub fn parse(text: &str) -> Result<RunnerTokens, String> {
        let mut tokens = RunnerTokens::default();
        for (number, line) in text.lines().enumerate() {
            let line = line.split('#').next().unwrap_or_default();
            let mut words = line.split_whitespace();
            let Some(token) = words.next() else { continue };
            let wrong = |what: &str| Err(format!("line {}: {what}", number + 1));
            let pools = words.next().map(|names| names.split(',').map(PoolName::new).collect());
            if words.next().is_some() {
                return wrong("expected a token, optionally followed by comma-separated pools");
            }
            if token.len() < TOKEN_BYTES_MIN {
                return wrong("a token must have at least 16 bytes");
            }
            if tokens.find(token).is_some() {
                return wrong("duplicate token");
            }
            if !fit(&pools) {
                return wrong("expected 1 to 16 valid pool names");
            }
            tokens.0.push((hash(token), pools));
            if tokens.0.len() > TOKENS_MAX {
                return wrong("there are more than 1000 tokens");
            }
        }
        Ok(tokens)
    }

    /// How many there are.
    pub fn count(&self) -> usize {
        self.0.len()
    }

    /// The pools that whoever bears `token` may serve; `None` for a token that is not here.
    pub(crate) fn find(&self, token: &str) -> Option<Pools> {
        if self.0.is_empty() {
            return None;
        }
        let (hash, mut found) = (hash(token), None);
        for (known, pools) in &self.0 {
            if known.ct_eq(&hash).into() {
                found = Some(pools.clone());
            }
        }
        found
    }
}

fn fit(pools: &Pools) -> bool {
    pools.as_ref().is_none_or(|pools| {
        let fits = |pool: &PoolName| (1..=POOL_NAME_BYTES_MAX).contains(&pool.as_str().len());
        pools.len() <= RUNNER_POOLS_MAX && pools.iter().all(fits)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const ONE: &str = "one-token-of-many-bytes";
    const OTHER: &str = "another-token-of-many-bytes";

    #[test]
    fn each_line_is_a_token_with_its_pools() {
        let text = format!("# Tokens\n\n{ONE}\n  {OTHER} gpu,render # for the cellar\n");
        let tokens = RunnerTokens::parse(&text).expect("it is well");
        assert_eq!((tokens.count(), tokens.find(ONE)), (2, Some(None)));
        let pools = tokens.find(OTHER).expect("it is there").expect("it is bounded");
        assert_eq!(*pools, ["gpu", "render"].map(PoolName::new));
        assert!(tokens.find("gpu,render").is_none() && tokens.find("").is_none());
        assert!(RunnerTokens::default().find("").is_none());
    }

    #[test]
    fn what_makes_no_sense_is_named_with_its_line() {
        for (line, part) in [
            ("short", "16 bytes"),
            (ONE, "duplicate"),
            (&format!("{OTHER} a b"), "optionally followed by"),
            (&format!("{OTHER} a,,b"), "pool names"),
            (&format!("{OTHER} {}", ["a"; 17].join(",")), "pool names"),
        ] {
            let wrong = RunnerTokens::parse(&format!("{ONE}\n{line}")).err().expect(part);
            assert!(wrong.starts_with("line 2: ") && wrong.contains(part), "{wrong}");
        }
    }
}
