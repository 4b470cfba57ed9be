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

use host::settings::Setting;
use host::unit::show;
use host::{DigestWriter, Event, Weight};
use seed::event::OpEnd;
use seed::workload::{Client, ClientFuture, HostParam, Load, Workload};
use store::client::{Client as Store, Membership, Outcome, Target};

use crate::common::per_run::PerRun;
use crate::store::admin::AdminRequests;
use crate::store::kv;

host::settings! {
    /// An operator's action.
    pub enum Act {
        Add = "add",
        AddLearner = "add_learner",
        Remove = "remove",
        Replace = "replace",
        Transfer = "transfer"
    }

    /// The parameters of `operate`.
    pub struct Params {
        /// When the operator acts, measured from the start of the load phase.
        at: Duration = "1s", "0ns..24h";
        /// The action: add `member` as a voter or as a learner, remove it, replace it, or transfer
        /// leadership to it.
        act: Act = "transfer";
        /// The member that the action applies to.
        member: HostParam = "n1";
        /// The new member that replaces `member`, with `act = "replace"`.
        by: HostParam = "";
        /// Whether a new voter has to catch up as a learner first.
        catch_up: bool = "on";
        /// The timeout of each of the operator's requests, including retries.
        within: Duration = "5s", "1ms..1h";
    }
}

/// The timeline event that reports the outcome of an action.
#[derive(Debug)]
struct Operated(String);

impl Event for Operated {
    fn source(&self) -> &'static str {
        "client"
    }

    fn word(&self) -> &'static str {
        "operated"
    }

    fn text(&self) -> String {
        self.0.clone()
    }

    fn facts(&self, facts: &mut DigestWriter<'_>) {
        facts.word(&self.0);
    }

    fn weight(&self) -> Weight {
        Weight::Story
    }
}

pub const ABOUT: &str = "An operator adds, removes or replaces a named member of the store at a set time, or \
     transfers leadership to it.";

pub fn make(params: Params) -> Result<impl Workload, String> {
    match (params.act == Act::Replace, params.by.0) {
        (true, 0) => {
            Err("`replace` needs `by`; set it to the member that replaces `member`".to_string())
        }
        (false, 1..) => Err("`by` is only valid with `act = \"replace\"`".to_string()),
        _ => {
            let start =
                move || Operator { params: params.clone(), requests: AdminRequests::default() };
            Ok(PerRun { clients: 1, start })
        }
    }
}

/// The per-run state of the workload.
struct Operator {
    params: Params,
    requests: AdminRequests,
}

impl Params {
    /// Describes the action with the scenario's keywords, such as `replace n1 by n4`.
    fn describe(&self) -> String {
        let by = if self.by.0 == 0 { String::new() } else { format!(" by {}", self.by.show()) };
        format!("{} {}{by}", self.act.show(), self.member.show())
    }

    /// Returns the membership that results from applying the action.
    fn target(&self, Membership { mut voters, mut learners, .. }: Membership) -> Target {
        let member = self.member.0;
        let by = self.by.0;
        voters.retain(|id| *id != member && *id != by);
        learners.retain(|id| *id != member && *id != by);
        match self.act {
            Act::Add => voters.push(member),
            Act::AddLearner => learners.push(member),
            Act::Replace => voters.push(by),
            Act::Remove | Act::Transfer => {}
        }
        voters.sort_unstable();
        learners.sort_unstable();
        Target { voters, learners, catch_up: self.catch_up, since: None }
    }

    /// Whether the action applies to the current membership. `member` must be in the cluster unless
    /// it is being added, and its replacement must not be a voter yet.
    fn is_applicable(&self, current: &Membership) -> bool {
        let belongs = current.voters.iter().chain(&current.learners).any(|id| *id == self.member.0);
        (belongs || matches!(self.act, Act::Add | Act::AddLearner))
            && !current.voters.contains(&self.by.0)
    }

    /// Whether the member already has the role that the action would give it.
    fn is_redundant(&self, current: &Membership) -> bool {
        match self.act {
            Act::Add => current.voters.contains(&self.member.0),
            Act::AddLearner => current.learners.contains(&self.member.0),
            Act::Remove | Act::Replace | Act::Transfer => false,
        }
    }

    async fn act(&self, client: &Client, store: &mut Store) -> Outcome {
        if self.act == Act::Transfer {
            client.invoked(0, "transfer", &format!("n{}", self.member.0), 0);
            return store.transfer(self.member.0, self.within).await;
        }
        client.invoked(0, "change", "members", 0);
        match store.members(self.within).await {
            Ok(now) if !self.is_applicable(&now) => {
                Outcome::Fail("members are not as the act takes them to be")
            }
            Ok(now) if self.is_redundant(&now) => {
                Outcome::Fail("the member already has that role; see `cluster.config.voters`")
            }
            Ok(now) => store.change(self.target(now), self.within).await,
            Err(why) => Outcome::Fail(why),
        }
    }
}

impl Load for Operator {
    fn load(self: Arc<Self>, client: Client) -> ClientFuture {
        Box::pin(async move {
            if client.skips(0) {
                return;
            }
            client.host.clock().sleep(self.params.at).await;
            self.requests.issued(&client);
            let outcome =
                self.params.act(&client, &mut kv::connect(&client, Default::default())).await;
            self.requests.ended(&outcome);
            let (end, version, summary) = match outcome {
                Outcome::Ok { version } => (OpEnd::Ok, version, "done"),
                Outcome::Unknown => (OpEnd::Unknown, 0, "no answer in time"),
                Outcome::Fail(why) => (OpEnd::Fail, 0, why),
                Outcome::Mismatch { .. } => (OpEnd::Fail, 0, "refused"),
            };
            client.host.emit(Operated(format!("operator: {}, {summary}", self.params.describe())));
            client.returned(0, end, version, 0);
        })
    }

    fn read_back(self: Arc<Self>, _: Client) -> ClientFuture {
        Box::pin(async {})
    }

    fn untested(&self) -> Option<String> {
        let not_issued = || format!("the load ended before `at` ({})", show(self.params.at));
        let why = self.requests.untested(not_issued)?;
        Some(format!("`operate` ({}) never took effect: {why}", self.params.describe()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn action_changes_only_the_named_members() {
        let after = |act, member, by| {
            let params =
                Params { act, member: HostParam(member), by: HostParam(by), ..Params::default() };
            let now =
                Membership { voters: vec![1, 2, 3], learners: vec![4], ..Membership::default() };
            let Target { voters, learners, .. } = params.target(now);
            (voters, learners)
        };
        assert_eq!(after(Act::Add, 4, 0), (vec![1, 2, 3, 4], vec![]));
        assert_eq!(after(Act::AddLearner, 5, 0), (vec![1, 2, 3], vec![4, 5]));
        assert_eq!(after(Act::Remove, 2, 0), (vec![1, 3], vec![4]));
        assert_eq!(after(Act::Replace, 1, 5), (vec![2, 3, 5], vec![4]));
    }
}
