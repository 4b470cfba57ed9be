//! The contents of a plan file. A [`Plan`] is frozen, so its anchors travel beside it.

use seed::internal::Anchors;
use seed::plan::Plan;

/// A plan, with its anchors if it has any.
#[derive(Clone, Debug)]
pub struct AnchoredPlan {
    /// What replays the recorded run exactly.
    pub plan: Plan,
    /// `None` for a plan in format 1 or 2.
    pub anchors: Option<Anchors>,
}

impl AnchoredPlan {
    /// The text of its file.
    pub fn to_toml(&self) -> String {
        self.plan.to_toml_with_anchors(self.anchors.as_ref())
    }
}
