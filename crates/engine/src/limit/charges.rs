//! What one start counts as under each of its function's rates.
//!
//! A scope is the function's own limits, or one shared limit. Its `rate` and its `key_rate` are
//! charged the same amount.

use bessemer_model::work::cost::FUNCTION_LIMITS_MAX;
use bessemer_model::work::{CodeLimits, Cost};

use crate::tables::code::CodeRow;

/// Each amount is at least 1.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Charges {
    pub own: u64,
    /// In the order of the function's links.
    pub shared: [u64; FUNCTION_LIMITS_MAX],
}

impl Charges {
    /// For a start whose tasks have no cost.
    pub const ONE: Charges = Charges { own: 1, shared: [1; FUNCTION_LIMITS_MAX] };

    /// For the tasks of one call. A scope in which none of them has a cost counts the call once.
    pub fn of<'a>(code: &CodeRow, costs: impl Iterator<Item = &'a Cost> + Clone) -> Charges {
        if costs.clone().all(Cost::is_default) {
            return Charges::ONE;
        }
        let links = &code.policy.links;
        let highest = links
            .iter()
            .map(|link| height(&link.limits))
            .fold(height(&code.flow.limits), u128::max);
        let total = |name: Option<&str>, limits: &CodeLimits| -> u64 {
            let is_highest = height(limits) == highest;
            let amounts = costs.clone().map(|cost| {
                let named = cost.of_limits.iter().find(|(of, _)| Some(&**of) == name);
                named.map(|(_, amount)| *amount).or(cost.amount.filter(|_| is_highest))
            });
            if amounts.clone().all(|amount| amount.is_none()) {
                return 1;
            }
            amounts.map(|amount| u64::from(amount.unwrap_or(1))).sum()
        };
        let mut charges = Charges { own: total(None, &code.flow.limits), ..Charges::ONE };
        for (amount, link) in charges.shared.iter_mut().zip(links) {
            *amount = total(Some(&*link.name), &link.limits);
        }
        charges
    }
}

/// Orders scopes by the greater of their rates. Equal rates with different periods are equal.
fn height(limits: &CodeLimits) -> u128 {
    let rates = [limits.rate, limits.key_rate].into_iter().flatten();
    rates.map(|rate| (u128::from(rate.count) << 64) / u128::from(rate.period.0)).max().unwrap_or(0)
}
