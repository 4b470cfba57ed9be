//! The bytes of pages, kept only if the workload materialises its rows. A row is stored on its
//! table page exactly as received. An index entry is a key and a row number, padded to the format's
//! length. When a leaf splits, its entries move. Each page ends with a checksum, which the
//! compactor verifies.
//!
//! With placeholder rows nothing is kept, and pages are written as zeroes. Both modes must produce
//! the same run, which shows that the arithmetic in `store` and `tree` matches real page contents.
//! Not modelled: inner pages, and headers and slots (though the arithmetic reserves space for
//! them).

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use host::Chunks;

use crate::PAGE_BYTES;

/// The usable bytes of a page, excluding its checksum.
pub(crate) const USABLE_PAGE_BYTES: usize = PAGE_BYTES as usize - 4;
/// The byte that pads an index entry after its key and row number.
const ENTRY_PADDING_BYTE: u8 = b'.';

static ZEROES: [u8; 64 * PAGE_BYTES as usize] = [0; 64 * PAGE_BYTES as usize];

/// Returns `pages` pages of zeroes, at most 64.
pub(crate) fn zero_pages(pages: usize) -> Chunks {
    Bytes::from_static(&ZEROES[..pages * PAGE_BYTES as usize]).into()
}

/// The contents of one file's pages.
#[derive(Debug, Default)]
pub(crate) struct FilePageContents {
    pages: Vec<Vec<u8>>,
    /// The old contents of pages that changed before the running checkpoint wrote them.
    checkpoint_copies: BTreeMap<u32, Vec<u8>>,
}

impl FilePageContents {
    /// Whether any page contents are stored.
    pub(crate) fn is_materialised(&self) -> bool {
        !self.pages.is_empty()
    }

    /// Appends bytes to a page.
    ///
    /// # Panics
    /// If they do not fit, which means that the page should have been split.
    pub(crate) fn append(&mut self, page: u32, bytes: &[u8]) {
        let at = page as usize;
        if self.pages.len() <= at {
            self.pages.resize(at + 1, Vec::new());
        }
        let used = self.pages[at].len();
        assert!(
            used + bytes.len() <= USABLE_PAGE_BYTES,
            "page {page} has no room after {used} bytes"
        );
        self.pages[at].extend_from_slice(bytes);
    }

    /// Appends an index entry of `len` bytes to a page.
    pub(crate) fn append_index_entry(&mut self, page: u32, len: usize, key: u32, row: u64) {
        let mut entry = [key.to_le_bytes().as_slice(), &row.to_le_bytes()].concat();
        entry.resize(len, ENTRY_PADDING_BYTE);
        self.append(page, &entry);
    }

    /// Splits a page: moves the entries whose keys satisfy `moves` from page `from` to page `to`.
    pub(crate) fn split_page(
        &mut self,
        from: u32,
        to: u32,
        len: usize,
        moves: impl Fn(u32) -> bool,
    ) {
        let all = std::mem::take(&mut self.pages[from as usize]);
        for entry in all.chunks(len) {
            let key = u32::from_le_bytes(entry[..4].try_into().expect("four bytes"));
            self.append(if moves(key) { to } else { from }, entry);
        }
    }

    /// Returns `len` bytes of a page, starting at offset `from`.
    pub(crate) fn slice(&self, page: u32, from: usize, len: usize) -> Option<&[u8]> {
        self.pages.get(page as usize)?.get(from..from + len)
    }

    /// Counts the `expected` entries (page, key, row) that are missing, plus the unexpected entries
    /// on `pages`.
    pub(crate) fn count_mismatched_entries(
        &self,
        pages: impl Iterator<Item = u32>,
        len: usize,
        expected: &BTreeSet<(u32, u32, u64)>,
    ) -> u64 {
        let mut found = 0;
        let mut matched = 0;
        for page in pages {
            for entry in self.pages.get(page as usize).into_iter().flat_map(|p| p.chunks(len)) {
                let key = u32::from_le_bytes(entry[..4].try_into().expect("four bytes"));
                let row = u64::from_le_bytes(entry[4..12].try_into().expect("eight bytes"));
                found += 1;
                matched += u64::from(expected.contains(&(page, key, row)));
            }
        }
        (found - matched) + (expected.len() as u64).saturating_sub(matched)
    }

