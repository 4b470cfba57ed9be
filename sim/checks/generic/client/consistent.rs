//! The history that clients print satisfies `check.consistency` under `check.model`. Without these
//! keys, the model is inferred from the operations and checked at `judge`'s default level, such as
//! serializability for transactions. Setting `check.consistency` adds this check to a scenario.

use seed::check::Check;
use seed::registry::CheckWord;

use crate::common::word::{always, none};
use crate::generic::client::history::{HistoryCheck, Level};

pub const WORD: CheckWord =
    always("the operations that clients print satisfy `check.consistency`", make);

fn make(argument: Option<&str>) -> Result<Box<dyn Check>, String> {
    none(argument)?;
    Ok(Box::new(HistoryCheck::new(Level::Configured(None))))
}
