//! Shrinks a failing plan to the smallest one found that fails in the same way.
//!
//! [`Shrinker`] shrinks a seed on all CPUs. [`shrink`] is only the search strategy, and delegates
//! running the candidates to a [`Judge`].

mod search;
mod strategy;
mod trial;

pub use search::{Budget, ShrinkResult, Shrinker, Size, Step, size};
pub use strategy::{Case, FailingCase, Failure, Judge, shrink, waited};

// Released names.
#[doc(hidden)]
pub use self::FailingCase as Seen;
