//! Tests of histories recorded by other programs: every dialect parses, every model has valid and
//! invalid examples, and verdicts on small random histories match brute force. The histories are
//! written in a shorthand that expands to a log or to EDN.

mod dialects;
mod durable;
mod entries;
mod evidence;
mod models;
mod orders;
mod program_order;
mod proofs;
mod random;
mod shorthand;
mod stale;
mod transactions;
