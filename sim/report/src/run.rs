//! Reports of a single run.

pub mod curves;
pub mod death;
mod faults;
pub mod files;
mod html;
pub(crate) mod idle;
pub mod labels;
pub mod logs;
pub mod metrics;
pub mod progress;
mod record;
mod relevance;
pub mod text;
pub mod timeline;
pub mod why;
