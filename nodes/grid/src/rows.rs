//! Rows and batches of rows. A row is a function of its number: key, payload (1 KB by default),
//! indexed integer and timestamp. A batch therefore lists only row numbers, at one or two bytes
//! each, followed by a body as large as the real rows. The body is a placeholder of zeroes, shared
//! by all batches of a run. A run can also materialise its rows (send their real bytes), to show
//! that the result is the same.
//!
//! Rows are assigned to partitions by key hash. The indexed column is random, so consecutive rows
//! are far apart in both the secondary index and the key index.
//!
//! Not modelled: updates and deletes. Source: the table in the `datastreamer` report (ID "Primary
//! Key n", 1 KB of text, a random integer, a timestamp).

use std::sync::LazyLock;

use std::ops::RangeInclusive;

use bytes::{BufMut, Bytes, BytesMut};
use raft_driver::rope::LittleEndianReader;

/// The default size of a row in messages and in the log, in bytes.
pub const ROW_BYTES: u64 = 1_100;
/// The minimum row size: the fields other than the payload.
pub const ROW_BYTES_MIN: u64 = 64;
/// The maximum row size. A row must fit on one page.
pub const ROW_BYTES_MAX: u64 = 16_000;
/// The maximum number of rows in a batch. Larger bodies are not proposed.
pub const ROWS_MAX: u64 = 25_000;

/// The maximum size of a batch's body, in bytes.
pub const BODY_MAX: u64 = ROWS_MAX * ROW_BYTES;

/// Allocated lazily. As a constant it would make up half of the binary.
static ZEROES: LazyLock<Vec<u8>> = LazyLock::new(|| vec![0; BODY_MAX as usize]);

/// The salts that are mixed with a row's number, one per derived value.
const KEY_SALT: u64 = 0x6b65_7900;
const COLUMN_SALT: u64 = 0x636f_6c00;
const ROW_VERSION_SALT: u64 = 0x7665_7200;
const DIGEST_SALT: u64 = 0x7375_6d00;

/// Splitmix64's finaliser: a bijection with good avalanche.
fn salted_hash(row: u64, salt: u64) -> u64 {
    let mut z = row.wrapping_add(salt).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    z ^ (z >> 31)
}

/// Returns the hash of a row's key, which is its position in the key index.
pub fn key_hash(row: u64) -> u32 {
    salted_hash(row, KEY_SALT) as u32
}

/// The partition that a row belongs to.
pub fn partition(row: u64, partitions: u32) -> u32 {
    (((salted_hash(row, KEY_SALT) >> 32) * u64::from(partitions)) >> 32) as u32
}

/// Returns a row's position in the version tree. Rows get random ids.
pub fn version_tree_key(row: u64) -> u32 {
    salted_hash(row, ROW_VERSION_SALT) as u32
}

/// Returns the value of a row's indexed column, which is its position in the secondary index.
pub fn indexed_column_value(row: u64) -> u32 {
    (salted_hash(row, COLUMN_SALT) >> 32) as u32
}

/// Returns a row's contribution to the digest of a set of rows.
pub fn digest(row: u64) -> u64 {
    salted_hash(row, DIGEST_SALT)
}

/// Returns a placeholder body of zeroes for `rows` rows of `row_bytes` each. The total must not
/// exceed [`BODY_MAX`].
pub fn placeholder_body_sized(rows: u32, row_bytes: u64) -> Bytes {
    Bytes::from_static(&ZEROES[..(u64::from(rows) * row_bytes) as usize])
}

/// Returns the size of each row in `body`, or `None` if it does not divide into `rows` rows of a
/// valid size.
pub fn infer_row_size(rows: u32, body: &[u8]) -> Option<u64> {
    let total = body.len() as u64;
    let rows = u64::from(rows);
    let row_bytes = total.checked_div(rows)?;
    let allowed = ROW_BYTES_MIN..=ROW_BYTES_MAX;
    (row_bytes * rows == total && allowed.contains(&row_bytes)).then_some(row_bytes)
}

/// Returns whether `body` is a placeholder of zeroes rather than real row contents.
pub fn is_placeholder(body: &[u8]) -> bool {
    body.first() == Some(&0)
}

/// Returns a row's real contents, with the text sized so that the row is `row_bytes` long.
pub fn row_contents_sized(row: u64, row_bytes: u64) -> Vec<u8> {
    // The other fields take at most 76 bytes.
    let text = "A".repeat(row_bytes.saturating_sub(76) as usize);
    let integer = indexed_column_value(row);
    let mut out = format!("Primary Key {row}|{text}{row}|{integer}|{row}").into_bytes();
    out.resize(row_bytes as usize, b' ');
    out
}

