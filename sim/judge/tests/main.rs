//! Tests of the history checker's public API.

// Shared by the tests below.
mod generate;

mod brute;
mod classic;
mod hard;
mod lines;
mod metamorphic;
mod proofs;
mod recorded;
