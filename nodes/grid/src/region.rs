//! Page memory: which pages are loaded, which of them are dirty, and which must go when there is no
//! room. It holds flags; what pages say is kept beside them, if at all (`shelf`). A page is changed in
//! memory and leaves for the disk with the next checkpoint; one that is changed again before the running
//! checkpoint has written it is copied first, into a buffer of its own.
//!
//! Who finds no free frame takes another page's: the clock's hand passes over pages that were used since
//! it last came by, and over dirty ones, which only a checkpoint may write. A page that the running
//! checkpoint has not reached yet is written by whoever takes its frame. Left out: segments, each with a
//! hand of its own, and the time of the lock that guards them. Source: Apache Ignite 3's persistent page
//! memory with `replacementMode=CLOCK`.

use crate::shelf::Shelf;

/// In memory.
const LOADED: u8 = 1;
/// Changed since the last checkpoint began.
const DIRTY: u8 = 2;
/// Part of the running checkpoint, which has not written it yet.
const LEAVING: u8 = 4;
/// Its old contents wait in the checkpoint buffer.
const COPIED: u8 = 8;
/// Used since the hand came by.
const USED: u8 = 16;

/// What a piece of work did to the memory, and what it still owes the disk.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Touched {
    /// Pages that were clean.
    pub(crate) dirtied: u32,
    /// Pages that have to be read.
    pub(crate) read: u32,
    /// Pages that had to be written to make room, each with its file.
    pub(crate) wrote: Vec<(u32, u32)>,
    /// Pages that were copied into the checkpoint buffer.
    pub(crate) copied: u32,
    /// A page lost its frame.
    pub(crate) replaced: bool,
}

/// The memory of one node. Files are those of its partitions, by number.
#[derive(Debug)]
pub(crate) struct Region {
    capacity: u32,
    files: Vec<Vec<u8>>,
    shelves: Vec<Shelf>,
    frames: Vec<(u32, u32)>,
    hand: usize,
    dirty: u32,
    buffered: u32,
}

impl Region {
    /// An empty memory of so many pages.
    pub(crate) fn new(capacity: u32, files: usize) -> Region {
        let frames = Vec::new();
        let hand = 0;
        let dirty = 0;
        let buffered = 0;
        let shelves = (0..files).map(|_| Shelf::default()).collect();
        let files = vec![Vec::new(); files];
        Region { capacity, files, shelves, frames, hand, dirty, buffered }
    }

    /// Pages that were changed since the last checkpoint began.
    pub(crate) fn dirty(&self) -> u32 {
        self.dirty
    }

    /// Whether a page was changed since then.
    pub(crate) fn is_dirty(&self, file: usize, page: u32) -> bool {
        self.files[file][page as usize] & DIRTY != 0
    }

    /// What the pages of a file say.
    pub(crate) fn shelf(&self, file: usize) -> &Shelf {
        &self.shelves[file]
    }

    /// The same, to be changed. A page is changed first, so that it can be copied.
    pub(crate) fn shelf_mut(&mut self, file: usize) -> &mut Shelf {
        &mut self.shelves[file]
    }

    /// Pages in the checkpoint buffer.
    pub(crate) fn buffered(&self) -> u32 {
        self.buffered
    }

    /// A new page of a file, which is dirty.
    pub(crate) fn grow(&mut self, file: usize, out: &mut Touched) -> u32 {
        let page = self.files[file].len() as u32;
        self.files[file].push(0);
        self.admit(file, page, out);
        self.change(file, page, out);
        page
    }

    /// A page that was there before the process began, and lies on disk.
    pub(crate) fn recall(&mut self, file: usize) -> u32 {
        self.files[file].push(0);
        self.files[file].len() as u32 - 1
    }

    /// Reads a page.
    pub(crate) fn look(&mut self, file: usize, page: u32, out: &mut Touched) {
        if self.files[file][page as usize] & LOADED == 0 {
            out.read += 1;
            self.admit(file, page, out);
        }
        self.files[file][page as usize] |= USED;
    }

    /// Changes a page.
    pub(crate) fn change(&mut self, file: usize, page: u32, out: &mut Touched) {
        self.look(file, page, out);
        let flags = &mut self.files[file][page as usize];
        if *flags & (LEAVING | COPIED) == LEAVING {
            *flags |= COPIED;
            self.buffered += 1;
            out.copied += 1;
            self.shelves[file].keep(page);
        }
        if *flags & DIRTY == 0 {
            *flags |= DIRTY;
            self.dirty += 1;
            out.dirtied += 1;
        }
    }

