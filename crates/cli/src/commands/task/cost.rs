//! The values of `bessemer task submit --cost`.

use std::collections::BTreeMap;

use bessemer_connection::exit::{Exit, ended};
use bessemer_model::work::shared_limit::check_name;

#[derive(Clone, Debug)]
pub struct Cost {
    /// `None` for the function's highest rate.
    limit: Option<String>,
    amount: u32,
}

pub fn parse(text: &str) -> Result<Cost, String> {
    let (limit, amount) = text.rsplit_once('=').map_or((None, text), |it| (Some(it.0), it.1));
    limit.map(check_name).transpose()?;
    let amount = amount.parse().ok().filter(|amount| *amount > 0);
    let amount = amount.ok_or("expected a whole number from 1, as in 1800 or tokens=1800")?;
    Ok(Cost { limit: limit.map(str::to_owned), amount })
}

/// The fields `cost` and `limit_costs` of a new task.
pub fn split(given: Vec<Cost>) -> anyhow::Result<(Option<u32>, BTreeMap<String, u32>)> {
    let (mut cost, mut by_limit) = (None, BTreeMap::new());
    for Cost { limit, amount } in given {
        let earlier = match limit {
            Some(limit) => by_limit.insert(limit, amount),
            None => cost.replace(amount),
        };
        if earlier.is_some() {
            return Err(ended(Exit::Usage, "--cost is given twice for one limit; remove one"));
        }
    }
    Ok((cost, by_limit))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cost_may_name_its_limit() {
        let split = |texts: &[&str]| split(texts.iter().map(|it| parse(it).unwrap()).collect());
        let tokens = BTreeMap::from([("tokens".to_owned(), 1800)]);
        assert_eq!(split(&["2", "tokens=1800"]).unwrap(), (Some(2), tokens));
        assert!(split(&["1", "2"]).is_err() && split(&["a=1", "a=2"]).is_err());
        for text in ["0", "1.5", "-1", "tokens=", "=5", "tokens"] {
            assert!(parse(text).is_err(), "{text}");
        }
    }
}
