//! tokio's `File`, with its pitfalls. A write returns before it has reached the kernel, and its error
//! is reported by the next write or `flush`, but not by `sync_all`.

use std::fs::{Metadata, Permissions};
use std::future::poll_fn;
use std::io::{self, SeekFrom};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use filesystem::SyncScope;
use rustix::fs::OFlags;
use rustix::io::Errno;
use tokio::io::{AsyncRead, AsyncSeek, AsyncWrite, ReadBuf};
use tokio::sync::{Mutex, oneshot};

use super::description::{Description, change_mode};
use super::job;
use crate::libc_hooks::metadata::metadata_of;
use crate::machine::resource::Resource;

/// tokio's default limit for one read or write.
const BUFFER_BYTES_MAX: usize = 2 << 20;

type SharedDescription = Arc<Resource<Description>>;

pub struct File {
    description: SharedDescription,
    state: Mutex<State>,
    buffer_bytes_max: usize,
}

#[derive(Default)]
struct State {
    read: Option<oneshot::Receiver<io::Result<Bytes>>>,
    write: Option<oneshot::Receiver<io::Result<()>>>,
    /// What a cancelled read has fetched.
    unread: Bytes,
    write_error: Option<io::Error>,
    seek: Option<SeekFrom>,
}

impl State {
    fn poll_write_done(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        if let Some(write) = &mut self.write {
            self.write_error = job::flatten(ready!(Pin::new(write).poll(cx))).err();
            self.write = None;
        }
        Poll::Ready(())
    }

    fn poll_read_done(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if let Some(read) = &mut self.read {
            let result = job::flatten(ready!(Pin::new(read).poll(cx)));
            self.read = None;
            self.unread = result?;
        }
        Poll::Ready(Ok(()))
    }

    /// Waits for the job in flight, and puts back what the caller has not read.
    fn poll_idle(&mut self, cx: &mut Context<'_>, description: &Description) -> Poll<()> {
        ready!(self.poll_write_done(cx));
        _ = ready!(self.poll_read_done(cx));
        description.rewind(std::mem::take(&mut self.unread).len() as u64);
        Poll::Ready(())
    }
}

impl File {
    pub async fn open(path: impl AsRef<Path>) -> io::Result<File> {
        File::options().read(true).open(path).await
    }

    pub async fn create(path: impl AsRef<Path>) -> io::Result<File> {
        File::options().write(true).create(true).truncate(true).open(path).await
    }

    pub async fn create_new(path: impl AsRef<Path>) -> io::Result<File> {
        File::options().read(true).write(true).create_new(true).open(path).await
    }

    pub fn options() -> OpenOptions {
        OpenOptions::new()
    }

    fn new(description: SharedDescription) -> File {
        File { description, state: Mutex::default(), buffer_bytes_max: BUFFER_BYTES_MAX }
    }

    /// Runs a job after the one in flight.
    async fn run_next<T, F>(&self, job: impl FnOnce(SharedDescription) -> F) -> io::Result<T>
    where
        T: Send + 'static,
        F: Future<Output = io::Result<T>> + Send + 'static,
    {
        let mut state = self.state.lock().await;
        poll_fn(|cx| state.poll_idle(cx, &self.description)).await;
        job::run(|_| job(self.description.clone())).await
    }

    pub async fn sync_all(&self) -> io::Result<()> {
        self.run_next(|file| async move { file.sync(SyncScope::fsync(file.inode)).await }).await
    }

    pub async fn sync_data(&self) -> io::Result<()> {
        self.run_next(|file| async move { file.sync(SyncScope::fdatasync(file.inode)).await }).await
    }

    pub async fn set_len(&self, size: u64) -> io::Result<()> {
        self.run_next(|file| async move { file.truncate(size) }).await
    }

    pub async fn try_clone(&self) -> io::Result<File> {
        self.run_next(|file| async move { Ok(File::new(file)) }).await
    }

    pub async fn metadata(&self) -> io::Result<Metadata> {
        self.run_next(|file| async move { Ok(metadata_of(file.disk(), file.inode)) }).await
    }

    pub async fn set_permissions(&self, permissions: Permissions) -> io::Result<()> {
        self.run_next(
            |file| async move { change_mode(file.disk(), file.inode, permissions.mode()) },
        )
        .await
    }

