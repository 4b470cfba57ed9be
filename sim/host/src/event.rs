//! Typed events, by which a node reports its actions to the checks, the trace and the digest. An
//! event is consumed by reference when it is emitted, and carries ranges instead of payloads.
//!
//! Its text, digest fields and importance come from separate methods, so a sweep never formats any
//! text. The `events!` macro generates all of them from one declaration.

use std::any::Any;
use std::fmt::Debug;
use std::sync::Arc;

/// A host's role, used in the timeline's columns and in selectors such as `on = "leader"`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Role {
    /// The name that selectors use: `leader`, `follower`, `candidate`.
    pub word: &'static str,
    /// The character that shows this role in the host's timeline column.
    pub mark: char,
}

/// The importance of an event, which determines the output that shows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum EventWeight {
    /// Shown only by `--trace full`.
    Fine,
    /// Also shown by `--trace short`.
    Detail,
    /// Important enough for the timeline, which has about twenty lines.
    Story,
}

/// A fact that the checks of any system can use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
#[allow(missing_docs, reason = "the variants describe their fields")]
pub enum Meaning<'a> {
    /// The leader or the members change on request, so an election is no failure.
    IntendedChange,
    /// In `epoch`, the in-sync set of a topic's partition has `size` replicas.
    InSyncSet { topic: &'a Arc<str>, partition: u32, epoch: i32, size: usize },
    /// The host holds the lease of `partition` under a fencing `token`, until its monotonic clock
    /// reaches `expiry_ns`.
    PartitionLease { partition: u32, token: u64, expiry_ns: u64 },
    /// A client has queued this many writes.
    WritesQueued(u64),
    /// A client has dropped this many queued writes unsent, because a shrunk plan omits them.
    WritesOmitted(u64),
}

/// An event that a node emits.
pub trait Event: Any + Debug {
    /// The subsystem that emits the event: `raft`, `store`.
    fn source(&self) -> &'static str;
    /// The event's name, which fault triggers match: `snapshot_started`.
    fn word(&self) -> &'static str;
    /// A one-line, human-readable description, without the host and the time.
    fn text(&self) -> String;
    /// Writes the fields that are hashed into the digest. They must not include addresses or
    /// wall-clock time.
    fn facts(&self, fields: &mut DigestInputBuffer<'_>);
    /// The event's importance to a reader.
    fn weight(&self) -> EventWeight {
        EventWeight::Detail
    }
    /// Returns whether the event is a warning for the operator.
    fn warns(&self) -> bool {
        false
    }
    /// The host's new role, if this event changes it.
    fn role(&self) -> Option<Role> {
        None
    }
    /// Whether every other host stops being the leader, although it does not report that.
    fn deposes_other_leaders(&self) -> bool {
        false
    }
    /// How the event changes a lease. Either all events of a name do that, or none does.
    fn lease_change(&self) -> Option<crate::LeaseChange> {
        None
    }
    /// What the event means to checks that do not know its type. Either all events of a name have a
    /// meaning, or none has.
    fn meaning(&self) -> Option<Meaning<'_>> {
        None
    }
    /// The line of output that the event reports, which fault triggers can match.
    fn printed_line(&self) -> Option<&str> {
        None
    }
}

/// The buffer to which an event writes the fields that are hashed into the digest.
pub struct DigestInputBuffer<'a>(&'a mut Vec<u8>);

