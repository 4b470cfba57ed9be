//! Checks that apply to any node.

pub(crate) mod client;
pub(crate) mod resources;
