//! Reads text files in the encodings that editors use: UTF-8 with or without a byte order mark
//! (BOM), or UTF-16 of either byte order with a BOM. Lines may end in LF or CRLF. The simulator and
//! the node binary read all user-written files through this module, so a file's meaning does not
//! depend on the editor.
//!
//! Other content is rejected with an error that names the likely cause. Not supported: legacy code
//! pages and UTF-16 without a BOM, because both could only be guessed.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Read};
use std::path::Path;

use encoding_rs::{Decoder, DecoderResult};

use crate::problem::Problem;

/// The maximum size of an input file, in bytes of UTF-8. A plan takes about 100 bytes for each file
/// that is unsynced at a power loss, so it can have two million of them.
pub const FILE_MAX: usize = 256 << 20;

/// The reason why a text file could not be read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ReadError {
    /// An I/O error. The message starts with the file's name.
    Io(String),
    /// The file is too large, or is not valid text.
    Data(Problem),
}

/// Returns whether `word` has the extension `.toml`, ignoring case.
pub fn is_toml(word: &str) -> bool {
    strip_toml_extension(word).is_some()
}

/// Returns `name` without its `.toml` extension, or `None` if it does not have that extension.
pub fn strip_toml_extension(name: &str) -> Option<&str> {
    let (stem, extension) = name.rsplit_once('.')?;
    extension.eq_ignore_ascii_case("toml").then_some(stem)
}

/// Reads a text file, and converts CRLF line endings to LF.
///
/// # Errors
/// If the file cannot be read, is larger than `FILE_MAX`, or is not valid text.
pub fn read_text_file(path: &Path) -> Result<String, ReadError> {
    let name = path.display().to_string();
    let error_at =
        |location, text| ReadError::Data(Problem { place: location, key: String::new(), text });
    let data_error = |text| error_at(name.clone(), text);
    let io_error = |why: io::Error| ReadError::Io(format!("{name}: {why}"));
    let file = File::open(path).map_err(io_error)?;
    let mut bytes = Vec::new();
    // Reading one byte past the limit is enough to detect an oversized file.
    let mut limited = transcode_to_utf8(file).take(FILE_MAX as u64 + 1);
    limited.read_to_end(&mut bytes).map_err(io_error)?;
    if bytes.len() > FILE_MAX {
        return Err(data_error(format!("too large; the limit is {FILE_MAX} bytes")));
    }
    let text = bytes_to_text(bytes)
        .map_err(|(location, why)| error_at(format!("{name}:{location}"), why))?;
    Ok(if text.contains('\r') { text.replace("\r\n", "\n") } else { text })
}

/// Validates `bytes` as text. The error contains the `line:column` of the first invalid byte, and a
/// message.
fn bytes_to_text(bytes: Vec<u8>) -> Result<String, (String, String)> {
    let location = |before: &[u8]| {
        let line = before.iter().filter(|b| **b == b'\n').count() + 1;
        let last = before.rsplit(|b| *b == b'\n').next().unwrap_or_default();
        format!("{line}:{}", String::from_utf8_lossy(last).chars().count() + 1)
    };
    if let Some(at) = bytes.iter().position(|b| *b == 0) {
        let why = "found a NUL byte: the file is binary, or UTF-16 without a byte order mark; save it \
             as UTF-8";
        return Err((location(&bytes[..at]), why.to_string()));
    }
    String::from_utf8(bytes).map_err(|why| {
        let valid_len = why.utf8_error().valid_up_to();
        let text = format!("not UTF-8 after byte {valid_len}; save it as UTF-8");
        (location(&why.as_bytes()[..valid_len]), text)
    })
}

/// Converts byte offsets to `file:line:column`. Every value needs a location, so line starts are
/// computed only once.
pub struct LineIndex<'a> {
    file_name: &'a str,
    text: &'a str,
    /// The byte offset at which each line starts.
    line_starts: Vec<usize>,
    /// The offsets of the bytes that do not start a character. Counting the characters before each
    /// value would be quadratic in a long line.
    continuation_bytes: Vec<usize>,
}

impl<'a> LineIndex<'a> {
    pub fn new(file_name: &'a str, text: &'a str) -> LineIndex<'a> {
        let lines = std::iter::once(0).chain(text.match_indices('\n').map(|(at, _)| at + 1));
        let continuation_bytes = (0..text.len()).filter(|at| !text.is_char_boundary(*at)).collect();
        LineIndex { file_name, text, line_starts: lines.collect(), continuation_bytes }
    }

    pub(crate) fn format_location(&self, at: usize) -> String {
        let at = self.text.floor_char_boundary(at);
        let line = self.line_starts.partition_point(|begin| *begin <= at);
        let chars_before = |at: usize| at - self.continuation_bytes.partition_point(|it| *it < at);
        let column = chars_before(at) - chars_before(self.line_starts[line - 1]) + 1;
        format!("{}:{line}:{column}", self.file_name)
    }
}

