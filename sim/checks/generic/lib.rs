//! The checks and metrics that apply to any node, and in [`common`] the parts from which the systems
//! build theirs.

#[macro_use]
mod macros;

pub mod client;
pub mod common;
pub mod elections;
pub mod resources;
