//! The kernel's structs, and their conversion from and to bytes.
//!
//! Most come from `linux-raw-sys`, which does not implement bytemuck's traits, so they are listed
//! here with the guarantee that each gives. A struct with padding can only be read: its padding
//! would copy the simulator's uninitialised memory into the program. Write its fields with
//! `field!`. Structs that `linux-raw-sys` lacks, or hides in unions, are declared at the end.
#![allow(unsafe_code)]

use bytemuck::{AnyBitPattern, NoUninit, Pod, Zeroable};
pub use libc::{Elf64_Ehdr, Elf64_Phdr};
pub use linux_raw_sys::general::{
    __kernel_old_timeval, epoll_event, flock, iovec, itimerspec, itimerval, pollfd, rlimit64,
    robust_list_head, rusage, stat, statfs, statx, statx_timestamp, timespec, timeval,
};
pub use linux_raw_sys::net::{
    cmsghdr, linger, mmsghdr, msghdr, sockaddr_in, sockaddr_in6, sockaddr_un, ucred,
};
pub use linux_raw_sys::netlink::{ifaddrmsg, ifinfomsg, nlmsghdr, rtattr, sockaddr_nl};
pub use linux_raw_sys::system::new_utsname;

use super::{SigInfo, SigSet};

/// A type that can be read from a program's memory.
///
/// # Safety
/// Every bit pattern must be a valid value.
pub unsafe trait FromUser: Copy + 'static {
    /// Reads a value from the start of `bytes`, or returns `None` if there are too few.
    fn from_prefix(bytes: &[u8]) -> Option<Self> {
        Some(bytemuck::pod_read_unaligned::<Cast<Self>>(bytes.get(..size_of::<Self>())?).0)
    }

    fn all_zero() -> Self {
        Cast::<Self>::zeroed().0
    }
}

/// A type that can be written to a program's memory.
///
/// # Safety
/// The type must have no padding.
pub unsafe trait ToUser: FromUser {
    fn to_bytes(self) -> Vec<u8> {
        bytemuck::bytes_of(&Cast(self)).to_vec()
    }
}

/// Gives a foreign type bytemuck's traits.
#[derive(Clone, Copy)]
#[repr(transparent)]
struct Cast<T>(T);

// SAFETY: `Cast` has the layout of `T`, for which `FromUser` allows every bit pattern.
unsafe impl<T: FromUser> Zeroable for Cast<T> {}
// SAFETY: as for `Zeroable`.
unsafe impl<T: FromUser> AnyBitPattern for Cast<T> {}
// SAFETY: `Cast` has the layout of `T`, for which `ToUser` rules out padding.
unsafe impl<T: ToUser> NoUninit for Cast<T> {}

// SAFETY: an array has no bytes other than its elements.
unsafe impl<T: FromUser, const N: usize> FromUser for [T; N] {}
// SAFETY: as for `FromUser`.
unsafe impl<T: ToUser, const N: usize> ToUser for [T; N] {}

macro_rules! readable {
    ($($type:ty),*) => {$(
        // SAFETY: the type consists of integers and raw pointers, which are never dereferenced.
        unsafe impl FromUser for $type {}
    )*};
}

/// Each type is followed by the sum of the sizes of its fields.
macro_rules! readable_and_writable {
    ($($type:ty = $field_bytes:expr),* $(,)?) => {$(
        readable!($type);
        const _: () = assert!(size_of::<$type>() == $field_bytes);
        // SAFETY: the assertion shows that the fields fill the type.
        unsafe impl ToUser for $type {}
    )*};
}

readable!(flock, mmsghdr, msghdr, iovec, robust_list_head);

readable_and_writable! {
    u8 = 1, i16 = 2, u16 = 2, i32 = 4, u32 = 4, i64 = 8, u64 = 8, usize = 8,
    timespec = 2 * 8, timeval = 2 * 8, itimerspec = 4 * 8, itimerval = 4 * 8,
    stat = 3 * 8 + 4 * 4 + 13 * 8,
    statx = 14 * 4 + 2 * 2 + 15 * 8 + 4 * 16 + 3 * 4,
    statfs = 14 * 8 + 2 * 4,
    rlimit64 = 2 * 8, rusage = 18 * 8, new_utsname = 6 * 65,
    pollfd = 4 + 2 * 2, epoll_event = 4 + 8,
    sockaddr_in = 2 * 2 + 4 + 8, sockaddr_in6 = 2 * 2 + 2 * 4 + 16, sockaddr_nl = 2 * 2 + 2 * 4,
    cmsghdr = 8 + 2 * 4, linger = 2 * 4, ucred = 3 * 4,
    nlmsghdr = 3 * 4 + 2 * 2, ifinfomsg = 2 + 2 + 3 * 4, ifaddrmsg = 4 + 4, rtattr = 2 * 2,
    Elf64_Ehdr = 16 + 8 * 2 + 2 * 4 + 3 * 8, Elf64_Phdr = 2 * 4 + 6 * 8,
}

/// For types of this crate, the derived `Pod` proves both guarantees.
macro_rules! from_pod {
    ($($type:ty),*) => {$(
        const _: fn(&$type) -> &[u8] = bytemuck::bytes_of;
        const _: fn(&[u8]) -> $type = bytemuck::pod_read_unaligned;
        // SAFETY: the line above compiles only if every bit pattern is valid.
        unsafe impl FromUser for $type {}
        // SAFETY: `bytes_of` accepts only types without padding.
        unsafe impl ToUser for $type {}
    )*};
}

from_pod!(SigInfo, SigSet, SigAction, SigEvent, SignalFdInfo, SysInfo, ShmInfo, IfConf, IfReq);
from_pod!(Iocb, IoEvent, AioRingHeader);

