//! What remains of `linearizable` for a system that may serve old data: a read returns only what
//! clients wrote, and no element more often than it was added. `check.allow_stale_reads` replaces
//! `linearizable` with it.

use record::event::{ClientEvent, KernelEvent};
use record::evidence::CheckEvidence;
use seed::check::{Check, CheckView, Conclusion, Finding, ObservedEvent};
use seed::registry::CheckDefinition;

use crate::client::history::{ClientKindDispatch, NodeVerdict, RequiredGuarantee};
use crate::common::entry::define_invariant;

const LEVEL: RequiredGuarantee = RequiredGuarantee::Written;

pub const CHECK_DEFINITION: CheckDefinition = define_invariant(
    "every read returns data that clients wrote, however old, and has no duplicates",
    |argument| ClientKindDispatch::<ReadsValid>::make_check(argument, LEVEL),
);

#[derive(Default)]
struct ReadsValid(NodeVerdict);

impl Check for ReadsValid {
    hears!(KernelEvent, ClientEvent);
    compares!(|check| check.0.read_count());
    stored_violation_kind!(|check| check.0.kind);

    fn observe(&mut self, observed: &ObservedEvent<'_>, _: &CheckView<'_>) -> Result<(), Finding> {
        self.0.history.record(observed);
        Ok(())
    }

    fn conclude(&mut self, view: &CheckView<'_>) -> Conclusion {
        self.0.check_keys(LEVEL, |_| true, &|host| view.host_name(host).to_string())
    }

    fn evidence(&self, view: &CheckView<'_>) -> CheckEvidence {
        self.0.evidence("reads_valid", view)
    }
}
