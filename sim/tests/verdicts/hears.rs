//! A check receives only the events that it subscribes to. This tests that delivering all events
//! gives the same verdict, violations, counts and metrics, with and without injected bugs.

use std::sync::Arc;

use runner::library::Library;
use seed::check::{
    Check, CheckView, Conclusion, ExcusedViolations, Finding, LivenessStatus, Measure,
    ObservedEvent,
};
use seed::outcome::Outcome;
use seed::registry::{CheckDefinition, MakeCheck, Registry};
use seed::run::{Hooks, Options, leak, run_seed};
use util::Invalid;

use crate::tank;

/// Wraps a check so that it receives every event.
struct UnfilteredCheck(Box<dyn Check>);

impl Check for UnfilteredCheck {
    fn configure(&mut self, settings: &seed::check::CheckSettings) -> Result<(), Invalid> {
        self.0.configure(settings)
    }

    fn observe(&mut self, event: &ObservedEvent<'_>, view: &CheckView<'_>) -> Result<(), Finding> {
        self.0.observe(event, view)
    }

    fn conclude(&mut self, view: &CheckView<'_>) -> Conclusion {
        self.0.conclude(view)
    }

    fn standing(&self, view: &CheckView<'_>) -> LivenessStatus {
        self.0.standing(view)
    }

    fn awaited_hosts(&self, view: &CheckView<'_>) -> Vec<usize> {
        self.0.awaited_hosts(view)
    }

    fn is_back(&self, view: &CheckView<'_>) -> Option<bool> {
        self.0.is_back(view)
    }

    fn excused(&self) -> Option<ExcusedViolations> {
        self.0.excused()
    }

    fn evidence(&self, view: &CheckView<'_>) -> record::evidence::CheckEvidence {
        self.0.evidence(view)
    }

    fn compared(&self, view: &CheckView<'_>) -> Option<u64> {
        self.0.compared(view)
    }

    fn count(&self) -> u64 {
        self.0.count()
    }

    fn reads_back(&self) -> bool {
        self.0.reads_back()
    }

    fn measures(&self, view: &CheckView<'_>) -> Vec<Measure> {
        self.0.measures(view)
    }
}

fn make_unfiltered_check<const N: usize>(
    argument: Option<&str>,
) -> Result<Box<dyn Check>, Invalid> {
    let check = (checks::definitions()[N].make)(argument)?;
    Ok(Box::new(UnfilteredCheck(check)))
}

/// Generates one constructor per check. A constructor is a plain function pointer, so the indices
/// must be enumerated.
macro_rules! unfiltered_constructors {
    ($($tens:literal)*) => {
        [$(
            make_unfiltered_check::<{ 10 * $tens }>, make_unfiltered_check::<{ 10 * $tens + 1 }>,
            make_unfiltered_check::<{ 10 * $tens + 2 }>, make_unfiltered_check::<{ 10 * $tens + 3 }>,
            make_unfiltered_check::<{ 10 * $tens + 4 }>, make_unfiltered_check::<{ 10 * $tens + 5 }>,
            make_unfiltered_check::<{ 10 * $tens + 6 }>, make_unfiltered_check::<{ 10 * $tens + 7 }>,
            make_unfiltered_check::<{ 10 * $tens + 8 }>, make_unfiltered_check::<{ 10 * $tens + 9 }>,
        )*]
    };
}

const UNFILTERED_CHECK_MAKERS: [MakeCheck; 130] =
    unfiltered_constructors![0 1 2 3 4 5 6 7 8 9 10 11 12];

fn unfiltered_checks_registry() -> Registry {
    let entries = checks::definitions();
    assert!(entries.len() <= UNFILTERED_CHECK_MAKERS.len());
    let unfiltered =
        |(entry, make): (CheckDefinition, &MakeCheck)| CheckDefinition { make: *make, ..entry };
    Registry {
        checks: entries.into_iter().zip(&UNFILTERED_CHECK_MAKERS).map(unfiltered).collect(),
        ..tank::builtin_registry()
    }
}

fn format_outcome(outcome: &Outcome) -> String {
    let Outcome { verdict, digest, violations, undecided, sometimes, measures, .. } = outcome;
    format!("{verdict:?} {digest} {violations:?} {undecided:?} {sometimes:?} {measures:?}")
}

#[test]
#[ignore = "slow tier"]
fn unsubscribed_events_do_not_affect_any_check() {
    let filtered = leak(tank::builtin_registry());
    let unfiltered = leak(unfiltered_checks_registry());
    let load = |registry: &'static Registry, name: &str| {
        let found = Library::discover(registry).load(name, &[]);
        Arc::new(found.unwrap_or_else(|problems| panic!("{name}: {problems:?}")))
    };
    let mut failed = 0;
    for (name, seeds, bugs) in [
        ("swarm", 12, &[""][..]),
        ("sim/tests/scenarios/members.toml", 3, &[""]),
        ("sim/tests/scenarios/judged.toml", 2, &["", "cas_blind", "stale_get"]),
        ("fsync_stall_loses_lease", 2, &[""]),
        ("group_outlives_coordinator", 2, &[""]),
        (
            "swarm",
            4,
            &[
                "vote_not_persisted",
                "ack_before_fsync",
                "heartbeat_commit_unchecked",
                "append_without_match",
                "uncommitted_applied",
                "session_forgotten",
                "read_without_quorum",
                "rejection_ignored",
                "lease_never_ends",
                "old_entries_restamped",
            ],
        ),
    ] {
        let with_filter = load(filtered, name);
        let without_filter = load(unfiltered, name);
        for bug in bugs {
            for seed in 0..seeds {
                let bugs = if bug.is_empty() { vec![] } else { vec![bug.to_string()] };
                let options = || Options { plants: bugs.clone(), ..Options::seed(seed) };
                let with_filter = run_seed(&with_filter, filtered, &options(), Hooks::default())
                    .expect("the scenario runs");
                let without_filter =
                    run_seed(&without_filter, unfiltered, &options(), Hooks::default())
                        .expect("the scenario runs");
                assert_eq!(
                    format_outcome(&with_filter),
                    format_outcome(&without_filter),
                    "{name}, seed {seed}, {bug}"
                );
                failed += u64::from(!with_filter.violations.is_empty());
            }
        }
    }
    assert!(
        failed >= 12,
        "only {failed} runs failed; the comparison needs runs in which injected bugs are caught"
    );
}
