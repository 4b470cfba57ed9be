//! What a program reports about its assertions.

use host::{DigestField, DigestInputBuffer};

/// What an assertion requires.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum AssertionKind {
    /// The condition is never false, and some run evaluates it.
    Always,
    /// The condition is never false.
    AlwaysOrUnreachable,
    /// The condition is true in some run.
    Sometimes,
    /// Some run gets here.
    Reachable,
    /// No run gets here.
    Unreachable,
}

impl AssertionKind {
    /// The name of the function in the SDKs.
    pub fn as_str(self) -> &'static str {
        match self {
            AssertionKind::Always => "always",
            AssertionKind::AlwaysOrUnreachable => "always_or_unreachable",
            AssertionKind::Sometimes => "sometimes",
            AssertionKind::Reachable => "reachable",
            AssertionKind::Unreachable => "unreachable",
        }
    }
}

/// An assertion in a program. Its kind and message identify it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Assertion {
    /// What it requires.
    pub kind: AssertionKind,
    /// Its name.
    pub message: String,
    /// `file:line in function`, or as much of that as is known.
    pub location: String,
}

impl Assertion {
    pub fn new(kind: AssertionKind, message: String, location: String) -> Assertion {
        Assertion { kind, message, location }
    }

    /// The kind and the message: `sometimes "the cache is full"`.
    pub fn name(&self) -> String {
        format!("{} {:?}", self.kind.as_str(), self.message)
    }
}

/// The location is omitted, because it may name the directory in which the program was built.
impl DigestField for Assertion {
    fn note(&self, fields: &mut DigestInputBuffer<'_>) {
        fields.text(self.kind.as_str()).text(&self.message);
    }
}

host::events! {
    /// What a program reports about its assertions. The SDKs report only the first true and the first
    /// false evaluation of each in a process.
    pub enum AssertionEvent: "assertion" {
        /// The program has this assertion, or it is a `sometimes` whose condition is false.
        Declared = "assertion_declared" {
            /// The assertion.
            assertion: Assertion,
        } => Fine, "declares {}", assertion.name();
        /// A condition was true, or a `reachable` was reached.
        Held = "assertion_held" {
            /// The assertion.
            assertion: Assertion,
        } => Detail, "satisfies {}", assertion.name();
        /// The condition of an `always` was false, or an `unreachable` was reached.
        Violated = "assertion_violated" {
            /// The assertion.
            assertion: Assertion,
            /// The values that the program attached, as JSON, or nothing.
            details: String = untold,
        } => Story, "violates {}", assertion.name();
        /// A line is not in the protocol.
        Rejected = "assertion_rejected" {
            /// What is wrong.
            why: String,
            /// The start of the line.
            line: String = untold,
        } => Story, "writes an invalid assertion: {why}";
    }
}
