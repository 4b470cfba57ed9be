//! Decides whether some failures of a known kind have a new cause.
//!
//! One bug has variants, and the sample of the known failures may have missed some. So a value of a
//! trait that no known failure has is weighed by two things: how unlikely it is that all its
//! occurrences fall into this sweep, and how likely the known bug is to have unseen variants at all.

use std::collections::{BTreeMap, BTreeSet};

use explain::root_cause::{file_of, has_same_window, window_of};
use seed::failure_cause::{FailureCause, FaultFamily};

use super::frequency::Frequency;

/// A value is new if the product of the two is at most this.
const SIGNIFICANCE: f64 = 0.05;
/// However uniform the known failures are, one deviation must not decide in a much larger sweep.
const VARIETY_MIN: f64 = 0.08;
/// How much more often one bug has several values of a trait that is not [stable](Trait::is_stable).
const UNSTABLE_VARIETY_FACTOR: f64 = 4.0;

/// Something that replays have determined about a cause.
#[derive(Clone, Copy)]
enum Trait {
    Needs(FaultFamily),
    FailsWithoutFaults,
    DroppedFile,
    DroppedOperation,
    Site,
    LostOperation,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Value<'a> {
    Flag(bool),
    Name(&'a str),
}

impl Trait {
    /// Delays and other faults are ignored, because nearly every fault can stand in for them.
    const ALL: [Trait; 9] = [
        Trait::Needs(FaultFamily::PowerLoss),
        Trait::Needs(FaultFamily::Restart),
        Trait::Needs(FaultFamily::DiskError),
        Trait::Needs(FaultFamily::Clock),
        Trait::FailsWithoutFaults,
        Trait::DroppedFile,
        Trait::DroppedOperation,
        Trait::Site,
        Trait::LostOperation,
    ];

    /// `None` if the replays left it open.
    fn of(self, cause: &FailureCause) -> Option<Value<'_>> {
        match self {
            // Before a power loss, these only bring about the state that it destroys.
            Trait::Needs(FaultFamily::DiskError | FaultFamily::Clock)
                if cause.needs.contains(&FaultFamily::PowerLoss) =>
            {
                Some(Value::Flag(false))
            }
            Trait::Needs(family) => (!cause.may_need.contains(&family))
                .then(|| Value::Flag(cause.needs.contains(&family))),
            Trait::FailsWithoutFaults => Some(Value::Flag(cause.needs_no_fault())),
            Trait::DroppedFile => cause.dropped.as_deref().map(file_of).map(Value::Name),
            Trait::DroppedOperation => cause.dropped.as_deref().map(Value::Name),
            // A search aims at every site, and a write that is never synced is lost at any of them.
            Trait::Site => (cause.needs.contains(&FaultFamily::Restart) && cause.dropped.is_none())
                .then(|| Value::Name(window_of(cause).unwrap_or_default())),
            Trait::LostOperation => cause.lost.as_deref().map(Value::Name),
        }
    }

    /// Whether one bug seldom has several values.
    fn is_stable(self) -> bool {
        matches!(
            self,
            Trait::Needs(FaultFamily::PowerLoss | FaultFamily::Restart)
                | Trait::FailsWithoutFaults
                | Trait::DroppedFile
        )
    }

    /// Which faults lead to a bug depends on those that the scenario offers.
    fn depends_on_scenario(self) -> bool {
        matches!(self, Trait::Needs(_) | Trait::FailsWithoutFaults)
    }
}

/// How many seeds one examined failure stands for, in the earlier sweep and in this one.
#[derive(Clone, Copy, Default)]
pub(crate) struct SeedsPerFailure {
    pub before: f64,
    pub now: f64,
}

/// The examined failures of one kind, in the known file and in this sweep.
pub struct Samples<'a> {
    /// Each with its count.
    pub known: &'a [(&'a FailureCause, u64)],
    pub now: &'a [&'a FailureCause],
    pub seeds: SeedsPerFailure,
    /// Whether this swarm has no sample, so that only others have shown what is known.
    pub is_swarm_unswept: bool,
    pub is_cluster: bool,
}

