//! Renders the results that only the command line has. `report` renders runs and sweeps.

pub mod breakpoint;
pub mod cause;
pub mod check_program;
pub mod crash;
pub mod explanations;
pub mod gdb;
pub mod grep;
pub mod junit;
pub mod list;
pub mod log;
pub mod reference;
pub mod run_json;
pub mod show;
pub mod state;
pub mod tour;
