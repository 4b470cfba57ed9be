//! Classifies `accept` errors. Some concern only the incoming connection, so the listener can retry
//! immediately. Others mean that this machine lacks a resource, so the listener must wait, or it
//! would spin.
//!
//! See the section on network errors in accept(2).

use std::io;

use rustix::io::Errno;

/// Returns whether an `accept` error concerns only the incoming connection. accept(2) passes on
/// that connection's network errors, and should then be retried. A lack of local resources
/// (descriptors, memory) would also affect the next connection.
pub(super) fn is_per_connection_error(why: &io::Error) -> bool {
    const PER_CONNECTION_ERRORS: [Errno; 12] = [
        Errno::CONNABORTED,
        Errno::INTR,
        Errno::PERM,
        Errno::PROTO,
        Errno::NOPROTOOPT,
        Errno::OPNOTSUPP,
        Errno::NETDOWN,
        Errno::NETUNREACH,
        Errno::HOSTDOWN,
        Errno::HOSTUNREACH,
        Errno::NONET,
        Errno::TIMEDOUT,
    ];
    Errno::from_io_error(why).is_some_and(|errno| PER_CONNECTION_ERRORS.contains(&errno))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn resource_exhaustion_is_not_a_per_connection_error() {
        let is_retried = |errno: Errno| is_per_connection_error(&errno.into());
        assert!([Errno::CONNABORTED, Errno::PROTO, Errno::HOSTUNREACH].into_iter().all(is_retried));
        assert!(
            ![Errno::MFILE, Errno::NFILE, Errno::NOBUFS, Errno::NOMEM].into_iter().any(is_retried)
        );
    }
}
