//! Runs file operations in the blocking pool of a process.

use std::io;
use std::path::Path;
use std::sync::Arc;

use tokio::sync::oneshot::error::RecvError;

use crate::machine::Machine;
use crate::machine::disk::Disk;

/// A job is dropped only if a destructor starts it after the process has died.
pub(super) fn flatten<T>(result: Result<io::Result<T>, RecvError>) -> io::Result<T> {
    result.unwrap_or_else(|_| Err(io::Error::other("the process has ended")))
}

pub(super) async fn run<T, F>(job: impl FnOnce(Arc<Machine>) -> F) -> io::Result<T>
where
    T: Send + 'static,
    F: Future<Output = io::Result<T>> + Send + 'static,
{
    let machine = Machine::current();
    flatten(machine.spawn_blocking(job(machine.clone())).await)
}

/// Runs an operation on a path that does not wait for the device.
pub(super) async fn at_path<T: Send + 'static>(
    path: impl AsRef<Path>,
    job: impl FnOnce(&Disk, &Path) -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    let path = path.as_ref().to_owned();
    run(|machine| async move { job(machine.disk(), &path) }).await
}
