//! The setting `volumes`: the mounts in an image.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use xxhash_rust::xxh3::Xxh3;

use super::copy;
use super::files::portable_permissions;

/// Change detection sees only the size of a larger file.
const HASHED_FILE_BYTES_MAX: u64 = 64 << 20;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum VolumeSource {
    /// A file or directory of the real machine. Changes go to the host's disk.
    Bind(PathBuf),
    /// A directory of the host's disk.
    Disk,
    Tmpfs,
}

#[derive(Clone, Debug)]
pub struct Volume {
    pub source: VolumeSource,
    pub target: PathBuf,
    pub is_read_only: bool,
}

pub fn parse(text: &str, directory: &Path) -> Result<Vec<Volume>, String> {
    let parse_one = |word: &String| {
        let mount = word.strip_suffix(":ro").or(word.strip_suffix(":rw")).unwrap_or(word);
        let (source, target) = match mount.rsplit_once(":/") {
            Some(("tmpfs", target)) => (VolumeSource::Tmpfs, target),
            Some((source, target)) => {
                let real = directory.join(source).canonicalize();
                let readable = real.and_then(|real| {
                    if real.is_dir() { real.read_dir().map(|_| real) } else { Ok(real) }
                });
                (
                    VolumeSource::Bind(
                        readable.map_err(|error| format!("volumes: `{source}`: {error}"))?,
                    ),
                    target,
                )
            }
            None => (VolumeSource::Disk, mount.strip_prefix('/').unwrap_or_default()),
        };
        if target.is_empty() && word != "/:ro" {
            return Err(format!(
                "volumes: `{word}` is not SOURCE:/TARGET, /TARGET or tmpfs:/TARGET"
            ));
        }
        Ok(Volume {
            source,
            target: Path::new("/").join(target),
            is_read_only: word.ends_with(":ro"),
        })
    };
    shlex::split(text).ok_or("volumes: unclosed quotation mark")?.iter().map(parse_one).collect()
}

/// Hashes the mounts with their files, apart from installed dependencies and the simulator's results.
pub fn fingerprint(volumes: &[Volume]) -> u128 {
    let mut hasher = Xxh3::new();
    for Volume { source, target, is_read_only } in volumes {
        hasher.update(target.as_os_str().as_encoded_bytes());
        hasher.update(&[(*is_read_only).into(), (*source == VolumeSource::Tmpfs).into()]);
        if let VolumeSource::Bind(root) = source {
            hash_below(root, root, &mut hasher);
        }
    }
    hasher.digest128()
}

fn hash_below(root: &Path, path: &Path, hasher: &mut Xxh3) {
    let Ok(metadata) = path.symlink_metadata() else { return };
    hasher.update(path.strip_prefix(root).unwrap_or(path).as_os_str().as_encoded_bytes());
    hasher.update(&portable_permissions(metadata.mode()).to_le_bytes());
    if metadata.is_dir() {
        let mut entries: Vec<_> =
            path.read_dir().into_iter().flatten().flatten().map(|it| it.path()).collect();
        entries.retain(|entry| !copy::is_omitted(root, entry) && !copy::holds_dependencies(entry));
        entries.sort();
        entries.iter().for_each(|entry| hash_below(root, entry, hasher));
    } else if metadata.is_file() && metadata.len() <= HASHED_FILE_BYTES_MAX {
        hasher.update(&std::fs::read(path).unwrap_or_default());
    } else {
        hasher.update(&metadata.len().to_le_bytes());
        hasher.update(path.read_link().unwrap_or_default().as_os_str().as_encoded_bytes());
    }
}
