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

use crate::page_contents::FilePageContents;

/// In memory.
const PAGE_LOADED: u8 = 1;
/// Changed since the last checkpoint began.
const PAGE_DIRTY: u8 = 2;
/// Part of the running checkpoint, which has not written it yet.
const PAGE_IN_CHECKPOINT: u8 = 4;
/// The page's old contents are in the checkpoint buffer.
const PAGE_COPIED: u8 = 8;
/// Accessed since the CLOCK hand last passed.
const PAGE_REFERENCED: u8 = 16;

/// The effects of a unit of work on the page memory, including the disk I/O that it still requires.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct PageEffects {
    /// The number of clean pages that became dirty.
    pub(crate) pages_dirtied: u32,
    /// The number of pages to read from disk.
    pub(crate) pages_to_read: u32,
    /// The evicted pages to write to disk, as (file, page).
    pub(crate) evicted_pages_to_write: Vec<(u32, u32)>,
    /// The number of pages copied to the checkpoint buffer.
    pub(crate) pages_copied: u32,
    /// Whether any page was evicted.
    pub(crate) evicted_any: bool,
}

/// The page flags and frames of one node. There is one file per local partition, addressed by
/// index.
#[derive(Debug)]
pub(crate) struct PageCache {
    capacity_pages: u32,
    page_flags: Vec<Vec<u8>>,
    contents: Vec<FilePageContents>,
    frames: Vec<(u32, u32)>,
    clock_hand: usize,
    dirty_count: u32,
    checkpoint_buffer_pages: u32,
}

impl PageCache {
    /// Creates an empty region of `capacity` pages.
    pub(crate) fn new(capacity: u32, files: usize) -> PageCache {
        PageCache {
            capacity_pages: capacity,
            page_flags: vec![Vec::new(); files],
            contents: (0..files).map(|_| FilePageContents::default()).collect(),
            frames: Vec::new(),
            clock_hand: 0,
            dirty_count: 0,
            checkpoint_buffer_pages: 0,
        }
    }

    /// The number of pages modified since the last checkpoint began.
    pub(crate) fn dirty_count(&self) -> u32 {
        self.dirty_count
    }

    /// Whether a page was modified since the last checkpoint began.
    pub(crate) fn is_dirty(&self, file: usize, page: u32) -> bool {
        self.page_flags[file][page as usize] & PAGE_DIRTY != 0
    }

    /// The page contents of a file.
    pub(crate) fn file_contents(&self, file: usize) -> &FilePageContents {
        &self.contents[file]
    }

    /// The page contents of a file, mutably. Call `mark_dirty` first, so that a page's old contents
    /// can be copied.
    pub(crate) fn file_contents_mut(&mut self, file: usize) -> &mut FilePageContents {
        &mut self.contents[file]
    }

    /// The number of pages in the checkpoint buffer.
    pub(crate) fn checkpoint_buffer_pages(&self) -> u32 {
        self.checkpoint_buffer_pages
    }

    /// Appends a new dirty page to a file and returns its number.
    pub(crate) fn allocate_page(&mut self, file: usize, effects: &mut PageEffects) -> u32 {
        let page = self.page_flags[file].len() as u32;
        self.page_flags[file].push(0);
        self.load_into_frame(file, page, effects);
        self.mark_dirty(file, page, effects);
        page
    }

    /// Appends a page that was on disk before the boot, without loading it, and returns its number.
    pub(crate) fn add_on_disk_page(&mut self, file: usize) -> u32 {
        self.page_flags[file].push(0);
        self.page_flags[file].len() as u32 - 1
    }

    /// Marks a page as used, loading it if necessary.
    pub(crate) fn touch_page(&mut self, file: usize, page: u32, effects: &mut PageEffects) {
        if self.page_flags[file][page as usize] & PAGE_LOADED == 0 {
            effects.pages_to_read += 1;
            self.load_into_frame(file, page, effects);
        }
        self.page_flags[file][page as usize] |= PAGE_REFERENCED;
    }

    /// Marks a page as dirty, first copying it if the running checkpoint has yet to write it.
    pub(crate) fn mark_dirty(&mut self, file: usize, page: u32, effects: &mut PageEffects) {
        self.touch_page(file, page, effects);
        let flags = &mut self.page_flags[file][page as usize];
        if *flags & (PAGE_IN_CHECKPOINT | PAGE_COPIED) == PAGE_IN_CHECKPOINT {
            *flags |= PAGE_COPIED;
            self.checkpoint_buffer_pages += 1;
            effects.pages_copied += 1;
            self.contents[file].save_copy(page);
        }
        if *flags & PAGE_DIRTY == 0 {
            *flags |= PAGE_DIRTY;
            self.dirty_count += 1;
            effects.pages_dirtied += 1;
        }
    }

    /// Loads a page into a frame, evicting another page if necessary.
    fn load_into_frame(&mut self, file: usize, page: u32, effects: &mut PageEffects) {
        let frame = (file as u32, page);
        if self.frames.len() < self.capacity_pages as usize {
            self.frames.push(frame);
        } else {
            let at = self.evict_page(effects);
            self.frames[at] = frame;
        }
        self.page_flags[file][page as usize] |= PAGE_LOADED | PAGE_REFERENCED;
    }

