//! Shrinking: from a plan that fails to the smallest one found that fails in the same way.
//!
//! [`Shrinker`] shrinks a seed on all CPUs. [`shrink`] is the search strategy alone, which leaves running
//! the candidates to a [`Judge`].

mod search;
mod strategy;
mod trial;

pub use search::{Budget, ShrinkResult, Shrinker, Size, Step, size};
pub use strategy::{Case, Failure, Judge, Seen, shrink, waited};
