//! Measures what pieces of node code cost on this machine.
//!
//! Each piece runs on a real host and is repeated until a round lasts 2 ms. The rounds of all pieces are
//! interleaved, so a slow period of the machine affects them equally. The cost of a kind of work is a line
//! through the medians of its sizes.
//!
//! Not modelled: cold caches and a busy machine.

mod cost;
mod environment;
mod measure;
mod profile;
mod text;

pub use cost::Costs;
pub use measure::{Config, run};
pub use profile::{check_profile_name, profile};
pub use text::text;