/// A value that no known failure has.
#[derive(Clone, Copy)]
struct Deviation {
    /// How likely the known bug is to have unseen values of the trait.
    variety: f64,
    /// The known failures that may have had the value, because their replays left the trait open.
    presumed_count: u64,
}

impl Deviation {
    fn is_as_telling_as(self, other: Deviation) -> bool {
        self.presumed_count <= other.presumed_count && self.variety <= 2.0 * other.variety
    }
}

impl Samples<'_> {
    /// For each failure of `now`, whether it is unlike the known ones.
    pub(crate) fn find_novel(&self) -> Vec<bool> {
        let deviations: Vec<_> = self.now.iter().map(|it| self.deviations_of(it)).collect();
        // A second bug has variants too, so the failures that deviate in other traits count as well.
        let is_significant = |tested: &Deviation| {
            let others =
                deviations.iter().filter(|all| all.iter().any(|it| it.is_as_telling_as(*tested)));
            self.p_value(others.count() as u64, tested.presumed_count) * tested.variety
                <= SIGNIFICANCE
        };
        let is_novel = |(cause, own): (&&FailureCause, &Vec<Deviation>)| {
            self.crashes_elsewhere(cause) || own.iter().any(is_significant)
        };
        self.now.iter().zip(&deviations).map(is_novel).collect()
    }

    /// As with the file of a panic, one example is enough.
    fn crashes_elsewhere(&self, cause: &FailureCause) -> bool {
        let functions: Vec<_> =
            self.known.iter().filter_map(|(it, _)| it.crashed_in.as_ref()).collect();
        cause
            .crashed_in
            .as_ref()
            .is_some_and(|it| !functions.is_empty() && !functions.contains(&it))
    }

    fn deviations_of(&self, cause: &FailureCause) -> Vec<Deviation> {
        // A line without causes stands for all.
        if self.known.is_empty() || self.known.iter().any(|(it, _)| has_same_window(it, cause)) {
            return Vec::new();
        }
        let is_unseen = |tested: &Trait| {
            // A bug that needs no fault also has runs that happen to pass without theirs.
            let is_chance = matches!(tested, Trait::FailsWithoutFaults)
                && cause.needs.is_empty()
                && !cause.needs_no_fault();
            let is_compared = !(is_chance || self.is_swarm_unswept && tested.depends_on_scenario());
            let value = tested.of(cause);
            is_compared
                && value.is_some()
                && self.known.iter().all(|(it, _)| tested.of(it) != value)
        };
        let deviation = |tested: Trait| {
            let open_count = self.count_known(|it| tested.of(it).is_none());
            let determined_count = self.count_known(|_| true) - open_count;
            Deviation {
                variety: self.variety(tested),
                presumed_count: open_count / (determined_count + 1),
            }
        };
        Trait::ALL.into_iter().filter(is_unseen).map(deviation).collect()
    }

    /// The probability that failures fall so unevenly on this sweep and the earlier one.
    fn p_value(&self, count: u64, earlier_count: u64) -> f64 {
        // A rare known bug has few examples, but all the seeds that passed lacked the value too.
        let of_seeds = |failed: u64, examined: u64, factor: f64| Frequency {
            failed,
            seeds: (examined as f64 * factor.max(1.0)) as u64,
        };
        let before = of_seeds(earlier_count, self.count_known(|_| true), self.seeds.before);
        of_seeds(count, self.now.len() as u64, self.seeds.now).p_value(before)
    }

    fn count_known(&self, is_counted: impl Fn(&FailureCause) -> bool) -> u64 {
        self.known.iter().filter(|(it, _)| is_counted(it)).map(|(_, count)| count).sum()
    }

    /// How likely the known bug is to have unseen values of a trait. After Good and Turing, that follows
    /// the share of its failures that are unlike all others. In a cluster most are, because a change to
    /// one fault shifts the whole run. On one server, only confirmed differences are a sign of that.
    fn variety(&self, tested: Trait) -> f64 {
        let mut counts = BTreeMap::new();
        for (cause, count) in self.known {
            let faults = self.is_cluster.then_some((&cause.needs, &cause.may_need));
            let value = tested.of(cause);
            if self.is_cluster || value.is_some() {
                *counts.entry((faults, value)).or_insert(0) += count;
            }
        }
        let unique_count = counts.values().filter(|count| **count == 1).count();
        let share = (2 * unique_count + 1) as f64 / (self.count_known(|_| true) + 1) as f64;
        let values: BTreeSet<_> = counts.keys().filter_map(|(_, it)| it.as_ref()).collect();
        // A bug that has shown several values may have more, as with a file for each key.
        let is_stable = tested.is_stable() && values.len() <= 1;
        // These faults restart the program too, at moments that a replay with a crash may miss.
        let is_stand_in =
            matches!(tested, Trait::Needs(FaultFamily::PowerLoss | FaultFamily::DiskError))
                && self.known.iter().any(|(it, _)| it.needs == [FaultFamily::Restart].into());
        let doubt_count = i32::from(!is_stable) + i32::from(is_stand_in);
        share.max(VARIETY_MIN) * UNSTABLE_VARIETY_FACTOR.powi(doubt_count)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cause(text: &str) -> FailureCause {
        serde_json::from_str(text).unwrap()
    }

    impl Samples<'_> {
        fn is_novel(&self, cause: &FailureCause) -> bool {
            self.find_novel()[self.now.iter().position(|it| *it == cause).unwrap()]
        }
    }

    fn samples<'a>(
        now: &'a [&'a FailureCause],
        known: &'a [(&'a FailureCause, u64)],
    ) -> Samples<'a> {
        Samples {
            known,
            now,
            seeds: SeedsPerFailure::default(),
            is_swarm_unswept: false,
            is_cluster: true,
        }
    }

    #[test]
    fn a_rare_and_vague_known_failure_does_not_excuse_a_common_one_without_faults() {
        let vague = cause(r#"{"may_need": ["power_loss", "restart"]}"#);
        let calm = cause("{}");
        let now = [&calm, &calm, &calm, &calm, &calm, &vague, &vague];
        let known = [(&vague, 1)];
        let seeds = SeedsPerFailure { before: 70.0, now: 10.0 };
        assert!(Samples { seeds, ..samples(&now, &known) }.is_novel(&calm));
        assert!(!samples(&now, &[(&calm, 30)]).is_novel(&vague));
    }

    #[test]
    fn a_confirmed_difference_is_new_only_against_enough_known_failures() {
        let restart = cause(r#"{"needs": ["restart"]}"#);
        let power = cause(r#"{"needs": ["power_loss", "restart"], "dropped": "write log"}"#);
        assert!(samples(&[&power, &restart], &[(&power, 6)]).is_novel(&restart));
        assert!(!samples(&[&power, &restart], &[(&power, 3)]).is_novel(&restart));
        assert!(samples(&[&power, &restart, &restart], &[(&power, 3)]).is_novel(&restart));
        assert!(!samples(&[&restart, &restart], &[(&power, 30), (&restart, 1)]).is_novel(&restart));
    }

    #[test]
    fn one_power_loss_may_only_have_stood_in_for_a_restart() {
        let restart = cause(r#"{"needs": ["restart"]}"#);
        let power = cause(r#"{"needs": ["power_loss", "restart"], "dropped": "write log"}"#);
        let mut now = [&restart; 15];
        now[0] = &power;
        assert!(!samples(&now, &[(&restart, 30)]).is_novel(&power));
        now[1] = &power;
        assert!(samples(&now, &[(&restart, 30)]).is_novel(&power));
    }

    #[test]
    fn variants_of_a_second_bug_count_together() {
        let log = cause(r#"{"needs": ["power_loss", "restart"], "dropped": "write log"}"#);
        let rename = cause(r#"{"needs": ["power_loss", "restart"], "dropped": "rename ."}"#);
        let restart = cause(r#"{"needs": ["restart"]}"#);
        let known = [(&log, 4)];
        assert!(!samples(&[&log, &log, &rename], &known).is_novel(&rename));
        assert!(samples(&[&log, &restart, &rename], &known).is_novel(&rename));
    }

    #[test]
    fn one_deviation_is_not_new_in_a_much_larger_sweep() {
        let restart = cause(r#"{"needs": ["restart"]}"#);
        let power = cause(r#"{"needs": ["power_loss", "restart"]}"#);
        let mut now = [&power; 100];
        now[0] = &restart;
        assert!(!samples(&now, &[(&power, 20)]).is_novel(&restart));
        assert!(samples(&now[..20], &[(&power, 20)]).is_novel(&restart));
    }

    /// The known failures are those of `vote_for_stale_log`, and so are the others.
    #[test]
    fn known_failures_that_all_differ_leave_room_for_more_variants() {
        let known = [
            r#"{"may_need": ["power_loss", "restart", "delay"]}"#,
            r#"{"may_need": ["delay"]}"#,
            r#"{"needs": ["delay"]}"#,
            r#"{"needs": ["delay"], "may_need": ["other"]}"#,
            r#"{"needs": ["other"]}"#,
            r#"{"needs": ["other"], "may_need": ["delay"]}"#,
        ]
        .map(cause);
        let (delay, restart) = (&known[2], &cause(r#"{"needs": ["restart", "delay"]}"#));
        let now = [restart, restart, delay, delay];
        assert!(!samples(&now, &known.each_ref().map(|it| (it, 1))).is_novel(restart));
        assert!(samples(&now, &[(delay, 6)]).is_novel(restart));
    }

    #[test]
    fn on_one_server_unconfirmed_faults_are_no_variety() {
        let of = |more: &str, file: &str| {
            let needs = r#""needs": ["power_loss", "restart"]"#;
            cause(&format!(r#"{{{needs}, "may_need": [{more}], "dropped": "write {file}"}}"#))
        };
        let [log, late, odd] = ["", r#""delay""#, r#""other""#].map(|more| of(more, "log"));
        let snapshot = of("", "snapshot");
        let mut now = [&log; 10];
        now[0] = &snapshot;
        let known = [(&log, 18), (&late, 1), (&odd, 1)];
        assert!(!samples(&now, &known).is_novel(&snapshot));
        assert!(Samples { is_cluster: false, ..samples(&now, &known) }.is_novel(&snapshot));
    }

    #[test]
    fn in_an_unswept_swarm_other_faults_are_not_new_but_another_file_is() {
        let of = |needs: &str, file: &str| {
            cause(&format!(r#"{{"needs": [{needs}], "dropped": "write {file}"}}"#))
        };
        let log = of(r#""power_loss", "restart""#, "log");
        let snapshot = of(r#""power_loss", "restart""#, "snapshot");
        let calm = cause("{}");
        let (now, known) = ([&calm, &calm, &snapshot, &snapshot], [(&log, 30)]);
        assert!(samples(&now, &known).is_novel(&calm));
        let unswept = Samples { is_swarm_unswept: true, ..samples(&now, &known) };
        assert!(!unswept.is_novel(&calm) && unswept.is_novel(&snapshot));
    }

    #[test]
    fn what_was_not_confirmed_neither_blames_nor_excuses() {
        let restart = cause(r#"{"needs": ["restart"]}"#);
        let vague = cause(r#"{"may_need": ["power_loss", "restart", "disk_error"]}"#);
        let power = cause(r#"{"needs": ["power_loss", "restart"]}"#);
        assert!(!samples(&[&vague; 9], &[(&restart, 30)]).is_novel(&vague));
        assert!(samples(&[&power], &[(&restart, 30), (&vague, 5)]).is_novel(&power));
    }

    #[test]
    fn a_bug_with_a_file_for_each_key_is_not_new_in_each() {
        let of =
            |file| cause(&format!(r#"{{"needs": ["power_loss"], "dropped": "write {file}"}}"#));
        let [ann, bob, cy] = ["ann", "bob", "cy"].map(of);
        let now = [&ann, &ann, &bob, &cy, &cy, &ann, &bob];
        assert!(!samples(&now, &[(&ann, 5), (&bob, 5)]).is_novel(&cy));
        assert!(samples(&now, &[(&ann, 10)]).is_novel(&cy));
    }
}
