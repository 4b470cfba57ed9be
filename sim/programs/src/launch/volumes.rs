//! The setting `volumes`: the mounts in an image.

use std::os::unix::fs::MetadataExt;
use std::path::{Component, Path, PathBuf};

use filesystem::Attributes;
use host::settings::Setting;
use host::unit::Size;
use util::directories::holds_dependencies;
use util::{Invalid, invalid};
use xxhash_rust::xxh3::Xxh3;

use super::copy;
use super::files::portable_permissions;

/// Change detection sees only the size of a larger file.
const HASHED_FILE_BYTES_MAX: u64 = 64 << 20;
const FLAGS: [&str; 4] = ["ro", "rw", "nocopy", "noexec"];
/// The characters that would end the value of an option, or start a variable of the scenario.
const ESCAPED: [(char, &str); 4] = [('%', "%25"), (',', "%2C"), (':', "%3A"), ('{', "%7B")];

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum VolumeSource {
    /// A file or directory of the real machine. Changes go to the host's disk.
    Bind(PathBuf),
    /// A directory of the host's disk.
    #[default]
    Disk,
    Tmpfs,
    /// A file with this content.
    Text(String),
}

#[derive(Clone, Debug, Default)]
pub struct Volume {
    pub source: VolumeSource,
    pub target: PathBuf,
    pub is_read_only: bool,
    pub options: VolumeOptions,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct VolumeOptions {
    /// All mounts with this name have the same files, on any host.
    pub shared_name: Option<String>,
    /// The part of a shared volume that is mounted.
    pub subpath: PathBuf,
    /// Whether a new volume lacks the image's files at the target.
    pub starts_empty: bool,
    /// The image, and its directory, that fill a new shared volume, whichever host mounts it first.
    pub origin_image: Option<String>,
    pub origin_path: PathBuf,
    pub forbids_exec: bool,
    /// The capacity of a tmpfs.
    pub size_bytes: Option<u64>,
    mode: Option<u32>,
    uid: Option<u32>,
    gid: Option<u32>,
}

impl Volume {
    /// Whether it is not simply a part of the tree around it.
    pub fn has_own_mount(&self) -> bool {
        self.source == VolumeSource::Tmpfs || self.options.shared_name.is_some()
    }

    /// Whether a new container gets its files from the old one.
    pub fn survives_recreation(&self) -> bool {
        matches!(self.source, VolumeSource::Bind(_) | VolumeSource::Disk)
            && !self.has_own_mount()
            && self.target.parent().is_some()
    }

    /// Applies `mode`, `uid` and `gid` to its root.
    pub fn set_ownership(&self, root: &mut Attributes) {
        let VolumeOptions { mode, uid, gid, .. } = self.options;
        root.permissions = mode.unwrap_or(root.permissions);
        root.uid = uid.unwrap_or(root.uid);
        root.gid = gid.unwrap_or(root.gid);
    }

    fn set_option(&mut self, option: &str) -> Result<(), Invalid> {
        let (key, value) = option.split_once('=').unwrap_or((option, ""));
        let value = unescape_option(value);
        let number = |radix| {
            u32::from_str_radix(&value, radix).map_err(|_| invalid!("`{option}` needs a number"))
        };
        let options = &mut self.options;
        match key {
            "ro" | "rw" => self.is_read_only = key == "ro",
            "nocopy" => options.starts_empty = true,
            "noexec" => options.forbids_exec = true,
            "share" if is_file_name(&value) => options.shared_name = Some(value),
            "share" => return Err(invalid!("`{option}` needs a name without `/`")),
            "subpath" if Path::new(&value).components().all(is_name) => {
                options.subpath = value.into()
            }
            "subpath" => return Err(invalid!("`{option}` must be a relative path without `..`")),
            "from_image" => options.origin_image = Some(value),
            "from_path" => options.origin_path = value.into(),
            "size" => options.size_bytes = Some(Size::parse(&value, "")?.0),
            "mode" => options.mode = Some(number(8)? & 0o7777),
            "uid" => options.uid = Some(number(10)?),
            "gid" => options.gid = Some(number(10)?),
            "text" if self.source == VolumeSource::Disk => self.source = VolumeSource::Text(value),
            _ => return Err(invalid!("`{option}` is not an option of this mount")),
        }
        Ok(())
    }

