//! One module per command, with its arguments and the function that runs it.

pub mod calibrate;
pub mod cause;
pub mod check_program;
pub mod compare;
pub mod diff;
pub mod explain;
pub mod incidents;
pub mod judge;
pub mod list;
pub mod man;
pub mod merge;
pub mod plants;
pub mod probe;
pub mod reproduce;
pub mod run;
pub mod show;
pub mod shrink;
pub mod state;
pub mod storm;
pub mod study;
pub mod sweep;
pub mod tour;
pub mod tune;
pub mod update_results;
pub mod verify;
pub mod witness;
