//! Bounds on what a small input can expand to.

use std::fs::File;
use std::io::Read;
use std::path::Path;

use config::text::{is_damaged, transcode_to_utf8};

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
        let not_text = || fail("it is not UTF-8, or UTF-16 with a BOM; convert it");
        let limit = MAX_FILE_BYTES as u64 + 1;
        let read = File::open(path).map(transcode_to_utf8).and_then(|mut text| {
            if is_lossy {
                text.lossy().take(limit).read_to_end(&mut bytes)
            } else {
                text.take(limit).read_to_end(&mut bytes)
            }
        });
        read.map_err(|error| match is_damaged(&error) {
            true => not_text(),
            false => fail(&format!("{error}; create the file or correct the path")),
        })?;
        if bytes.len() > MAX_FILE_BYTES {
            return Err(fail(&format!("it is over {} MiB; split it", MAX_FILE_BYTES >> 20)));
        }
        self.charge(bytes.len()).map_err(|cause| fail(&cause))?;
        let text = String::from_utf8(bytes).ok().filter(|text| !text.contains('\0'));
        let text = text.ok_or_else(not_text)?;
        Ok(text.replace("\r\n", "\n"))
    }
}
