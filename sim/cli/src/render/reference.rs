//! The description of every name that a user can meet, as typed entries. `explain` renders one for
//! the terminal, and [`markdown`] renders all of them as the reference pages of the manual.
//!
//! Descriptions are read from the declarations, not repeated here.

mod entry;
mod keys;
pub mod markdown;
pub(crate) mod programs;
pub(crate) mod registered;
pub(crate) mod terms;
pub(crate) mod text;
mod vacuity;

pub use entry::{Entry, Parameter, Part, Topic};
use seed::registry::Registry;

/// Returns all entries. The caller describes the `commands`, because only it knows their arguments.
pub fn entries(registry: &Registry, commands: Vec<Entry>) -> Vec<Entry> {
    [terms::entries(), registered::entries(registry), keys::entries(), commands].concat()
}
