//! Reads the line formats that Wavetank writes. They grow with the job, so a regular file may have any
//! size. Whatever else a path leads to, such as `/dev/zero` or a core file, is refused early.

use std::fs::File;
use std::io::{BufRead, Read};
use std::path::Path;

use config::text::transcode_to_utf8;

use crate::error::Error;

/// The most that is held of a pipe or a device, which may never end.
const STREAM_BYTES_MAX: usize = 256 << 20;
/// How much of a line is read before it is checked.
const CHUNK_BYTES: u64 = 64 << 10;

/// Passes each line to `visit`, and adds the file and the line number to its error.
pub fn for_each_line(
    path: &Path,
    mut visit: impl FnMut(&str) -> Result<(), String>,
) -> Result<(), Error> {
    let file = File::open(path).map_err(|e| Error::io(path, &e))?;
    let is_stream = !file.metadata().is_ok_and(|it| it.is_file());
    let mut reader = transcode_to_utf8(file);
    let mut line = Vec::new();
    for number in 1_u64.. {
        let invalid =
            |why: &str| Error::invalid_data(format!("{}:{number}: {why}", path.display()));
        line.clear();
        while line.last() != Some(&b'\n') {
            let start = line.len();
            let mut chunk = reader.by_ref().take(CHUNK_BYTES);
            if chunk.read_until(b'\n', &mut line).map_err(|e| Error::io(path, &e))? == 0 {
                break;
            }
            if line[start..].contains(&0) {
                return Err(invalid(
                    "found a NUL byte: the file is binary, or UTF-16 without a byte order mark",
                ));
            }
            if is_stream && line.len() > STREAM_BYTES_MAX {
                return Err(invalid(&stream_too_long()));
            }
        }
        if line.is_empty() {
            break;
        }
        let text = str::from_utf8(&line).map_err(|_| {
            invalid("not UTF-8, nor UTF-16 with a byte order mark; save it as UTF-8")
        })?;
        visit(text.trim_end_matches(['\r', '\n'])).map_err(|why| invalid(&why))?;
    }
    Ok(())
}

/// The whole text, with LF line endings.
pub fn read(path: &Path) -> Result<String, Error> {
    let is_stream = !path.is_file();
    let mut text = String::new();
    for_each_line(path, |line| {
        text.extend([line, "\n"]);
        if is_stream && text.len() > STREAM_BYTES_MAX { Err(stream_too_long()) } else { Ok(()) }
    })?;
    Ok(text)
}

fn stream_too_long() -> String {
    format!("more than {} MiB from a pipe or a device; save it to a file", STREAM_BYTES_MAX >> 20)
}
