//! Ropes of bytes, the payload type of network and disk I/O. A message or WAL record is a small
//! header plus shared body chunks, so a 1 MB value is never copied between a client's buffer and
//! the logs of five nodes.
//!
//! Not supported: mutation. A rope is built once, and then only sliced and shared.

use bytes::Bytes;

/// A rope: a sequence of shared byte slices that is treated as one byte string.
#[derive(Clone, Debug, Default)]
pub struct Chunks {
    first_part: Bytes,
    other_parts: Vec<Bytes>,
}

impl Chunks {
    /// Creates an empty rope.
    #[inline]
    pub fn new() -> Chunks {
        Chunks::default()
    }

    /// Appends a slice. Empty slices are ignored.
    #[inline]
    pub fn push(&mut self, part: Bytes) {
        if part.is_empty() {
            return;
        }
        if self.first_part.is_empty() {
            self.first_part = part;
        } else {
            self.other_parts.push(part);
        }
    }

    /// Appends all slices of another rope.
    pub fn extend(&mut self, other: &Chunks) {
        self.other_parts.reserve(other.other_parts.len() + usize::from(!self.is_empty()));
        for part in other.parts() {
            self.push(part.clone());
        }
    }

    /// The slices in order.
    #[inline]
    pub fn parts(&self) -> impl Iterator<Item = &Bytes> {
        std::iter::once(&self.first_part).chain(self.other_parts.iter()).filter(|p| !p.is_empty())
    }

    /// Returns the slice at index `at`.
    #[inline]
    pub fn part_at_index(&self, at: usize) -> Option<&Bytes> {
        match at.checked_sub(1) {
            None => Some(&self.first_part).filter(|head| !head.is_empty()),
            Some(at) => self.other_parts.get(at),
        }
    }

    /// Length in bytes.
    #[inline]
    pub fn len(&self) -> u64 {
        self.first_part.len() as u64 + self.other_parts.iter().map(|p| p.len() as u64).sum::<u64>()
    }

    /// Returns whether the rope is empty.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.first_part.is_empty()
    }

    /// Returns `len` bytes starting at offset `from`, without copying.
    ///
    /// # Panics
    /// If the range extends past the end.
    pub fn slice(&self, from: u64, len: u64) -> Chunks {
        assert!(
            from + len <= self.len(),
            "slice {from}+{len} is out of bounds for a rope of {} bytes",
            self.len()
        );
        if from + len <= self.first_part.len() as u64 {
            return self.first_part.slice(from as usize..(from + len) as usize).into();
        }
        let mut out = Chunks::new();
        let mut skip = from;
        let mut remaining = len;
        for part in self.parts() {
            let part_len = part.len() as u64;
            if skip >= part_len {
                skip -= part_len;
                continue;
            }
            if remaining == 0 {
                break;
            }
            let take = remaining.min(part_len - skip);
            out.push(part.slice(skip as usize..(skip + take) as usize));
            skip = 0;
            remaining -= take;
        }
        out
    }

    /// Returns the contents as one contiguous slice. Copies them if the rope has more than one
    /// part.
    pub fn to_bytes(&self) -> Bytes {
        if self.other_parts.is_empty() {
            return self.first_part.clone();
        }
        let mut flat = Vec::with_capacity(self.len() as usize);
        for part in self.parts() {
            flat.extend_from_slice(part);
        }
        flat.into()
    }
}

impl From<Bytes> for Chunks {
    #[inline]
    fn from(first_part: Bytes) -> Chunks {
        Chunks { first_part, other_parts: Vec::new() }
    }
}

impl From<Vec<u8>> for Chunks {
    #[inline]
    fn from(bytes: Vec<u8>) -> Chunks {
        Bytes::from(bytes).into()
    }
}

impl PartialEq for Chunks {
    fn eq(&self, other: &Chunks) -> bool {
        self.len() == other.len() && self.to_bytes() == other.to_bytes()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn rope_slice_matches_flat_slice(
            parts in prop::collection::vec(prop::collection::vec(any::<u8>(), 0..8), 0..6),
            a in 0usize..50, b in 0usize..50,
        ) {
            let flat: Vec<u8> = parts.concat();
            let mut chunks = Chunks::new();
            for part in parts {
                chunks.push(part.into());
            }
            prop_assert_eq!(chunks.len() as usize, flat.len());
            prop_assert!((0..).map_while(|at| chunks.part_at_index(at)).eq(chunks.parts()));
            let a = a.min(flat.len());
            let b = b.min(flat.len());
            let (a, b) = (a.min(b), a.max(b));
            prop_assert_eq!(&chunks.slice(a as u64, (b - a) as u64).to_bytes()[..], &flat[a..b]);
        }
    }
}
