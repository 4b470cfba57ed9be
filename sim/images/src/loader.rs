//! Loads an image from the cache, and fills the cache first if necessary.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use crate::archive::{Archive, read_error};
use crate::cache::{Cache, CacheWriter, LAYER_INDEX, read_index, write_error};
use crate::config::ImageConfig;
use crate::digest::Digest;
use crate::engine::{self, Engine};
use crate::error::{Error, Result};
use crate::image::{Image, Node, NodeKind};
use crate::layer::{self, Attributes, Layer};
use crate::limits::UNPACKED_BYTES;
use crate::manifest;
use crate::reference::{self, Location, Selector};
use crate::tree::{Inode, InodeKind, TreeBuilder};

pub(crate) struct Loader {
    pub cache: Cache,
    pub engines: Vec<Engine>,
}

#[derive(Serialize, Deserialize)]
struct StoredImage {
    id: Digest,
    config: ImageConfig,
    layers: Vec<Digest>,
    inodes: Vec<Inode>,
}

impl Loader {
    pub fn from_environment() -> Result<Self> {
        Ok(Self { cache: Cache::from_environment()?, engines: Engine::installed() })
    }

    pub fn open(&self, reference: &str, directory: &Path) -> Result<Image> {
        match reference::locate(reference, directory)? {
            Location::Archive(path, selector) => {
                self.open_archive(&path, &selector).map_err(|error| error.within(path.display()))
            }
            Location::Engine { missing_file } => self.open_from_engine(reference, &missing_file),
        }
    }

    fn open_archive(&self, path: &Path, selector: &Selector) -> Result<Image> {
        let fingerprint = format!("{} {selector:?}", fingerprint(path)?);
        let stored = self.cached_or(&fingerprint, |writer| self.import(path, selector, writer))?;
        Ok(self.instantiate(stored, path.display().to_string()))
    }

    fn open_from_engine(&self, name: &str, missing_file: &Path) -> Result<Image> {
        let mut failures = Vec::new();
        for engine in &self.engines {
            match engine.image_id(name) {
                Ok(id) => return Ok(self.instantiate(self.save(engine, &id)?, engine.name.into())),
                Err(error) => failures.push(error.to_string()),
            }
        }
        Err(engine::not_found(name, missing_file, &failures))
    }

    fn save(&self, engine: &Engine, id: &Digest) -> Result<StoredImage> {
        if let Some(stored) = self.cached(id) {
            return Ok(stored);
        }
        self.cached_or(id.hex(), |writer| {
            let file = writer.staging.join("saved.tar");
            engine.save(id, &file)?;
            self.import(&file, &Selector::Only, writer)
        })
    }

    fn cached(&self, id: &Digest) -> Option<StoredImage> {
        let is_unpacked = |digest: &Digest| self.cache.layer(digest).join(LAYER_INDEX).exists();
        read_index::<StoredImage>(&self.cache.tree(id))
            .filter(|it| it.layers.iter().all(is_unpacked))
    }

    /// Returns the image that the source with this fingerprint had last time, or else imports it.
    fn cached_or(
        &self,
        fingerprint: &str,
        import: impl FnOnce(&CacheWriter) -> Result<StoredImage>,
    ) -> Result<StoredImage> {
        let source = self.cache.source(fingerprint);
        let cached = || self.cached(&read_index(&source)?);
        if let Some(stored) = cached() {
            return Ok(stored);
        }
        let writer = self.cache.lock()?;
        // The previous holder of the lock may have imported the same image.
        let stored = cached().map_or_else(|| import(&writer), Ok)?;
        writer.write_index(&source, &stored.id)?;
        Ok(stored)
    }

    fn import(
        &self,
        path: &Path,
        selector: &Selector,
        writer: &CacheWriter,
    ) -> Result<StoredImage> {
        let archive = Archive::open(path, writer)?;
        let selected = manifest::select(&archive, selector)?;
        if let Some(stored) = self.cached(&selected.id) {
            return Ok(stored);
        }
        let mut tree = TreeBuilder::new();
        let mut unpacked_bytes = 0;
        for (position, (member, digest)) in selected.layers.iter().enumerate() {
            let in_layer = |error: Error| error.within(format_args!("layer {}", position + 1));
            let layer =
                self.layer(&archive, member, digest, unpacked_bytes, writer).map_err(in_layer)?;
            UNPACKED_BYTES.charge(&mut unpacked_bytes, layer.unpacked_bytes)?;
            tree.apply(position, &layer.entries).map_err(in_layer)?;
        }
        let stored = StoredImage {
            id: selected.id,
            config: selected.config,
            layers: selected.layers.into_iter().map(|(_, digest)| digest).collect(),
            inodes: tree.finish(),
        };
        writer.write_index(&self.cache.tree(&stored.id), &stored)?;
        Ok(stored)
    }

    fn layer(
        &self,
        archive: &Archive,
        member: &str,
        digest: &Digest,
        lower_bytes: u64,
        writer: &CacheWriter,
    ) -> Result<Layer> {
        let directory = self.cache.layer(digest);
        let index = directory.join(LAYER_INDEX);
        if let Some(layer) = read_index(&index) {
            return Ok(layer);
        }
        let staged = writer.staging.join("layer");
        fs::create_dir(&staged).map_err(write_error(&staged))?;
        let layer = layer::unpack(archive.member(member)?, digest, &staged, lower_bytes)?;
        writer.publish_files(&staged, &directory).map_err(write_error(&directory))?;
        writer.write_index(&index, &layer)?;
        Ok(layer)
    }

    fn instantiate(&self, stored: StoredImage, source: String) -> Image {
        let layers: Vec<_> = stored.layers.iter().map(|digest| self.cache.layer(digest)).collect();
        Image {
            id: stored.id.to_string(),
            source,
            config: stored.config,
            nodes: stored.inodes.into_iter().map(|inode| to_node(inode, &layers)).collect(),
        }
    }
}

fn to_node(inode: Inode, layers: &[PathBuf]) -> Node {
    let kind = match inode.kind {
        InodeKind::Directory(children) => NodeKind::Directory(children),
        InodeKind::File { layer, number, len } => {
            NodeKind::File { contents: layers[layer].join(number.to_string()), len }
        }
        InodeKind::Symlink(target) => NodeKind::Symlink(target.into()),
        InodeKind::Special => unreachable!("a finished tree has no special files"),
    };
    let Attributes { permissions, uid, gid, mtime_seconds } = inode.attributes;
    Node { kind, permissions, uid, gid, mtime_seconds, link_count: inode.link_count }
}

/// Identifies the contents of an archive without reading its layers.
fn fingerprint(path: &Path) -> Result<String> {
    if path.is_dir() {
        let index = Archive::Directory(path.to_owned()).document("index.json")?;
        return Ok(Digest::of(&index).to_string());
    }
    let stat = path.metadata().map_err(read_error)?;
    // Reproducible builds fix the mtime, but cannot fix the ctime.
    let times = [stat.mtime(), stat.mtime_nsec(), stat.ctime(), stat.ctime_nsec()];
    Ok(format!("{path:?} {} {} {} {times:?}", stat.dev(), stat.ino(), stat.len()))
}
