//! Open files that are not on a mount: devices, generated files, and files of the real machine.

use std::os::unix::fs::FileExt;
use std::rc::Rc;

use super::Handle;
use super::real::RealFile;
use crate::abi::SysResult;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Device {
    Null,
    Zero,
    /// It reads as zeroes, and writes fail with `ENOSPC`.
    Full,
    Random,
    /// See [`crate::controller`].
    Control,
}

impl Device {
    pub fn path(self) -> &'static str {
        match self {
            Device::Null => "/dev/null",
            Device::Zero => "/dev/zero",
            Device::Full => "/dev/full",
            Device::Random => "/dev/urandom",
            Device::Control => "/wavetank/control",
        }
    }
}

/// An open file whose content does not change.
pub enum ReadOnlyFile {
    Generated(Vec<u8>),
    Real(std::fs::File, Rc<RealFile>),
}

impl ReadOnlyFile {
    /// The file on the disk, if this is a file of an image that has been changed since it was opened.
    fn copy(&self) -> Option<Handle> {
        let ReadOnlyFile::Real(_, real) = self else { return None };
        real.lower.as_ref()?.copy()
    }

    pub fn size(&self) -> u64 {
        match self {
            _ if let Some(copy) = self.copy() => copy.node.with(|inode| inode.size()),
            ReadOnlyFile::Generated(content) => content.len() as u64,
            ReadOnlyFile::Real(_, real) => real.size,
        }
    }

    pub fn read(&self, offset: u64, limit: usize) -> SysResult<Vec<u8>> {
        let offset = offset.min(self.size());
        let len = limit.min((self.size() - offset) as usize);
        match self {
            _ if let Some(Handle { node, .. }) = &self.copy() => Ok(node
                .mount
                .files()
                .contents(node.number)
                .read(offset..offset + len as u64)
                .to_bytes()
                .into()),
            ReadOnlyFile::Generated(content) => Ok(content[offset as usize..][..len].to_vec()),
            ReadOnlyFile::Real(file, _) => {
                let mut data = vec![0; len];
                let len = file.read_at(&mut data, offset)?;
                data.truncate(len);
                Ok(data)
            }
        }
    }
}
