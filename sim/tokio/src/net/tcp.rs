//! The halves of a TCP stream.

pub(super) mod connection;
pub(super) mod listener;
pub(super) mod socket;
pub(super) mod stream;

pub use stream::{OwnedReadHalf, OwnedWriteHalf, ReadHalf, ReuniteError, WriteHalf};
