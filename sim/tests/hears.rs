//! A check receives only the events that it subscribes to. This tests that delivering all events
//! gives the same verdict, violations, counts and metrics, with and without injected bugs.

use std::sync::Arc;

use kernel::check::{Check, Conclusion, Excused, Fact, Finding, Measure, Standing, View};
use kernel::library::Library;
use kernel::outcome::Outcome;
use kernel::registry::{CheckWord, MakeCheck, Registry};
use kernel::run::{Options, leak, run};

use crate::tank;

/// Wraps a check so that it receives every event.
struct AllEars(Box<dyn Check>);

impl Check for AllEars {
    fn observe(&mut self, fact: &Fact<'_>, view: &View<'_>) -> Result<(), Finding> {
        self.0.observe(fact, view)
    }

    fn conclude(&mut self, view: &View<'_>) -> Conclusion {
        self.0.conclude(view)
    }

    fn standing(&self, view: &View<'_>) -> Standing {
        self.0.standing(view)
    }

    fn is_back(&self, view: &View<'_>) -> Option<bool> {
        self.0.is_back(view)
    }

    fn excused(&self) -> Option<Excused> {
        self.0.excused()
    }

    fn evidence(&self, view: &View<'_>) -> kernel::evidence::Evidence {
        self.0.evidence(view)
    }

    fn count(&self) -> u64 {
        self.0.count()
    }

    fn reads_back(&self) -> bool {
        self.0.reads_back()
    }

    fn measures(&self, view: &View<'_>) -> Vec<Measure> {
        self.0.measures(view)
    }
}

fn all_ears<const N: usize>(argument: Option<&str>) -> Result<Box<dyn Check>, String> {
    let check = (checks::words()[N].make)(argument)?;
    Ok(Box::new(AllEars(check)))
}

/// Generates one constructor per check. A constructor is a plain function pointer, so the indices
/// must be enumerated.
macro_rules! unfiltered_constructors {
    ($($tens:literal)*) => {
        [$(
            make_unfiltered::<{ 10 * $tens }>, make_unfiltered::<{ 10 * $tens + 1 }>,
            make_unfiltered::<{ 10 * $tens + 2 }>, make_unfiltered::<{ 10 * $tens + 3 }>,
            make_unfiltered::<{ 10 * $tens + 4 }>, make_unfiltered::<{ 10 * $tens + 5 }>,
            make_unfiltered::<{ 10 * $tens + 6 }>, make_unfiltered::<{ 10 * $tens + 7 }>,
            make_unfiltered::<{ 10 * $tens + 8 }>, make_unfiltered::<{ 10 * $tens + 9 }>,
        )*]
    };
}

const ALL_EARS: [MakeCheck; 90] = unfiltered_constructors![0 1 2 3 4 5 6 7 8];

fn registry() -> Registry {
    let words = checks::words();
    assert!(words.len() <= ALL_EARS.len());
    let asked = |(word, make): (CheckWord, &MakeCheck)| CheckWord { make: *make, ..word };
    Registry { checks: words.into_iter().zip(&ALL_EARS).map(asked).collect(), ..tank::registry() }
}

fn says(outcome: &Outcome) -> String {
    let Outcome { verdict, digest, violations, undecided, sometimes, measures, .. } = outcome;
    format!("{verdict:?} {digest} {violations:?} {undecided:?} {sometimes:?} {measures:?}")
}

#[test]
fn unsubscribed_events_do_not_affect_any_check() {
    let usual = leak(tank::registry());
    let asked = leak(registry());
    let load = |registry: &'static Registry, name: &str| {
        let found = Library::find(registry).load(name, &[]);
        Arc::new(found.unwrap_or_else(|problems| panic!("{name}: {problems:?}")))
    };
    let mut failed = 0;
    for (name, seeds, plants) in [
        ("swarm", 12, &[""][..]),
        ("sim/tests/members.toml", 3, &[""]),
        ("sim/tests/judged.toml", 2, &["", "cas_blind", "stale_get"]),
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
        let one = load(usual, name);
        let other = load(asked, name);
        for plant in plants {
            for seed in 0..seeds {
                let plants = if plant.is_empty() { vec![] } else { vec![plant.to_string()] };
                let options = || Options { plants: plants.clone(), ..Options::seed(seed) };
                let one = run(&one, usual, &options()).expect("the scenario runs");
                let other = run(&other, asked, &options()).expect("the scenario runs");
                assert_eq!(says(&one), says(&other), "{name}, seed {seed}, {plant}");
                failed += u64::from(!one.violations.is_empty());
            }
        }
    }
    assert!(
        failed >= 12,
        "only {failed} runs failed; the comparison needs runs in which injected bugs are caught"
    );
}
