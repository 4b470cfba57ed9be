//! A bounded reader that validates a message against its schema before it is decoded. Lengths and
//! element counts must fit in the remaining bytes, strings must be UTF-8, and tagged fields must be
//! in ascending order and match their declared lengths. The reader allocates only for a string that
//! spans two slices. Nesting depth is fixed by the schema. The number of trailing bytes is returned
//! for the caller to check.
//!
//! Many small elements would still decode to many times the message's size, so the total number of
//! array elements is limited too. Field values are not validated.

use std::borrow::Cow;

use bytes::Bytes;

use crate::api::schema::{Group, Kind, Schema};

/// The limit per message on elements that grow when decoded: structs, strings and unknown tagged
/// fields. Each takes at most about 200 bytes.
pub(crate) const MAX_ELEMENTS: usize = 32_768;
/// The maximum length of a string, in bytes.
const MAX_STRING_LEN: usize = i16::MAX as usize;

/// The reason that a message failed validation.
pub(crate) type ParseError = &'static str;

const TRUNCATED: ParseError = "message is truncated";
const INVALID_UTF8: ParseError = "string is not valid UTF-8";

/// A cursor over a message that is stored in one or more slices.
#[derive(Clone)]
pub(crate) struct Reader<'a> {
    current: &'a [u8],
    /// The remaining slices, in reverse order.
    later_slices: Vec<&'a [u8]>,
    left: usize,
    version: i16,
    flexible: bool,
    element_budget: usize,
}

/// Validates a message against `schema` at `version`, and returns the number of trailing bytes.
pub(super) fn validate(
    mut reader: Reader<'_>,
    schema: &Schema,
    version: i16,
) -> Result<usize, ParseError> {
    reader.set_version(version, version >= schema.flexible);
    reader.group(schema.body)?;
    Ok(reader.left)
}

impl<'a> Reader<'a> {
    /// Creates a reader over the concatenated slices, initially in non-flexible mode.
    pub(super) fn new(parts: impl Iterator<Item = &'a Bytes>) -> Reader<'a> {
        let mut later_slices: Vec<&[u8]> = parts.map(|part| &part[..]).collect();
        later_slices.reverse();
        let left = later_slices.iter().map(|part| part.len()).sum();
        let current = later_slices.pop().unwrap_or_default();
        Reader {
            current,
            later_slices,
            left,
            version: 0,
            flexible: false,
            element_budget: MAX_ELEMENTS,
        }
    }

    /// Sets the version and encoding for the rest of the message.
    pub(super) fn set_version(&mut self, version: i16, flexible: bool) {
        (self.version, self.flexible) = (version, flexible);
    }

    /// The message version being read.
    pub(super) fn version(&self) -> i16 {
        self.version
    }

    /// The number of unread bytes.
    pub(super) fn left(&self) -> usize {
        self.left
    }

    /// Skips `n` bytes.
    pub(super) fn skip(&mut self, n: usize) -> Result<(), ParseError> {
        self.left = self.left.checked_sub(n).ok_or(TRUNCATED)?;
        let mut missing = n;
        while missing > self.current.len() {
            missing -= self.current.len();
            self.current = self.later_slices.pop().ok_or(TRUNCATED)?;
        }
        self.current = &self.current[missing..];
        Ok(())
    }

    pub(super) fn array<const N: usize>(&mut self) -> Result<[u8; N], ParseError> {
        if let Some((taken, rest)) = self.current.split_first_chunk::<N>() {
            (self.current, self.left) = (rest, self.left - N);
            return Ok(*taken);
        }
        let mut out = [0; N];
        self.copy(&mut out)?;
        Ok(out)
    }

    /// Fills `out` with the next bytes, which may span slices.
    fn copy(&mut self, out: &mut [u8]) -> Result<(), ParseError> {
        self.left = self.left.checked_sub(out.len()).ok_or(TRUNCATED)?;
        let mut out = out;
        while !out.is_empty() {
            if self.current.is_empty() {
                self.current = self.later_slices.pop().ok_or(TRUNCATED)?;
            }
            let n = out.len().min(self.current.len());
            let (now, rest) = out.split_at_mut(n);
            now.copy_from_slice(&self.current[..n]);
            (self.current, out) = (&self.current[n..], rest);
        }
        Ok(())
    }

    pub(super) fn i16(&mut self) -> Result<i16, ParseError> {
        self.array().map(i16::from_be_bytes)
    }

    pub(super) fn i32(&mut self) -> Result<i32, ParseError> {
        self.array().map(i32::from_be_bytes)
    }

    pub(super) fn i64(&mut self) -> Result<i64, ParseError> {
        self.array().map(i64::from_be_bytes)
    }

    /// Reads an unsigned 32-bit varint of at most five bytes.
    fn varint(&mut self) -> Result<usize, ParseError> {
        let mut value = 0u64;
        for i in 0..5 {
            let [byte] = self.array::<1>()?;
            value |= u64::from(byte & 0x7f) << (7 * i);
            if byte < 0x80 {
                let value = u32::try_from(value).map_err(|_| "a varint is too large")?;
                return usize::try_from(value).map_err(|_| "a varint is too large");
            }
        }
        Err("a varint is too long")
    }

    /// Reads a length prefix. `None` means null.
    pub(super) fn length(&mut self, wide: bool) -> Result<Option<usize>, ParseError> {
        if self.flexible {
            return Ok(self.varint()?.checked_sub(1));
        }
        let length = if wide { i64::from(self.i32()?) } else { i64::from(self.i16()?) };
        if length == -1 {
            return Ok(None);
        }
        usize::try_from(length).map(Some).map_err(|_| "a length is negative")
    }

    /// Reads a nullable string.
    pub(super) fn text(&mut self) -> Result<Option<Cow<'a, str>>, ParseError> {
        let Some(length) = self.length(false)? else {
            return Ok(None);
        };
        if length > MAX_STRING_LEN {
            return Err("a string is too long");
        }
        if length > self.left {
            return Err(TRUNCATED);
        }
        if let Some((taken, rest)) = self.current.split_at_checked(length) {
            (self.current, self.left) = (rest, self.left - length);
            let text = std::str::from_utf8(taken).map_err(|_| INVALID_UTF8)?;
            return Ok(Some(Cow::Borrowed(text)));
        }
        let mut out = vec![0; length];
        self.copy(&mut out)?;
        String::from_utf8(out).map(|text| Some(Cow::Owned(text))).map_err(|_| INVALID_UTF8)
    }

