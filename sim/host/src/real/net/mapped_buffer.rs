//! A byte buffer in anonymous memory mappings, which return to the kernel when it is dropped. Freed
//! heap memory may not: glibc keeps it resident while any allocation above it is live.

use std::io;

use bytes::BytesMut;
use memmap2::MmapMut;

/// The length of the first segment, in bytes. Each further segment is as long as all earlier ones
/// together, up to [`MAX_SEGMENT_LEN`].
const FIRST_SEGMENT_LEN: usize = 16 << 10;
/// The maximum length of a segment, in bytes.
const MAX_SEGMENT_LEN: usize = 1 << 20;

/// A buffer that grows by adding segments, without copying. All segments but the last are full.
#[derive(Default)]
pub(super) struct MappedBuffer {
    segments: Vec<MmapMut>,
    len: usize,
    capacity: usize,
}

impl MappedBuffer {
    pub(super) fn len(&self) -> usize {
        self.len
    }

    /// Calls `read` once with space for at most `limit` bytes, and appends the bytes that it wrote.
    /// Returns their number.
    pub(super) fn append_from(
        &mut self,
        limit: usize,
        read: impl FnOnce(&mut [u8]) -> io::Result<usize>,
    ) -> io::Result<usize> {
        if self.len == self.capacity {
            let segment_len = self.capacity.clamp(FIRST_SEGMENT_LEN, MAX_SEGMENT_LEN);
            let segment = MmapMut::map_anon(segment_len).map_err(|error| {
                io::Error::new(error.kind(), format!("cannot map a receive buffer: {error}"))
            })?;
            self.segments.push(segment);
            self.capacity += segment_len;
        }
        let spare_len = self.capacity - self.len;
        let last = self.segments.last_mut().expect("a segment was added if none had space");
        let start = last.len() - spare_len;
        let count = read(&mut last[start..start + spare_len.min(limit)])?;
        self.len += count;
        Ok(count)
    }

    /// Appends the contents to `target`, unmapping each segment as soon as it is copied.
    pub(super) fn move_into(self, target: &mut BytesMut) {
        target.reserve(self.len);
        let mut remaining = self.len;
        for segment in self.segments {
            let count = segment.len().min(remaining);
            target.extend_from_slice(&segment[..count]);
            remaining -= count;
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn keeps_its_bytes_and_maps_at_most_twice_as_many(
            reads in prop::collection::vec((1usize..300_000, 1usize..300_000), 0..40),
        ) {
            let mut buffer = MappedBuffer::default();
            let mut expected = Vec::new();
            for (index, (limit, available)) in reads.into_iter().enumerate() {
                let count = buffer.append_from(limit, |space| {
                    let count = space.len().min(available);
                    space[..count].fill(index as u8);
                    Ok(count)
                });
                let count = count.unwrap();
                prop_assert!((1..=limit).contains(&count));
                expected.resize(expected.len() + count, index as u8);
                let mapped: usize = buffer.segments.iter().map(|segment| segment.len()).sum();
                prop_assert!(mapped <= FIRST_SEGMENT_LEN.max(2 * expected.len()), "{mapped}");
            }
            let mut contents = BytesMut::new();
            buffer.move_into(&mut contents);
            prop_assert!(contents == expected);
        }
    }
}
