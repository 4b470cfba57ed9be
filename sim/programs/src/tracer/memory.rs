//! Typed access to a traced process's memory. An unmapped address gives `EFAULT`.

use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt;

use super::sys::{self, HostPid};
use crate::abi::structs::{FromUser, ToUser, iovec};
use crate::abi::{Errno, PAGE_BYTES, Ptr, SysResult};

/// The most bytes that one syscall transfers. Linux's limit is 2 GiB.
const TRANSFER_BYTES_MAX: usize = 1 << 30;
/// The width of addresses in user space, with four levels of page tables.
pub const USER_ADDRESS_BITS: u32 = 47;
/// `IOV_MAX`.
const IOVEC_COUNT_MAX: usize = 1024;
/// A value up to this size is read without an allocation.
const SMALL_VALUE_BYTES: usize = 64;
/// Strings are read in pieces of this size, which never cross a page.
const STRING_PIECE_BYTES: u64 = 256;
const _: () = assert!(PAGE_BYTES.is_multiple_of(STRING_PIECE_BYTES));

/// The memory of a process.
#[derive(Clone, Copy, Debug)]
pub struct Memory(pub HostPid);

impl Memory {
    pub fn read<T: FromUser>(self, from: Ptr<T>) -> SysResult<T> {
        let mut small = [0; SMALL_VALUE_BYTES];
        let value = match small.get_mut(..size_of::<T>()) {
            Some(buffer) => {
                let len = self.read_into(from.address, buffer);
                T::from_prefix(&buffer[..len])
            }
            None => T::from_prefix(&self.read_bytes(from.address, size_of::<T>())?),
        };
        value.ok_or(Errno::EFAULT)
    }

    pub fn read_if_not_null<T: FromUser>(self, from: Ptr<T>) -> SysResult<Option<T>> {
        if from.is_null() { Ok(None) } else { self.read(from).map(Some) }
    }

    pub fn read_array<T: FromUser>(self, from: Ptr<T>, count: usize) -> SysResult<Vec<T>> {
        let bytes = self.read_bytes(from.address, count.saturating_mul(size_of::<T>()))?;
        Ok(bytes.chunks_exact(size_of::<T>()).filter_map(T::from_prefix).collect())
    }

    /// Reads `len` bytes, or as many as one syscall transfers.
    pub fn read_bytes(self, address: u64, len: usize) -> SysResult<Vec<u8>> {
        let mut bytes = vec![0; len.min(TRANSFER_BYTES_MAX)];
        let is_complete = bytes.is_empty() || self.read_into(address, &mut bytes) == bytes.len();
        if is_complete { Ok(bytes) } else { Err(Errno::EFAULT) }
    }

    /// Fills `buffer` as far as the memory is mapped, and returns the number of bytes read.
    pub fn read_into(self, address: u64, buffer: &mut [u8]) -> usize {
        sys::read_memory(self.0, address, buffer)
    }

    /// Reads a NUL-terminated string. Fails with `ENAMETOOLONG` if it has `limit` bytes or more.
    pub fn read_c_string(self, address: u64, limit: usize) -> SysResult<Vec<u8>> {
        let mut string = Vec::new();
        loop {
            let from = address.wrapping_add(string.len() as u64);
            let len = STRING_PIECE_BYTES - from % STRING_PIECE_BYTES;
            let piece = self.read_bytes(from, len as usize)?;
            let end = memchr::memchr(0, &piece);
            string.extend_from_slice(&piece[..end.unwrap_or(piece.len())]);
            if string.len() >= limit {
                return Err(Errno::ENAMETOOLONG);
            }
            if end.is_some() {
                return Ok(string);
            }
        }
    }

    pub fn write<T: ToUser>(self, to: Ptr<T>, value: T) -> SysResult {
        self.write_bytes(to.address, &value.to_bytes())
    }

    pub fn write_if_not_null<T: ToUser>(self, to: Ptr<T>, value: T) -> SysResult {
        if to.is_null() { Ok(()) } else { self.write(to, value) }
    }

    pub fn write_array<T: ToUser>(self, to: Ptr<T>, values: &[T]) -> SysResult {
        let bytes: Vec<u8> = values.iter().flat_map(|value| value.to_bytes()).collect();
        self.write_bytes(to.address, &bytes)
    }

