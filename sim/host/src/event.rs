//! Typed facts. A node says what it did; checks judge, the trace tells, the digest remembers. An event is
//! consumed by reference at the moment it happens and carries ranges, not payloads.
//! Text, facts and weight are asked for separately, so a sweep never formats a line; `events!` makes all of
//! them out of one list.

use std::any::Any;
use std::fmt::Debug;
use std::sync::Arc;

/// What a host is, for the story's columns and for selectors such as `on = "leader"`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Role {
    /// The word selectors use: `leader`, `follower`, `candidate`.
    pub word: &'static str,
    /// One character in the story's column.
    pub mark: char,
}

/// How much an event matters to a person who reads the story.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Weight {
    /// Only in `--trace full`.
    Fine,
    /// In `--trace short`.
    Detail,
    /// Worth a line of a story of twenty.
    Story,
}

/// A fact that a node records.
pub trait Event: Any + Debug {
    /// The subsystem that speaks: `raft`, `store`.
    fn source(&self) -> &'static str;
    /// The word that triggers wait for: `snapshot_started`.
    fn word(&self) -> &'static str;
    /// One line for people; the host and the time are added by others.
    fn text(&self) -> String;
    /// Everything that the digest should notice. No addresses, no wall time.
    fn facts(&self, facts: &mut Facts<'_>);
    /// How much it matters to a reader.
    fn weight(&self) -> Weight {
        Weight::Detail
    }
    /// Whether it is for whoever looks after the machine, as a log's warning is.
    fn warns(&self) -> bool {
        false
    }
    /// What the host has become by it.
    fn role(&self) -> Option<Role> {
        None
    }
}

/// Where an event puts what the digest should notice.
pub struct Facts<'a>(&'a mut Vec<u8>);

impl<'a> Facts<'a> {
    /// Facts are collected into this buffer.
    #[inline]
    pub fn new(buffer: &'a mut Vec<u8>) -> Facts<'a> {
        Facts(buffer)
    }

    /// A number.
    #[inline]
    pub fn num(&mut self, n: u64) -> &mut Self {
        self.0.extend_from_slice(&n.to_le_bytes());
        self
    }

    /// A word; its length goes in as well, so that two words never run together.
    #[inline]
    pub fn word(&mut self, s: &str) -> &mut Self {
        self.num(s.len() as u64);
        self.0.extend_from_slice(s.as_bytes());
        self
    }
}

/// What the digest can notice: a field of an event.
pub trait Fact {
    /// Puts it there.
    fn note(&self, facts: &mut Facts<'_>);
}

macro_rules! note {
    ($($kind:ty),* => |$facts:ident, $it:ident| $how:expr) => {
        $(impl Fact for $kind {
            #[inline]
            fn note(&self, $facts: &mut Facts<'_>) {
                let $it = self;
                $how;
            }
        })*
    };
}

note!(bool, i16, i32, i64, u32 => |facts, it| facts.num(*it as u64));
note!(u64 => |facts, it| facts.num(*it));
note!(&'static str, String, Arc<str> => |facts, it| facts.word(it));

/// Nothing is a number that nothing else is.
impl Fact for Option<u64> {
    fn note(&self, facts: &mut Facts<'_>) {
        self.unwrap_or(u64::MAX).note(facts);
    }
}

impl<T: Fact> Fact for Vec<T> {
    fn note(&self, facts: &mut Facts<'_>) {
        self.iter().for_each(|one| one.note(facts));
    }
}

/// Declares the facts that a node records: each with its word, its fields, how much it matters and what it
/// says to people. The digest gets the fields in order, but for those that are marked `= untold`. What
/// else [`Event`] has may follow in a block `impl`.
///
/// ```
/// host::events! {
///     /// What a lamp does.
///     pub enum LampEvent: "lamp" {
///         /// It is dark.
///         Dark = "dark" => Detail, "is dark";
///         /// It shines.
///         Lit = "lit" {
///             /// How brightly.
///             lumen: u64,
///             /// Since when.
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
        pub enum $event {
            $( $(#[doc = $doc])* $name $({ $( $(#[doc = $field_doc])* $field: $kind, )* })?, )*
        }

        impl $event {
            /// The words of all events, for triggers.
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

            fn facts(&self, facts: &mut $crate::Facts<'_>) {
                match self {
                    $( $event::$name $({ $($field),* })? => {
                        $($( $crate::events!(@note facts $field $($untold)?); )*)?
                    } )*
                }
            }

            fn weight(&self) -> $crate::Weight {
                use $crate::Weight::*;
                match self { $( $event::$name $({ $($field),* })? => $weight, )* }
            }

            $($($more)*)?
        }
    };
    (@note $facts:ident $field:ident) => { $crate::Fact::note($field, $facts) };
    (@note $facts:ident $field:ident untold) => {};
}
