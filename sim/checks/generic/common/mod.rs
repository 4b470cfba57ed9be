//! Building blocks for the checks of several subjects.

pub mod availability;
pub mod counter;
pub mod cut_off;
pub mod entry;
pub mod evidence;
pub mod fault_free;
mod if_heard;
pub mod masking;
pub mod metric;
pub mod node;
pub(crate) mod operation;
pub mod operation_log;
pub mod phase;
pub mod rule;
pub mod statistics;
pub mod steady_state;
