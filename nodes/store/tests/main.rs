//! Tests of the store on the real backend, with all nodes in this process.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)]

// Shared by the tests below.
mod nodes;

mod one_node;
mod real_three;
