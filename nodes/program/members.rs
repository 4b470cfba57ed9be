//! The `members` command, which shows and changes the cluster's membership. A change is based on
//! the membership that the leader reported, and starts only if that is still current. So concurrent
//! changes never undo each other.
//!
//! An added host is a learner until it has most of the log, and then becomes a voter. Not
//! supported: hosts that are not listed in the nodes' config files.

use std::time::Duration;

use store::client::{Client, Membership, Target};

use super::args::{Members, Whom};
use super::show::Answer;

/// A requested membership change.
pub enum Change {
    /// No change; only show the membership.
    None,
    /// Make these hosts voters.
    Vote(Vec<u64>),
    /// Make these hosts learners.
    Learn(Vec<u64>),
    /// Remove these hosts.
    Leave(Vec<u64>),
}

impl Members {
    /// Splits the command into the change and the client options.
    pub fn parts(self) -> (Change, Whom) {
        match self {
            Members::Show { whom } => (Change::None, whom),
            Members::Add { ids, learner: false, whom } => (Change::Vote(ids), whom),
            Members::Add { ids, learner: true, whom } => (Change::Learn(ids), whom),
            Members::Remove { ids, whom } => (Change::Leave(ids), whom),
        }
    }
}

impl Change {
    /// Returns the membership that results from applying this change to `current`.
    fn target(&self, now: &Membership) -> Target {
        let Membership { index, voters, learners, .. } = now.clone();
        let since = Some(index);
        let mut target = Target { voters, learners, catch_up: true, since };
        let (Change::Vote(ids) | Change::Learn(ids) | Change::Leave(ids)) = self else {
            return target;
        };
        target.voters.retain(|id| !ids.contains(id));
        target.learners.retain(|id| !ids.contains(id));
        match self {
            Change::Vote(ids) => target.voters.extend(ids),
            Change::Learn(ids) => target.learners.extend(ids),
            Change::Leave(_) | Change::None => {}
        }
        target
    }
}

/// Fetches the current membership, and requests the change, if any.
pub async fn perform(client: &mut Client, change: Change, within: Duration) -> Answer {
    match client.members(within).await {
        Err(why) => Answer::Silence { why: why.to_string() },
        Ok(members) if matches!(change, Change::None) => Answer::Members { members },
        Ok(members) => client.change(change.target(&members), within).await.into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn change_keeps_members_that_it_does_not_name() {
        let now =
            Membership { index: 7, voters: vec![1, 2, 3], outgoing: vec![], learners: vec![4] };
        let made = |change: Change| {
            let target = change.target(&now);
            assert_eq!(target.since, Some(7));
            (target.voters, target.learners)
        };
        assert_eq!(made(Change::Vote(vec![4, 5])), (vec![1, 2, 3, 4, 5], vec![]));
        assert_eq!(made(Change::Learn(vec![3, 5])), (vec![1, 2], vec![4, 3, 5]));
        assert_eq!(made(Change::Leave(vec![1, 4])), (vec![2, 3], vec![]));
    }
}
