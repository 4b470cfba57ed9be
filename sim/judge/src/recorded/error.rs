//! Why a recorded history cannot be checked.

use std::fmt;

use util::Invalid;

use super::options::{Consistency, Model};

/// Why a recorded history cannot be checked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum JudgeError {
    /// The model has no checker for this consistency level.
    UnsupportedLevel(Model, Option<Consistency>),
    /// An operation or option is invalid for the model. The text is one sentence.
    Invalid(Invalid),
}

impl std::error::Error for JudgeError {}

impl From<JudgeError> for Invalid {
    fn from(error: JudgeError) -> Invalid {
        error.to_string().into()
    }
}

impl From<Invalid> for JudgeError {
    fn from(why: Invalid) -> JudgeError {
        JudgeError::Invalid(why)
    }
}

impl fmt::Display for JudgeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            JudgeError::UnsupportedLevel(model, level) => write!(
                f,
                "the {} model does not support the consistency level {}",
                model.as_str(),
                level.map_or("", Consistency::as_str)
            ),
            JudgeError::Invalid(why) => f.write_str(why),
        }
    }
}
