//! Constructors for a check's `CHECK_DEFINITION`, its entry in the registry.

use seed::check::Check;
use seed::registry::{CheckDefinition, MakeCheck, PropertyKind};
use util::{Invalid, invalid};

/// Creates a registry entry without a name. The list in the directory's `mod.rs` names it after its
/// module.
const fn unnamed_definition(
    property: PropertyKind,
    about: &'static str,
    make: MakeCheck,
) -> CheckDefinition {
    CheckDefinition { word: "", about, claim: property, make }
}

/// An invariant: it must hold at every moment.
pub const fn define_invariant(about: &'static str, make: MakeCheck) -> CheckDefinition {
    unnamed_definition(PropertyKind::Always, about, make)
}

/// A liveness property: it must eventually hold after all faults are healed.
pub const fn define_liveness_check(about: &'static str, make: MakeCheck) -> CheckDefinition {
    unnamed_definition(PropertyKind::Eventually, about, make)
}

/// A situation that some runs of a sweep should reach.
pub const fn define_coverage_check(about: &'static str, make: MakeCheck) -> CheckDefinition {
    unnamed_definition(PropertyKind::Sometimes, about, make)
}

/// A group of metrics that every run collects.
pub const fn define_metric_group(about: &'static str, make: MakeCheck) -> CheckDefinition {
    unnamed_definition(PropertyKind::Measures, about, make)
}

/// Creates a check that takes no argument.
pub fn make_without_argument<C: Check + Default + 'static>(
    argument: Option<&str>,
) -> Result<Box<dyn Check>, Invalid> {
    reject_argument(argument).map(|()| Box::new(C::default()) as Box<dyn Check>)
}

/// Creates a group of metrics that are absent unless a node has emitted one of the group's events. A
/// node of another kind has no snapshots or elections to count, which is not the same as zero.
pub fn make_if_heard<C: Check + Default + 'static>(
    argument: Option<&str>,
) -> Result<Box<dyn Check>, Invalid> {
    make_without_argument::<super::if_heard::IfHeard<C>>(argument)
}

/// Fails if the scenario passed an argument to the check.
pub(crate) fn reject_argument(argument: Option<&str>) -> Result<(), Invalid> {
    let error = |text| format!("this check takes no argument; remove `({text})`");
    argument.map_or(Ok(()), |text| Err(error(text).into()))
}

/// Parses a required argument that must not be zero. Errors call it a `noun`, and show `example`.
pub fn parse_positive_argument<T: Default + PartialEq>(
    argument: Option<&str>,
    noun: &str,
    example: &str,
    parse: impl FnOnce(&str) -> Result<T, Invalid>,
) -> Result<T, Invalid> {
    let text = argument.ok_or_else(|| format!("a {noun} is required, for example `{example}`"))?;
    let value = parse(text)?;
    if value == T::default() {
        return Err(invalid!("the {noun} must be greater than 0, for example `{example}`"));
    }
    Ok(value)
}
