//! The types that describe a run's result: verdicts, failure classes and exit codes, and the
//! evidence for them (violations, excuses and trace lines).
//!
//! All modules below `outcome` report their findings with these types. The logic that derives a
//! verdict from the evidence is in `run` and `outcome`.

use host::EventWeight;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use util::Time;

host::settings! {
    /// The verdict on one run.
    pub enum Verdict {
        /// All checks passed.
        Pass = "pass",
        /// At least one check failed.
        Fail = "fail",
        /// All checks passed and every expected symptom appeared.
        Shown = "shown",
        /// All checks passed, but an expected symptom did not appear.
        NotShown = "not_shown",
        /// The run did too little to test anything.
        Vacuous = "vacuous",
        /// A check could not reach a result.
        Unknown = "unknown",
        /// Two runs of the same seed differed. Only a sweep detects this, because it runs some
        /// seeds twice.
        Flaky = "flaky",
    }

    /// The kind of failure.
    pub enum FailureClass {
        /// A safety property was violated: something bad happened.
        Safety = "safety",
        /// A liveness property was violated: something good did not happen in time.
        Liveness = "liveness",
        /// A node panicked.
        Panic = "panic",
        /// Two runs of the same seed differed.
        Nondeterminism = "nondeterminism",
        /// A task kept waking itself without end.
        Livelock = "livelock",
        /// All tasks were blocked, and no pending event could wake them.
        Deadlock = "deadlock",
        /// The run exceeded its memory limit.
        Memory = "memory",
        /// The run exceeded its limit on steps or on wall-clock time.
        Time = "time",
        /// The process that ran the seed crashed, twice. Only a sweep survives this and can report
        /// it.
        Died = "died",
    }

    /// The reason why a planned fault had no effect.
    pub enum NoEffectReason {
        /// The load phase or the run ended before the fault was due.
        Late = "late",
        /// The fault's trigger event did not occur, or did not occur often enough.
        NoEvent = "no_event",
        /// The run branched from its seed, and the fault was due on the wrong side of the branch
        /// point.
        Branched = "branched",
        /// No host matched the fault's selector.
        Nobody = "nobody",
        /// The fault's hosts were skipped to stay within `[tolerates]`.
        Spared = "spared",
        /// The fault's hosts were down when it fired.
        Down = "down",
        /// The fault fired, but nothing happened that it could affect.
        Unmet = "unmet",
    }
}

impl Verdict {
    /// Returns the process exit code for this verdict. For `Fail`, the code depends on `class`.
    pub fn exit_code(self, class: Option<FailureClass>) -> i32 {
        match (self, class.unwrap_or(FailureClass::Safety)) {
            (Verdict::Pass | Verdict::Shown, _) => exit::OK,
            (Verdict::NotShown, _) => exit::NOT_SHOWN,
            (Verdict::Vacuous | Verdict::Unknown, _) => exit::VACUOUS,
            (Verdict::Flaky, _) => exit::NONDETERMINISM,
            (Verdict::Fail, FailureClass::Safety) => exit::SAFETY,
            (Verdict::Fail, FailureClass::Liveness) => exit::LIVENESS,
            (Verdict::Fail, FailureClass::Panic) => exit::PANIC,
            (Verdict::Fail, FailureClass::Nondeterminism) => exit::NONDETERMINISM,
            (Verdict::Fail, FailureClass::Livelock | FailureClass::Deadlock) => exit::STUCK,
            (Verdict::Fail, FailureClass::Memory | FailureClass::Time | FailureClass::Died) => {
                exit::LIMIT
            }
        }
    }
}

/// Implements `Serialize` and `Deserialize` for enums that appear in JSON as their keywords.
macro_rules! serde_as_keyword {
    ($($kind:ident)+) => {
        $(impl Serialize for $kind {
            fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
                to.serialize_str(self.word())
            }
        }

        impl<'de> Deserialize<'de> for $kind {
            fn deserialize<D: Deserializer<'de>>(from: D) -> Result<$kind, D::Error> {
                let word = String::deserialize(from)?;
                let known = $kind::ALL.iter().copied().find(|known| known.word() == word);
                known.ok_or_else(|| de::Error::custom(format!("unknown keyword `{word}`")))
            }
        })+
    };
}
serde_as_keyword!(Verdict FailureClass NoEffectReason);

