//! What every command with more than one run stands on: the [`session`], which finds scenarios by name in
//! its [`library`], worker processes, and the files in which results are stored.
//!
//! It prints nothing, and knows no node. It learns about programs through [`external_programs`].

pub mod aimed_run;
pub mod branch;
pub mod builder;
pub mod changes;
pub mod claims;
pub mod costs;
pub mod date;
pub mod default_faults;
pub mod error;
pub mod external_programs;
pub mod files;
pub mod hash;
pub mod json;
pub mod library;
pub mod origin;
pub mod parallel;
pub mod program_files;
pub mod result_store;
pub mod seeds;
pub mod session;
pub mod start_date;
pub mod stored_text;
pub mod text;
pub mod tour;
pub mod worker;

pub use external_programs::program_hosts;
