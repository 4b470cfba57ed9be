//! Reports of a single run.

pub mod html;
pub mod idle;
pub mod page;
pub mod record;
pub mod story;
