//! Causes: a fault acts on hosts and models and knows neither the protocol that runs on them nor the checks.
//! When it acts, on whom and for how long is the plan's business; the fault only knows how to begin and how
//! to end, and every effect it has is counted.

mod changes;
mod clients;
mod control;
mod disks;
mod frames;
mod hosts;
mod links;

pub use changes::Changes;
pub use control::Control;
pub use disks::{Damage, Shows, Trouble};

/// What goes wrong.
pub trait Fault: Send + Sync {
    /// Hits the hosts. Returns a few words for the story.
    fn begin(&self, control: &mut Control<'_>, hosts: &[usize]) -> String;
    /// Acts again while it lasts, when `Control::again` said so and with the number that it gave.
    fn again(&self, _control: &mut Control<'_>, _hosts: &[usize], _number: u64) {}
    /// Undoes it, after its time or at the heal.
    fn end(&self, control: &mut Control<'_>, hosts: &[usize]);
    /// Whom it hits where a scenario does not say, if that is not `one`.
    fn usually_on(&self) -> Option<&'static str> {
        None
    }
}