/// Exit codes of the program.
pub mod exit {
    /// The verdict is `pass` or `shown`.
    pub const OK: i32 = 0;
    /// A safety violation.
    pub const SAFETY: i32 = 1;
    /// A liveness violation.
    pub const LIVENESS: i32 = 2;
    /// A node panicked.
    pub const PANIC: i32 = 3;
    /// Two runs of the same seed differed.
    pub const NONDETERMINISM: i32 = 4;
    /// The verdict is `not_shown`, a `sometimes` check was never satisfied, or no fault had an
    /// effect in any seed.
    pub const NOT_SHOWN: i32 = 5;
    /// The verdict is `unknown` or `vacuous`.
    pub const VACUOUS: i32 = 6;
    /// Livelock or deadlock.
    pub const STUCK: i32 = 7;
    /// A memory or time limit was exceeded, or a worker process crashed.
    pub const LIMIT: i32 = 8;
    /// The command line is invalid.
    pub const USAGE: i32 = 64;
    /// An input file is invalid.
    pub const DATA: i32 = 65;
    /// An I/O operation failed.
    pub const IO: i32 = 74;
    /// The program was interrupted.
    pub const INTERRUPTED: i32 = 130;
}

/// A violation of an invariant or property.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Violation {
    /// The name of the check, or `kernel` for a failure that the engine itself detected.
    pub check: String,
    /// Virtual time in nanoseconds.
    pub at_ns: Time,
    /// The names of the hosts involved.
    pub hosts: Vec<String>,
    /// A one-sentence description of the violation.
    pub text: String,
}

impl Violation {
    /// [`Self::hosts`], followed by the hosts that the first line names. The line may quote a program,
    /// and a user's liveness check can say only in words what it waits for.
    pub fn blamed_hosts(&self) -> Vec<&str> {
        let sentence = self.text.lines().next().unwrap_or_default();
        // `c1-0` is a key, and `n1.wal` a file.
        let words = sentence.split(|c: char| !c.is_alphanumeric() && !"-_.".contains(c));
        let words =
            words.flat_map(|word| word.split("..")).map(|word| word.trim_matches(['.', '-']));
        let is_host =
            |word: &&str| word.strip_prefix(['n', 'c']).is_some_and(|it| it.parse::<u16>().is_ok());
        self.hosts.iter().map(String::as_str).chain(words.filter(is_host)).collect()
    }
}

/// An anomaly that a check did not report as a violation, because injected faults explain it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Excuse {
    /// The name of the check.
    pub check: String,
    /// The number of excused cases.
    pub count: u64,
    /// A one-sentence description of the anomaly.
    pub text: String,
}

/// One event in the trace of a run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RunTraceLine {
    /// Virtual time in nanoseconds.
    pub at: Time,
    /// The host's name.
    pub host: String,
    /// The subsystem that emitted the event.
    pub source: &'static str,
    /// The event's name.
    pub word: &'static str,
    /// The event's human-readable text.
    pub text: String,
    /// The event's importance.
    pub weight: EventWeight,
    /// One character per node, showing the node's role after the event.
    pub marks: Vec<char>,
}

impl RunTraceLine {
    /// The fields of the `KernelEvent::Fault` that the line shows: its kind and its description.
    pub fn fault(&self) -> Option<(&str, &str)> {
        self.text.split_once(' ').filter(|_| (self.source, self.word) == ("fault", "fault"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_files_and_quoted_output_are_not_blamed() {
        let text = "c2 read c1-0 from n4.wal on n1/db, unlike n2..n3.\nn5".to_string();
        let violation =
            Violation { check: String::new(), at_ns: 0, hosts: vec!["n9".into()], text };
        assert_eq!(violation.blamed_hosts(), ["n9", "c2", "n1", "n2", "n3"]);
    }
}
