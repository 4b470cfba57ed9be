//! Shrinks a failing plan to the smallest one found that fails in the same way.
//!
//! [`Shrinker`] shrinks a seed on all CPUs. [`shrink`] is only the search strategy, and delegates
//! running the candidates to a [`ShrinkJudge`].

mod clients;
mod search;
pub mod strategy;
mod trial;

pub use clients::ClientActivity;
pub use search::{
    FailingRunSize, ShrinkBudget, ShrinkResult, ShrinkStep, Shrinker, shrink_and_count,
};
pub use strategy::{FailingCase, FailureIdentity, ShrinkCase, ShrinkJudge, shrink};
