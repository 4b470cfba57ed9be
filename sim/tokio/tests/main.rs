//! Tests of the simulated tokio, through its public API, with all hosts in one process.

#![cfg(madsim)]

mod clocks;
mod created_nodes;
mod escapes;
mod files;
mod harness;
mod idle_clients;
mod lease;
mod libc_sockets;
mod locked_keys;
mod madsim_code;
mod network;
mod register;
mod runtime;
mod scripts;
mod shared_memory;
mod support;
mod verdicts;
