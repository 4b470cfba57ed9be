//! Reads the files that users write: [`text`] decodes them, and [`doc`] turns TOML into the settings that
//! `host::settings!` declares, with a location for each error.

pub mod doc;
mod problem;
pub mod text;
