//! The kinds of fault that cannot affect a test.

use std::sync::LazyLock;

use seed::fault::properties::Facility;
use seed::registry::Registry;
use util::{Invalid, invalid};

use crate::mode::Mode;

/// Every built-in fault, whether it applies or not.
pub(crate) static ALL_FAULTS: LazyLock<Registry> =
    LazyLock::new(|| Registry { faults: faults::words(), ..Registry::default() });

/// Returns why a fault cannot apply, so that no test appears to have survived it.
pub(crate) fn check_applies(mode: &dyn Mode, kind: &str) -> Result<(), Invalid> {
    let why = match ALL_FAULTS.fault_properties(kind).acts_on {
        Some(Facility::BuiltInClients) => Some("it changes only the built-in clients".to_string()),
        facility => facility.and_then(|facility| mode.lacks(facility)),
    };
    why.map_or(Ok(()), |why| Err(invalid!("the fault `{kind}` cannot apply to this `Sim`: {why}")))
}
