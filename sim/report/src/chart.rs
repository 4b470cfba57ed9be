//! Charts of studies, independent of where they are shown.

pub mod axis;
pub mod heat;
pub mod plane;
