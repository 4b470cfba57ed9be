//! Tests of real `wavetank-node` processes. `cargo real-test` runs them, one at a time: see
//! `process::lock_out_other_tests`.

#![cfg(any(not(madsim), clippy))]
#![allow(clippy::disallowed_methods, clippy::disallowed_types, clippy::disallowed_macros)]

// Shared by the tests below.
mod cluster;
mod process;

mod damaged_disks;
mod five_processes;
mod formats;
mod garbage_traffic;
mod hostile;
#[cfg(target_os = "linux")]
mod no_authentication;
#[cfg(target_os = "linux")]
mod no_stderr;
mod three_processes;
