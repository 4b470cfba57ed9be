//! The history that clients print satisfies `check.consistency` under `check.model`. Without these
//! keys, the model is inferred from the operations and checked at `judge`'s default level, such as
//! serializability for transactions. Setting `check.consistency` adds this check to a scenario.

use seed::check::Check;
use seed::registry::CheckDefinition;

use crate::common::entry::{always, reject_argument};
use crate::generic::client::history::{HistoryCheck, Level};

pub const WORD: CheckDefinition =
    always("the operations that clients print satisfy `check.consistency`", make);

fn make(argument: Option<&str>) -> Result<Box<dyn Check>, String> {
    reject_argument(argument)?;
    Ok(Box::new(HistoryCheck::new(Level::Configured(None))))
}
