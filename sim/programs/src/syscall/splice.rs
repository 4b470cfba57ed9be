//! `splice` and `tee`, which move data to and from pipes. Source: splice(2), tee(2).
//!
//! Not modelled: a pipe holds copies, so a later write to a spliced file does not show in it.

use super::copy::Side;
use crate::abi::{Errno, Events, Fd, OpenFlags, Ptr, Signal, SpliceFlags, SysResult};
use crate::context::{Blocking, Context};
use crate::fd::{FileKind, OpenFile, PIPE_BYTES, PipeEnd};
use crate::process::signal;

fn as_pipe(file: &OpenFile) -> Option<&PipeEnd> {
    if let FileKind::Pipe(pipe) = &file.kind { Some(pipe) } else { None }
}

/// To a program, stdout and stderr are pipes too.
fn is_pipe(file: &OpenFile) -> bool {
    matches!(file.kind, FileKind::Pipe(_) | FileKind::Output(_))
}

fn check_ends(input: &OpenFile, output: &OpenFile, flags: SpliceFlags) -> SysResult {
    if !input.flags.get().is_readable() || !output.flags.get().is_writable() {
        return Err(Errno::EBADF);
    }
    let carries_bytes = |file: &OpenFile| {
        use FileKind::{Device, ReadOnly, Regular, Socket};
        is_pipe(file) || matches!(file.kind, Regular(_) | ReadOnly(_) | Socket(_) | Device(_))
    };
    let is_valid = SpliceFlags::all().contains(flags)
        && carries_bytes(input)
        && carries_bytes(output)
        && (is_pipe(output) || is_pipe(input) && !output.has_flag(OpenFlags::O_APPEND))
        && as_pipe(input)
            .zip(as_pipe(output))
            .is_none_or(|(one, other)| !one.shares_pipe_with(other));
    if is_valid { Ok(()) } else { Err(Errno::EINVAL) }
}

/// Waits until the ends that are pipes are ready. Returns how many bytes `output` can take.
async fn wait_for_pipes(
    ctx: &Context,
    input: &OpenFile,
    output: &OpenFile,
    flags: SpliceFlags,
) -> SysResult<usize> {
    let pipes = || [input, output].into_iter().filter(|file| is_pipe(file));
    let never_blocks = flags.contains(SpliceFlags::SPLICE_F_NONBLOCK)
        || pipes().any(|file| file.blocking() == Blocking::Never);
    let blocking = if never_blocks { Blocking::Never } else { Blocking::Indefinitely };
    let queues: Vec<_> = pipes().filter_map(as_pipe).flat_map(PipeEnd::wait_queues).collect();
    let room = || {
        as_pipe(input).map(|pipe| pipe.peek(1)).transpose()?;
        match &output.kind {
            FileKind::Pipe(pipe) if pipe.readiness().contains(Events::EPOLLERR) => {
                signal::raise(ctx, Signal::SIGPIPE);
                Err(Errno::EPIPE)
            }
            FileKind::Pipe(pipe) => Some(pipe.room()).filter(|room| *room > 0).ok_or(Errno::EAGAIN),
            FileKind::Output(_) => Ok(PIPE_BYTES),
            _ => Ok(usize::MAX),
        }
    };
    ctx.retry(&queues, blocking, room).await
}

pub async fn splice(
    ctx: &Context,
    fd_in: Fd,
    off_in: Ptr<i64>,
    fd_out: Fd,
    off_out: Ptr<i64>,
    len: usize,
    flags: SpliceFlags,
) -> SysResult<usize> {
    if len == 0 {
        return Ok(0);
    }
    let input = Side::new(ctx, ctx.file(fd_in)?, off_in)?;
    let output = Side::new(ctx, ctx.file(fd_out)?, off_out)?;
    let position = |side: &Side, offset: Ptr<i64>| match offset {
        _ if side.file.is_seekable() => side.position().map(Some),
        offset if offset.is_null() => Ok(None),
        _ if is_pipe(&side.file) => Err(Errno::ESPIPE),
        _ => Err(Errno::EINVAL),
    };
    let from = position(&input, off_in)?;
    let to = position(&output, off_out)?;
    check_ends(&input.file, &output.file, flags)?;
    let room = wait_for_pipes(ctx, &input.file, &output.file, flags).await?;
    // Unlike TCP, a Unix socket obeys the flag too. Source: `unix_stream_splice_read`.
    if let FileKind::Socket(socket) = &input.file.kind
        && socket.is_unix()
        && flags.contains(SpliceFlags::SPLICE_F_NONBLOCK)
        && !socket.readiness().contains(Events::EPOLLIN)
    {
        return Err(Errno::EAGAIN);
    }
    let data = input.file.read(ctx, len.min(room), from).await?;
    if data.is_empty() {
        return Ok(0);
    }
    let moved = match as_pipe(&output.file) {
        // Another writer may have taken the room during the read, but the data must not be lost.
        Some(pipe) => Ok(pipe.append(&data)),
        None => output.file.write(ctx, &data, to, OpenFlags::empty()).await,
    };
    as_pipe(&input.file).inspect(|pipe| pipe.put_back(&data[moved.unwrap_or(0)..]));
    input.advance(ctx, moved?)?;
    output.advance(ctx, moved?)?;
    moved
}

pub async fn tee(
    ctx: &Context,
    fd_in: Fd,
    fd_out: Fd,
    len: usize,
    flags: SpliceFlags,
) -> SysResult<usize> {
    if len == 0 {
        return Ok(0);
    }
    let input = ctx.file(fd_in)?;
    let output = ctx.file(fd_out)?;
    check_ends(&input, &output, flags)?;
    let pipe = as_pipe(&input).filter(|_| is_pipe(&output)).ok_or(Errno::EINVAL)?;
    let room = wait_for_pipes(ctx, &input, &output, flags).await?;
    output.write(ctx, &pipe.peek(len.min(room))?, None, OpenFlags::empty()).await
}
