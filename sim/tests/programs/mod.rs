//! Tests of unmodified Linux programs on simulated hosts.

mod aio;
mod assertions;
mod client_faults;
pub mod clusters;
mod compose;
mod computation;
mod containers;
mod cost;
mod crash;
mod deployments;
mod engine;
mod faulted_host;
mod files;
mod images;
mod large_plans;
mod listed;
mod project;
mod real_machine;
mod replay;
mod search;
mod services;
mod storm_api;
pub mod syscalls;
mod tcp;
mod templates;
mod threads;
mod variation;
