//! Sequential reading of a rope (`Chunks`). A slice is shared if it lies within one part and copied
//! only if it spans parts. Every length is checked against the remaining bytes before use, so a
//! malicious length cannot cause a panic or an allocation.

use bytes::Bytes;
use host::Chunks;

/// A reader over a rope.
pub struct RopeReader<'a> {
    rope: &'a Chunks,
    part_index: usize,
    /// Offset within the current part.
    offset_in_part: usize,
    bytes_left: u64,
    bytes_read: u64,
}

impl<'a> RopeReader<'a> {
    /// Creates a reader at the start of `chunks`.
    #[inline]
    pub fn new(chunks: &'a Chunks) -> RopeReader<'a> {
        RopeReader {
            rope: chunks,
            part_index: 0,
            offset_in_part: 0,
            bytes_left: chunks.len(),
            bytes_read: 0,
        }
    }

    /// Bytes not read yet.
    pub fn left(&self) -> u64 {
        self.bytes_left
    }

    /// Bytes read so far.
    pub fn position(&self) -> u64 {
        self.bytes_read
    }

    /// Reads the next `n` bytes. Returns `None` and consumes nothing if fewer remain.
    pub fn take(&mut self, n: u64) -> Option<Bytes> {
        if n > self.bytes_left {
            return None;
        }
        let n = usize::try_from(n).expect("bounded by what is in memory");
        let Some(part) = self.rope.part_at_index(self.part_index).filter(|_| n > 0) else {
            return Some(Bytes::new());
        };
        if n <= part.len() - self.offset_in_part {
            let out = part.slice(self.offset_in_part..self.offset_in_part + n);
            self.advance(part, n);
            return Some(out);
        }
        let mut flat = vec![0; n];
        self.copy_to(&mut flat);
        Some(flat.into())
    }

    /// Like `take`, but returns a rope and never copies.
    pub fn take_rope(&mut self, n: u64) -> Option<Chunks> {
        let end = self.bytes_left.checked_sub(n)?;
        let mut out = Chunks::new();
        while self.bytes_left > end {
            let part =
                self.rope.part_at_index(self.part_index).expect("the remaining length was checked");
            let step =
                (self.bytes_left - end).min((part.len() - self.offset_in_part) as u64) as usize;
            out.push(part.slice(self.offset_in_part..self.offset_in_part + step));
            self.advance(part, step);
        }
        Some(out)
    }

    /// Like `take`, but copies `N` bytes into an array. For short, temporary values.
    #[inline]
    pub fn take_array<const N: usize>(&mut self) -> Option<[u8; N]> {
        // A copy of constant length needs no call to `memcpy`.
        if let Some(part) = self.rope.part_at_index(self.part_index)
            && let Some(array) = part[self.offset_in_part..].first_chunk()
        {
            self.advance(part, N);
            return Some(*array);
        }
        let mut out = [0; N];
        if N as u64 > self.bytes_left {
            return None;
        }
        self.copy_to(&mut out);
        Some(out)
    }

    #[cold]
    fn copy_to(&mut self, mut out: &mut [u8]) {
        while !out.is_empty() {
            let part =
                self.rope.part_at_index(self.part_index).expect("the remaining length was checked");
            let step = out.len().min(part.len() - self.offset_in_part);
            let (head, rest) = out.split_at_mut(step);
            head.copy_from_slice(&part[self.offset_in_part..self.offset_in_part + step]);
            out = rest;
            self.advance(part, step);
        }
    }

    #[inline]
    fn advance(&mut self, part: &Bytes, n: usize) {
        self.bytes_left -= n as u64;
        self.bytes_read += n as u64;
        self.offset_in_part += n;
        if self.offset_in_part == part.len() {
            self.part_index += 1;
            self.offset_in_part = 0;
        }
    }
}

/// Reads little-endian integers sequentially from a slice.
pub struct LittleEndianReader<'a>(pub &'a [u8]);

impl<'a> LittleEndianReader<'a> {
    /// The next `n` bytes.
    #[inline]
    pub fn bytes(&mut self, n: usize) -> Option<&'a [u8]> {
        let (head, rest) = self.0.split_at_checked(n)?;
        self.0 = rest;
        Some(head)
    }

    /// The next byte.
    #[inline]
    pub fn u8(&mut self) -> Option<u8> {
        self.bytes(1).map(|b| b[0])
    }

    /// Reads the next four bytes as a `u32`.
    #[inline]
    pub fn u32(&mut self) -> Option<u32> {
        self.bytes(4).map(|b| u32::from_le_bytes([b[0], b[1], b[2], b[3]]))
    }

    /// Reads the next eight bytes as a `u64`.
    #[inline]
    pub fn u64(&mut self) -> Option<u64> {
        let b = self.bytes(8)?;
        Some(u64::from_le_bytes([b[0], b[1], b[2], b[3], b[4], b[5], b[6], b[7]]))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn takes_are_consecutive_slices(
            parts in prop::collection::vec(prop::collection::vec(any::<u8>(), 0..6), 0..6),
            takes in prop::collection::vec(0u64..8, 0..12),
        ) {
            let flat: Vec<u8> = parts.concat();
            let mut chunks = Chunks::new();
            for part in parts {
                chunks.push(part.into());
            }
            let mut reader = RopeReader::new(&chunks);
            let mut at = 0usize;
            for n in takes {
                let few = |few: [u8; 3]| Bytes::copy_from_slice(&few);
                let taken = match n {
                    3 => reader.take_array().map(few),
                    5.. => reader.take_rope(n).map(|chunks| chunks.to_bytes()),
                    _ => reader.take(n),
                };
                match taken {
                    Some(bytes) => {
                        prop_assert_eq!(&bytes[..], &flat[at..at + n as usize]);
                        at += n as usize;
                    }
                    None => prop_assert!(at + n as usize > flat.len()),
                }
                prop_assert_eq!(reader.position(), at as u64);
                prop_assert_eq!(reader.left(), (flat.len() - at) as u64);
            }
        }
    }
}
