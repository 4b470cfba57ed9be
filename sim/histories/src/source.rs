//! Reads lines from a file or stdin. Gzipped input is detected by its magic number, and text is
//! decoded by `config::text`. Lines are limited to 256 MB, so that memory use does not depend on the
//! compression ratio.
//!
//! A followed file (as in `tail -f`) ends once it has not grown for the idle timeout. It is an
//! error if the file is replaced meanwhile.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Cursor, ErrorKind, Read, Seek};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use config::text;
use flate2::bufread::MultiGzDecoder;
use runner::error::Error;

/// The maximum length of a line, in bytes.
const LINE_BYTES_MAX: u64 = 256 << 20;
/// How often a followed file is polled for new data.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// A line, including its terminator if it has one.
pub(super) type RawLine = Vec<u8>;

/// Returns the lines of a file. If `idle` is set, waits up to that long for the file to grow at
/// each end of file.
pub(super) fn read_lines(
    path: &Path,
    idle: Option<Duration>,
) -> Result<impl Iterator<Item = Result<RawLine, Error>>, Error> {
    let to_error = |error: io::Error| match error.kind() {
        // The gzip decoder reports corrupt input with these error kinds.
        ErrorKind::InvalidInput | ErrorKind::UnexpectedEof => Error::invalid_at(path, error),
        _ => Error::unreadable_input(path, &error),
    };
    let mut text = open_history_file(path, idle).map_err(to_error)?;
    Ok(std::iter::from_fn(move || read_line(&mut text).map_err(to_error).transpose()))
}

fn open_history_file(path: &Path, idle: Option<Duration>) -> io::Result<Box<dyn BufRead>> {
    let mut bytes: Box<dyn Read> = if path == Path::new("-") {
        Box::new(io::stdin().lock())
    } else {
        let file = File::open(path)?;
        match idle {
            Some(idle_timeout) if file.metadata()?.is_file() => {
                Box::new(FollowedFile { file, path: path.to_path_buf(), idle_timeout })
            }
            _ => Box::new(file),
        }
    };
    let mut head = Vec::new();
    bytes.by_ref().take(2).read_to_end(&mut head)?;
    let is_gzip = head == [0x1f, 0x8b];
    let bytes = BufReader::new(Cursor::new(head).chain(bytes));
    if is_gzip {
        Ok(Box::new(text::transcode_to_utf8(MultiGzDecoder::new(bytes))))
    } else {
        Ok(Box::new(text::transcode_to_utf8(bytes)))
    }
}

fn read_line(text: &mut impl BufRead) -> io::Result<Option<RawLine>> {
    let mut line = Vec::new();
    let read = text.by_ref().take(LINE_BYTES_MAX).read_until(b'\n', &mut line)?;
    if read as u64 == LINE_BYTES_MAX && line.last() != Some(&b'\n') {
        // Its end may never come, as in /dev/zero.
        let text = format!("a line is longer than {} MB", LINE_BYTES_MAX >> 20);
        return Err(io::Error::new(ErrorKind::InvalidData, text));
    }
    Ok((read > 0).then_some(line))
}

/// A file whose reads wait at end of file for more data, for up to `idle_timeout`.
struct FollowedFile {
    file: File,
    path: PathBuf,
    idle_timeout: Duration,
}

impl Read for FollowedFile {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let changed = |how: &str| {
            let text = format!("the file was {how} while it was being watched");
            io::Error::new(ErrorKind::InvalidData, text)
        };
        let since = Instant::now();
        while !into.is_empty() && !self.idle_timeout.is_zero() {
            let read = self.file.read(into)?;
            if read > 0 {
                return Ok(read);
            }
            let opened = self.file.metadata()?;
            if self.path.metadata().is_ok_and(|current| current.ino() != opened.ino()) {
                return Err(changed("replaced"));
            }
            if opened.len() < self.file.stream_position()? {
                return Err(changed("truncated"));
            }
            if since.elapsed() < self.idle_timeout {
                std::thread::sleep(POLL_INTERVAL);
            } else {
                // Make later reads return end of file immediately.
                self.idle_timeout = Duration::ZERO;
            }
        }
        Ok(0)
    }
}
