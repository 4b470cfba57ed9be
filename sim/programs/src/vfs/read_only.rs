//! Open files that are not on a mount: devices, generated files, and files of the real machine.

use std::os::unix::fs::FileExt;
use std::rc::Rc;

use super::real::RealFile;
use crate::abi::SysResult;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Device {
    Null,
    Zero,
    /// It reads as zeroes, and writes fail with `ENOSPC`.
    Full,
    Random,
}

impl Device {
    pub fn path(self) -> &'static str {
        match self {
            Device::Null => "/dev/null",
            Device::Zero => "/dev/zero",
            Device::Full => "/dev/full",
            Device::Random => "/dev/urandom",
        }
    }
}

/// An open file whose content does not change.
pub enum ReadOnlyFile {
    Generated(Vec<u8>),
    Real(std::fs::File, Rc<RealFile>),
}

impl ReadOnlyFile {
    pub fn size(&self) -> u64 {
        match self {
            ReadOnlyFile::Generated(content) => content.len() as u64,
            ReadOnlyFile::Real(_, real) => real.size,
        }
    }

    pub fn read(&self, offset: u64, limit: usize) -> SysResult<Vec<u8>> {
        let offset = offset.min(self.size());
        let len = limit.min((self.size() - offset) as usize);
        match self {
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
