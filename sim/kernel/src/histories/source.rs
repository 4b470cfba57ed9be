//! The lines of a file or of standard input: unpacked if they begin as gzip does, decoded as all texts are,
//! and at most 256 MB each, so that what is held does not depend on how well a file packs. A file that is
//! followed has no end until it has not grown for a while. One that is replaced meanwhile is refused.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Cursor, ErrorKind, Read, Seek};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use flate2::bufread::MultiGzDecoder;
use host::text;

use crate::error::Error;

/// The longest line, in bytes.
pub(super) const LINE: u64 = 256 << 20;
/// How often a file that is followed is looked at.
const POLL: Duration = Duration::from_millis(50);

/// A line with its end, if it has one; nothing if it is too long.
pub(super) type Line = Option<Vec<u8>>;

/// The lines of a file; with `idle`, also those that are still to be written.
pub(super) fn lines(
    path: &Path,
    idle: Option<Duration>,
) -> Result<impl Iterator<Item = Result<Line, Error>>, Error> {
    let failure = |error: io::Error| match error.kind() {
        // So gzip complains.
        ErrorKind::InvalidInput | ErrorKind::UnexpectedEof => {
            Error::data(format!("{}: {error}", path.display()))
        }
        _ => Error::input(path, &error),
    };
    let mut text = open(path, idle).map_err(failure)?;
    Ok(std::iter::from_fn(move || next(&mut text).map_err(failure).transpose()))
}

fn open(path: &Path, idle: Option<Duration>) -> io::Result<Box<dyn BufRead>> {
    let mut bytes: Box<dyn Read> = if path == Path::new("-") {
        Box::new(io::stdin().lock())
    } else {
        let file = File::open(path)?;
        match idle {
            Some(idle) if file.metadata()?.is_file() => {
                Box::new(Followed { file, path: path.to_path_buf(), idle })
            }
            _ => Box::new(file),
        }
    };
    let mut head = Vec::new();
    bytes.by_ref().take(2).read_to_end(&mut head)?;
    let packed = head == [0x1f, 0x8b];
    let bytes = BufReader::new(Cursor::new(head).chain(bytes));
    if packed {
        text::decoded(BufReader::new(MultiGzDecoder::new(bytes)))
    } else {
        text::decoded(bytes)
    }
}

fn next(text: &mut impl BufRead) -> io::Result<Option<Line>> {
    let mut line = Vec::new();
    let read = text.by_ref().take(LINE).read_until(b'\n', &mut line)?;
    if read as u64 == LINE && line.last() != Some(&b'\n') {
        // The rest of it is no line of its own.
        text.skip_until(b'\n')?;
        return Ok(Some(None));
    }
    Ok((read > 0).then_some(Some(line)))
}

/// A file at whose end a reader waits.
struct Followed {
    file: File,
    path: PathBuf,
    idle: Duration,
}

impl Read for Followed {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let since = Instant::now();
        while !into.is_empty() && !self.idle.is_zero() {
            let read = self.file.read(into)?;
            if read > 0 {
                return Ok(read);
            }
            let own = self.file.metadata()?;
            if self.path.metadata().is_ok_and(|there| there.ino() != own.ino()) {
                return Err(io::Error::new(
                    ErrorKind::InvalidData,
                    "it was replaced while watched",
                ));
            }
            if own.len() < self.file.stream_position()? {
                return Err(io::Error::new(
                    ErrorKind::InvalidData,
                    "it became shorter while watched",
                ));
            }
            if since.elapsed() < self.idle {
                std::thread::sleep(POLL);
            } else {
                // Later reads report the end too.
                self.idle = Duration::ZERO;
            }
        }
        Ok(0)
    }
}
