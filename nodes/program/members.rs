//! The `members` command, which shows and changes the cluster's membership. A change is based on
//! the membership that the leader reported, and starts only if that is still current. So concurrent
//! changes never undo each other.
//!
//! An added host is a learner until it has most of the log, and then becomes a voter. Not
//! supported: hosts that are not listed in the nodes' config files.

use std::time::Duration;

use store::client::{Client, Membership, TargetMembership};

use super::args::{ClientOptions, MembersCommand};
use super::output::CommandResult;

/// A requested membership change.
pub enum MembershipChange {
    /// No change; only show the membership.
    ShowOnly,
    /// Make these hosts voters.
    AddVoters(Vec<u64>),
    /// Make these hosts learners.
    AddLearners(Vec<u64>),
    /// Remove these hosts.
    Remove(Vec<u64>),
}

impl MembersCommand {
    /// Splits the command into the change and the client options.
    pub fn into_parts(self) -> (MembershipChange, ClientOptions) {
        match self {
            MembersCommand::Show { whom: options } => (MembershipChange::ShowOnly, options),
            MembersCommand::Add { ids, learner: false, whom: options } => {
                (MembershipChange::AddVoters(ids), options)
            }
            MembersCommand::Add { ids, learner: true, whom: options } => {
                (MembershipChange::AddLearners(ids), options)
            }
            MembersCommand::Remove { ids, whom: options } => {
                (MembershipChange::Remove(ids), options)
            }
        }
    }
}

impl MembershipChange {
    /// Returns the membership that results from applying this change to `current`.
    fn target_membership(&self, current: &Membership) -> TargetMembership {
        let Membership { index, voters, learners, .. } = current.clone();
        let since = Some(index);
        let mut target = TargetMembership { voters, learners, catch_up: true, since };
        let (MembershipChange::AddVoters(ids)
        | MembershipChange::AddLearners(ids)
        | MembershipChange::Remove(ids)) = self
        else {
            return target;
        };
        target.voters.retain(|id| !ids.contains(id));
        target.learners.retain(|id| !ids.contains(id));
        match self {
            MembershipChange::AddVoters(ids) => target.voters.extend(ids),
            MembershipChange::AddLearners(ids) => target.learners.extend(ids),
            MembershipChange::Remove(_) | MembershipChange::ShowOnly => {}
        }
        target
    }
}

/// Fetches the current membership, and requests the change, if any.
pub async fn run_membership_change(
    client: &mut Client,
    change: MembershipChange,
    within: Duration,
) -> CommandResult {
    match client.members(within).await {
        Err(why) => CommandResult::ReadUnanswered { reason: why.to_string() },
        Ok(members) if matches!(change, MembershipChange::ShowOnly) => {
            CommandResult::Members { members }
        }
        Ok(members) => {
            client.change_membership(change.target_membership(&members), within).await.into()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn change_keeps_members_that_it_does_not_name() {
        let current =
            Membership { index: 7, voters: vec![1, 2, 3], outgoing: vec![], learners: vec![4] };
        let apply = |change: MembershipChange| {
            let target = change.target_membership(&current);
            assert_eq!(target.since, Some(7));
            (target.voters, target.learners)
        };
        assert_eq!(apply(MembershipChange::AddVoters(vec![4, 5])), (vec![1, 2, 3, 4, 5], vec![]));
        assert_eq!(apply(MembershipChange::AddLearners(vec![3, 5])), (vec![1, 2], vec![4, 3, 5]));
        assert_eq!(apply(MembershipChange::Remove(vec![1, 4])), (vec![2, 3], vec![]));
    }
}