/// Decodes `from` lazily to UTF-8 without a byte order mark. Damage becomes a byte that is not UTF-8, so
/// that the caller can say where it is, and decide whether it matters there.
pub fn transcode_to_utf8(from: impl Read) -> impl BufRead {
    let decoder = Some(encoding_rs::UTF_8.new_decoder());
    // Without `take`, `read_to_end` would bypass the buffer, and could offer less room than a character.
    BufReader::new(Decoded { from: BufReader::new(from), decoder }).take(u64::MAX)
}

/// The readers of the library's wrappers do not fit. `encoding_rs_io` replaces damage with a valid character,
/// so that two values of a history can become equal, and `encoding_rs_rw` holds back a short write to a
/// watched file.
struct Decoded<R> {
    from: BufReader<R>,
    /// `None` after the end of the input.
    decoder: Option<Decoder>,
}

impl<R: Read> Read for Decoded<R> {
    /// `out` is at least as large as the buffer of a `BufReader`, so any character fits.
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let room = out.len() - 1;
        while let Some(decoder) = &mut self.decoder {
            let input = self.from.fill_buf()?;
            let is_last = input.is_empty();
            let (result, read, written) =
                decoder.decode_to_utf8_without_replacement(input, &mut out[..room], is_last);
            self.from.consume(read);
            self.decoder.take_if(|_| is_last);
            if let DecoderResult::Malformed(..) = result {
                out[written] = 0xff;
                return Ok(written + 1);
            }
            if written > 0 {
                return Ok(written);
            }
        }
        Ok(0)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Returns `text` in each supported encoding, as (encoding name, bytes).
    fn in_all_encodings(text: &str) -> Vec<(&'static str, Vec<u8>)> {
        let utf16 = |text: &str, bytes: fn(u16) -> [u8; 2]| -> Vec<u8> {
            std::iter::once(0xfeff).chain(text.encode_utf16()).flat_map(bytes).collect()
        };
        let crlf = text.replace('\n', "\r\n");
        vec![
            ("plain", text.into()),
            ("marked", format!("\u{feff}{text}").into()),
            ("crlf", crlf.clone().into()),
            ("little", utf16(text, u16::to_le_bytes)),
            ("big", utf16(&crlf, u16::to_be_bytes)),
        ]
    }

    fn read_via_temp_file(bytes: &[u8]) -> Result<String, ReadError> {
        use std::sync::atomic::{AtomicU64, Ordering};
        static NEXT_TEMP_FILE_ID: AtomicU64 = AtomicU64::new(0);
        let n = NEXT_TEMP_FILE_ID.fetch_add(1, Ordering::Relaxed);
        let path = std::env::temp_dir().join(format!("wavetank-text-{}-{n}", std::process::id()));
        std::fs::write(&path, bytes).unwrap();
        let read = read_text_file(&path);
        std::fs::remove_file(&path).unwrap();
        read
    }

    fn read_error_for(bytes: &[u8]) -> String {
        match read_via_temp_file(bytes) {
            Err(ReadError::Data(why)) => why.to_string(),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn invalid_text_is_rejected_with_location_and_cause() {
        assert!(
            read_error_for(b"a = 1\nb = \"\xe9\"\n")
                .contains(":2:6: not UTF-8 after byte 11; save")
        );
        assert!(read_error_for(b"a\0 \0=\0").contains(":1:2: found a NUL byte"));
        assert!(matches!(read_text_file(Path::new("/dev/zero")), Err(ReadError::Data(why)) if
            why.text == "too large; the limit is 268435456 bytes"));
        assert!(matches!(read_text_file(Path::new("/nowhere/x.toml")), Err(ReadError::Io(why)) if
            why.starts_with("/nowhere/x.toml: ")));
    }

    #[test]
    fn damaged_utf16_is_rejected() {
        assert!(read_error_for(b"\xff\xfea\0b").contains(":1:2: not UTF-8"));
        assert!(read_error_for(b"\xff\xfe\x00\xd8a\0").contains(":1:1: not UTF-8"));
    }

    #[test]
    fn toml_path_is_recognised_by_extension() {
        assert!(["a.toml", "dir/small.TOML", "x.Toml"].into_iter().all(is_toml));
        assert!(["toml", "a.tom", "a.toml/b", "swarm"].into_iter().all(|word| !is_toml(word)));
    }

    proptest! {
        #[test]
        fn all_encodings_decode_to_the_same_text(text in "[^\0\r\u{feff}]{0,40}") {
            for (encoding, bytes) in in_all_encodings(&text) {
                prop_assert_eq!(read_via_temp_file(&bytes), Ok(text.clone()), "{}", encoding);
            }
        }
    }
}
