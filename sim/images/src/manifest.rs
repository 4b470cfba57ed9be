//! Selects one image of an archive, by tag and platform.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::path::Path;

use serde::{Deserialize, de::DeserializeOwned};

use crate::archive::Archive;
use crate::config::{ConfigDocument, ImageConfig};
use crate::digest::Digest;
use crate::error::{Error, Result};
use crate::limits::{LAYERS, MANIFESTS};
use crate::reference::Selector;

const PLATFORM: &str = "linux/amd64";
const NAME_ANNOTATIONS: [&str; 2] =
    ["io.containerd.image.name", "org.opencontainers.image.ref.name"];

pub(crate) struct SelectedImage {
    pub id: Digest,
    pub config: ImageConfig,
    /// The archive member and the uncompressed digest of each layer, lowest first.
    pub layers: Vec<(String, Digest)>,
}

/// An element of the `manifest.json` of `docker save`.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct DockerManifest {
    config: String,
    repo_tags: Option<Vec<String>>,
    layers: Option<Vec<String>>,
}

/// An OCI index or manifest. The fields tell them apart, because `mediaType` is optional.
#[derive(Deserialize)]
struct OciDocument {
    manifests: Option<Vec<Descriptor>>,
    config: Option<Descriptor>,
    layers: Option<Vec<Descriptor>>,
}

#[derive(Deserialize)]
struct Descriptor {
    digest: Digest,
    platform: Option<Platform>,
    annotations: Option<BTreeMap<String, String>>,
}

#[derive(Deserialize)]
struct Platform {
    os: String,
    architecture: String,
}

impl Descriptor {
    fn member(&self) -> String {
        format!("blobs/sha256/{}", self.digest.hex())
    }

    fn annotation(&self, key: &str) -> Option<&String> {
        self.annotations.as_ref()?.get(key)
    }

    fn names(&self) -> Vec<String> {
        NAME_ANNOTATIONS.iter().filter_map(|key| self.annotation(key).cloned()).collect()
    }

    fn is_attestation(&self) -> bool {
        self.platform.as_ref().is_some_and(|platform| platform.os == "unknown")
            || self.annotation("vnd.docker.reference.type").is_some()
            || self.annotation("io.containerd.manifest.subject").is_some()
    }

    fn foreign_platform(&self) -> Option<String> {
        let Platform { os, architecture } = self.platform.as_ref()?;
        Some(format!("{os}/{architecture}")).filter(|platform| platform != PLATFORM)
    }
}

pub(crate) fn select(archive: &Archive, selector: &Selector) -> Result<SelectedImage> {
    // manifest.json contains arbitrary paths, so it is never used in a real directory.
    if matches!(archive, Archive::Tar { .. }) && archive.contains("manifest.json") {
        // It lists one platform per image. The index of a modern archive may have more.
        select_docker(archive, selector)
            .or_else(|error| select_oci(archive, selector).or(Err(error)))
    } else if archive.contains("index.json") {
        select_oci(archive, selector)
    } else {
        let advice = "give an OCI layout or the output of `docker save` (not `docker export`)";
        Err(Error(format!("index.json is missing; {advice}")))
    }
}

fn select_docker(archive: &Archive, selector: &Selector) -> Result<SelectedImage> {
    let (manifests, _) = read_json(archive, "manifest.json")?;
    let names = |manifest: &DockerManifest| manifest.repo_tags.clone().unwrap_or_default();
    let mut manifests = selector.filter(manifests, names)?;
    if manifests.iter().any(|manifest| manifest.config != manifests[0].config) {
        return Err(ambiguous(manifests.iter().flat_map(names).collect()));
    }
    let manifest = manifests.pop().ok_or_else(|| Error::damaged("manifest.json is empty"))?;
    read_config(archive, &manifest.config, manifest.layers.unwrap_or_default())
}

fn select_oci(archive: &Archive, selector: &Selector) -> Result<SelectedImage> {
    let images = |index: OciDocument| {
        index.manifests.into_iter().flatten().filter(|it| !it.is_attestation())
    };
    let (index, _) = read_json(archive, "index.json")?;
    let roots = selector.filter(images(index).collect(), Descriptor::names)?;
    let native: Vec<_> = roots.iter().filter(|root| root.foreign_platform().is_none()).collect();
    if native.iter().any(|root| root.digest != native[0].digest) {
        return Err(ambiguous(native.iter().flat_map(|root| root.names()).collect()));
    }

    let mut pending = VecDeque::from(roots);
    let mut other_platforms = BTreeSet::new();
    let mut documents_read = 0;
    while let Some(descriptor) = pending.pop_front() {
        // An index also lists the platforms that were never pulled.
        if !archive.contains(&descriptor.member()) {
            continue;
        }
        if let Some(platform) = descriptor.foreign_platform() {
            other_platforms.insert(platform);
            continue;
        }
        MANIFESTS.charge(&mut documents_read, 1)?;
        let (document, _) = read_json::<OciDocument>(archive, &descriptor.member())?;
        if let Some(config) = &document.config {
            let layers = document.layers.iter().flatten().map(Descriptor::member).collect();
            return read_config(archive, &config.member(), layers);
        }
        pending.extend(images(document));
    }
    if other_platforms.is_empty() {
        return Err(Error::damaged("index.json leads to no image manifest"));
    }
    Err(wrong_platform(&Vec::from_iter(other_platforms).join(", ")))
}

fn read_config(archive: &Archive, member: &str, layers: Vec<String>) -> Result<SelectedImage> {
    LAYERS.check(layers.len() as u64)?;
    let (document, id) = read_json::<ConfigDocument>(archive, member)?;
    let platform = format!("{}/{}", document.os, document.architecture);
    if platform != PLATFORM {
        return Err(wrong_platform(&platform));
    }
    let digests = document.rootfs.diff_ids.unwrap_or_default();
    if digests.len() != layers.len() {
        return Err(Error::damaged("the manifest and the configuration list different layers"));
    }
    let config = document.config.map(ImageConfig::from).unwrap_or_default();
    Ok(SelectedImage { id, config, layers: layers.into_iter().zip(digests).collect() })
}

/// Parses a member, and verifies it if it is named after its digest.
fn read_json<T: DeserializeOwned>(archive: &Archive, member: &str) -> Result<(T, Digest)> {
    let bytes = archive.document(member)?;
    let digest = Digest::of(&bytes);
    let stem = Path::new(member).file_stem().unwrap_or_default().to_string_lossy();
    if let Ok(expected) = Digest::try_from(stem.into_owned()) {
        expected.verify(&digest)?;
    }
    let value = serde_json::from_slice(&bytes)
        .map_err(|error| Error::damaged(format!("{member} is invalid: {error}")))?;
    Ok((value, digest))
}

fn ambiguous(names: Vec<String>) -> Error {
    Error(format!("contains several images; select one of {names:?} with PATH:TAG"))
}

fn wrong_platform(platform: &str) -> Error {
    let advice = format!("pull or build it with `--platform {PLATFORM}` and save it again");
    Error(format!("the image is for {}; {advice}", platform.escape_debug()))
}
