//! The workloads that apply to any node, and in [`common`] the parts from which the systems build
//! theirs.

#[macro_use]
mod macros;

pub mod common;

cfg_if! {
    if #[cfg(all())] {
        mod await_leader;
    }
}