    pub fn max_buf_size(&self) -> usize {
        self.buffer_bytes_max
    }

    pub fn set_max_buf_size(&mut self, bytes: usize) {
        self.buffer_bytes_max = bytes;
    }
}

impl AsyncRead for File {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let File { description, state, buffer_bytes_max } = self.get_mut();
        let state = state.get_mut();
        ready!(state.poll_write_done(cx));
        if state.unread.is_empty() && state.read.is_none() && buffer.remaining() > 0 {
            let file = description.clone();
            let limit = buffer.remaining().min(*buffer_bytes_max) as u64;
            state.read =
                Some(description.machine.spawn_blocking(async move { file.read(limit).await }));
        }
        ready!(state.poll_read_done(cx))?;
        buffer.put_slice(&state.unread.split_to(state.unread.len().min(buffer.remaining())));
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for File {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        data: &[u8],
    ) -> Poll<io::Result<usize>> {
        ready!(self.as_mut().poll_flush(cx))?;
        let len = data.len().min(self.buffer_bytes_max);
        let data = Bytes::copy_from_slice(&data[..len]);
        let file = self.description.clone();
        let write =
            self.description.machine.spawn_blocking(async move { file.write_all(data).await });
        self.state.get_mut().write = Some(write);
        Poll::Ready(Ok(len))
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.poll_write(cx, &slices.iter().map(|slice| &**slice).collect::<Vec<_>>().concat())
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let File { description, state, .. } = self.get_mut();
        ready!(state.get_mut().poll_idle(cx, description));
        Poll::Ready(state.get_mut().write_error.take().map_or(Ok(()), Err))
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll_flush(cx)
    }
}

impl AsyncSeek for File {
    fn start_seek(mut self: Pin<&mut Self>, position: SeekFrom) -> io::Result<()> {
        self.state.get_mut().seek = Some(position);
        Ok(())
    }

    fn poll_complete(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<u64>> {
        let File { description, state, .. } = self.get_mut();
        ready!(state.get_mut().poll_idle(cx, description));
        Poll::Ready(description.seek(state.get_mut().seek.take().unwrap_or(SeekFrom::Current(0))))
    }
}

impl std::fmt::Debug for File {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("File").field("inode", &self.description.inode).finish()
    }
}

#[derive(Clone, Debug, Default)]
pub struct OpenOptions {
    read: bool,
    write: bool,
    append: bool,
    truncate: bool,
    create: bool,
    create_new: bool,
    custom_flags: i32,
    mode: Option<u32>,
}

macro_rules! setters {
    ($($name:ident: $value:ty),*) => {$(
        pub fn $name(&mut self, $name: $value) -> &mut OpenOptions {
            self.$name = $name.into();
            self
        }
    )*};
}

impl OpenOptions {
    pub fn new() -> OpenOptions {
        OpenOptions::default()
    }

    setters!(read: bool, write: bool, append: bool, truncate: bool, create: bool, create_new: bool);
    setters!(custom_flags: i32, mode: u32);

    pub async fn open(&self, path: impl AsRef<Path>) -> io::Result<File> {
        let path = path.as_ref().to_owned();
        let flags = self.flags()?;
        let mode = self.mode.unwrap_or(0o666);
        let opened = job::run(|machine| async move {
            Ok(machine.resources.add(Description::open(machine.clone(), &path, flags, mode)?))
        });
        Ok(File::new(Arc::new(opened.await?)))
    }

    /// Rejects the same combinations as `std::fs::OpenOptions`.
    fn flags(&self) -> Result<OFlags, Errno> {
        let changes_file = self.truncate || self.create || self.create_new;
        let mut flags = match (self.read, self.write || self.append) {
            _ if self.append && self.truncate && !self.create_new => return Err(Errno::INVAL),
            (true, true) => OFlags::RDWR,
            (false, true) => OFlags::WRONLY,
            (true, false) if !changes_file => OFlags::RDONLY,
            (_, false) => return Err(Errno::INVAL),
        };
        flags.set(OFlags::APPEND, self.append);
        flags.set(OFlags::TRUNC, self.truncate);
        flags.set(OFlags::CREATE, self.create || self.create_new);
        flags.set(OFlags::EXCL, self.create_new);
        Ok(flags | OFlags::from_bits_retain((self.custom_flags & !libc::O_ACCMODE) as u32))
    }
}
