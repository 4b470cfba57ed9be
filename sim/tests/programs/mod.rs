//! Tests of unmodified Linux programs on simulated hosts.

mod assertions;
pub mod clusters;
mod cost;
mod crash;
mod faulted_host;
mod files;
mod project;
mod real_machine;
mod replay;
mod search;
mod storm_api;
pub mod syscalls;
mod tcp;
mod threads;
mod variation;
