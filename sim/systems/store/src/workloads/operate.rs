//! An operator that performs one action on the store at a set time. It adds, removes or replaces a
//! named member, or transfers leadership to one. A procedure consists of several such workloads.
//! Like the store's own tool, the operator reads the current membership and then requests the
//! complete target membership. The outcome is recorded like that of any other operation.
//!
//! Nothing is random. Not supported: retrying after a rejection. Settings and versions are changed
//! by a restart (the faults `stop` and `upgrade`), and random membership changes are in
//! `reconfigure`.

use std::sync::Arc;
use std::time::Duration;

use generic_workloads::common::per_run::PerRunWorkload;
use host::settings::Setting;
use host::unit::show_duration;
use host::{DigestInputBuffer, Event, EventWeight};
use record::event::OpOutcome;
use seed::workload::{Client, ClientFuture, NodeHostSetting, Workload, WorkloadRun};
use store::client::{Client as Store, Membership, Outcome, TargetMembership};
use util::Invalid;

use crate::workloads::admin::{AdminRequestTracker, voter_mask};
use crate::workloads::kv;

host::settings! {
    /// An operator's action.
    pub enum OperatorAction {
        Add = "add",
        AddLearner = "add_learner",
        Remove = "remove",
        Replace = "replace",
        TransferLeadership = "transfer"
    }

    /// The parameters of `operate`.
    pub struct OperateParams {
        /// When the operator acts, measured from the start of the load phase.
        at: Duration = "1s", "0ns..24h";
        /// The action: add `member` as a voter or as a learner, remove it, replace it, or transfer
        /// leadership to it.
        act: OperatorAction = "transfer";
        /// The member that the action applies to.
        member: NodeHostSetting = "n1";
        /// The new member that replaces `member`, with `act = "replace"`.
        by: NodeHostSetting = "";
        /// Whether a new voter has to catch up as a learner first.
        catch_up: bool = "on";
        /// The timeout of each of the operator's requests, including retries.
        within: Duration = "5s", "1ms..1h";
    }
}

/// The timeline event that reports the outcome of an action.
#[derive(Debug)]
struct OperatorActionEvent(String);

impl Event for OperatorActionEvent {
    fn source(&self) -> &'static str {
        "client"
    }

    fn word(&self) -> &'static str {
        "operated"
    }

    fn text(&self) -> String {
        self.0.clone()
    }

    fn facts(&self, fields: &mut DigestInputBuffer<'_>) {
        fields.text(&self.0);
    }

    fn weight(&self) -> EventWeight {
        EventWeight::Story
    }
}

pub const WORKLOAD_DESCRIPTION: &str = "\
    An operator adds, removes or replaces a named member of the store at a set time, or transfers \
    leadership to it.";

pub fn make_workload(params: OperateParams) -> Result<impl Workload, Invalid> {
    match (params.act == OperatorAction::Replace, params.by.0) {
        (true, 0) => {
            Err("`replace` needs `by`; set it to the member that replaces `member`".into())
        }
        (false, 1..) => Err("`by` is only valid with `act = \"replace\"`".into()),
        _ => {
            let new_load = move || OperatorActionLoad {
                params: params.clone(),
                request_tracker: AdminRequestTracker::default(),
            };
            Ok(PerRunWorkload { client_count: 1, new_load })
        }
    }
}

/// The per-run state of the workload.
struct OperatorActionLoad {
    params: OperateParams,
    request_tracker: AdminRequestTracker,
}

impl OperateParams {
    /// Describes the action with the scenario's keywords, such as `replace n1 by n4`.
    fn describe_action(&self) -> String {
        let by = if self.by.0 == 0 { String::new() } else { format!(" by {}", self.by.show()) };
        format!("{} {}{by}", self.act.show(), self.member.show())
    }

    /// Returns the membership that results from applying the action.
    fn target_membership(
        &self,
        Membership { mut voters, mut learners, .. }: Membership,
    ) -> TargetMembership {
        let member = self.member.0;
        let by = self.by.0;
        voters.retain(|id| *id != member && *id != by);
        learners.retain(|id| *id != member && *id != by);
        match self.act {
            OperatorAction::Add => voters.push(member),
            OperatorAction::AddLearner => learners.push(member),
            OperatorAction::Replace => voters.push(by),
            OperatorAction::Remove | OperatorAction::TransferLeadership => {}
        }
        voters.sort_unstable();
        learners.sort_unstable();
        TargetMembership { voters, learners, catch_up: self.catch_up, since: None }
    }

