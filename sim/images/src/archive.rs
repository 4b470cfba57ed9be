//! Random access to the members of an image archive or a layout directory.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom, Take};
use std::path::{Component, Path, PathBuf};

use tar::EntryType;

use crate::cache::{CacheWriter, write_file};
use crate::error::{Error, Result};
use crate::limits::{ARCHIVE_MEMBERS, HEADER_BYTES, JSON_BYTES, PATH_BYTES, SYMLINKS};
use crate::stream::{MeteredReader, decompress, is_compressed, tar_error};

pub(crate) enum Archive {
    /// An OCI layout. Member names must be constants or be derived from a validated digest.
    Directory(PathBuf),
    Tar {
        path: PathBuf,
        members: BTreeMap<PathBuf, Member>,
    },
}

pub(crate) enum Member {
    File {
        offset: u64,
        len: u64,
    },
    /// Legacy archives store a repeated layer as a symlink.
    Link(PathBuf),
}

impl Archive {
    /// Opens an archive. A compressed one is first decompressed into the staging directory.
    pub fn open(path: &Path, writer: &CacheWriter) -> Result<Self> {
        let mut path = path.to_owned();
        if path.is_dir() {
            return Ok(Self::Directory(path));
        }
        if is_compressed(&first_block(&path).map_err(read_error)?) {
            let mut input = decompress(File::open(&path).map_err(read_error)?)?;
            path = writer.staging.join("decompressed.tar");
            write_file(&path, &mut input)?;
        }
        let members = list_members(File::open(&path).map_err(read_error)?)?;
        Ok(Self::Tar { path, members })
    }

    /// Whether there is a member of this name, even one that must not be read.
    pub fn contains(&self, name: &str) -> bool {
        self.locate(name).is_some()
    }

    pub fn member(&self, name: &str) -> Result<Take<File>> {
        let (path, offset, len) =
            self.locate(name).ok_or_else(|| Error::damaged(format!("{name} is missing")))?;
        // Errors quote what they cannot parse, so a link could disclose any file of the user.
        if let Self::Directory(root) = self
            && !path.starts_with(root.canonicalize().map_err(read_error)?)
        {
            let advice = "replace the symbolic link with a copy of its target";
            return Err(Error(format!("{name} leads outside the image's directory; {advice}")));
        }
        let mut file = File::open(path).map_err(|error| read_error(error).within(name))?;
        file.seek(SeekFrom::Start(offset)).map_err(Error::damaged)?;
        Ok(file.take(len))
    }

    /// Reads a member that must be within the size limit of JSON files.
    pub fn document(&self, name: &str) -> Result<Vec<u8>> {
        let mut member = self.member(name)?;
        JSON_BYTES.check(member.limit())?;
        let mut bytes = Vec::new();
        member.read_to_end(&mut bytes).map_err(Error::damaged)?;
        Ok(bytes)
    }

    /// The real file, offset and length of a member, after all links. Only regular files are
    /// members: opening a FIFO would block.
    fn locate(&self, name: &str) -> Option<(PathBuf, u64, u64)> {
        match self {
            Self::Directory(directory) => {
                let path = directory.join(name).canonicalize().ok()?;
                let metadata = path.metadata().ok()?;
                metadata.is_file().then_some((path, 0, metadata.len()))
            }
            Self::Tar { path, members } => {
                let mut member = members.get(&clean(Path::new(name)))?;
                for _ in 0..SYMLINKS.max {
                    match member {
                        Member::File { offset, len } => return Some((path.clone(), *offset, *len)),
                        Member::Link(target) => member = members.get(target)?,
                    }
                }
                None
            }
        }
    }
}

fn list_members(file: File) -> Result<BTreeMap<PathBuf, Member>> {
    let allowance = Cell::new(HEADER_BYTES.max);
    let mut tar = tar::Archive::new(MeteredReader { inner: file, allowance: &allowance });
    let mut members = BTreeMap::new();
    for (count, entry) in (1..).zip(tar.entries_with_seek().map_err(tar_error)?) {
        let entry = entry.map_err(tar_error)?;
        allowance.set(HEADER_BYTES.max);
        ARCHIVE_MEMBERS.check(count)?;
        let (path, target) = path_and_link_target(&entry)?;
        let member = match entry.header().entry_type() {
            EntryType::Regular => {
                Member::File { offset: entry.raw_file_position(), len: entry.size() }
            }
            EntryType::Symlink => Member::Link(clean(&path.join("..").join(target))),
            EntryType::Link => Member::Link(clean(&target)),
            _ => continue,
        };
        members.insert(path, member);
    }
    Ok(members)
}

/// The cleaned path of a tar entry, and its verbatim link target, which may be empty.
pub(crate) fn path_and_link_target(entry: &tar::Entry<impl Read>) -> Result<(PathBuf, PathBuf)> {
    let path = entry.path().map_err(tar_error)?;
    let target = entry.link_name().map_err(tar_error)?.unwrap_or_default();
    for name in [path.as_os_str(), target.as_os_str()] {
        PATH_BYTES.check(name.len() as u64)?;
        if name.as_encoded_bytes().contains(&0) {
            return Err(Error::damaged(format!("the path {name:?} contains a NUL byte")));
        }
    }
    Ok((clean(&path), target.into_owned()))
}

/// Makes a path relative to the root and removes `.` and `..` lexically, as Docker does.
pub(crate) fn clean(path: &Path) -> PathBuf {
    let mut cleaned = PathBuf::new();
    for component in path.components() {
        match component {
            Component::Normal(name) => cleaned.push(name),
            Component::ParentDir => _ = cleaned.pop(),
            _ => {}
        }
    }
    cleaned
}

/// Whether `path` is a layout directory, a tar file or a compressed file.
pub(crate) fn looks_like_image(path: &Path) -> bool {
    if !path.is_file() {
        return path.join("oci-layout").is_file();
    }
    first_block(path)
        .is_ok_and(|block| is_compressed(&block) || block.get(257..262) == Some(b"ustar"))
}

fn first_block(path: &Path) -> io::Result<Vec<u8>> {
    let mut block = Vec::new();
    File::open(path)?.take(512).read_to_end(&mut block)?;
    Ok(block)
}

pub(crate) fn read_error(error: io::Error) -> Error {
    Error(format!("cannot read the file: {error}; check its path and permissions"))
}
