//! What a program shows from outside: what it prints, and calls that nobody answers. It is in the story with
//! virtual time, and in the digest.
//! Left out: facts from inside; those a program of its own would have to state.

use host::{Event, Facts, Weight};

/// A fact about a program.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ProgramEvent {
    /// It printed a line.
    Printed { text: String },
    /// It made a call that has no answer; said once for each call.
    Unanswered { call: u64, program: String },
    /// A client asks a service in vain; each reason is said once.
    Unserved { why: String },
    /// A client's command has ended, and not with 0.
    Ended { code: i32 },
    /// A client's command printed something that looks like an operation and is none; once per run of
    /// the command.
    Untold { why: String },
    /// It waits for connections.
    Listens { address: String, only_here: bool },
    /// A client has read something that no client wrote. The built-in workloads leave this to the checks.
    Damaged { key: String, value: String },
    /// The host can't go on with a program, and why.
    Stuck { why: String },
    /// A process has ended by a signal of its own making.
    Died { program: String, signal: u64 },
}

impl ProgramEvent {
    /// The words that a trigger can wait for.
    pub const WORDS: &'static [&'static str] = &[
        "printed",
        "unanswered",
        "unserved",
        "ended",
        "untold",
        "listens",
        "damaged",
        "stuck",
        "program_died",
    ];
}

impl Event for ProgramEvent {
    fn source(&self) -> &'static str {
        "program"
    }

    fn word(&self) -> &'static str {
        match self {
            ProgramEvent::Printed { .. } => "printed",
            ProgramEvent::Unanswered { .. } => "unanswered",
            ProgramEvent::Unserved { .. } => "unserved",
            ProgramEvent::Ended { .. } => "ended",
            ProgramEvent::Untold { .. } => "untold",
            ProgramEvent::Listens { .. } => "listens",
            ProgramEvent::Damaged { .. } => "damaged",
            ProgramEvent::Stuck { .. } => "stuck",
            ProgramEvent::Died { .. } => "program_died",
        }
    }

    fn text(&self) -> String {
        match self {
            ProgramEvent::Printed { text } => format!("prints: {text}"),
            ProgramEvent::Unanswered { call, program } => {
                let call = crate::call::name(*call as i64);
                format!("{program} makes the system call `{call}`, which has no answer here")
            }
            ProgramEvent::Unserved { why } => format!("is not served: {why}"),
            ProgramEvent::Ended { code } => format!("the command ends with {code}"),
            ProgramEvent::Untold { why } => format!("prints an unusable operation: {why}"),
            ProgramEvent::Listens { address, only_here: false } => format!("listens at {address}"),
            ProgramEvent::Listens { address, only_here: true } => {
                format!("listens at {address}, where no other host finds it")
            }
            ProgramEvent::Damaged { key, value } => format!("reads {key} as {value:?}"),
            ProgramEvent::Stuck { why } => why.clone(),
            ProgramEvent::Died { program, signal } => format!("{program} died of signal {signal}"),
        }
    }

    fn facts(&self, facts: &mut Facts<'_>) {
        match self {
            ProgramEvent::Printed { text } => facts.word(text),
            ProgramEvent::Unanswered { call, program } => facts.num(*call).word(program),
            ProgramEvent::Unserved { why }
            | ProgramEvent::Untold { why }
            | ProgramEvent::Stuck { why } => facts.word(why),
            ProgramEvent::Ended { code } => facts.num(*code as u64),
            ProgramEvent::Listens { address, .. } => facts.word(address),
            ProgramEvent::Damaged { key, value } => facts.word(key).word(value),
            ProgramEvent::Died { program, signal } => facts.word(program).num(*signal),
        };
    }

    fn weight(&self) -> Weight {
        match self {
            ProgramEvent::Printed { .. } | ProgramEvent::Ended { .. } => Weight::Detail,
            _ => Weight::Story,
        }
    }

    fn warns(&self) -> bool {
        use ProgramEvent::*;
        !matches!(self, Printed { .. } | Ended { .. } | Listens { only_here: false, .. })
    }
}
