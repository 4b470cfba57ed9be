//! Converts between `struct sockaddr` and Rust's addresses, and answers `getaddrinfo`.

use std::ffi::c_int;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::Path;

use libc::{addrinfo, sockaddr, sockaddr_in, sockaddr_in6, sockaddr_storage, socklen_t};

use super::caller::caller;
use super::errno::refuse;
use crate::net::ToSocketAddrs;

/// # Safety
/// `address` is null, or has `len` bytes.
pub(super) unsafe fn read(address: *const sockaddr, len: socklen_t) -> Option<SocketAddr> {
    let fits = |size: usize| !address.is_null() && len as usize >= size;
    // SAFETY: the caller guarantees it, and the length has been checked for each type.
    unsafe {
        let family = fits(size_of::<sockaddr_in>()).then(|| address.read_unaligned().sa_family)?;
        match c_int::from(family) {
            libc::AF_INET => {
                let it = address.cast::<sockaddr_in>().read_unaligned();
                Some(
                    (Ipv4Addr::from(u32::from_be(it.sin_addr.s_addr)), u16::from_be(it.sin_port))
                        .into(),
                )
            }
            libc::AF_INET6 if fits(size_of::<sockaddr_in6>()) => {
                let it = address.cast::<sockaddr_in6>().read_unaligned();
                Some((Ipv6Addr::from(it.sin6_addr.s6_addr), u16::from_be(it.sin6_port)).into())
            }
            _ => None,
        }
    }
}

/// The address as C has it, and its length. `None` is the address of an unnamed Unix socket.
fn encode(address: Option<SocketAddr>) -> (sockaddr_storage, usize) {
    // SAFETY: the struct has only integers, and is large and aligned enough for any address.
    unsafe {
        let mut storage: sockaddr_storage = std::mem::zeroed();
        let (family, len) = match address {
            None => (libc::AF_UNIX, size_of::<libc::sa_family_t>()),
            Some(SocketAddr::V4(address)) => {
                let it = &mut *(&raw mut storage).cast::<sockaddr_in>();
                it.sin_port = address.port().to_be();
                it.sin_addr.s_addr = address.ip().to_bits().to_be();
                (libc::AF_INET, size_of::<sockaddr_in>())
            }
            Some(SocketAddr::V6(address)) => {
                let it = &mut *(&raw mut storage).cast::<sockaddr_in6>();
                it.sin6_port = address.port().to_be();
                it.sin6_addr.s6_addr = address.ip().octets();
                (libc::AF_INET6, size_of::<sockaddr_in6>())
            }
        };
        storage.ss_family = family as _;
        (storage, len)
    }
}

/// The caller's buffer for an address, which may be null.
pub(super) struct Out {
    address: *mut sockaddr,
    len: *mut socklen_t,
}

impl Out {
    pub const NONE: Out = Out { address: std::ptr::null_mut(), len: std::ptr::null_mut() };

    /// # Safety
    /// `address` is null, or has room for `*len` bytes for as long as the result lives.
    pub unsafe fn new(address: *mut sockaddr, len: *mut socklen_t) -> Out {
        Out { address, len }
    }

    /// Truncates the address if it does not fit, as Linux does.
    pub fn write(self, address: Option<SocketAddr>) {
        if self.address.is_null() {
            return;
        }
        let (storage, len) = encode(address);
        // SAFETY: `new` has required it.
        unsafe {
            let room = self.len.replace(len as socklen_t) as usize;
            self.address.cast::<u8>().copy_from((&raw const storage).cast(), len.min(room));
        }
    }
}

/// Returns one address. Only numeric services are supported.
pub(super) fn getaddrinfo(
    name: &Path,
    service: &Path,
    hints: Option<&addrinfo>,
    out: &mut *mut addrinfo,
) -> c_int {
    if caller().is_none() {
        refuse(&format!("looking up {name:?} in the real DNS"), None);
        return libc::EAI_SYSTEM;
    }
    let is_passive = hints.is_some_and(|hints| hints.ai_flags & libc::AI_PASSIVE != 0);
    let name = match &*name.to_string_lossy() {
        "" if is_passive => "0.0.0.0".to_string(),
        "" => "localhost".to_string(),
        name => name.to_string(),
    };
    let service = service.to_string_lossy();
    let Ok(port) = (if service.is_empty() { Ok(0) } else { service.parse::<u16>() }) else {
        return libc::EAI_SERVICE;
    };
    let Some(address) = (name, port).resolve().ok().and_then(|mut all| all.pop()) else {
        return libc::EAI_NONAME;
    };
    let (storage, len) = encode(Some(address));
    // SAFETY: the block has room for both structs. As in glibc, one `free` releases them.
    unsafe {
        let info = libc::calloc(1, size_of::<addrinfo>() + size_of::<sockaddr_storage>())
            .cast::<addrinfo>();
        let Some(entry) = info.as_mut() else { return libc::EAI_MEMORY };
        entry.ai_family = storage.ss_family.into();
        entry.ai_socktype = hints.map_or(libc::SOCK_STREAM, |hints| hints.ai_socktype);
        entry.ai_addrlen = len as socklen_t;
        entry.ai_addr = info.add(1).cast();
        entry.ai_addr.cast::<sockaddr_storage>().write(storage);
        *out = info;
    }
    0
}
