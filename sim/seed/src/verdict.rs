//! The closed lists that a run is judged by: verdicts, kinds of failure and exit codes, and what is said in
//! evidence: violations, excuses, lines of the trace. Everybody below `outcome` who finds something speaks in
//! these. Left out: how one follows from the other, which is `run`'s and `outcome`'s.

use host::Weight;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

use crate::Time;

host::settings! {
    /// The verdict on one run.
    pub enum Verdict {
        /// Every claim held.
        Pass = "pass",
        /// Some claim did not.
        Fail = "fail",
        /// Every claim held and every symptom was there.
        Shown = "shown",
        /// Every claim held and some symptom was missing.
        NotShown = "not_shown",
        /// So little happened that nothing was tested.
        Vacuous = "vacuous",
        /// A check could not decide.
        Unknown = "unknown",
        /// Two runs of the seed differ; only a sweep, which runs some seeds twice, finds this.
        Flaky = "flaky",
    }

    /// What kind of failure it is.
    pub enum Class {
        /// Something bad happened.
        Safety = "safety",
        /// Something good did not happen in time.
        Liveness = "liveness",
        /// A node panicked.
        Panic = "panic",
        /// Two runs of one seed differ.
        Nondeterminism = "nondeterminism",
        /// A task wakes itself for ever.
        Livelock = "livelock",
        /// Everybody waits for somebody.
        Deadlock = "deadlock",
        /// The run holds more bytes than it may.
        Memory = "memory",
        /// The run takes more steps, or more wall time, than it may.
        Time = "time",
        /// The process that ran the seed died of it, twice; only a sweep outlives this and tells it.
        Died = "died",
    }

    /// Why a line of the plan did nothing.
    pub enum Why {
        /// The load, or the run, ended before it was due.
        Late = "late",
        /// The event that it waited for did not come, or not often enough.
        NoEvent = "no_event",
        /// It was due when the run had left its seed's draws, or had not yet.
        Branched = "branched",
        /// Nobody was as its selector says.
        Nobody = "nobody",
        /// `[tolerates]` spared its hosts.
        Spared = "spared",
        /// Its hosts were down when it acted.
        Down = "down",
        /// It acted, and nothing happened that it could have changed.
        Unmet = "unmet",
    }
}

impl Verdict {
    /// The exit code that it stands for, with the class of a failure.
    pub fn exit_code(self, class: Option<Class>) -> i32 {
        match (self, class.unwrap_or(Class::Safety)) {
            (Verdict::Pass | Verdict::Shown, _) => exit::OK,
            (Verdict::NotShown, _) => exit::NOT_SHOWN,
            (Verdict::Vacuous | Verdict::Unknown, _) => exit::VACUOUS,
            (Verdict::Flaky, _) => exit::NONDETERMINISM,
            (Verdict::Fail, Class::Safety) => exit::SAFETY,
            (Verdict::Fail, Class::Liveness) => exit::LIVENESS,
            (Verdict::Fail, Class::Panic) => exit::PANIC,
            (Verdict::Fail, Class::Nondeterminism) => exit::NONDETERMINISM,
            (Verdict::Fail, Class::Livelock | Class::Deadlock) => exit::STUCK,
            (Verdict::Fail, Class::Memory | Class::Time | Class::Died) => exit::LIMIT,
        }
    }
}

/// In JSON they are their words.
macro_rules! written_as_words {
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
                known.ok_or_else(|| de::Error::custom(format!("unknown word `{word}`")))
            }
        })+
    };
}
written_as_words!(Verdict Class Why);

/// Exit codes of the program.
pub mod exit {
    /// Pass or shown.
    pub const OK: i32 = 0;
    /// A safety violation.
    pub const SAFETY: i32 = 1;
    /// A liveness violation.
    pub const LIVENESS: i32 = 2;
    /// A node panicked.
    pub const PANIC: i32 = 3;
    /// Two runs of one seed differ.
    pub const NONDETERMINISM: i32 = 4;
    /// Not shown, a `sometimes` never reached, or no fault with an effect in any seed.
    pub const NOT_SHOWN: i32 = 5;
    /// Unknown or vacuous.
    pub const VACUOUS: i32 = 6;
    /// Livelock or deadlock.
    pub const STUCK: i32 = 7;
    /// Memory or time limit, or a worker that died.
    pub const LIMIT: i32 = 8;
    /// Wrong usage.
    pub const USAGE: i32 = 64;
    /// A bad input file.
    pub const DATA: i32 = 65;
    /// Input or output failed.
    pub const IO: i32 = 74;
    /// Interrupted.
    pub const INTERRUPTED: i32 = 130;
}

/// A violated claim.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Violation {
    /// The check's word, or `kernel` for the machinery's own verdicts.
    pub check: String,
    /// Virtual time in nanoseconds.
    pub at_ns: Time,
    /// Names of the hosts concerned.
    pub hosts: Vec<String>,
    /// One sentence.
    pub text: String,
}

/// Something that a check let pass although it is not as promised, for faults account for it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Excuse {
    /// The check's word.
    pub check: String,
    /// In how many cases.
    pub count: u64,
    /// One sentence.
    pub text: String,
}

/// A line of the trace.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Line {
    /// Virtual time in nanoseconds.
    pub at: Time,
    /// The host's name.
    pub host: String,
    /// The subsystem that speaks.
    pub source: &'static str,
    /// The event's word.
    pub word: &'static str,
    /// What it says.
    pub text: String,
    /// How much it matters.
    pub weight: Weight,
    /// One mark for every node, after the event.
    pub marks: Vec<char>,
}
