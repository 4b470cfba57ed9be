//! Tests of the real backend and of the conformance suite.

// Shared by the tests below.
mod bench;

mod real_backend;
mod wrong_backend;
