//! Tests of the mode in which each host is a process. They need a build without compiler flags, and the
//! simulator. A re-executed test skips its earlier `Sim`s, so here only the last one of a test may fail.

#![cfg(not(madsim))]

#[path = "../clocks.rs"]
mod clocks;
mod hosts;
#[path = "../idle_clients.rs"]
mod idle_clients;
#[path = "../lease.rs"]
mod lease;
#[path = "../register.rs"]
mod register;
mod replay;
#[path = "../support.rs"]
mod support;
mod unshared_state;
