//! No error that a built-in client receives says that the server's data is corrupt. Such an error counts
//! as a failed request otherwise, and those are expected under faults. A fault that has damaged a disk
//! excuses it.

use events::{HistoryEvent, ProgramEvent};
use generic_checks::common::entry::{define_invariant, make_without_argument};
use record::evidence::ViolationKind;
use seed::check::{Check, CheckView, Finding, ObservedEvent};
use seed::registry::CheckDefinition;

pub const CHECK_DEFINITION: CheckDefinition = define_invariant(
    "no error reply to a built-in client reports corrupt data, unless a fault has damaged a disk",
    make_without_argument::<NoCorruptionReported>,
);

#[derive(Default)]
struct NoCorruptionReported {
    request_count: u64,
    kind: Option<ViolationKind>,
}

impl Check for NoCorruptionReported {
    hears!(ProgramEvent, HistoryEvent);
    compares!(|check| check.request_count);
    stored_violation_kind!(|check| check.kind);

    fn observe(
        &mut self,
        observed: &ObservedEvent<'_>,
        view: &CheckView<'_>,
    ) -> Result<(), Finding> {
        if let Some(HistoryEvent::Completed { kind, .. }) = observed.get() {
            self.request_count += u64::from(*kind == judge::recorded::JepsenEventType::Ok);
        }
        let Some(ProgramEvent::Unserved { why }) = observed.get() else { return Ok(()) };
        let is_damaged = |host| view.has_disk_damage(host) || view.has_silent_data_loss(host);
        if !events::reports_corruption(why) || (0..view.node_count()).any(is_damaged) {
            return Ok(());
        }
        self.kind = Some(ViolationKind::new("corruption").with_message(why));
        Err(Finding::on_host(observed.host, why.clone()))
    }
}