    /// Evicts a page by the CLOCK algorithm and returns its frame.
    fn evict_page(&mut self, effects: &mut PageEffects) -> usize {
        effects.evicted_any = true;
        // The first pass clears all `PAGE_REFERENCED` flags, so the second finds any clean page.
        for _ in 0..2 * self.frames.len() {
            let at = self.clock_hand;
            self.clock_hand = (at + 1) % self.frames.len();
            let (file, page) = self.frames[at];
            let flags = &mut self.page_flags[file as usize][page as usize];
            if *flags & PAGE_REFERENCED != 0 {
                *flags &= !PAGE_REFERENCED;
            } else if *flags & PAGE_DIRTY == 0 {
                if *flags & PAGE_IN_CHECKPOINT != 0 {
                    effects.evicted_pages_to_write.push((file, page));
                }
                *flags = 0;
                return at;
            }
        }
        panic!(
            "{} of {} pages are dirty: the hard limit was exceeded",
            self.dirty_count, self.capacity_pages
        );
    }

    /// Starts a checkpoint and returns each file's dirty pages in order.
    pub(crate) fn begin_checkpoint(&mut self) -> Vec<Vec<u32>> {
        debug_assert_eq!(self.checkpoint_buffer_pages, 0, "one checkpoint at a time");
        self.dirty_count = 0;
        let mark = |(page, flags): (usize, &mut u8)| {
            let dirty = *flags & PAGE_DIRTY != 0;
            if dirty {
                *flags = *flags & !PAGE_DIRTY | PAGE_IN_CHECKPOINT;
            }
            dirty.then_some(page as u32)
        };
        let mark_file = |file: &mut Vec<u8>| file.iter_mut().enumerate().filter_map(mark).collect();
        self.page_flags.iter_mut().map(mark_file).collect()
    }

    /// Whether a page's old contents are in the checkpoint buffer.
    pub(crate) fn is_in_checkpoint_buffer(&self, file: usize, page: u32) -> bool {
        self.page_flags[file][page as usize] & PAGE_COPIED != 0
    }

    /// Records that the checkpoint has written `pages`, and frees their copies.
    pub(crate) fn record_written(&mut self, file: usize, pages: &[u32]) {
        for page in pages {
            let flags = &mut self.page_flags[file][*page as usize];
            if *flags & PAGE_COPIED != 0 {
                self.checkpoint_buffer_pages -= 1;
                self.contents[file].drop_saved_copy(*page);
            }
            *flags &= !(PAGE_IN_CHECKPOINT | PAGE_COPIED);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn page_awaiting_checkpoint_is_copied_once() {
        let mut region = PageCache::new(10, 1);
        let mut effects = PageEffects::default();
        let page = region.allocate_page(0, &mut effects);
        assert_eq!((effects.pages_dirtied, effects.pages_to_read, region.dirty_count()), (1, 0, 1));
        assert_eq!(region.begin_checkpoint(), [[page]]);
        let mut again = PageEffects::default();
        region.mark_dirty(0, page, &mut again);
        region.mark_dirty(0, page, &mut again);
        assert_eq!(
            (again.pages_copied, again.pages_dirtied, region.checkpoint_buffer_pages()),
            (1, 1, 1)
        );
        region.record_written(0, &[page]);
        assert_eq!((region.checkpoint_buffer_pages(), region.dirty_count()), (0, 1));
    }

    fn file_page_count(region: &PageCache, file: usize) -> u32 {
        region.page_flags[file].len() as u32
    }

    proptest! {
        /// For any access pattern, loaded pages never outnumber frames, dirty pages stay loaded,
        /// and evicted pages are read again.
        #[test]
        fn no_dirty_page_is_lost(steps in prop::collection::vec((0u8..4, 0u32..40), 1..300)) {
            let mut region = PageCache::new(20, 2);
            let mut in_checkpoint: Vec<Vec<u32>> = vec![Vec::new(); 2];
            for (op, n) in steps {
                let mut effects = PageEffects::default();
                let file = n as usize % 2;
                let full = region.dirty_count() >= 17;
                match op {
                    0 if !full => drop(region.allocate_page(file, &mut effects)),
                    1 if !full && file_page_count(&region, file) > 0 => {
                        let page = n % file_page_count(&region, file);
                        let was_loaded = region.page_flags[file][page as usize] & PAGE_LOADED != 0;
                        region.mark_dirty(file, page, &mut effects);
                        prop_assert_eq!(effects.pages_to_read, u32::from(!was_loaded));
                    }
                    2 if file_page_count(&region, file) > 0 => {
                        region.touch_page(file, n % file_page_count(&region, file), &mut effects);
                    }
                    _ => {
                        for (file, pages) in in_checkpoint.iter().enumerate() {
                            region.record_written(file, pages);
                        }
                        in_checkpoint = region.begin_checkpoint();
                    }
                }
                let flags = region.page_flags.iter().flatten();
                let loaded = flags.clone().filter(|f| **f & PAGE_LOADED != 0).count();
                let dirty = flags.clone().filter(|f| **f & PAGE_DIRTY != 0).count();
                prop_assert_eq!(loaded, region.frames.len());
                prop_assert_eq!(dirty as u32, region.dirty_count());
                prop_assert!(flags.clone().all(|f| *f & PAGE_DIRTY == 0 || *f & PAGE_LOADED != 0));
                prop_assert!(loaded <= 20);
            }
        }
    }
}
