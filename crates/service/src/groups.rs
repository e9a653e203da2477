//! The project map: which group of the cluster keeps a project, and its tokens.
//!
//! Not here: agreement inside a group.
//! Invariant: a project names the same group on every node and for ever, and so does a token, since
//! the number of groups is fixed when a cluster begins (decision 0015).

use std::sync::Arc;

use bessemer_duties::Desk;
use bessemer_model::{ProjectId, TokenId};
use bessemer_seam::consensus::Consensus;

use crate::activity::Tracker;
use crate::authorize::TokenCache;

/// A group, as the use cases need it.
pub(crate) struct Group {
    pub consensus: Arc<dyn Consensus>,
    pub tokens: TokenCache,
    pub desk: Desk,
    pub activity: Tracker,
}

/// Number of the group that keeps `project`, in a cluster with so many, one at least.
pub fn group_of(project: &ProjectId, groups: usize) -> usize {
    if groups == 1 {
        return 0;
    }
    let hash = blake3::hash(project.as_str().as_bytes());
    let number = hash.as_bytes().first_chunk().expect("a hash has 32 bytes");
    (u64::from_be_bytes(*number) % groups as u64) as usize
}

/// All groups, each at its number. At least one.
pub(crate) struct Groups(Vec<Group>);

impl Groups {
    pub fn new(
        groups: Vec<Arc<dyn Consensus>>,
        tokens_cached_max: usize,
        desk: impl Fn(Arc<dyn Consensus>) -> Desk,
    ) -> Groups {
        assert!(!groups.is_empty(), "a cluster has a group");
        let group = |consensus: Arc<dyn Consensus>| Group {
            desk: desk(consensus.clone()),
            consensus,
            tokens: TokenCache::new(tokens_cached_max),
            activity: Tracker::default(),
        };
        Groups(groups.into_iter().map(group).collect())
    }

    pub fn all(&self) -> &[Group] {
        &self.0
    }

    /// Group 0: the cluster's nodes are its members, and the others follow it.
    pub fn first(&self) -> &Group {
        &self.0[0]
    }

    pub fn of_project(&self, project: &ProjectId) -> &Group {
        &self.0[self.place_of(project)]
    }

    fn place_of(&self, project: &ProjectId) -> usize {
        group_of(project, self.0.len())
    }

    /// What is no token's id is in some group, too: there it is missing.
    pub fn of_token(&self, token: &TokenId) -> &Group {
        let number = token.access_key_number();
        let number = number.unwrap_or_else(|| u64::from_str_radix(token.as_str(), 16).unwrap_or(0));
        &self.0[(number % self.0.len() as u64) as usize]
    }

    /// An id for a token of `project` out of a random number: `of_token` finds the project's group.
    pub fn token_of(&self, project: &ProjectId, random: u64) -> TokenId {
        TokenId::new(format!("{:016x}", self.number_in(project, random)))
    }

    /// The number in the id of a token or an access key of `project`.
    pub fn number_in(&self, project: &ProjectId, random: u64) -> u64 {
        let place = self.place_of(project) as u64;
        (random - random % self.0.len() as u64).checked_add(place).unwrap_or(place)
    }
}

#[cfg(test)]
mod tests {
    use bessemer_harness::{TestNode, TestRuntime};

    use super::*;

    fn groups(count: usize) -> Groups {
        let desk = |group| Desk::new(group, TestRuntime::shared(), Default::default());
        Groups::new((0..count).map(|_| TestNode::new() as Arc<dyn Consensus>).collect(), 1, desk)
    }

    #[test]
    fn a_token_is_found_where_its_project_is() {
        for count in [1, 2, 3, 16] {
            let groups = groups(count);
            for (number, random) in [0, 1, 12_345, u64::MAX - 1, u64::MAX].into_iter().enumerate() {
                let project = ProjectId::new(format!("project {number}"));
                let token = groups.token_of(&project, random);
                assert_eq!(token.as_str().len(), 16);
                assert!(std::ptr::eq(groups.of_token(&token), groups.of_project(&project)));
                let key = TokenId::of_access_key(groups.number_in(&project, random));
                assert!(std::ptr::eq(groups.of_token(&key), groups.of_project(&project)));
            }
        }
    }

    #[test]
    fn the_map_never_changes() {
        let places = |count| -> Vec<usize> {
            let groups = groups(count);
            ["a", "b", "c", "d", "e", "f"].map(|id| groups.place_of(&ProjectId::new(id))).into()
        };
        assert_eq!(places(1), [0; 6]);
        // Written down once: with another result every project would be lost.
        assert_eq!(places(4), [3, 3, 0, 3, 1, 0]);
    }
}
