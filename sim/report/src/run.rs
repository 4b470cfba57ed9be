//! Reports of a single run.

#[cfg(feature = "full")]
pub mod breakpoint;
pub(crate) mod curves;
pub(crate) mod death;
mod faults;
pub mod files;
#[cfg(feature = "full")]
pub mod gdb;
mod html;
pub(crate) mod idle;
pub mod labels;
pub mod logs;
pub mod metrics;
pub mod progress;
mod record;
mod relevance;
pub mod text;
pub(crate) mod timeline;
pub mod why;