impl<'a> DigestInputBuffer<'a> {
    /// Creates a writer that appends to `buffer`.
    #[inline]
    pub fn new(buffer: &'a mut Vec<u8>) -> DigestInputBuffer<'a> {
        DigestInputBuffer(buffer)
    }

    /// Appends a number.
    #[inline]
    pub fn num(&mut self, n: u64) -> &mut Self {
        self.0.extend_from_slice(&n.to_le_bytes());
        self
    }

    /// Appends a string with a length prefix, so that adjacent strings are unambiguous.
    #[inline]
    pub fn text(&mut self, s: &str) -> &mut Self {
        self.num(s.len() as u64);
        self.0.extend_from_slice(s.as_bytes());
        self
    }
}

/// A type of event field that can be hashed into the digest.
pub trait DigestField {
    /// Appends the value to the digest input.
    fn note(&self, fields: &mut DigestInputBuffer<'_>);
}

macro_rules! impl_digest_field {
    ($($kind:ty),* => |$facts:ident, $it:ident| $how:expr) => {
        $(impl DigestField for $kind {
            #[inline]
            fn note(&self, $facts: &mut DigestInputBuffer<'_>) {
                let $it = self;
                $how;
            }
        })*
    };
}

impl_digest_field!(bool, i16, i32, i64, u32 => |fields, it| fields.num(*it as u64));
impl_digest_field!(u64 => |fields, it| fields.num(*it));
impl_digest_field!(&'static str, String, Arc<str> => |fields, it| fields.text(it));

/// `None` is encoded as `u64::MAX`, which no actual value is expected to equal.
impl DigestField for Option<u64> {
    fn note(&self, fields: &mut DigestInputBuffer<'_>) {
        self.unwrap_or(u64::MAX).note(fields);
    }
}

impl<T: DigestField> DigestField for Vec<T> {
    fn note(&self, fields: &mut DigestInputBuffer<'_>) {
        self.iter().for_each(|one| one.note(fields));
    }
}

/// Declares an enum of the events that a node emits. Each variant has a name, fields, an importance
/// and a format string. Fields are hashed into the digest in order, except those marked `= untold`.
/// Other [`Event`] methods can follow in an `impl` block.
///
/// ```
/// host::events! {
///     /// Events of a lamp.
///     pub enum LampEvent: "lamp" {
///         /// The lamp was switched off.
///         Dark = "dark" => Detail, "is dark";
///         /// The lamp was switched on.
///         Lit = "lit" {
///             /// The brightness.
///             lumen: u64,
///             /// The time at which it was switched on.
///             since_ns: u64 = untold,
///         } => if *lumen > 900 { Story } else { Fine }, "shines with {lumen} lm";
///     }
/// }
/// ```
#[macro_export]
macro_rules! events {
    (
        $(#[doc = $about:literal])*
        $(#[derive($also:ident)])?
        // `$empty` matches nothing. An optional part needs a variable to be repeated below.
        $(#[non_exhaustive $($empty:tt)*])?
        pub enum $event:ident : $source:literal {
            $(
                $(#[doc = $doc:literal])*
                $name:ident = $word:literal $({
                    $( $(#[doc = $field_doc:literal])* $field:ident : $kind:ty $(= $untold:ident)? ),*
                    $(,)?
                })? => $weight:expr, $text:literal $(, $said:expr)* ;
            )*
        }
        $(impl { $($more:tt)* })?
    ) => {
        $(#[doc = $about])*
        #[derive(Clone, $($also,)? Debug, PartialEq, Eq)]
        $(#[non_exhaustive $($empty)*])?
        pub enum $event {
            $( $(#[doc = $doc])* $name $({ $( $(#[doc = $field_doc])* $field: $kind, )* })?, )*
        }

        impl $event {
            /// The names of all events, for fault triggers.
            pub const WORDS: &'static [&'static str] = &[$($word),*];
        }

        #[allow(unused_variables)]
        impl $crate::Event for $event {
            fn source(&self) -> &'static str {
                $source
            }

            fn word(&self) -> &'static str {
                match self { $( $event::$name { .. } => $word, )* }
            }

            fn text(&self) -> ::std::string::String {
                match self {
                    $( $event::$name $({ $($field),* })? => ::std::format!($text $(, $said)*), )*
                }
            }

            fn facts(&self, facts: &mut $crate::DigestInputBuffer<'_>) {
                match self {
                    $( $event::$name $({ $($field),* })? => {
                        $($( $crate::events!(@note facts $field $($untold)?); )*)?
                    } )*
                }
            }

            fn weight(&self) -> $crate::EventWeight {
                use $crate::EventWeight::*;
                match self { $( $event::$name $({ $($field),* })? => $weight, )* }
            }

            $($($more)*)?
        }
    };
    (@note $facts:ident $field:ident) => { $crate::DigestField::note($field, $facts) };
    (@note $facts:ident $field:ident untold) => {};
}

/// A change to a lease of the host that emits an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaseChange {
    /// Tells apart the leases that a host may hold concurrently.
    pub group: u32,
    /// When it expires on the host's monotonic clock, or `None` if the host has released it.
    pub expiry_ns: Option<u64>,
}
