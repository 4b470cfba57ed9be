//! The settings `files` and `templates`, which put files of the real machine on a new disk.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use events::FileAccess;
use filesystem::{FileType, Inode, Timestamp, Tree};
use util::{Invalid, invalid};

use crate::files_read;

/// A path on the real machine, and a path on the simulated disk.
pub type FileMapping = (PathBuf, String);

/// Parses the setting `key`.
pub fn mappings(key: &str, text: &str, directory: &Path) -> Result<Vec<FileMapping>, Invalid> {
    let words = shlex::split(text);
    // A directory may be quoted or not.
    let name = match words.as_deref() {
        Some([word]) => word,
        _ => text,
    };
    if !name.is_empty() && directory.join(name).is_dir() {
        return Ok(vec![(directory.join(name), "/".to_string())]);
    }
    let mapping = |word: String| {
        let Some((source, destination)) = word.rsplit_once(":/") else {
            return Err(invalid!("{key}: `{word}` is neither a directory nor SOURCE:/DESTINATION"));
        };
        if !directory.join(source).exists() {
            return Err(invalid!("{key}: `{source}` does not exist"));
        }
        Ok((directory.join(source), format!("/{destination}")))
    };
    let words = words.ok_or(format!("{key}: unclosed quotation mark"))?;
    words.into_iter().map(mapping).collect()
}

/// Reads the files, directories and links of `mappings`. A directory precedes its entries.
pub fn load(mappings: &[FileMapping], now: Timestamp) -> io::Result<Vec<(PathBuf, Inode)>> {
    let mut files = Vec::new();
    for (source, destination) in mappings {
        let mut copy = TreeCopy {
            root: source.canonicalize()?,
            destination: destination.into(),
            now,
            ancestors: Vec::new(),
            files: &mut files,
        };
        copy.add(&copy.root.clone(), destination.into()).map_err(|error| {
            io::Error::other(format!("cannot copy {}: {error}", source.display()))
        })?;
    }
    Ok(files)
}

/// The contents of the regular files that a setting names.
pub fn contents(text: &str, directory: &Path) -> Vec<Vec<u8>> {
    let files = load(&mappings("", text, directory).unwrap_or_default(), Timestamp::default());
    files.unwrap_or_default().iter().filter_map(|(_, inode)| data_of(inode)).collect()
}

fn data_of(inode: &Inode) -> Option<Vec<u8>> {
    Some(inode.contents()?.read(0..inode.size()).to_bytes().into())
}

/// A hash of everything that `mappings` put on a disk.
pub fn fingerprint(mappings: &[FileMapping]) -> u128 {
    let mut tree = Tree::new(Timestamp::default());
    for (path, inode) in load(mappings, Timestamp::default()).unwrap_or_default() {
        tree.install(&path, inode);
    }
    tree.fingerprint()
}

/// Reads the files of the setting `templates`, which must be text.
pub fn read_templates(text: &str, directory: &Path) -> Result<BTreeMap<String, String>, Invalid> {
    let files = load(&mappings("templates", text, directory)?, Timestamp::default());
    let files = files.map_err(|error| invalid!("templates: {error}"))?;
    let decode = |(path, inode): &(PathBuf, Inode)| {
        let path = path.display().to_string();
        Some(match String::from_utf8(data_of(inode)?) {
            Ok(text) => Ok((path, text)),
            Err(_) => {
                Err(invalid!("templates: `{path}` is not UTF-8; `files` copies it unchanged"))
            }
        })
    };
    files.iter().filter_map(decode).collect()
}

/// Whether the kernel could execute a file with this content.
pub fn is_program(data: &[u8]) -> bool {
    data.starts_with(b"\x7fELF") || data.starts_with(b"#!")
}

/// The permissions of a real file without the group's write bit, if only the umask of a checkout may
/// have set that. A seed then replays in another checkout.
pub fn portable_permissions(mode: u32) -> u32 {
    match mode & 0o7777 {
        0o664 => 0o644,
        0o775 => 0o755,
        other => other,
    }
}

/// The copy of one mapping.
struct TreeCopy<'a> {
    root: PathBuf,
    destination: PathBuf,
    now: Timestamp,
    /// The directories that are being copied.
    ancestors: Vec<PathBuf>,
    files: &'a mut Vec<(PathBuf, Inode)>,
}

impl TreeCopy<'_> {
    /// Only the last component of `source` may be a link. Sockets and devices are skipped.
    fn add(&mut self, source: &Path, path: PathBuf) -> io::Result<()> {
        let metadata = source.symlink_metadata()?;
        // The copy is the program's own, even if its source is in a read-only store or checkout.
        let owner_bits = if metadata.is_dir() { 0o700 } else { 0o600 };
        let permissions = portable_permissions(metadata.mode()) | owner_bits;
        if metadata.is_symlink() {
            files_read::record(source, FileAccess::Lookup);
            return self.add_link(source, path);
        }
        if metadata.is_file() {
            let data = files_read::read(source)?;
            // A script is executable even if its source is not.
            let execute_bits = if is_program(&data) { (permissions & 0o444) >> 2 } else { 0 };
            self.files.push((path, Inode::file(data, permissions | execute_bits, self.now)));
        } else if metadata.is_dir() {
            self.files.push((path.clone(), Inode::new(FileType::Directory, permissions, self.now)));
            files_read::record(source, FileAccess::AnyEntry);
            let entries = std::fs::read_dir(source)?.map(|entry| Ok(entry?.file_name()));
            self.ancestors.push(source.into());
            for name in entries.collect::<io::Result<BTreeSet<_>>>()? {
                self.add(&source.join(&name), path.join(&name))?;
            }
            self.ancestors.pop();
        }
        Ok(())
    }

    /// A link to a file outside the copy would dangle, so that file is copied in its place.
    fn add_link(&mut self, source: &Path, path: PathBuf) -> io::Result<()> {
        let mut target = source.read_link()?;
        let real = source.canonicalize().ok().filter(|real| real.is_file() || real.is_dir());
        if let Some(real) =
            real.filter(|_| !target.starts_with("/dev") && !target.starts_with("/proc"))
        {
            let depth = source.strip_prefix(&self.root).map_or(0, |it| it.iter().count());
            let stays_inside =
                target.is_relative() && target.iter().filter(|it| *it == "..").count() < depth;
            match real.strip_prefix(&self.root) {
                Ok(_) if stays_inside => {}
                Ok(inside) => target = self.destination.join(inside),
                Err(_) if self.ancestors.iter().any(|it| it.starts_with(&real)) => {
                    return Err(io::Error::other(format!(
                        "the link {} leads to a directory above it",
                        source.display()
                    )));
                }
                Err(_) => return self.add(&real, path),
            }
        }
        self.files.push((path, Inode::symlink(target, self.now)));
        Ok(())
    }
}
