//! The history that clients print satisfies `check.consistency` under `check.model`. Without these
//! keys, the model is inferred from the operations and checked at `judge`'s default level, such as
//! serializability for transactions. Setting `check.consistency` adds this check to a scenario.

use seed::check::Check;
use seed::registry::CheckDefinition;
use util::Invalid;

use crate::client::history::{HistoryCheck, RequiredGuarantee};
use crate::common::entry::{define_invariant, reject_argument};

pub const CHECK_DEFINITION: CheckDefinition =
    define_invariant("the operations that clients print satisfy `check.consistency`", make_check);

fn make_check(argument: Option<&str>) -> Result<Box<dyn Check>, Invalid> {
    reject_argument(argument)?;
    Ok(Box::new(HistoryCheck::new(RequiredGuarantee::FromScenario(None))))
}
