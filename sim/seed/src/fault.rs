//! The [`Fault`] trait. A fault acts on hosts and hardware models, and is independent of the
//! protocol under test and of the checks. The plan decides when it fires, on which hosts and for
//! how long. The fault only implements its start and its end. Every effect that it has is counted.

mod changes;
mod clients;
mod control;
mod disks;
mod hosts;
mod links;
mod messages;
mod names;
pub mod properties;
mod rollout;
mod unmapped;

pub use changes::NodeSettingOverrides;
pub use control::FaultControl;
pub use disks::{AfterFailedFsync, CorruptionSpec, DamageOnset, IoEffect};

/// A kind of fault that a plan can inject.
pub trait Fault: Send + Sync {
    /// Injects the fault on `hosts`. Returns a short description for the timeline.
    fn begin(&self, control: &mut FaultControl<'_>, hosts: &[usize]) -> String;
    /// Runs a follow-up action that was scheduled with `FaultControl::schedule_follow_up`, with the
    /// number given there. Called only while the fault is active.
    fn again(&self, _control: &mut FaultControl<'_>, _hosts: &[usize], _number: u64) {}
    /// Undoes the fault, when its duration has elapsed or at the heal.
    fn end(&self, control: &mut FaultControl<'_>, hosts: &[usize]);
    /// The default host selector, used if the scenario gives none. `None` means `one`.
    fn usually_on(&self) -> Option<&'static str> {
        None
    }
}
