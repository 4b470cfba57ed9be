//! Page state and eviction: which pages are loaded, which are dirty, and which to evict when memory
//! is full. A page is only a set of flags here. Its bytes, if kept at all, are in `page_contents`.
//! A page is modified in memory and written by the next checkpoint. If it is modified again before
//! the running checkpoint has written it, it is first copied to the checkpoint buffer.
//!
//! Eviction uses the CLOCK algorithm. The hand skips recently used pages, and dirty pages, which
//! only a checkpoint may write. If the running checkpoint has not yet written the victim, the
//! evicting thread writes it.
//!
//! Not modelled: segments with separate hands, and the cost of their lock. Source: Apache Ignite
//! 3's persistent page memory with `replacementMode=CLOCK`.

use crate::page_contents::PageContents;

/// In memory.
const LOADED: u8 = 1;
/// Changed since the last checkpoint began.
const DIRTY: u8 = 2;
/// Part of the running checkpoint, which has not written it yet.
const IN_CHECKPOINT: u8 = 4;
/// The page's old contents are in the checkpoint buffer.
const COPIED: u8 = 8;
/// Accessed since the CLOCK hand last passed.
const USED: u8 = 16;

/// The effects of a unit of work on the page memory, including the disk I/O that it still requires.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct PageEffects {
    /// The number of clean pages that became dirty.
    pub(crate) dirtied: u32,
    /// The number of pages to read from disk.
    pub(crate) read: u32,
    /// The evicted pages to write to disk, as (file, page).
    pub(crate) write_backs: Vec<(u32, u32)>,
    /// The number of pages copied to the checkpoint buffer.
    pub(crate) copied: u32,
    /// Whether any page was evicted.
    pub(crate) evicted: bool,
}

/// The page flags and frames of one node. There is one file per local partition, addressed by
/// index.
#[derive(Debug)]
pub(crate) struct Region {
    capacity: u32,
    files: Vec<Vec<u8>>,
    contents: Vec<PageContents>,
    frames: Vec<(u32, u32)>,
    hand: usize,
    dirty: u32,
    buffered: u32,
}

impl Region {
    /// Creates an empty region of `capacity` pages.
    pub(crate) fn new(capacity: u32, files: usize) -> Region {
        let frames = Vec::new();
        let hand = 0;
        let dirty = 0;
        let buffered = 0;
        let contents = (0..files).map(|_| PageContents::default()).collect();
        let files = vec![Vec::new(); files];
        Region { capacity, files, contents, frames, hand, dirty, buffered }
    }

    /// The number of pages modified since the last checkpoint began.
    pub(crate) fn dirty(&self) -> u32 {
        self.dirty
    }

    /// Whether a page was modified since the last checkpoint began.
    pub(crate) fn is_dirty(&self, file: usize, page: u32) -> bool {
        self.files[file][page as usize] & DIRTY != 0
    }

    /// The page contents of a file.
    pub(crate) fn contents(&self, file: usize) -> &PageContents {
        &self.contents[file]
    }

    /// The page contents of a file, mutably. Call `change` first, so that a page's old contents can
    /// be copied.
    pub(crate) fn contents_mut(&mut self, file: usize) -> &mut PageContents {
        &mut self.contents[file]
    }

    /// The number of pages in the checkpoint buffer.
    pub(crate) fn buffered(&self) -> u32 {
        self.buffered
    }

    /// Appends a new dirty page to a file and returns its number.
    pub(crate) fn grow(&mut self, file: usize, effects: &mut PageEffects) -> u32 {
        let page = self.files[file].len() as u32;
        self.files[file].push(0);
        self.admit(file, page, effects);
        self.change(file, page, effects);
        page
    }

    /// Appends a page that was on disk before the boot, without loading it, and returns its number.
    pub(crate) fn add_existing(&mut self, file: usize) -> u32 {
        self.files[file].push(0);
        self.files[file].len() as u32 - 1
    }

    /// Marks a page as used, loading it if necessary.
    pub(crate) fn access(&mut self, file: usize, page: u32, effects: &mut PageEffects) {
        if self.files[file][page as usize] & LOADED == 0 {
            effects.read += 1;
            self.admit(file, page, effects);
        }
        self.files[file][page as usize] |= USED;
    }

    /// Marks a page as dirty, first copying it if the running checkpoint has yet to write it.
    pub(crate) fn change(&mut self, file: usize, page: u32, effects: &mut PageEffects) {
        self.access(file, page, effects);
        let flags = &mut self.files[file][page as usize];
        if *flags & (IN_CHECKPOINT | COPIED) == IN_CHECKPOINT {
            *flags |= COPIED;
            self.buffered += 1;
            effects.copied += 1;
            self.contents[file].save_copy(page);
        }
        if *flags & DIRTY == 0 {
            *flags |= DIRTY;
            self.dirty += 1;
            effects.dirtied += 1;
        }
    }

