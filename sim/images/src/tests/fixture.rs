//! Generates layers and archives.

use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};

use serde_json::{Value, json};
use tar::{EntryType, Header};

use crate::cache::Cache;
use crate::digest::Digest;
use crate::error::Result;
use crate::loader::Loader;
use crate::{Image, NodeId, NodeKind, ROOT};

pub struct Sandbox {
    directory: tempfile::TempDir,
    pub loader: Loader,
}

impl Sandbox {
    pub fn new() -> Self {
        let directory = tempfile::tempdir().unwrap();
        let cache = Cache::at(&directory.path().join("cache")).unwrap();
        Self { directory, loader: Loader { cache, engines: Vec::new() } }
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    pub fn write(&self, name: &str, bytes: &[u8]) {
        fs::create_dir_all(self.path(name).parent().unwrap()).unwrap();
        fs::write(self.path(name), bytes).unwrap();
    }

    pub fn write_layout(&self, name: &str, archive: &[u8]) {
        tar::Archive::new(archive).unpack(self.path(name)).unwrap();
    }

    pub fn open(&self, reference: &str) -> Result<Image> {
        self.loader.open(reference, self.directory.path())
    }

    pub fn open_archive(&self, archive: &[u8]) -> Result<Image> {
        self.write("app.tar", archive);
        self.open("app.tar")
    }
}

#[track_caller]
pub fn assert_fails(result: Result<Image>, expected: &str) {
    let message = result.unwrap_err().to_string();
    assert!(message.contains(expected), "{message}");
}

pub fn header(kind: EntryType, size: u64) -> Header {
    let mut header = Header::new_gnu();
    header.set_entry_type(kind);
    header.set_size(size);
    header.set_mode(0o4750);
    header.set_uid(70);
    header.set_gid(71);
    header.set_mtime(1000);
    header.set_cksum();
    header
}

/// Appends an entry. The path is a GNU long name, because `tar::Builder` would refuse `..`.
pub fn append(tar: &mut Vec<u8>, kind: EntryType, path: &str, data: &[u8]) {
    let mut record = |kind, data: &[u8]| {
        tar.extend(header(kind, data.len() as u64).as_bytes());
        tar.extend(data);
        tar.resize(tar.len().next_multiple_of(512), 0);
    };
    record(EntryType::GNULongName, path.as_bytes());
    if kind.is_symlink() || kind.is_hard_link() {
        record(EntryType::GNULongLink, data);
        record(kind, &[]);
    } else {
        record(kind, data);
    }
}

/// A layer from `directory/`, `file=contents`, `symlink->target`, `link=>target` and `fifo|`.
pub fn layer(entries: &str) -> Vec<u8> {
    let forms = [
        ("->", EntryType::Symlink),
        ("=>", EntryType::Link),
        ("=", EntryType::Regular),
        ("|", EntryType::Fifo),
    ];
    let mut tar = Vec::new();
    for entry in entries.split_whitespace() {
        let form = forms.iter().find_map(|(mark, kind)| Some((*kind, entry.split_once(mark)?)));
        let (kind, (path, data)) = form.unwrap_or((EntryType::Directory, (entry, "")));
        append(&mut tar, kind, path, data.as_bytes());
    }
    tar.extend([0; 1024]);
    tar
}

pub fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    encoder.write_all(bytes).unwrap();
    encoder.finish().unwrap()
}

pub fn config(layers: &[Vec<u8>]) -> Value {
    let digests: Vec<_> = layers.iter().map(|layer| Digest::of(layer)).collect();
    let rootfs = json!({"type": "layers", "diff_ids": digests});
    json!({"os": "linux", "architecture": "amd64", "rootfs": rootfs})
}

/// An archive under construction.
#[derive(Default)]
pub struct Layout(pub Vec<u8>);

impl Layout {
    pub fn file(&mut self, name: &str, bytes: impl AsRef<[u8]>) {
        append(&mut self.0, EntryType::Regular, name, bytes.as_ref());
    }

    /// Adds a blob and returns its descriptor.
    pub fn blob(&mut self, media_type: &str, bytes: impl AsRef<[u8]>) -> Value {
        let digest = Digest::of(bytes.as_ref());
        self.file(&format!("blobs/sha256/{}", digest.hex()), &bytes);
        let media_type = format!("application/vnd.oci.image.{media_type}");
        json!({"mediaType": media_type, "digest": digest, "size": bytes.as_ref().len()})
    }

    pub fn image(&mut self, tag: &str, config: &Value, blobs: &[Vec<u8>]) -> Value {
        let layers: Vec<_> = blobs.iter().map(|blob| self.blob("layer.v1.tar", blob)).collect();
        let config = self.blob("config.v1+json", config.to_string());
        let manifest = json!({"schemaVersion": 2, "config": config, "layers": layers});
        let mut descriptor = self.blob("manifest.v1+json", manifest.to_string());
        descriptor["annotations"] = json!({"org.opencontainers.image.ref.name": tag});
        descriptor
    }

    pub fn finish(mut self, manifests: &[Value]) -> Vec<u8> {
        self.file("oci-layout", r#"{"imageLayoutVersion":"1.0.0"}"#);
        self.file("index.json", json!({"schemaVersion": 2, "manifests": manifests}).to_string());
        self.0
    }
}

pub fn archive_with(config: &Value, blobs: &[Vec<u8>]) -> Vec<u8> {
    let mut layout = Layout::default();
    let image = layout.image("latest", config, blobs);
    layout.finish(&[image])
}

pub fn archive(layers: &[&str]) -> Vec<u8> {
    let layers: Vec<_> = layers.iter().map(|entries| layer(entries)).collect();
    archive_with(&config(&layers), &layers)
}

/// Describes the tree in the notation of [`layer`], and checks each file's size and reverse lookup.
pub fn listing(image: &Image) -> String {
    fn visit(image: &Image, id: NodeId, path: &Path, entries: &mut Vec<String>) {
        let name = path.display();
        match &image.node(id).kind {
            NodeKind::Directory(children) => {
                entries.push(format!("{name}/"));
                for (name, child) in children {
                    visit(image, *child, &path.join(name), entries);
                }
            }
            NodeKind::File { contents, len } => {
                let bytes = fs::read(contents).unwrap();
                assert_eq!(bytes.len() as u64, *len);
                assert_eq!(image.read(path).unwrap(), bytes);
                entries.push(format!("{name}={}", bytes.escape_ascii()));
            }
            NodeKind::Symlink(target) => entries.push(format!("{name}->{}", target.display())),
        }
    }
    let mut entries = Vec::new();
    visit(image, ROOT, Path::new(""), &mut entries);
    entries[1..].join(" ")
}
