//! The measured costs of programs' computation. They depend on the real machine, so they are an input
//! of a run, like its profile: a run that is given the costs of an earlier one repeats it exactly.
//!
//! The `ledger` of a run decides what each stop of a program costs, and records that as a
//! [`CostTrace`]. The `store` of a scenario keeps those traces for later runs of the same seed, and
//! `file` is their stored format.

mod file;
mod ledger;
mod store;

use std::sync::Arc;

pub use file::{CostsFileError, StoredCosts};
pub(crate) use ledger::{CostLedger, Stop};
pub(crate) use store::{CostStore, VerdictCosts};

use crate::Time;

/// A stop at which a run has charged a cost, or has only recorded where it was.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CostEntry {
    /// The number of stops on all hosts up to this one. The first is 1.
    pub number: u64,
    pub stop: Stop,
    /// CPU time on the machine that measured it.
    pub cost_us: u64,
}

/// The costs of one simulation, in the order of its stops. A stop between two entries costs nothing,
/// and the last entry is the last stop.
pub(crate) type CostTrace = Arc<[CostEntry]>;

/// The costs that replay a verdict: those of its run, and of the control runs that its checks asked
/// for.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MeasuredCosts {
    pub(crate) seed: u64,
    pub(crate) traces: Vec<CostTrace>,
}

impl MeasuredCosts {
    /// The seed to which they belong.
    pub fn seed(&self) -> u64 {
        self.seed
    }

    /// Whether no program has run.
    pub fn is_empty(&self) -> bool {
        self.traces.is_empty()
    }

    pub(crate) fn of_seed(seed: u64) -> MeasuredCosts {
        MeasuredCosts { seed, traces: Vec::new() }
    }

    pub(crate) fn add(&mut self, trace: &CostTrace) {
        if !trace.is_empty() && !self.traces.contains(trace) {
            self.traces.push(trace.clone());
        }
    }

    /// Whether a run with these costs finds all of `other`'s.
    pub fn contains(&self, other: &MeasuredCosts) -> bool {
        self.seed == other.seed && other.traces.iter().all(|trace| self.traces.contains(trace))
    }
}

/// The longest virtual time between two entries, apart from times without any stop. A run notices
/// only at an entry that it has left a trace, so a cost can be late by this much, once.
const ENTRY_INTERVAL_MAX_NS: Time = 20_000_000;