/// A batch of one partition's rows, stored as ascending row numbers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rows {
    first_row_number: u64,
    last_row_number: u64,
    count: u32,
    /// The distances from each row to the next, as varints.
    encoded_row_gaps: Bytes,
}

impl Rows {
    /// The number of rows, at least one.
    pub fn count(&self) -> u32 {
        self.count
    }

    /// The range from the first row number to the last.
    pub fn row_number_range(&self) -> RangeInclusive<u64> {
        self.first_row_number..=self.last_row_number
    }

    /// Iterates over the row numbers in ascending order.
    pub fn iter(&self) -> impl Iterator<Item = u64> + '_ {
        let mut row = self.first_row_number;
        let mut steps = self.encoded_row_gaps.as_ref();
        std::iter::once(row).chain(std::iter::from_fn(move || {
            row += read_varint(&mut steps)?;
            Some(row)
        }))
    }

    /// Returns the rows' concatenated contents at `row_bytes` per row.
    pub fn materialise_with_row_size(&self, row_bytes: u64) -> Bytes {
        let mut out = BytesMut::with_capacity(self.count as usize * row_bytes as usize);
        self.iter().for_each(|row| out.put_slice(&row_contents_sized(row, row_bytes)));
        out.freeze()
    }

    /// Extracts the bytes of the rows in `subset` from `body`, the body of this batch.
    pub fn subset_body(&self, subset: &Rows, body: &Bytes) -> Bytes {
        let row_bytes = body.len() / self.count as usize;
        if is_placeholder(body) || subset.count == self.count {
            return body.slice(..subset.count as usize * row_bytes);
        }
        let mut out = BytesMut::new();
        let mut wanted = subset.iter().peekable();
        for (row, bytes) in self.iter().zip(body.chunks(row_bytes)) {
            if wanted.next_if_eq(&row).is_some() {
                out.put_slice(bytes);
            }
        }
        out.freeze()
    }

    /// Counts the rows whose bytes in `body` are corrupt. Returns 0 for a placeholder body.
    pub fn count_corrupt(&self, body: &[u8]) -> u64 {
        if is_placeholder(body) {
            return 0;
        }
        let row_bytes = body.len() / self.count as usize;
        let stored = self.iter().zip(body.chunks(row_bytes));
        stored.filter(|(row, bytes)| row_contents_sized(*row, row_bytes as u64) != *bytes).count()
            as u64
    }

    /// Appends the encoded row numbers to `out`.
    pub fn encode(&self, out: &mut BytesMut) {
        out.put_u64_le(self.first_row_number);
        out.put_u64_le(self.last_row_number);
        out.put_u32_le(self.count);
        out.put_u32_le(self.encoded_row_gaps.len() as u32);
        out.put_slice(&self.encoded_row_gaps);
    }

    /// Decodes a batch that spans from offset `at` to the end of `message`, without copying.
    /// Returns `None` if it is malformed.
    pub fn decode(message: &Bytes, at: usize) -> Option<Rows> {
        let mut n = LittleEndianReader(message.get(at..)?);
        let first_row_number = n.u64()?;
        let last_row_number = n.u64()?;
        let count = n.u32()?;
        let len = n.u32()?;
        let rest = n.0.len();
        if rest != len as usize || count == 0 || u64::from(count) > ROWS_MAX {
            return None;
        }
        let rows = Rows {
            first_row_number,
            last_row_number,
            count,
            encoded_row_gaps: message.slice(message.len() - rest..),
        };
        rows.is_valid().then_some(rows)
    }

    fn is_valid(&self) -> bool {
        let mut row = self.first_row_number;
        let mut steps = self.encoded_row_gaps.as_ref();
        let mut count = 1u32;
        while !steps.is_empty() {
            let Some(next) = read_varint(&mut steps).and_then(|step| row.checked_add(step)) else {
                return false;
            };
            if next == row {
                return false;
            }
            (row, count) = (next, count.saturating_add(1));
        }
        (row, count) == (self.last_row_number, self.count)
    }
}

/// Reads the next varint. Returns `None` at the end of the input or if it is malformed.
fn read_varint(steps: &mut &[u8]) -> Option<u64> {
    let mut step = 0;
    for shift in (0..64).step_by(7) {
        let (byte, rest) = steps.split_first()?;
        *steps = rest;
        step |= u64::from(byte & 127) << shift;
        if byte & 128 == 0 {
            return Some(step);
        }
    }
    None
}

/// Collects one partition's rows into a [`Rows`] batch.
#[derive(Debug, Default)]
pub struct RowsBuilder {
    first_row: u64,
    last_row: u64,
    count: u32,
    encoded_row_gaps: Vec<u8>,
}