    pub(super) fn validate_field(&mut self, kind: &Kind) -> Result<(), ParseError> {
        match kind {
            Kind::Fixed(n) => self.skip(*n),
            Kind::Text(optional) => match self.text()? {
                None if !optional => Err("non-nullable string is null"),
                _ => Ok(()),
            },
            Kind::Blob => match self.length(true)? {
                None => Ok(()),
                Some(length) => self.skip(length),
            },
            Kind::List(of, optional) => match self.length(true)? {
                None if *optional => Ok(()),
                None => Err("non-nullable array is null"),
                Some(count) => self.list(of, count),
            },
            Kind::Group(group) => self.group(group),
        }
    }

    fn list(&mut self, of: &Kind, count: usize) -> Result<(), ParseError> {
        if count > self.left / self.min_size(of).max(1) {
            return Err("array length exceeds the remaining bytes");
        }
        if let Kind::Fixed(n) = of {
            return self.skip(count * n);
        }
        self.element_budget =
            self.element_budget.checked_sub(count).ok_or("a message has too many elements")?;
        for _ in 0..count {
            self.validate_field(of)?;
        }
        Ok(())
    }

    fn group(&mut self, group: &Group) -> Result<(), ParseError> {
        group.kinds(self.version).try_for_each(|kind| self.validate_field(kind))?;
        self.tags(|reader, tag| match group.tagged.iter().find(|t| t.0 as usize == tag) {
            None => Ok(false),
            Some(known) if known.2 > reader.version => {
                Err("tagged field is not valid in this version")
            }
            Some(known) => reader.validate_field(&known.1).map(|()| true),
        })
    }

    /// Skips the tagged fields of a header. None of them is known.
    pub(super) fn header_tags(&mut self) -> Result<(), ParseError> {
        self.flexible = true;
        self.tags(|_, _| Ok(false))
    }

    /// Reads the tagged fields at the end of a struct, if the version is flexible. `read` is called
    /// with each tag. It either consumes the whole field and returns `true`, or consumes nothing
    /// and returns `false`.
    pub(super) fn tags(
        &mut self,
        mut read: impl FnMut(&mut Self, usize) -> Result<bool, ParseError>,
    ) -> Result<(), ParseError> {
        if !self.flexible {
            return Ok(());
        }
        let count = self.varint()?;
        // Each field takes at least two bytes: a tag and a length.
        if count > self.left / 2 {
            return Err("tagged field count exceeds the remaining bytes");
        }
        self.element_budget =
            self.element_budget.checked_sub(count).ok_or("a message has too many elements")?;
        let mut previous = None;
        for _ in 0..count {
            let tag = self.varint()?;
            if previous.is_some_and(|previous| tag <= previous) {
                return Err("tagged fields are not in ascending order");
            }
            previous = Some(tag);
            let length = self.varint()?;
            let left_after = self.left.checked_sub(length).ok_or(TRUNCATED)?;
            if !read(self, tag)? {
                self.skip(length)?;
            } else if self.left != left_after {
                return Err("tagged field does not match its declared length");
            }
        }
        Ok(())
    }

    /// Returns the minimum encoded size of `kind`, in bytes.
    fn min_size(&self, kind: &Kind) -> usize {
        match kind {
            Kind::Fixed(n) => *n,
            Kind::Text(_) if self.flexible => 1,
            Kind::Text(_) => 2,
            Kind::Blob | Kind::List(..) if self.flexible => 1,
            Kind::Blob | Kind::List(..) => 4,
            Kind::Group(group) => {
                let fields = group.kinds(self.version).map(|kind| self.min_size(kind));
                usize::from(self.flexible) + fields.sum::<usize>()
            }
        }
    }
}
