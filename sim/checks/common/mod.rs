//! Building blocks for the checks of several subjects.

pub(crate) mod availability;
pub(crate) mod counter;
pub(crate) mod cut_off;
pub(crate) mod entry;
pub(crate) mod evidence;
#[cfg(feature = "raft")]
pub(crate) mod fault_free;
#[cfg(feature = "elections")]
mod if_heard;
pub(crate) mod masking;
pub(crate) mod metric;
#[cfg(feature = "elections")]
pub(crate) mod node;
pub(crate) mod operation;
pub(crate) mod operation_log;
pub(crate) mod phase;
pub(crate) mod rule;
pub(crate) mod statistics;
pub(crate) mod steady_state;
