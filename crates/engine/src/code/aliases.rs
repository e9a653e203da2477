//! The other names of a renamed function. Needs cluster version 6.
//!
//! Each name is a function of its own. Two of them count as aliases only while each lists the other,
//! because a token that may deploy one function must not cancel or suppress the jobs of another.

use bessemer_model::limits::CODE_NAME_BYTES_MAX;
use bessemer_model::rejection::Named;
use bessemer_model::work::code::ALIASES_MAX;
use bessemer_model::{ClusterVersion, CodeName, Rejection};

use crate::code::put::newest;
use crate::fault::Fault;
use crate::queue::check_length;
use crate::state::State;

pub(super) fn check(name: &CodeName, aliases: &[CodeName]) -> Result<(), Rejection> {
    if aliases.len() > ALIASES_MAX {
        return Err(Rejection::setting(format!("A function has at most {ALIASES_MAX} aliases")));
    }
    if aliases.contains(name) {
        return Err(Rejection::setting(format!("The function {name} cannot be its own alias")));
    }
    aliases
        .iter()
        .try_for_each(|it| check_length(Named::CodeName, it.as_str(), CODE_NAME_BYTES_MAX))
}

/// `name`, followed by its aliases.
pub(crate) fn names(state: &State, project: u64, name: &CodeName) -> Result<Vec<CodeName>, Fault> {
    let mut names = vec![name.clone()];
    if state.is_at_least(ClusterVersion::V6) {
        for alias in listed(state, project, name)? {
            if listed(state, project, &alias)?.contains(name) {
                names.push(alias);
            }
        }
    }
    Ok(names)
}

fn listed(state: &State, project: u64, name: &CodeName) -> Result<Vec<CodeName>, Fault> {
    let Some(code) = state.named_code(project, name)? else { return Ok(Vec::new()) };
    Ok(newest(state, &code)?.settings.scheduling.aliases.clone())
}
