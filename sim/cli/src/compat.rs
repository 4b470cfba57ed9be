//! Re-exports of released items that have moved to other crates.

pub use host::text::shell_quote;

// Released names.
#[doc(hidden)]
pub use self::shell_quote as quoted;