impl RowsBuilder {
    /// Adds a row, whose number must be greater than all added so far.
    pub fn push(&mut self, row: u64) {
        if self.count == 0 {
            self.first_row = row;
        } else {
            let mut step = row - self.last_row;
            while step > 127 {
                self.encoded_row_gaps.push(step as u8 | 128);
                step >>= 7;
            }
            self.encoded_row_gaps.push(step as u8);
        }
        self.last_row = row;
        self.count += 1;
    }

    /// The number of rows collected.
    pub fn count(&self) -> u32 {
        self.count
    }

    /// Returns the collected rows and resets the builder, or `None` if it is empty.
    pub fn take(&mut self) -> Option<Rows> {
        let RowsBuilder { first_row, last_row, count, encoded_row_gaps: steps } =
            std::mem::take(self);
        (count > 0).then(|| Rows {
            first_row_number: first_row,
            last_row_number: last_row,
            count,
            encoded_row_gaps: steps.into(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::collections::BTreeSet;

    #[test]
    fn rows_spread_evenly_over_partitions_and_keys() {
        let mut counts = [0u32; 25];
        (0..100_000).for_each(|row| counts[partition(row, 25) as usize] += 1);
        assert!(counts.iter().all(|n| (3_700..4_300).contains(n)), "{counts:?}");
        // Within a partition keys still spread over their whole range.
        let high = (0..100_000).filter(|row| partition(*row, 25) == 3 && key_hash(*row) >> 31 == 1);
        assert!((1_850..2_150).contains(&high.count()));
    }

    #[test]
    fn row_has_the_requested_size() {
        for size in [ROW_BYTES_MIN, ROW_BYTES, ROW_BYTES_MAX] {
            let row = row_contents_sized(9_999_999_999, size);
            assert!(row.len() as u64 == size && row.trim_ascii_end().ends_with(b"|9999999999"));
            assert_eq!(infer_row_size(3, &placeholder_body_sized(3, size)), Some(size));
        }
        for (rows, bytes) in [(3, 3_301), (3, 30), (1, 16_001), (0, 1_100), (0, 0)] {
            assert_eq!(infer_row_size(rows, &vec![0; bytes]), None, "{rows} rows in {bytes} bytes");
        }
    }

    proptest! {
        #[test]
        fn rows_round_trip(rows in prop::collection::btree_set(0u64..1 << 40, 1..50)) {
            let mut builder = RowsBuilder::default();
            rows.iter().for_each(|row| builder.push(*row));
            let batch = builder.take().expect("the batch is not empty");
            prop_assert_eq!(builder.take(), None);
            let mut message = BytesMut::from(&b"head"[..]);
            batch.encode(&mut message);
            let read = Rows::decode(&message.freeze(), 4).expect("the encoded batch decodes");
            prop_assert_eq!(read.iter().collect::<BTreeSet<_>>(), rows);
            prop_assert_eq!(read, batch);
        }

        /// Bytes extracted from a materialised batch equal those of the subset materialised alone.
        #[test]
        fn extracted_subset_has_the_right_contents(
            rows in prop::collection::btree_map(0u64..99, any::<bool>(), 1..20),
            size in prop_oneof![Just(ROW_BYTES), ROW_BYTES_MIN..=2_000],
        ) {
            let build_batch = |rows: &mut dyn Iterator<Item = u64>| {
                let mut builder = RowsBuilder::default();
                rows.for_each(|row| builder.push(row));
                builder.take()
            };
            let total = build_batch(&mut rows.keys().copied()).expect("the batch is not empty");
            let some = build_batch(&mut rows.iter().filter(|(_, there)| **there).map(|(row, _)| *row));
            if let Some(some) = some {
                let part = total.subset_body(&some, &total.materialise_with_row_size(size));
                prop_assert_eq!((some.count_corrupt(&part), &part), (0, &some.materialise_with_row_size(size)));
                let placeholder = total.subset_body(&some, &placeholder_body_sized(total.count(), size));
                prop_assert_eq!(infer_row_size(some.count(), &placeholder), Some(size));
            }
            let mut corrupt = total.materialise_with_row_size(size).to_vec();
            corrupt[size as usize / 2] ^= 1;
            prop_assert_eq!(total.count_corrupt(&corrupt), 1);
        }

        /// Arbitrary input is either rejected or decodes to sorted rows.
        #[test]
        fn random_bytes_are_rejected_or_decode_to_valid_rows(mut noise in prop::collection::vec(any::<u8>(), 0..60), len in 0u32..40) {
            if noise.len() >= 24 {
                noise[20..24].copy_from_slice(&len.to_le_bytes());
            }
            if let Some(rows) = Rows::decode(&noise.into(), 0) {
                let total: Vec<u64> = rows.iter().collect();
                prop_assert!(total.is_sorted());
                prop_assert_eq!(total.len() as u32, rows.count());
            }
        }
    }
}
