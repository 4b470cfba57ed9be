//! Re-exports of released items that have moved to other crates.

pub use host::text::quoted;
