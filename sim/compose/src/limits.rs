//! Bounds on what a small input can expand to.

use std::fs::File;
use std::io::Read;
use std::path::Path;

use crate::error::{Error, Result};

/// Applies separately to YAML collections, `${...}`, and chains of `extends` and `include`.
pub(crate) const MAX_DEPTH: usize = 64;
pub(crate) const MAX_KEY_BYTES: usize = 1024;
pub(crate) const MAX_SERVICES: usize = 1000;
pub(crate) const MAX_REPLICAS: u32 = 1000;
const MAX_FILE_BYTES: usize = 4 << 20;
const MAX_EXPANDED_BYTES: usize = 64 << 20;

/// Counts the memory of files, aliases, variables and `extends` across a whole project.
#[derive(Default)]
pub(crate) struct Budget {
    used_bytes: usize,
}

impl Budget {
    pub fn charge(&mut self, bytes: usize) -> std::result::Result<(), String> {
        self.used_bytes += bytes;
        if self.is_exhausted() {
            let advice = "nest fewer aliases, variables, `extends` and `include`";
            return Err(format!(
                "the project expands to over {} MiB; {advice}",
                MAX_EXPANDED_BYTES >> 20
            ));
        }
        Ok(())
    }

    pub fn is_exhausted(&self) -> bool {
        self.used_bytes > MAX_EXPANDED_BYTES
    }

    /// Reads a YAML file, without its BOM and with LF line endings.
    pub fn read(&mut self, path: &Path) -> Result<String> {
        self.read_with(path, false)
    }

    /// Like [`Self::read`], for a file of variables. Compose passes on bytes that are not UTF-8, and
    /// the JSON of the engine's API replaces them.
    pub fn read_lossy(&mut self, path: &Path) -> Result<String> {
        self.read_with(path, true)
    }

    fn read_with(&mut self, path: &Path, is_lossy: bool) -> Result<String> {
        let fail = |cause: &str| Error(format!("cannot read {}: {cause}", path.display()));
        let mut bytes = Vec::new();
        File::open(path)
            .and_then(|file| file.take(MAX_FILE_BYTES as u64 + 1).read_to_end(&mut bytes))
            .map_err(|error| fail(&format!("{error}; create the file or correct the path")))?;
        if bytes.len() > MAX_FILE_BYTES {
            return Err(fail(&format!("it is over {} MiB; split it", MAX_FILE_BYTES >> 20)));
        }
        self.charge(bytes.len()).map_err(|cause| fail(&cause))?;
        let (text, _, is_damaged) = encoding_rs::UTF_8.decode(&bytes);
        if (is_damaged && !is_lossy) || text.contains('\0') {
            return Err(fail("it is not UTF-8, or UTF-16 with a BOM; convert it"));
        }
        Ok(text.replace("\r\n", "\n"))
    }
}