    /// Saves a page's contents before it changes, because the running checkpoint has yet to write
    /// it.
    pub(crate) fn save_copy(&mut self, page: u32) {
        if let Some(bytes) = self.pages.get(page as usize) {
            self.checkpoint_copies.insert(page, bytes.clone());
        }
    }

    /// Drops a page's saved copy once the checkpoint has written it.
    pub(crate) fn drop_saved_copy(&mut self, page: u32) {
        self.checkpoint_copies.remove(&page);
    }

    /// Returns up to 64 pages as they were when the checkpoint began, with checksums.
    pub(crate) fn checkpoint_page_images(&self, pages: &[u32]) -> Chunks {
        if !self.is_materialised() {
            return zero_pages(pages.len());
        }
        let mut all = Chunks::new();
        for page in pages {
            let now = self.pages.get(*page as usize);
            let mut bytes = self.checkpoint_copies.get(page).or(now).cloned().unwrap_or_default();
            bytes.resize(USABLE_PAGE_BYTES, 0);
            let crc = crc32fast::hash(&bytes);
            bytes.extend_from_slice(&crc.to_le_bytes());
            all.push(bytes.into());
        }
        all
    }

    /// Counts the pages in `read` whose checksum is wrong.
    pub(crate) fn count_corrupt(&self, read: &Chunks) -> u64 {
        if !self.is_materialised() {
            return 0;
        }
        let is_intact = |page: &[u8]| {
            page.split_at_checked(USABLE_PAGE_BYTES)
                .is_some_and(|(data, crc)| crc == crc32fast::hash(data).to_le_bytes())
        };
        read.to_bytes().chunks(PAGE_BYTES as usize).filter(|page| !is_intact(page)).count() as u64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_move_when_a_page_splits() {
        let mut contents = FilePageContents::default();
        (0..10).for_each(|row| contents.append_index_entry(3, 28, row as u32 * 10, row));
        contents.split_page(3, 5, 28, |key| key >= 50);
        let expected_on = |pages: [u32; 10]| -> BTreeSet<(u32, u32, u64)> {
            (0..10).map(|row| (pages[row as usize], row as u32 * 10, row)).collect()
        };
        let right = expected_on([3, 3, 3, 3, 3, 5, 5, 5, 5, 5]);
        assert_eq!(contents.count_mismatched_entries([3, 5].into_iter(), 28, &right), 0);
        // A misplaced entry counts twice: missing on one page and extra on the other.
        let wrong = expected_on([3, 3, 3, 3, 5, 5, 5, 5, 5, 5]);
        assert_eq!(contents.count_mismatched_entries([3, 5].into_iter(), 28, &wrong), 2);
    }

    #[test]
    fn checkpoint_writes_pages_as_they_were_at_its_start() {
        let mut contents = FilePageContents::default();
        contents.append(0, b"one");
        let before = contents.checkpoint_page_images(&[0]);
        contents.save_copy(0);
        contents.append(0, b"two");
        assert_eq!(contents.checkpoint_page_images(&[0]).to_bytes(), before.to_bytes());
        contents.drop_saved_copy(0);
        let after = contents.checkpoint_page_images(&[0]);
        assert!(after.to_bytes().starts_with(b"onetwo") && after.len() == PAGE_BYTES);
        assert_eq!(contents.count_corrupt(&after), 0);
        let mut bytes = after.to_bytes().to_vec();
        bytes[1] ^= 1;
        assert_eq!(contents.count_corrupt(&bytes.into()), 1);
    }

    #[test]
    #[should_panic(expected = "has no room")]
    fn overfilling_a_page_panics() {
        let mut contents = FilePageContents::default();
        (0..15).for_each(|_| contents.append(0, &[7; 1_100]));
    }
}
