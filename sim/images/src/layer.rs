//! Unpacks one layer into numbered files and a list of entries.

use std::cell::Cell;
use std::ffi::OsString;
use std::io::{self, Read};
use std::path::Path;

use serde::{Deserialize, Serialize};
use tar::EntryType;

use crate::archive::{clean, path_and_link_target};
use crate::cache::write_file;
use crate::digest::{Digest, HashingReader};
use crate::error::{Error, Result};
use crate::limits::{ALL_PATH_BYTES, ENTRIES, HEADER_BYTES, UNPACKED_BYTES};
use crate::stream::{MeteredReader, decompress, tar_error};

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Layer {
    pub entries: Vec<LayerEntry>,
    /// The size of the tar stream, with sparse files expanded.
    pub unpacked_bytes: u64,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct LayerEntry {
    /// Relative to the root, without `.` and `..`.
    pub path: OsString,
    pub kind: EntryKind,
    pub attributes: Attributes,
}

#[derive(Serialize, Deserialize)]
pub(crate) enum EntryKind {
    Directory,
    File {
        number: u32,
        len: u64,
    },
    Symlink(OsString),
    HardLink(OsString),
    /// A device or a FIFO.
    Special,
}

#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Attributes {
    pub permissions: u32,
    pub uid: u32,
    pub gid: u32,
    pub mtime_seconds: i64,
}

/// Writes the regular files of `blob` to `directory` and verifies the uncompressed `digest`.
/// `lower_bytes` is the unpacked size of the lower layers, which counts towards the limit.
pub(crate) fn unpack(
    blob: impl Read,
    digest: &Digest,
    directory: &Path,
    lower_bytes: u64,
) -> Result<Layer> {
    let mut stream = HashingReader::new(decompress(blob)?);
    let allowance = Cell::new(HEADER_BYTES.max);
    // `umoci insert` omits the padding of the last file. The digest detects real truncation.
    let padded = (&mut stream).chain(io::repeat(0).take(1024));
    let mut tar = tar::Archive::new(MeteredReader { inner: padded, allowance: &allowance });
    let mut entries = Vec::new();
    let mut total_bytes = lower_bytes;
    let mut path_bytes = 0;
    for (number, entry) in (1u32..).zip(tar.entries().map_err(tar_error)?) {
        let mut entry = entry.map_err(tar_error)?;
        let len = entry.size();
        let (path, target) = path_and_link_target(&entry)?;
        ENTRIES.check(number.into())?;
        UNPACKED_BYTES
            .charge(&mut total_bytes, len.saturating_add(HEADER_BYTES.max - allowance.get()))?;
        ALL_PATH_BYTES
            .charge(&mut path_bytes, (path.as_os_str().len() + target.as_os_str().len()) as u64)?;

        allowance.set(len);
        let kind = match entry.header().entry_type() {
            EntryType::Directory => Some(EntryKind::Directory),
            EntryType::Regular if entry.path_bytes().ends_with(b"/") => Some(EntryKind::Directory),
            EntryType::Regular | EntryType::Continuous | EntryType::GNUSparse => {
                reject_pax_sparse(&mut entry, &path)?;
                write_file(&directory.join(number.to_string()), &mut entry)?;
                Some(EntryKind::File { number, len })
            }
            EntryType::Symlink => Some(EntryKind::Symlink(target.into())),
            EntryType::Link => Some(EntryKind::HardLink(clean(&target).into())),
            EntryType::Char | EntryType::Block | EntryType::Fifo => Some(EntryKind::Special),
            EntryType::XGlobalHeader => None,
            other => return Err(Error::damaged(format!("{path:?} has the tar type {other:?}"))),
        };
        allowance.set(HEADER_BYTES.max);
        let attributes = attributes(entry.header());
        entries.extend(kind.map(|kind| LayerEntry { path: path.into(), kind, attributes }));
    }
    // The digest also covers what follows the end-of-archive marker.
    io::copy(&mut tar.into_inner(), &mut io::sink()).map_err(tar_error)?;
    digest.verify(&stream.finish())?;
    Ok(Layer { entries, unpacked_bytes: total_bytes - lower_bytes })
}

/// Blank numeric fields count as 0.
fn attributes(header: &tar::Header) -> Attributes {
    Attributes {
        permissions: header.mode().unwrap_or(0) & 0o7777,
        uid: header.uid().unwrap_or(0) as u32,
        gid: header.gid().unwrap_or(0) as u32,
        mtime_seconds: header.mtime().unwrap_or(0) as i64,
    }
}

/// The `tar` crate would return the hole map of such a file as its contents.
fn reject_pax_sparse(entry: &mut tar::Entry<impl Read>, path: &Path) -> Result<()> {
    let mut records = entry.pax_extensions().map_err(tar_error)?.into_iter().flatten().flatten();
    if records.any(|record| record.key_bytes().starts_with(b"GNU.sparse.")) {
        return Err(Error(format!("{path:?} is a PAX sparse file; run tar without `--sparse`")));
    }
    Ok(())
}