    pub fn write_bytes(self, address: u64, bytes: &[u8]) -> SysResult {
        let is_complete =
            bytes.is_empty() || sys::write_memory(self.0, address, bytes) == bytes.len();
        if is_complete { Ok(()) } else { Err(Errno::EFAULT) }
    }

    /// Overwrites code, which the process itself cannot write. Each patch is an address and bytes.
    pub fn patch<B: AsRef<[u8]>>(
        self,
        patches: impl IntoIterator<Item = (u64, B)>,
    ) -> io::Result<()> {
        let mut patches = patches.into_iter().peekable();
        if patches.peek().is_none() {
            return Ok(());
        }
        let file = File::options().write(true).open(format!("/proc/{}/mem", self.0))?;
        patches.try_for_each(|(address, bytes)| file.write_all_at(bytes.as_ref(), address))
    }

    /// One buffer of `len` bytes.
    pub fn buffer(self, address: u64, len: usize) -> Buffers {
        Buffers { memory: self, parts: vec![(address, len)] }
    }

    /// Like [`Memory::buffer`], but it must end in user space. `read` and `write` check that before
    /// the transfer, however few bytes it moves.
    pub fn checked_buffer(self, address: u64, len: usize) -> SysResult<Buffers> {
        let is_in_user_space = address.saturating_add(len as u64) >> USER_ADDRESS_BITS == 0;
        is_in_user_space.then(|| self.buffer(address, len)).ok_or(Errno::EFAULT)
    }

    /// The buffers that an array of `iovec` describes.
    pub fn buffers(self, iov: Ptr<iovec>, count: usize) -> SysResult<Buffers> {
        if count > IOVEC_COUNT_MAX {
            return Err(Errno::EINVAL);
        }
        let parts = self.read_array(iov, count)?.into_iter();
        let parts: Vec<_> =
            parts.map(|part| (part.iov_base as u64, part.iov_len as usize)).collect();
        let total = parts.iter().try_fold(0_isize, |sum, (_, len)| sum.checked_add_unsigned(*len));
        total.map(|_| Buffers { memory: self, parts }).ok_or(Errno::EINVAL)
    }
}

/// The buffers of a read or write, as addresses and lengths.
pub struct Buffers {
    memory: Memory,
    parts: Vec<(u64, usize)>,
}

impl Buffers {
    /// The total size, or as much as one syscall transfers.
    pub fn capacity(&self) -> usize {
        self.parts.iter().map(|(_, len)| *len).sum::<usize>().min(TRANSFER_BYTES_MAX)
    }

    /// Whether every address and length is a multiple of `unit`.
    pub fn is_aligned(&self, unit: u64) -> bool {
        self.parts
            .iter()
            .all(|(address, len)| *len == 0 || (address | *len as u64).is_multiple_of(unit))
    }

    /// The addresses of the first `len` bytes.
    pub fn ranges(&self, mut len: usize) -> impl Iterator<Item = Range<u64>> {
        self.parts.iter().filter_map(move |&(address, capacity)| {
            let used = capacity.min(len);
            len -= used;
            (used > 0).then(|| address..address.saturating_add(used as u64))
        })
    }

    /// Reads the first `limit` bytes.
    pub fn gather_up_to(&self, limit: usize) -> SysResult<Vec<u8>> {
        let mut data = Vec::new();
        for (address, len) in &self.parts {
            let mut part = self.memory.read_bytes(*address, (*len).min(limit - data.len()))?;
            if data.is_empty() {
                data = part;
            } else {
                data.append(&mut part);
            }
        }
        Ok(data)
    }

    pub fn gather(&self) -> SysResult<Vec<u8>> {
        self.gather_up_to(self.capacity())
    }

    /// Writes `data`, which must fit, and returns its length.
    pub fn scatter(&self, data: &[u8]) -> SysResult<usize> {
        let mut rest = data;
        for (address, len) in &self.parts {
            let (part, later) = rest.split_at(rest.len().min(*len));
            self.memory.write_bytes(*address, part)?;
            rest = later;
        }
        Ok(data.len())
    }
}