    /// Loads a page into a frame, evicting another page if necessary.
    fn admit(&mut self, file: usize, page: u32, effects: &mut PageEffects) {
        let frame = (file as u32, page);
        if self.frames.len() < self.capacity as usize {
            self.frames.push(frame);
        } else {
            let at = self.free_frame(effects);
            self.frames[at] = frame;
        }
        self.files[file][page as usize] |= LOADED | USED;
    }

    /// Evicts a page by the CLOCK algorithm and returns its frame.
    fn free_frame(&mut self, effects: &mut PageEffects) -> usize {
        effects.evicted = true;
        // The first pass clears all `USED` flags, so the second finds any clean page.
        for _ in 0..2 * self.frames.len() {
            let at = self.hand;
            self.hand = (at + 1) % self.frames.len();
            let (file, page) = self.frames[at];
            let flags = &mut self.files[file as usize][page as usize];
            if *flags & USED != 0 {
                *flags &= !USED;
            } else if *flags & DIRTY == 0 {
                if *flags & IN_CHECKPOINT != 0 {
                    effects.write_backs.push((file, page));
                }
                *flags = 0;
                return at;
            }
        }
        panic!("{} of {} pages are dirty: the hard limit was exceeded", self.dirty, self.capacity);
    }

    /// Starts a checkpoint and returns each file's dirty pages in order.
    pub(crate) fn begin_checkpoint(&mut self) -> Vec<Vec<u32>> {
        debug_assert_eq!(self.buffered, 0, "one checkpoint at a time");
        self.dirty = 0;
        let mark = |(page, flags): (usize, &mut u8)| {
            let dirty = *flags & DIRTY != 0;
            if dirty {
                *flags = *flags & !DIRTY | IN_CHECKPOINT;
            }
            dirty.then_some(page as u32)
        };
        let mark_file = |file: &mut Vec<u8>| file.iter_mut().enumerate().filter_map(mark).collect();
        self.files.iter_mut().map(mark_file).collect()
    }

    /// Whether a page's old contents are in the checkpoint buffer.
    pub(crate) fn is_copied(&self, file: usize, page: u32) -> bool {
        self.files[file][page as usize] & COPIED != 0
    }

    /// Records that the checkpoint has written `pages`, and frees their copies.
    pub(crate) fn record_written(&mut self, file: usize, pages: &[u32]) {
        for page in pages {
            let flags = &mut self.files[file][*page as usize];
            if *flags & COPIED != 0 {
                self.buffered -= 1;
                self.contents[file].drop_copy(*page);
            }
            *flags &= !(IN_CHECKPOINT | COPIED);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn page_awaiting_checkpoint_is_copied_once() {
        let mut region = Region::new(10, 1);
        let mut effects = PageEffects::default();
        let page = region.grow(0, &mut effects);
        assert_eq!((effects.dirtied, effects.read, region.dirty()), (1, 0, 1));
        assert_eq!(region.begin_checkpoint(), [[page]]);
        let mut again = PageEffects::default();
        region.change(0, page, &mut again);
        region.change(0, page, &mut again);
        assert_eq!((again.copied, again.dirtied, region.buffered()), (1, 1, 1));
        region.record_written(0, &[page]);
        assert_eq!((region.buffered(), region.dirty()), (0, 1));
    }

    fn len(region: &Region, file: usize) -> u32 {
        region.files[file].len() as u32
    }

    proptest! {
        /// For any access pattern, loaded pages never outnumber frames, dirty pages stay loaded,
        /// and evicted pages are read again.
        #[test]
        fn no_dirty_page_is_lost(steps in prop::collection::vec((0u8..4, 0u32..40), 1..300)) {
            let mut region = Region::new(20, 2);
            let mut in_checkpoint: Vec<Vec<u32>> = vec![Vec::new(); 2];
            for (op, n) in steps {
                let mut effects = PageEffects::default();
                let file = n as usize % 2;
                let full = region.dirty() >= 17;
                match op {
                    0 if !full => drop(region.grow(file, &mut effects)),
                    1 if !full && len(&region, file) > 0 => {
                        let page = n % len(&region, file);
                        let was_loaded = region.files[file][page as usize] & LOADED != 0;
                        region.change(file, page, &mut effects);
                        prop_assert_eq!(effects.read, u32::from(!was_loaded));
                    }
                    2 if len(&region, file) > 0 => {
                        region.access(file, n % len(&region, file), &mut effects);
                    }
                    _ => {
                        for (file, pages) in in_checkpoint.iter().enumerate() {
                            region.record_written(file, pages);
                        }
                        in_checkpoint = region.begin_checkpoint();
                    }
                }
                let flags = region.files.iter().flatten();
                let loaded = flags.clone().filter(|f| **f & LOADED != 0).count();
                let dirty = flags.clone().filter(|f| **f & DIRTY != 0).count();
                prop_assert_eq!(loaded, region.frames.len());
                prop_assert_eq!(dirty as u32, region.dirty());
                prop_assert!(flags.clone().all(|f| *f & DIRTY == 0 || *f & LOADED != 0));
                prop_assert!(loaded <= 20);
            }
        }
    }
}
