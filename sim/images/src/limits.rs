//! Bounds on the disk space, memory and CPU time that an image can consume.

use crate::error::{Error, Result};

/// An upper bound on one quantity.
pub(crate) struct Limit {
    pub max: u64,
    unit: &'static str,
}

pub(crate) const UNPACKED_BYTES: Limit = Limit { max: 32 << 30, unit: "unpacked bytes" };
pub(crate) const ENTRIES: Limit = Limit { max: 2_000_000, unit: "files and directories" };
pub(crate) const ARCHIVE_MEMBERS: Limit = Limit { max: 20_000, unit: "archive members" };
pub(crate) const JSON_BYTES: Limit = Limit { max: 8 << 20, unit: "bytes in a JSON file" };
pub(crate) const LAYERS: Limit = Limit { max: 256, unit: "layers" };
pub(crate) const MANIFESTS: Limit = Limit { max: 64, unit: "nested indexes and manifests" };
pub(crate) const PATH_DEPTH: Limit = Limit { max: 256, unit: "components in a path" };
pub(crate) const PATH_BYTES: Limit = Limit { max: 4096, unit: "bytes in a path" };
pub(crate) const NAME_BYTES: Limit = Limit { max: 255, unit: "bytes in a file name" };
pub(crate) const ALL_PATH_BYTES: Limit = Limit { max: 512 << 20, unit: "bytes in all paths" };
pub(crate) const HEADER_BYTES: Limit = Limit { max: 1 << 20, unit: "bytes in a tar header" };
pub(crate) const SYMLINKS: Limit = Limit { max: 40, unit: "symlinks in a path" };

impl Limit {
    pub fn check(&self, value: u64) -> Result<()> {
        if value > self.max { Err(self.exceeded()) } else { Ok(()) }
    }

    /// Adds `amount` to `total` and checks the sum.
    pub fn charge(&self, total: &mut u64, amount: u64) -> Result<()> {
        *total = total.saturating_add(amount);
        self.check(*total)
    }

    pub fn exceeded(&self) -> Error {
        Error(format!("exceeds the limit of {} {}; use an image with fewer", self.max, self.unit))
    }
}
