//! Measures machines, chooses timeouts for them, and compares predictions with real runs.
//!
//! [`probe`] writes a profile of the user's machines, [`timeouts`] finds the heartbeat and election timeout
//! that hold on them, and [`compare`] runs the same load for real and in simulation. Each takes a config,
//! reports diagnostics through [`Session::note`](kernel::session::Session::note), and returns a result that
//! can be rendered as a [`Layout`](report::layout::Layout) or as JSON.
//!
//! This crate serves the command line; its interface may change with any version.

pub mod compare;
pub mod machine;
pub mod probe;
pub mod systems;
pub mod timeouts;
