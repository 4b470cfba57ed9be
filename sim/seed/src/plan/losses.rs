//! What a plan says about power losses, beyond the fields of the frozen [`FiredFault`]: a record of
//! the final power loss, and a request to sample a loss. Only this module knows how a `FiredFault`
//! holds them.

use super::{FiredFault, Plan};
use crate::model::files::SurvivorsByHost;

/// The origin of the entry that records the final power loss. No scenario has that many faults.
const FINAL_LOSS_ORIGIN: (u64, u64) = (u64::MAX, 0);

/// The value of [`FiredFault::survivors`] that asks for a sampled loss. No host has an empty name.
pub(super) fn sampled_survivors() -> SurvivorsByHost {
    vec![(String::new(), Vec::new())]
}

impl FiredFault {
    /// What survives this fault's power losses, unless that is to be sampled.
    pub(crate) fn recorded_survivors(&self) -> Option<&SurvivorsByHost> {
        Some(&self.survivors).filter(|survivors| **survivors != sampled_survivors())
    }

    /// Leaves it to the seed what this fault's power losses drop.
    #[doc(hidden)]
    pub fn sample_survivors(&mut self) {
        self.survivors = sampled_survivors();
    }

    /// Whether this is the record of the final power loss, and so no fault of the load phase.
    #[doc(hidden)]
    pub fn is_final_loss(&self) -> bool {
        self.origin == FINAL_LOSS_ORIGIN
    }
}

/// What survived the final power loss of a run.
#[derive(Clone, Debug, Default)]
pub struct FinalLoss(pub(crate) SurvivorsByHost);

impl FinalLoss {
    /// Makes `plan` replay this loss. It records nothing if there was nothing to lose.
    pub fn record_in(&self, plan: &mut Plan) {
        plan.exact.retain(|fault| !fault.is_final_loss());
        plan.exact.extend((!self.0.is_empty()).then(|| FiredFault {
            kind: "power_loss".into(),
            trigger: "the final fault".into(),
            survivors: self.0.clone(),
            origin: FINAL_LOSS_ORIGIN,
            ..FiredFault::default()
        }));
    }

    /// The loss that `plan` records, if any.
    pub fn of_plan(plan: &Plan) -> Option<FinalLoss> {
        let record = plan.exact.iter().find(|fault| fault.is_final_loss())?;
        Some(FinalLoss(record.survivors.clone()))
    }
}
