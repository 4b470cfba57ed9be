//! A bounded reader that validates a message against its schema before it is decoded. Lengths and
//! element counts must fit in the remaining bytes, strings must be UTF-8, and tagged fields must be
//! in ascending order and match their declared lengths. The reader allocates only for a string that
//! spans two slices. Nesting depth is fixed by the schema. The number of trailing bytes is returned
//! for the caller to check.
//!
//! Many small elements would still decode to many times the message's size, so the total number of
//! array elements is limited too. Field values are not validated.

use std::borrow::Cow;

use host::Chunks;

use crate::api::schema::{MessageSchema, StructSchema, WireType};

/// The limit per message on elements that grow when decoded: structs, strings and unknown tagged
/// fields. Each takes at most about 200 bytes.
pub(crate) const MAX_MESSAGE_ELEMENTS: usize = 32_768;
/// The maximum length of a string, in bytes.
const MAX_STRING_LEN: usize = i16::MAX as usize;

/// The reason that a message failed validation.
pub(crate) type ParseError = &'static str;

const TRUNCATED_ERROR: ParseError = "message is truncated";
const INVALID_UTF8_ERROR: ParseError = "string is not valid UTF-8";

/// A cursor over a message that is stored in one or more slices.
#[derive(Clone)]
pub(crate) struct WireReader<'a> {
    current_slice: &'a [u8],
    message: &'a Chunks,
    /// The index of the slice after the current one.
    next_slice_index: usize,
    remaining_bytes: usize,
    version: i16,
    flexible: bool,
    element_budget: usize,
}

/// Validates a message against `schema` at `version`, and returns the number of trailing bytes.
pub(super) fn validate_message(
    mut reader: WireReader<'_>,
    schema: &MessageSchema,
    version: i16,
) -> Result<usize, ParseError> {
    reader.set_version(version, version >= schema.first_flexible_version);
    reader.validate_struct(schema.body)?;
    Ok(reader.remaining_bytes)
}

