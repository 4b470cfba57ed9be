//! What pages say, where a load has its rows written out. A row lies on its page of the table byte for byte
//! as it came; an entry of an index is its key, its row and a filler up to the length that the format has.
//! When a leaf is cut, its entries move. A page ends with a checksum, which whoever brings pages from a
//! checkpoint to their place compares.
//!
//! Where rows are derived nothing is kept, and pages are written as zeroes. Both must come to the same run:
//! then pages hold what the arithmetic of `store` and `tree` says they do. Left out: headers and slots, for
//! which that leaves room, and inner pages.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use host::Chunks;

use crate::PAGE;

/// Bytes of a page before its checksum.
pub(crate) const ROOM: usize = PAGE as usize - 4;
/// What an entry has behind its key and its row.
const FILLER: u8 = b'.';

static ZEROES: [u8; 64 * PAGE as usize] = [0; 64 * PAGE as usize];

/// As many bytes as so many pages have, 64 at most.
pub(crate) fn zeroes(pages: usize) -> Chunks {
    Bytes::from_static(&ZEROES[..pages * PAGE as usize]).into()
}

/// What the pages of one file say.
#[derive(Debug, Default)]
pub(crate) struct Shelf {
    pages: Vec<Vec<u8>>,
    /// What pages said that were changed before the running checkpoint had written them.
    old: BTreeMap<u32, Vec<u8>>,
}

impl Shelf {
    /// Whether pages say anything.
    pub(crate) fn is_kept(&self) -> bool {
        !self.pages.is_empty()
    }

    /// Adds bytes to a page.
    ///
    /// # Panics
    /// If they do not fit: then the page was to be cut before.
    pub(crate) fn put(&mut self, page: u32, bytes: &[u8]) {
        let at = page as usize;
        if self.pages.len() <= at {
            self.pages.resize(at + 1, Vec::new());
        }
        let there = self.pages[at].len();
        assert!(there + bytes.len() <= ROOM, "page {page} has no room behind {there} bytes");
        self.pages[at].extend_from_slice(bytes);
    }

    /// Adds an entry of so many bytes to a page of an index.
    pub(crate) fn enter(&mut self, page: u32, len: usize, key: u32, row: u64) {
        let mut entry = [key.to_le_bytes().as_slice(), &row.to_le_bytes()].concat();
        entry.resize(len, FILLER);
        self.put(page, &entry);
    }

    /// Moves the entries of a page whose keys belong to another.
    pub(crate) fn part(&mut self, from: u32, to: u32, len: usize, moves: impl Fn(u32) -> bool) {
        let all = std::mem::take(&mut self.pages[from as usize]);
        for entry in all.chunks(len) {
            let key = u32::from_le_bytes(entry[..4].try_into().expect("four bytes"));
            self.put(if moves(key) { to } else { from }, entry);
        }
    }

    /// So many bytes of a page, from this one on.
    pub(crate) fn piece(&self, page: u32, from: usize, len: usize) -> Option<&[u8]> {
        self.pages.get(page as usize)?.get(from..from + len)
    }

    /// How many of these entries (page, key, row) are not there, and how many others are on these pages.
    pub(crate) fn misplaced(
        &self,
        pages: impl Iterator<Item = u32>,
        len: usize,
        expected: &BTreeSet<(u32, u32, u64)>,
    ) -> u64 {
        let mut there = 0;
        let mut known = 0;
        for page in pages {
            for entry in self.pages.get(page as usize).into_iter().flat_map(|p| p.chunks(len)) {
                let key = u32::from_le_bytes(entry[..4].try_into().expect("four bytes"));
                let row = u64::from_le_bytes(entry[4..12].try_into().expect("eight bytes"));
                there += 1;
                known += u64::from(expected.contains(&(page, key, row)));
            }
        }
        (there - known) + (expected.len() as u64).saturating_sub(known)
    }

    /// A page is about to be changed that the running checkpoint has yet to write.
    pub(crate) fn keep(&mut self, page: u32) {
        if let Some(bytes) = self.pages.get(page as usize) {
            self.old.insert(page, bytes.clone());
        }
    }

    /// The checkpoint has written a page that was changed meanwhile.
    pub(crate) fn forget(&mut self, page: u32) {
        self.old.remove(&page);
    }

    /// What a checkpoint writes for pages: what they said when it began. At most 64.
    pub(crate) fn contents(&self, pages: &[u32]) -> Chunks {
        if !self.is_kept() {
            return zeroes(pages.len());
        }
        let mut all = Chunks::new();
        for page in pages {
            let now = self.pages.get(*page as usize);
            let mut bytes = self.old.get(page).or(now).cloned().unwrap_or_default();
            bytes.resize(ROOM, 0);
            let crc = crc32fast::hash(&bytes);
            bytes.extend_from_slice(&crc.to_le_bytes());
            all.push(bytes.into());
        }
        all
    }

    /// Pages among these, as read from a disk, that are not as they were written.
    pub(crate) fn harmed(&self, read: &Chunks) -> u64 {
        if !self.is_kept() {
            return 0;
        }
        let is_whole = |page: &[u8]| {
            page.split_at_checked(ROOM)
                .is_some_and(|(said, crc)| crc == crc32fast::hash(said).to_le_bytes())
        };
        read.to_bytes().chunks(PAGE as usize).filter(|page| !is_whole(page)).count() as u64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_move_when_a_page_is_cut() {
        let mut shelf = Shelf::default();
        (0..10).for_each(|row| shelf.enter(3, 28, row as u32 * 10, row));
        shelf.part(3, 5, 28, |key| key >= 50);
        let of = |pages: [u32; 10]| -> BTreeSet<(u32, u32, u64)> {
            (0..10).map(|row| (pages[row as usize], row as u32 * 10, row)).collect()
        };
        let right = of([3, 3, 3, 3, 3, 5, 5, 5, 5, 5]);
        assert_eq!(shelf.misplaced([3, 5].into_iter(), 28, &right), 0);
        // One that is elsewhere is missing in one place and too many in the other.
        let wrong = of([3, 3, 3, 3, 5, 5, 5, 5, 5, 5]);
        assert_eq!(shelf.misplaced([3, 5].into_iter(), 28, &wrong), 2);
    }

    #[test]
    fn a_checkpoint_writes_what_pages_said_when_it_began() {
        let mut shelf = Shelf::default();
        shelf.put(0, b"one");
        let before = shelf.contents(&[0]);
        shelf.keep(0);
        shelf.put(0, b"two");
        assert_eq!(shelf.contents(&[0]).to_bytes(), before.to_bytes());
        shelf.forget(0);
        let after = shelf.contents(&[0]);
        assert!(after.to_bytes().starts_with(b"onetwo") && after.len() == PAGE);
        assert_eq!(shelf.harmed(&after), 0);
        let mut bytes = after.to_bytes().to_vec();
        bytes[1] ^= 1;
        assert_eq!(shelf.harmed(&bytes.into()), 1);
    }

    #[test]
    #[should_panic(expected = "has no room")]
    fn a_page_takes_no_more_than_it_has() {
        let mut shelf = Shelf::default();
        (0..15).for_each(|_| shelf.put(0, &[7; 1_100]));
    }
}
