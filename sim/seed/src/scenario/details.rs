//! The typed parts of a scenario that the frozen [`Scenario`] has no field for. This is where it
//! grows.
//!
//! They travel in the one private slot that a `Scenario` has, inside its `atlas`. A program written
//! against a release may build or edit a `Scenario` by hand. Its public fields are then converted,
//! here and only here.

use std::any::Any;
use std::sync::Arc;

use host::internal::is_default_origin;

use super::Scenario;
use super::names::Names;
use super::settings::OptionalKeys;
use crate::doc::EffectiveSetting;
use crate::model::tolerance::Opaque;
use crate::plan::{FaultEntry, FaultSpec};

#[derive(Clone, Debug, Default)]
pub(crate) struct Details {
    pub keys: OptionalKeys,
    pub names: Names,
    pub faults: Vec<FaultEntry>,
}

/// The details that were read from a file, and the public fields that describe the same.
#[derive(Debug)]
struct Attached {
    details: Arc<Details>,
    effective: Vec<EffectiveSetting>,
    faults: Vec<FaultSpec>,
}

impl Opaque for Attached {}

impl Scenario {
    pub(super) fn with_details(mut self, details: Details) -> Scenario {
        let details = Arc::new(details);
        let attached =
            Attached { details, effective: self.effective.clone(), faults: self.faults.clone() };
        self.atlas.scenario_details = Some(Arc::new(attached));
        self
    }

    pub(crate) fn details(&self) -> Arc<Details> {
        let attached = self
            .atlas
            .scenario_details
            .as_deref()
            .and_then(|it| (it as &dyn Any).downcast_ref::<Attached>());
        let unedited = attached.filter(|it| it.effective == self.effective);
        if let Some(attached) = unedited.filter(|it| it.faults == self.faults) {
            return attached.details.clone();
        }
        let mut details =
            unedited.map_or_else(|| self.convert_settings(), |it| Details::clone(&it.details));
        let known = attached.map_or(&[][..], |it| &it.details.faults);
        details.faults =
            self.faults.iter().map(|spec| FaultEntry::from_released(spec, known)).collect();
        Arc::new(details)
    }

    /// Reads the settings from `effective`, as fc6327ef did.
    fn convert_settings(&self) -> Details {
        let mut details = Details::default();
        for setting @ EffectiveSetting { key, value, .. } in &self.effective {
            let is_setting_of_node =
                key.strip_prefix("cluster.config.").is_some_and(|it| self.config.contains_key(it));
            if !is_setting_of_node {
                details.keys.set(key, value);
            }
            details.names.set(key, value);
            details.keys.has_default_checks |=
                key == "check.always" && is_default_origin(&setting.origin);
        }
        details
    }
}
