//! Names from earlier releases. They forward to today's, and are hidden from the docs. This workspace
//! does not use them: CI also compiles it with `--cfg without_compat`, which removes this module.

pub mod root {
    pub use crate::{CorruptionOnset as Shown, LinkPeers as Others};
}