    /// Whether the action applies to the current membership. `member` must be in the cluster unless
    /// it is being added, and its replacement must not be a voter yet.
    fn is_applicable(&self, current: &Membership) -> bool {
        let belongs = current.voters.iter().chain(&current.learners).any(|id| *id == self.member.0);
        (belongs || matches!(self.act, OperatorAction::Add | OperatorAction::AddLearner))
            && !current.voters.contains(&self.by.0)
    }

    /// Whether the member already has the role that the action would give it.
    fn is_redundant(&self, current: &Membership) -> bool {
        match self.act {
            OperatorAction::Add => current.voters.contains(&self.member.0),
            OperatorAction::AddLearner => current.learners.contains(&self.member.0),
            OperatorAction::Remove
            | OperatorAction::Replace
            | OperatorAction::TransferLeadership => false,
        }
    }

    /// Returns the outcome, and the requested voters as a bitmask if there was such a request.
    async fn perform_action(&self, client: &Client, store: &mut Store) -> (Outcome, u64) {
        if self.act == OperatorAction::TransferLeadership {
            client.record_invocation(0, "transfer", &format!("n{}", self.member.0), 0);
            return (store.transfer_leadership(self.member.0, self.within).await, 0);
        }
        client.record_invocation(0, "change", "members", 0);
        let why = match store.members(self.within).await {
            Ok(now) if !self.is_applicable(&now) => {
                "the change does not apply to the current membership"
            }
            Ok(now) if self.is_redundant(&now) => {
                "the member already has that role; see `cluster.config.voters`"
            }
            Ok(now) => {
                let target = self.target_membership(now);
                let voters = voter_mask(&target.voters);
                return (store.change_membership(target, self.within).await, voters);
            }
            Err(why) => why,
        };
        (Outcome::Fail(why), 0)
    }
}

impl WorkloadRun for OperatorActionLoad {
    fn load(self: Arc<Self>, client: Client) -> ClientFuture {
        Box::pin(async move {
            if client.skips_op(0) {
                return;
            }
            client.host.clock().sleep(self.params.at).await;
            self.request_tracker.record_issued(&client);
            let (outcome, voters) = self
                .params
                .perform_action(&client, &mut kv::new_store_client(&client, Default::default()))
                .await;
            self.request_tracker.record_outcome(&outcome);
            let (op_outcome, version, summary) = match outcome {
                Outcome::Ok { version } => (OpOutcome::Ok, version, "done"),
                Outcome::Unknown => (OpOutcome::Unknown, 0, "no answer in time"),
                Outcome::Fail(why) => (OpOutcome::Fail, 0, why),
                Outcome::Mismatch { .. } => (OpOutcome::Fail, 0, "refused"),
            };
            client.host.emit(OperatorActionEvent(format!(
                "operator: {}, {summary}",
                self.params.describe_action()
            )));
            client.record_return(0, op_outcome, version, voters);
        })
    }

    fn read_back(self: Arc<Self>, _: Client) -> ClientFuture {
        Box::pin(async {})
    }

    fn untested(&self) -> Option<String> {
        let not_issued =
            || format!("the load ended before `at` ({})", show_duration(self.params.at));
        let why = self.request_tracker.untested_reason(not_issued)?;
        Some(format!("`operate` ({}) never took effect: {why}", self.params.describe_action()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn action_changes_only_the_named_members() {
        let after = |act, member, by| {
            let params = OperateParams {
                act,
                member: NodeHostSetting(member),
                by: NodeHostSetting(by),
                ..OperateParams::default()
            };
            let now =
                Membership { voters: vec![1, 2, 3], learners: vec![4], ..Membership::default() };
            let TargetMembership { voters, learners, .. } = params.target_membership(now);
            (voters, learners)
        };
        assert_eq!(after(OperatorAction::Add, 4, 0), (vec![1, 2, 3, 4], vec![]));
        assert_eq!(after(OperatorAction::AddLearner, 5, 0), (vec![1, 2, 3], vec![4, 5]));
        assert_eq!(after(OperatorAction::Remove, 2, 0), (vec![1, 3], vec![4]));
        assert_eq!(after(OperatorAction::Replace, 1, 5), (vec![2, 3, 5], vec![4]));
    }
}
