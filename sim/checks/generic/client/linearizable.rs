//! Each key behaves as if its operations took effect one at a time, each at some instant between
//! its request and its response. The history is checked at the end of the run. An operation with
//! unknown outcome may take effect at any later time, or never. The search has a budget; if it runs
//! out, the run is `unknown`. Source: Herlihy and Wing, Linearizability (1990).
//!
//! For a Rust node, the read-back after the final fault counts as reads, and a compare-and-set that
//! did not match is recorded as failed, so it constrains nothing. Not checked: atomicity across the
//! keys of one range query, and versions (see `read_fresh`).

use record::event::{ClientEvent, KernelEvent};
use record::evidence::CheckEvidence;
use seed::check::{Check, CheckView, Conclusion, Finding, ObservedEvent};
use seed::registry::CheckDefinition;

use crate::client::history::{ClientKindDispatch, NodeVerdict, RequiredGuarantee};
use crate::common::entry::define_invariant;

const LEVEL: RequiredGuarantee = RequiredGuarantee::Linearizable;

pub const CHECK_DEFINITION: CheckDefinition = define_invariant(
    "for each key, some sequential order of its operations respects real time and explains \
     every response",
    |argument| ClientKindDispatch::<Linearizable>::make_check(argument, LEVEL),
);

#[derive(Default)]
struct Linearizable(NodeVerdict);

impl Check for Linearizable {
    hears!(KernelEvent, ClientEvent);
    compares!(|check| check.0.compared_count());
    violation_code!("not_linearizable");

    fn observe(&mut self, observed: &ObservedEvent<'_>, _: &CheckView<'_>) -> Result<(), Finding> {
        self.0.history.record(observed);
        Ok(())
    }

    fn conclude(&mut self, view: &CheckView<'_>) -> Conclusion {
        self.0.check_keys(LEVEL, |_| true, &|host| view.host_name(host).to_string())
    }

    fn evidence(&self, view: &CheckView<'_>) -> CheckEvidence {
        self.0.evidence("linearizable", view).with_count(self.0.read_count(), "reads linearizable")
    }
}
