//! Uses every public item of the releases, so it compiles only while the workspace stays compatible
//! with them. `.ci/api` type-checks it; nothing builds or runs it.

// Deprecating a released item is compatible, and nothing here is ever called.
#![allow(warnings, clippy::all)]

#[rustfmt::skip]
mod generated;
mod macros;

/// A value of any type.
fn any<T>() -> T {
    unreachable!("this crate is only type-checked")
}

/// Requires that a future is `Send`.
fn send<F: Send>(future: F) -> F {
    future
}

fn main() {}