/// The kernel's `struct sigaction`.
#[derive(Clone, Copy, Debug, Default, Pod, Zeroable)]
#[repr(C)]
pub struct SigAction {
    pub sa_handler: u64,
    pub sa_flags: u64,
    pub sa_restorer: u64,
    pub sa_mask: SigSet,
}

/// `struct sigevent`.
#[derive(Clone, Copy, Debug, Default, Pod, Zeroable)]
#[repr(C)]
pub struct SigEvent {
    pub sigev_value: u64,
    pub sigev_signo: i32,
    pub sigev_notify: i32,
    pub sigev_notify_thread_id: i32,
    pub padding: [i32; 11],
}

/// `struct signalfd_siginfo`.
#[derive(Clone, Copy, Pod, Zeroable)]
#[repr(C)]
pub struct SignalFdInfo {
    pub ssi_signo: u32,
    pub ssi_errno: i32,
    pub ssi_code: i32,
    pub ssi_pid: u32,
    pub ssi_uid: u32,
    pub ssi_fd: i32,
    pub ssi_tid: u32,
    pub ssi_band: u32,
    pub ssi_overrun: u32,
    pub ssi_trapno: u32,
    pub ssi_status: i32,
    pub ssi_int: i32,
    pub ssi_ptr: u64,
    pub padding: [u8; 72],
}

/// `struct sysinfo`.
#[derive(Clone, Copy, Default, Pod, Zeroable)]
#[repr(C)]
pub struct SysInfo {
    pub uptime: i64,
    pub loads: [u64; 3],
    pub totalram: u64,
    pub freeram: u64,
    pub sharedram: u64,
    pub bufferram: u64,
    pub totalswap: u64,
    pub freeswap: u64,
    pub procs: u16,
    pub padding: [u16; 3],
    pub totalhigh: u64,
    pub freehigh: u64,
    pub mem_unit: u32,
    pub trailing_padding: u32,
}

/// `struct shmid_ds`.
#[derive(Clone, Copy, Default, Pod, Zeroable)]
#[repr(C)]
pub struct ShmInfo {
    pub key: i32,
    pub owners_and_mode: [u32; 11],
    pub shm_segsz: u64,
    pub times: [i64; 3],
    pub pids: [i32; 2],
    pub shm_nattch: u64,
    pub unused: [u64; 2],
}

/// `struct ifconf`.
#[derive(Clone, Copy, Pod, Zeroable)]
#[repr(C)]
pub struct IfConf {
    pub ifc_len: i32,
    pub padding: i32,
    pub ifc_req: u64,
}

/// `struct ifreq`. The meaning of `value` depends on the request.
#[derive(Clone, Copy, Default, Pod, Zeroable)]
#[repr(C)]
pub struct IfReq {
    pub ifr_name: [u8; 16],
    pub value: [u8; 24],
}

/// `struct iocb`, a request of Linux AIO.
#[derive(Clone, Copy, Pod, Zeroable)]
#[repr(C)]
pub struct Iocb {
    pub aio_data: u64,
    pub aio_key: u32,
    pub aio_rw_flags: u32,
    pub aio_lio_opcode: u16,
    pub aio_reqprio: i16,
    pub aio_fildes: i32,
    pub aio_buf: u64,
    pub aio_nbytes: u64,
    pub aio_offset: i64,
    pub aio_reserved2: u64,
    pub aio_flags: u32,
    pub aio_resfd: i32,
}

/// `struct io_event`.
#[derive(Clone, Copy, Pod, Zeroable)]
#[repr(C)]
pub struct IoEvent {
    pub data: u64,
    pub obj: u64,
    pub res: i64,
    pub res2: i64,
}

/// The fields of `struct aio_ring` that precede the events.
#[derive(Clone, Copy, Default, Pod, Zeroable)]
#[repr(C)]
pub struct AioRingHeader {
    pub id: u32,
    pub nr: u32,
    pub head: u32,
    pub tail: u32,
    pub magic: u32,
    pub compat_features: u32,
    pub incompat_features: u32,
    pub header_length: u32,
}

/// The fields of `struct linux_dirent64` that precede the name.
#[derive(Clone, Copy, Pod, Zeroable)]
#[repr(C, packed)]
pub struct DirentHeader {
    pub d_ino: u64,
    pub d_off: i64,
    pub d_reclen: u16,
    pub d_type: u8,
}

#[cfg(test)]
mod tests {
    use std::mem::offset_of;

    use super::*;

    #[test]
    fn our_own_structs_have_the_layout_of_the_c_library() {
        assert_eq!(size_of::<SigInfo>(), size_of::<libc::siginfo_t>());
        assert_eq!(size_of::<SigEvent>(), size_of::<libc::sigevent>());
        assert_eq!(size_of::<SignalFdInfo>(), size_of::<libc::signalfd_siginfo>());
        assert_eq!(offset_of!(SignalFdInfo, ssi_ptr), offset_of!(libc::signalfd_siginfo, ssi_ptr));
        assert_eq!(size_of::<SysInfo>(), size_of::<libc::sysinfo>());
        assert_eq!(offset_of!(SysInfo, mem_unit), offset_of!(libc::sysinfo, mem_unit));
        assert_eq!(size_of::<ShmInfo>(), size_of::<libc::shmid_ds>());
        assert_eq!(offset_of!(ShmInfo, shm_nattch), offset_of!(libc::shmid_ds, shm_nattch));
        assert_eq!(size_of::<IfReq>(), size_of::<libc::ifreq>());
        assert_eq!(size_of::<DirentHeader>(), offset_of!(libc::dirent64, d_name));
    }
}
