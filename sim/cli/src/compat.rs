//! Released items that have moved.

pub use host::text::quoted;
