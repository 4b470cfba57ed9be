//! Reads container images without a container engine and without root.
//!
//! [`open`] finds an OCI layout or a `docker save` archive, unpacks its layers into a cache and
//! returns the merged directory tree. An archive is untrusted, so its paths, owners and modes exist
//! only in that tree. On the real file system each regular file is just a numbered, read-only file.

mod archive;
mod cache;
mod config;
mod digest;
mod engine;
mod error;
mod image;
mod layer;
mod limits;
mod loader;
mod manifest;
mod reference;
mod stream;
#[cfg(test)]
mod tests;
mod tree;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

pub use config::{HealthTiming, ImageConfig};
pub use error::Error;
pub use image::{Image, Node, NodeId, NodeKind, ROOT};

/// Opens an image, once per process. It never pulls, builds or spawns a thread.
///
/// `reference` is `PATH` or `PATH:TAG`, relative to `directory`, or else an image name. A name is
/// looked up in `directory/images`, then in the local Docker and Podman.
pub fn open(reference: &str, directory: &Path) -> Result<Arc<Image>, Error> {
    static OPENED: Mutex<BTreeMap<(String, PathBuf), Arc<Image>>> = Mutex::new(BTreeMap::new());

    let mut opened = OPENED.lock().unwrap_or_else(PoisonError::into_inner);
    let key = (reference.to_owned(), directory.to_owned());
    if let Some(image) = opened.get(&key) {
        return Ok(Arc::clone(image));
    }
    let image = loader::Loader::from_environment()
        .and_then(|loader| loader.open(reference, directory))
        .map_err(|error| error.within(format_args!("image `{reference}`")))?;
    Ok(Arc::clone(opened.entry(key).or_insert(Arc::new(image))))
}
