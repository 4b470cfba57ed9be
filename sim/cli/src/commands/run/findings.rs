//! Replays a failing run for its report, with a progress line.

use std::sync::Arc;

use kernel::evidence::NoteKind;
use kernel::investigation::{
    DetailedTrace, NeededFaults, SEARCH_TIME_MAX, find_needed_faults, trace_in_detail,
};
use kernel::outcome::OutcomeWithEvidence;
use kernel::run::Options;
use kernel::scenario::Scenario;
use kernel::session::Session;
use report::progress::{ProgressLine, run_with_progress_updates};

/// What the replays have found.
#[derive(Default)]
pub struct Findings {
    pub needed_faults: Option<NeededFaults>,
    pub detailed_trace: Option<DetailedTrace>,
}

impl Findings {
    pub fn of(
        session: &Session,
        scenario: &Arc<Scenario>,
        options: &Options,
        run: &OutcomeWithEvidence,
    ) -> Findings {
        if run.outcome.class.is_none() {
            return Findings::default();
        }
        // Programs are slow to replay, and this note already names the cause.
        let is_explained = run.syscalls > 0
            && run.evidence.notes.iter().any(|note| note.kind == NoteKind::PowerLoss);
        let investigate = || Findings {
            needed_faults: if is_explained {
                None
            } else {
                find_needed_faults(session, scenario, options, run, &|| false)
            },
            detailed_trace: trace_in_detail(session, scenario, options, run),
        };
        let mut progress =
            ProgressLine::new("replaying with fewer faults", SEARCH_TIME_MAX.as_secs());
        let findings = run_with_progress_updates(|| progress.tick_elapsed(), investigate);
        progress.clear();
        findings
    }
}
