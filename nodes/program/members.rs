//! The `members` command, which shows and changes the cluster's membership. A change is based on
//! the membership that the leader reported, and starts only if that is still current. So concurrent
//! changes never undo each other.
//!
//! An added host is a learner until it has most of the log, and then becomes a voter. Not
//! supported: hosts that are not listed in the nodes' config files.

use std::time::Duration;

use store::client::{Client, Membership, Target};

use super::args::{ClientOptions, MembersCommand};
use super::output::CommandResult;

/// A requested membership change.
pub enum Change {
    /// No change; only show the membership.
    None,
    /// Make these hosts voters.
    AddVoters(Vec<u64>),
    /// Make these hosts learners.
    AddLearners(Vec<u64>),
    /// Remove these hosts.
    Remove(Vec<u64>),
}

impl MembersCommand {
    /// Splits the command into the change and the client options.
    pub fn into_parts(self) -> (Change, ClientOptions) {
        match self {
            MembersCommand::Show { whom: options } => (Change::None, options),
            MembersCommand::Add { ids, learner: false, whom: options } => {
                (Change::AddVoters(ids), options)
            }
            MembersCommand::Add { ids, learner: true, whom: options } => {
                (Change::AddLearners(ids), options)
            }
            MembersCommand::Remove { ids, whom: options } => (Change::Remove(ids), options),
        }
    }
}

impl Change {
    /// Returns the membership that results from applying this change to `current`.
    fn target(&self, current: &Membership) -> Target {
        let Membership { index, voters, learners, .. } = current.clone();
        let since = Some(index);
        let mut target = Target { voters, learners, catch_up: true, since };
        let (Change::AddVoters(ids) | Change::AddLearners(ids) | Change::Remove(ids)) = self else {
            return target;
        };
        target.voters.retain(|id| !ids.contains(id));
        target.learners.retain(|id| !ids.contains(id));
        match self {
            Change::AddVoters(ids) => target.voters.extend(ids),
            Change::AddLearners(ids) => target.learners.extend(ids),
            Change::Remove(_) | Change::None => {}
        }
        target
    }
}

/// Fetches the current membership, and requests the change, if any.
pub async fn perform(client: &mut Client, change: Change, within: Duration) -> CommandResult {
    match client.members(within).await {
        Err(why) => CommandResult::NoAnswer { why: why.to_string() },
        Ok(members) if matches!(change, Change::None) => CommandResult::Members { members },
        Ok(members) => client.change(change.target(&members), within).await.into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn change_keeps_members_that_it_does_not_name() {
        let current =
            Membership { index: 7, voters: vec![1, 2, 3], outgoing: vec![], learners: vec![4] };
        let apply = |change: Change| {
            let target = change.target(&current);
            assert_eq!(target.since, Some(7));
            (target.voters, target.learners)
        };
        assert_eq!(apply(Change::AddVoters(vec![4, 5])), (vec![1, 2, 3, 4, 5], vec![]));
        assert_eq!(apply(Change::AddLearners(vec![3, 5])), (vec![1, 2], vec![4, 3, 5]));
        assert_eq!(apply(Change::Remove(vec![1, 4])), (vec![2, 3], vec![]));
    }
}