impl<'a> WireReader<'a> {
    /// Creates a reader at the start of `message`, initially in non-flexible mode.
    pub(super) fn new(message: &'a Chunks) -> WireReader<'a> {
        WireReader {
            current_slice: message.part_at_index(0).map_or(&[], |slice| slice),
            message,
            next_slice_index: 1,
            remaining_bytes: message.len() as usize,
            version: 0,
            flexible: false,
            element_budget: MAX_MESSAGE_ELEMENTS,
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
    pub(super) fn remaining_bytes(&self) -> usize {
        self.remaining_bytes
    }

    fn enter_next_slice(&mut self) -> Result<(), ParseError> {
        self.current_slice =
            self.message.part_at_index(self.next_slice_index).ok_or(TRUNCATED_ERROR)?;
        self.next_slice_index += 1;
        Ok(())
    }

    /// Skips `n` bytes.
    #[inline]
    pub(super) fn skip(&mut self, n: usize) -> Result<(), ParseError> {
        self.remaining_bytes = self.remaining_bytes.checked_sub(n).ok_or(TRUNCATED_ERROR)?;
        let mut missing = n;
        while missing > self.current_slice.len() {
            missing -= self.current_slice.len();
            self.enter_next_slice()?;
        }
        self.current_slice = &self.current_slice[missing..];
        Ok(())
    }

    #[inline]
    pub(super) fn read_byte_array<const N: usize>(&mut self) -> Result<[u8; N], ParseError> {
        if let Some((taken, rest)) = self.current_slice.split_first_chunk::<N>() {
            (self.current_slice, self.remaining_bytes) = (rest, self.remaining_bytes - N);
            return Ok(*taken);
        }
        let mut out = [0; N];
        self.read_exact(&mut out)?;
        Ok(out)
    }

    /// Fills `out` with the next bytes, which may span slices.
    #[cold]
    fn read_exact(&mut self, out: &mut [u8]) -> Result<(), ParseError> {
        self.remaining_bytes =
            self.remaining_bytes.checked_sub(out.len()).ok_or(TRUNCATED_ERROR)?;
        let mut out = out;
        while !out.is_empty() {
            if self.current_slice.is_empty() {
                self.enter_next_slice()?;
            }
            let n = out.len().min(self.current_slice.len());
            let (now, rest) = out.split_at_mut(n);
            now.copy_from_slice(&self.current_slice[..n]);
            (self.current_slice, out) = (&self.current_slice[n..], rest);
        }
        Ok(())
    }

    pub(super) fn read_i16(&mut self) -> Result<i16, ParseError> {
        self.read_byte_array().map(i16::from_be_bytes)
    }

    pub(super) fn read_i32(&mut self) -> Result<i32, ParseError> {
        self.read_byte_array().map(i32::from_be_bytes)
    }

    pub(super) fn read_i64(&mut self) -> Result<i64, ParseError> {
        self.read_byte_array().map(i64::from_be_bytes)
    }

    /// Reads an unsigned 32-bit varint of at most five bytes.
    #[inline]
    fn read_varint(&mut self) -> Result<usize, ParseError> {
        match self.current_slice.split_first() {
            Some((&byte, rest)) if byte < 0x80 => {
                self.current_slice = rest;
                self.remaining_bytes -= 1;
                Ok(usize::from(byte))
            }
            _ => self.read_long_varint(),
        }
    }

    #[inline(never)]
    fn read_long_varint(&mut self) -> Result<usize, ParseError> {
        let mut value = 0u64;
        for i in 0..5 {
            let [byte] = self.read_byte_array::<1>()?;
            value |= u64::from(byte & 0x7f) << (7 * i);
            if byte < 0x80 {
                let value = u32::try_from(value).map_err(|_| "a varint is too large")?;
                return usize::try_from(value).map_err(|_| "a varint is too large");
            }
        }
        Err("a varint is too long")
    }

    /// Reads a length prefix. `None` means null.
    #[inline(always)]
    pub(super) fn read_length_prefix(&mut self, wide: bool) -> Result<Option<usize>, ParseError> {
        if self.flexible {
            return Ok(self.read_varint()?.checked_sub(1));
        }
        let length = if wide { i64::from(self.read_i32()?) } else { i64::from(self.read_i16()?) };
        if length == -1 {
            return Ok(None);
        }
        usize::try_from(length).map(Some).map_err(|_| "a length is negative")
    }

    /// Reads a nullable string.
    pub(super) fn read_nullable_string(&mut self) -> Result<Option<Cow<'a, str>>, ParseError> {
        let Some(length) = self.read_length_prefix(false)? else {
            return Ok(None);
        };
        self.read_string(length).map(Some)
    }

    /// Reads a string of `length` bytes.
    fn read_string(&mut self, length: usize) -> Result<Cow<'a, str>, ParseError> {
        if length > MAX_STRING_LEN {
            return Err("a string is too long");
        }
        if length > self.remaining_bytes {
            return Err(TRUNCATED_ERROR);
        }
        if let Some((taken, rest)) = self.current_slice.split_at_checked(length) {
            (self.current_slice, self.remaining_bytes) = (rest, self.remaining_bytes - length);
            let text = std::str::from_utf8(taken).map_err(|_| INVALID_UTF8_ERROR)?;
            return Ok(Cow::Borrowed(text));
        }
        let mut out = vec![0; length];
        self.read_exact(&mut out)?;
        String::from_utf8(out).map(Cow::Owned).map_err(|_| INVALID_UTF8_ERROR)
    }

    #[inline(always)]
    fn validate_string(&mut self, is_nullable: bool) -> Result<(), ParseError> {
        let Some(length) = self.read_length_prefix(false)? else {
            return if is_nullable { Ok(()) } else { Err("non-nullable string is null") };
        };
        // Names are short and ASCII, which is much cheaper to test than UTF-8.
        if length <= MAX_STRING_LEN
            && self.current_slice.get(..length).is_some_and(<[u8]>::is_ascii)
        {
            return self.skip(length);
        }
        self.read_string(length).map(drop)
    }

    #[inline(always)]
    pub(super) fn validate_field(&mut self, kind: &WireType) -> Result<(), ParseError> {
        match kind {
            WireType::Fixed(n) => self.skip(*n),
            WireType::Text(optional) => self.validate_string(*optional),
            WireType::Blob => match self.read_length_prefix(true)? {
                None => Ok(()),
                Some(length) => self.skip(length),
            },
            WireType::Array(of, optional) => match self.read_length_prefix(true)? {
                None if *optional => Ok(()),
                None => Err("non-nullable array is null"),
                Some(0) => Ok(()),
                Some(count) => self.validate_array(of, count),
            },
            WireType::Struct(group) => self.validate_struct(group),
        }
    }

    fn validate_array(&mut self, of: &WireType, count: usize) -> Result<(), ParseError> {
        // One element cannot make the decoder allocate much, and is validated below.
        if count > 1 && count > self.remaining_bytes / self.min_encoded_size(of).max(1) {
            return Err("array length exceeds the remaining bytes");
        }
        if let WireType::Fixed(n) = of {
            return self.skip(count * n);
        }
        self.element_budget =
            self.element_budget.checked_sub(count).ok_or("a message has too many elements")?;
        for _ in 0..count {
            self.validate_field(of)?;
        }
        Ok(())
    }

    fn validate_struct(&mut self, group: &StructSchema) -> Result<(), ParseError> {
        // Most fields have a fixed size, and consecutive ones are skipped together.
        let mut fixed_bytes = 0;
        for kind in group.field_types(self.version) {
            if let WireType::Fixed(n) = kind {
                fixed_bytes += n;
            } else {
                self.skip(std::mem::take(&mut fixed_bytes))?;
                self.validate_field(kind)?;
            }
        }
        self.skip(fixed_bytes)?;
        self.read_tagged_fields(|reader, tag| {
            match group.tagged_fields.iter().find(|t| t.0 as usize == tag) {
                None => Ok(false),
                Some(known) if known.2 > reader.version => {
                    Err("tagged field is not valid in this version")
                }
                Some(known) => reader.validate_field(&known.1).map(|()| true),
            }
        })
    }

    /// Skips the tagged fields of a header. None of them is known.
    pub(super) fn skip_header_tags(&mut self) -> Result<(), ParseError> {
        self.flexible = true;
        self.read_tagged_fields(|_, _| Ok(false))
    }

    /// Reads the tagged fields at the end of a struct, if the version is flexible. `read` is called
    /// with each tag. It either consumes the whole field and returns `true`, or consumes nothing
    /// and returns `false`.
    #[inline(always)]
    pub(super) fn read_tagged_fields(
        &mut self,
        mut read: impl FnMut(&mut Self, usize) -> Result<bool, ParseError>,
    ) -> Result<(), ParseError> {
        if !self.flexible {
            return Ok(());
        }
        let count = self.read_varint()?;
        if count == 0 {
            return Ok(());
        }
        // Each field takes at least two bytes: a tag and a length.
        if count > self.remaining_bytes / 2 {
            return Err("tagged field count exceeds the remaining bytes");
        }
        self.element_budget =
            self.element_budget.checked_sub(count).ok_or("a message has too many elements")?;
        let mut previous = None;
        for _ in 0..count {
            let tag = self.read_varint()?;
            if previous.is_some_and(|previous| tag <= previous) {
                return Err("tagged fields are not in ascending order");
            }
            previous = Some(tag);
            let length = self.read_varint()?;
            let left_after = self.remaining_bytes.checked_sub(length).ok_or(TRUNCATED_ERROR)?;
            if !read(self, tag)? {
                self.skip(length)?;
            } else if self.remaining_bytes != left_after {
                return Err("tagged field does not match its declared length");
            }
        }
        Ok(())
    }

    /// Returns the minimum encoded size of `kind`, in bytes.
    fn min_encoded_size(&self, kind: &WireType) -> usize {
        match kind {
            WireType::Fixed(n) => *n,
            WireType::Text(_) if self.flexible => 1,
            WireType::Text(_) => 2,
            WireType::Blob | WireType::Array(..) if self.flexible => 1,
            WireType::Blob | WireType::Array(..) => 4,
            WireType::Struct(group) => {
                let fields =
                    group.field_types(self.version).map(|kind| self.min_encoded_size(kind));
                usize::from(self.flexible) + fields.sum::<usize>()
            }
        }
    }
}