    fn check_options(&self) -> Result<(), Invalid> {
        let VolumeOptions { shared_name, subpath, size_bytes, .. } = &self.options;
        match self.source {
            VolumeSource::Text(_) if shared_name.is_some() => Err("`text` cannot be shared".into()),
            _ if shared_name.is_none() && *subpath != Path::new("") => {
                Err("`subpath` needs `share`".into())
            }
            _ if size_bytes.is_some() && self.source != VolumeSource::Tmpfs => {
                Err("only a tmpfs has a `size`".into())
            }
            _ => Ok(()),
        }
    }
}

fn is_name(component: Component<'_>) -> bool {
    matches!(component, Component::Normal(_))
}

fn is_file_name(text: &str) -> bool {
    !text.contains('/') && Path::new(text).components().next().is_some_and(is_name)
}

/// Encodes `text` as the value of an option.
pub fn escape_option(text: &str) -> String {
    ESCAPED.iter().fold(text.into(), |text, (plain, code)| text.replace(*plain, code))
}

fn unescape_option(text: &str) -> String {
    ESCAPED.iter().rfold(text.into(), |text, (plain, code)| text.replace(code, &plain.to_string()))
}

/// Splits off the options, unless what follows the last colon can only be part of a path.
fn split_options(word: &str) -> (&str, Vec<&str>) {
    let is_option =
        |text: &str| FLAGS.contains(&text) || text.contains('=') && !text.starts_with('/');
    match word.rsplit_once(':') {
        Some((mount, options)) if options.split(',').next().is_some_and(is_option) => {
            (mount, options.split(',').collect())
        }
        _ => (word, Vec::new()),
    }
}

/// The names in the options `share` of `text`.
pub fn shared_names(text: &str) -> Vec<String> {
    let words = shlex::split(text).unwrap_or_default();
    let options = words.iter().flat_map(|word| split_options(word).1);
    options.filter_map(|it| it.strip_prefix("share=")).map(unescape_option).collect()
}

pub fn parse(text: &str, directory: &Path) -> Result<Vec<Volume>, Invalid> {
    let words = shlex::split(text).ok_or("volumes: unclosed quotation mark")?;
    let volumes = words.iter().map(|word| parse_one(word, directory));
    volumes.collect::<Result<_, _>>().map_err(|why| invalid!("volumes: {why}"))
}

fn parse_one(word: &str, directory: &Path) -> Result<Volume, Invalid> {
    let (mount, options) = split_options(word);
    let (source, target) = match mount.rsplit_once(":/") {
        Some(("tmpfs", target)) => (VolumeSource::Tmpfs, target),
        Some((source, target)) => {
            let real = directory.join(source).canonicalize();
            let readable =
                real.and_then(
                    |real| if real.is_dir() { real.read_dir().map(|_| real) } else { Ok(real) },
                );
            (VolumeSource::Bind(readable.map_err(|error| invalid!("`{source}`: {error}"))?), target)
        }
        None => (VolumeSource::Disk, mount.strip_prefix('/').unwrap_or_default()),
    };
    if target.is_empty() && word != "/:ro" {
        return Err(invalid!("`{word}` is not SOURCE:/TARGET, /TARGET or tmpfs:/TARGET"));
    }
    let mut volume = Volume { source, target: Path::new("/").join(target), ..Volume::default() };
    let applied = options.iter().try_for_each(|option| volume.set_option(option));
    applied.and_then(|()| volume.check_options()).map_err(|why| invalid!("`{mount}`: {why}"))?;
    Ok(volume)
}

/// Hashes the mounts with their files, apart from installed dependencies and the simulator's results.
pub fn fingerprint(volumes: &[Volume]) -> u128 {
    let mut hasher = Xxh3::new();
    for Volume { source, target, is_read_only, options } in volumes {
        hasher.update(target.as_os_str().as_encoded_bytes());
        hasher.update(&[(*is_read_only).into(), (*source == VolumeSource::Tmpfs).into()]);
        if *options != VolumeOptions::default() {
            hasher.update(format!("{options:?}").as_bytes());
        }
        match source {
            VolumeSource::Bind(root) => hash_below(
                root,
                &root.iter().chain(&options.subpath).collect::<PathBuf>(),
                &mut hasher,
            ),
            VolumeSource::Text(text) => hasher.update(text.as_bytes()),
            VolumeSource::Disk | VolumeSource::Tmpfs => {}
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
        entries.retain(|entry| !copy::is_omitted(root, entry) && !holds_dependencies(entry));
        entries.sort();
        entries.iter().for_each(|entry| hash_below(root, entry, hasher));
    } else if metadata.is_file() && metadata.len() <= HASHED_FILE_BYTES_MAX {
        hasher.update(&std::fs::read(path).unwrap_or_default());
    } else {
        hasher.update(&metadata.len().to_le_bytes());
        hasher.update(path.read_link().unwrap_or_default().as_os_str().as_encoded_bytes());
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn parsed(word: &str) -> Result<Volume, Invalid> {
        parse_one(word, Path::new("/"))
    }

    #[test]
    fn options_follow_the_last_colon() {
        let volume = parsed("tmpfs:/t:ro,share=a,subpath=b/c,size=1MiB,mode=1770").unwrap();
        assert_eq!((volume.target.to_str(), volume.is_read_only), (Some("/t"), true));
        assert_eq!(volume.options.size_bytes, Some(1 << 20));
        assert_eq!(volume.options.mode, Some(0o1770));
        assert_eq!(shared_names("/a:share=x /b 'tmpfs:/c d:ro,share=y'"), ["x", "y"]);
        for path in ["/a:b", "/a=b", "/a:rox"] {
            assert_eq!(parsed(path).unwrap().target, Path::new(path));
        }
        assert_eq!(parsed("tmpfs:/a=b").unwrap().target, Path::new("/a=b"));
    }

    #[test]
    fn wrong_options_are_named() {
        for (word, problem) in [
            ("/a:shared=x", "`/a`: `shared=x` is not an option"),
            ("/a:share=..", "needs a name"),
            ("/a:share=x,subpath=../y", "without `..`"),
            ("/a:subpath=y", "needs `share`"),
            ("/a:size=1MiB", "only a tmpfs"),
            ("/a:mode=9", "needs a number"),
        ] {
            assert!(parsed(word).unwrap_err().contains(problem), "{word}");
        }
    }

    proptest! {
        #[test]
        fn any_text_survives_as_an_option(text in "[a%25C,:{/= \\n]*") {
            let volume = parsed(&format!("/f:text={},uid=1", escape_option(&text))).unwrap();
            prop_assert_eq!(volume.source, VolumeSource::Text(text));
        }
    }
}