    /// Gives a page a frame.
    fn admit(&mut self, file: usize, page: u32, out: &mut Touched) {
        let frame = (file as u32, page);
        if self.frames.len() < self.capacity as usize {
            self.frames.push(frame);
        } else {
            let at = self.free_frame(out);
            self.frames[at] = frame;
        }
        self.files[file][page as usize] |= LOADED | USED;
    }

    /// Takes a frame from the page that deserves it least.
    fn free_frame(&mut self, out: &mut Touched) -> usize {
        out.replaced = true;
        // Once around clears every mark of use, and twice finds whatever is not dirty.
        for _ in 0..2 * self.frames.len() {
            let at = self.hand;
            self.hand = (at + 1) % self.frames.len();
            let (file, page) = self.frames[at];
            let flags = &mut self.files[file as usize][page as usize];
            if *flags & USED != 0 {
                *flags &= !USED;
            } else if *flags & DIRTY == 0 {
                if *flags & LEAVING != 0 {
                    out.wrote.push((file, page));
                }
                *flags = 0;
                return at;
            }
        }
        panic!("{} of {} pages are dirty: the hard limit was passed", self.dirty, self.capacity);
    }

    /// A checkpoint begins: the dirty pages of each file, in order.
    pub(crate) fn begin_checkpoint(&mut self) -> Vec<Vec<u32>> {
        debug_assert_eq!(self.buffered, 0, "one checkpoint at a time");
        self.dirty = 0;
        let mark = |(page, flags): (usize, &mut u8)| {
            let dirty = *flags & DIRTY != 0;
            if dirty {
                *flags = *flags & !DIRTY | LEAVING;
            }
            dirty.then_some(page as u32)
        };
        let of = |file: &mut Vec<u8>| file.iter_mut().enumerate().filter_map(mark).collect();
        self.files.iter_mut().map(of).collect()
    }

    /// Whether the old contents of a page wait in the checkpoint buffer.
    pub(crate) fn is_copied(&self, file: usize, page: u32) -> bool {
        self.files[file][page as usize] & COPIED != 0
    }

    /// The checkpoint has written these pages.
    pub(crate) fn written(&mut self, file: usize, pages: &[u32]) {
        for page in pages {
            let flags = &mut self.files[file][*page as usize];
            if *flags & COPIED != 0 {
                self.buffered -= 1;
                self.shelves[file].forget(*page);
            }
            *flags &= !(LEAVING | COPIED);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn a_page_that_is_leaving_is_copied_once() {
        let mut region = Region::new(10, 1);
        let mut touched = Touched::default();
        let page = region.grow(0, &mut touched);
        assert_eq!((touched.dirtied, touched.read, region.dirty()), (1, 0, 1));
        assert_eq!(region.begin_checkpoint(), [[page]]);
        let mut again = Touched::default();
        region.change(0, page, &mut again);
        region.change(0, page, &mut again);
        assert_eq!((again.copied, again.dirtied, region.buffered()), (1, 1, 1));
        region.written(0, &[page]);
        assert_eq!((region.buffered(), region.dirty()), (0, 1));
    }

    fn len(region: &Region, file: usize) -> u32 {
        region.files[file].len() as u32
    }

    proptest! {
        /// However pages are used, as many are loaded as there are frames at most, a dirty one stays, and
        /// what was lost is read again.
        #[test]
        fn no_dirty_page_is_lost(steps in prop::collection::vec((0u8..4, 0u32..40), 1..300)) {
            let mut region = Region::new(20, 2);
            let mut leaving: Vec<Vec<u32>> = vec![Vec::new(); 2];
            for (what, n) in steps {
                let mut touched = Touched::default();
                let file = n as usize % 2;
                let full = region.dirty() >= 17;
                match what {
                    0 if !full => drop(region.grow(file, &mut touched)),
                    1 if !full && len(&region, file) > 0 => {
                        let page = n % len(&region, file);
                        let was = region.files[file][page as usize] & LOADED != 0;
                        region.change(file, page, &mut touched);
                        prop_assert_eq!(touched.read, u32::from(!was));
                    }
                    2 if len(&region, file) > 0 => {
                        region.look(file, n % len(&region, file), &mut touched);
                    }
                    _ => {
                        for (file, pages) in leaving.iter().enumerate() {
                            region.written(file, pages);
                        }
                        leaving = region.begin_checkpoint();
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
