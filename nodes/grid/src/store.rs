//! One partition's table on one node: its rows, and the pages that hold them and their index
//! entries. Rows are stored as the batches in which they arrived (row numbers and body), and page
//! contents are derived from those. Materialised rows are also copied to their pages (see
//! `page_contents`).
//!
//! A row changes up to four pages: the table's last page, which it shares with neighbouring rows,
//! and a random leaf in each of the version, key and secondary index trees. This is why an index
//! created before the load costs more than one built afterwards. An existing row is left unchanged.
//!
//! Not modelled: free lists, older row versions and their removal. Source: Apache Ignite 3's
//! persistent partitions, whose formats determine the entries per page.

use std::collections::{BTreeMap, BTreeSet};
use std::hint::black_box;

use bytes::Bytes;

use crate::PAGE;
use crate::region::{Region, Touched};
use crate::rows::{self, Gathering, ROW_BYTES, Rows};
use crate::shelf::{ROOM, Shelf};
use crate::tree::Tree;

/// The per-row overhead on a page: a header and a slot. A page holds 14 rows of 1,100 bytes.
const ROW_EXTRA: u64 = 40;
/// Entries per page. An entry takes 40 bytes in the version tree, 42 in the key index and 28 in the
/// secondary index.
const VERSIONS: u32 = (PAGE / 40) as u32;
const KEYS: u32 = (PAGE / 42) as u32;
const COLUMNS: u32 = (PAGE / 28) as u32;

/// Whether a command is new, or is replayed from before the boot with its pages already on disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Way {
    New,
    Recalled,
}

/// Exclusive access to one file of the page memory.
pub(crate) struct Pages<'a> {
    pub(crate) region: &'a mut Region,
    pub(crate) file: usize,
    pub(crate) way: Way,
    pub(crate) touched: &'a mut Touched,
}

impl Pages<'_> {
    fn grow(&mut self) -> u32 {
        match self.way {
            Way::New => self.region.grow(self.file, self.touched),
            Way::Recalled => self.region.recall(self.file),
        }
    }

    fn change(&mut self, page: u32) {
        if self.way == Way::New {
            self.region.change(self.file, page, self.touched);
        }
    }

    fn look(&mut self, page: u32) {
        if self.way == Way::New {
            self.region.look(self.file, page, self.touched);
        }
    }

    /// Adds a row's entry to a tree.
    fn enter(&mut self, tree: &mut Tree, key: u32, row: u64) {
        let changed = tree.insert(key, || self.grow());
        self.change(changed.leaf);
        let shelf = self.region.shelf_mut(self.file);
        let len = tree.entry_bytes();
        if shelf.is_kept() {
            shelf.enter(changed.leaf, len, key, row);
            if let Some(half) = changed.half {
                shelf.part(changed.leaf, half, len, |key| tree.leaf(key) == half);
            }
        }
    }
}

/// Pages that are filled sequentially.
#[derive(Debug, Default)]
struct Sequence {
    pages: Vec<u32>,
    /// The index of the first entry on each page.
    firsts: Vec<u64>,
    entries: u64,
    /// The free bytes on the last page.
    room: u64,
}

impl Sequence {
    fn add(&mut self, bytes: u64, pages: &mut Pages<'_>) {
        match self.pages.last() {
            Some(last) if self.room >= bytes => pages.change(*last),
            _ => {
                self.pages.push(pages.grow());
                self.firsts.push(self.entries);
                self.room = ROOM as u64;
            }
        }
        self.room = self.room.saturating_sub(bytes);
        self.entries += 1;
    }

    /// Returns the position in `pages` of the page that holds `entry`.
    fn place_of(&self, entry: u64) -> usize {
        self.firsts.partition_point(|first| *first <= entry) - 1
    }
}

/// The progress of building an index over existing rows.
#[derive(Debug)]
struct Building {
    /// The next batch to index. `rows` holds the rest of the current batch in reverse order.
    batch: usize,
    rows: Vec<u64>,
    /// The number of rows indexed so far, out of `total`.
    done: u64,
    all: u64,
}

/// The table of a partition.
#[derive(Debug, Default)]
pub(crate) struct Store {
    batches: Vec<Rows>,
    /// The body of each batch.
    bodies: Vec<Bytes>,
    /// The next row to put on a page, as (batch, position in the batch).
    next: (usize, usize),
    /// Batches by their first row.
    spans: BTreeMap<u64, usize>,
    /// The widest span of a batch.
    widest: u64,
    rows: u64,
    digest: u64,
    table: Sequence,
    versions: Option<Tree>,
    keys: Option<Tree>,
    column: Option<Tree>,
    building: Option<Building>,
}

impl Store {
    /// How many rows there are.
    pub(crate) fn rows(&self) -> u64 {
        self.rows
    }

    /// A digest that is equal for tables with the same rows.
    pub(crate) fn digest(&self) -> u64 {
        self.digest
    }

    /// All rows, batch by batch.
    pub(crate) fn batches(&self) -> &[Rows] {
        &self.batches
    }

    /// Adds rows and returns those that are new. The caller must then call `place` for each, in
    /// order.
    pub(crate) fn add(&mut self, batch: &Rows, body: &Bytes) -> Option<Rows> {
        let new = self.without_known(batch)?;
        self.bodies.push(batch.part(&new, body));
        let first = *new.span().start();
        let last = *new.span().end();
        self.digest = new.iter().fold(self.digest, |d, row| d.wrapping_add(rows::digest(row)));
        self.rows += u64::from(new.count());
        self.widest = self.widest.max(last - first);
        self.spans.insert(first, self.batches.len());
        self.batches.push(new.clone());
        Some(new)
    }

    /// Returns the rows of `batch` that are not stored yet, or `None` if all are.
    fn without_known(&self, batch: &Rows) -> Option<Rows> {
        let first = *batch.span().start();
        let last = *batch.span().end();
        let near = self.spans.range(first.saturating_sub(self.widest)..=last).map(|(_, at)| *at);
        let meeting = near.filter(|at| *self.batches[*at].span().end() >= first);
        let mut known: Vec<u64> = meeting.flat_map(|at| self.batches[at].iter()).collect();
        if known.is_empty() {
            return Some(batch.clone());
        }
        known.sort_unstable();
        let mut new = Gathering::default();
        let unknown = batch.iter().filter(|row| known.binary_search(row).is_err());
        unknown.for_each(|row| new.push(row));
        new.take()
    }

    /// Prefetches the pages that `rows` will change. The trees exceed the CPU caches, so placing
    /// rows one by one would serialise the cache misses. These reads overlap them.
    pub(crate) fn foresee(&self, rows: &[u64], pages: &Pages<'_>) {
        let of = |tree: &Option<Tree>, key: fn(u64) -> u32| {
            let Some(tree) = tree else { return };
            let dirty = |row: &&u64| pages.region.is_dirty(pages.file, tree.leaf(key(**row)));
            black_box(rows.iter().filter(dirty).count());
        };
        of(&self.versions, rows::version);
        of(&self.keys, rows::key_hash);
        of(&self.column, rows::column);
    }

    /// Updates the table and index pages for a row that was added.
    pub(crate) fn place(&mut self, row: u64, pages: &mut Pages<'_>) {
        self.put(pages);
        let versions = self.versions.get_or_insert_with(|| Tree::new(VERSIONS, pages.grow()));
        pages.enter(versions, rows::version(row), row);
        let keys = self.keys.get_or_insert_with(|| Tree::new(KEYS, pages.grow()));
        pages.enter(keys, rows::key_hash(row), row);
        if let Some(column) = &mut self.column {
            pages.enter(column, rows::column(row), row);
        }
    }

    /// Allocates space for the next row on the table's last page, and copies it there if it is
    /// materialised.
    fn put(&mut self, pages: &mut Pages<'_>) {
        let (batch, at) = self.next;
        let Some((rows, body)) = self.batches.get(batch).zip(self.bodies.get(batch)) else {
            // Only reached with an injected bug: the row has already been placed.
            return self.table.add(ROW_BYTES + ROW_EXTRA, pages);
        };
        let count = rows.count() as usize;
        let len = row_bytes(rows, body);
        self.table.add(len as u64 + ROW_EXTRA, pages);
        if !rows::is_derived(body) {
            let last = *self.table.pages.last().expect("the row has its page");
            pages.region.shelf_mut(pages.file).put(last, &body[at * len..(at + 1) * len]);
        }
        self.next = if at + 1 == count { (batch + 1, 0) } else { (batch, at + 1) };
    }

    /// Creates the secondary index. New rows are indexed on insert, and existing rows by `build`.
    pub(crate) fn create_index(&mut self, pages: &mut Pages<'_>) {
        if self.column.is_none() {
            self.column = Some(Tree::new(COLUMNS, pages.grow()));
            let building =
                Building { batch: 0, rows: Vec::new(), done: 0, all: self.table.entries };
            self.building = Some(building).filter(|b| b.all > 0);
        }
    }

    /// Whether the secondary index exists.
    pub(crate) fn is_indexed(&self) -> bool {
        self.column.is_some()
    }

    /// The number of rows that `build` has yet to index.
    #[cfg(test)]
    pub(crate) fn unindexed(&self) -> u64 {
        self.building.as_ref().map_or(0, |building| building.all - building.done)
    }

    /// Adds the next `rows` existing rows to the secondary index.
    pub(crate) fn build(&mut self, rows: u64, pages: &mut Pages<'_>) {
        let (Some(building), Some(column)) = (&mut self.building, &mut self.column) else { return };
        for _ in 0..rows.min(building.all - building.done) {
            if building.rows.is_empty() {
                building.rows.extend(self.batches[building.batch].iter());
                building.rows.reverse();
                building.batch += 1;
            }
            let row = building.rows.pop().expect("no batch is empty");
            pages.look(self.table.pages[self.table.place_of(building.done)]);
            pages.enter(column, rows::column(row), row);
            building.done += 1;
        }
        if building.done == building.all {
            self.building = None;
        }
    }

    /// Counts the rows and index entries that are not on their expected pages. Returns 0 unless
    /// pages are materialised.
    fn misplaced(&self, shelf: &Shelf) -> u64 {
        if !shelf.is_kept() {
            return 0;
        }
        let rows = || self.batches.iter().flat_map(Rows::iter).take(self.table.entries as usize);
        let of = |tree: Option<&Tree>, key: fn(u64) -> u32| {
            let Some(tree) = tree else { return 0 };
            let entry = |row| (tree.leaf(key(row)), key(row), row);
            let expected: BTreeSet<(u32, u32, u64)> = rows().map(entry).collect();
            shelf.misplaced(tree.pages(), tree.entry_bytes(), &expected)
        };
        let column = self.column.as_ref().filter(|_| self.building.is_none());
        self.strayed(shelf)
            + of(self.versions.as_ref(), rows::version)
            + of(self.keys.as_ref(), rows::key_hash)
            + of(column, rows::column)
    }

    /// Counts the rows whose bytes are not at the expected offset of their page.
    fn strayed(&self, shelf: &Shelf) -> u64 {
        let batches = self.batches.iter().zip(&self.bodies);
        let rows = batches.flat_map(|(rows, body)| {
            let len = row_bytes(rows, body);
            rows.iter().map(move |row| (row, len))
        });
        let mut strayed = 0;
        let mut page = 0;
        let mut from = 0;
        for (entry, (row, len)) in (0..self.table.entries).zip(rows) {
            if self.table.firsts.get(page + 1) == Some(&entry) {
                (page, from) = (page + 1, 0);
            }
            let there = shelf.piece(self.table.pages[page], from, len);
            strayed += u64::from(there != Some(&rows::written_in(row, len as u64)[..]));
            from += len;
        }
        strayed
    }

    /// Counts missing or extra entries in all indices, plus corrupt rows.
    pub(crate) fn mismatches(&self, shelf: &Shelf) -> u64 {
        let bodies = self.batches.iter().zip(&self.bodies);
        let amiss: u64 = bodies.map(|(rows, body)| rows.amiss(body)).sum();
        // Rows that were added but not yet placed have no entries.
        let placed = self.table.entries as usize;
        let rows = || self.batches.iter().flat_map(Rows::iter).take(placed);
        let keys = self.keys.as_ref();
        let versions = self.versions.as_ref();
        let keys = keys.map_or(0, |keys| keys.mismatches(rows().map(rows::key_hash)));
        let versions = versions.map_or(0, |all| all.mismatches(rows().map(rows::version)));
        // An index that is still being built cannot be verified.
        let column = self.column.as_ref().filter(|_| self.building.is_none());
        amiss
            + self.misplaced(shelf)
            + keys
            + versions
            + column.map_or(0, |column| column.mismatches(rows().map(rows::column)))
    }
}

/// Returns the size of each row in a batch.
fn row_bytes(rows: &Rows, body: &Bytes) -> usize {
    body.len() / rows.count() as usize
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::collections::BTreeSet;

    fn batch(rows: impl IntoIterator<Item = u64>) -> Rows {
        let mut gathering = Gathering::default();
        rows.into_iter().for_each(|row| gathering.push(row));
        gathering.take().expect("the batch is not empty")
    }

    /// Runs `job` on the pages and returns its effects on the page memory.
    fn using(region: &mut Region, way: Way, job: impl FnOnce(&mut Pages<'_>)) -> Touched {
        let mut touched = Touched::default();
        job(&mut Pages { region, file: 0, way, touched: &mut touched });
        touched
    }

    /// Adds rows.
    fn load(store: &mut Store, region: &mut Region, way: Way, rows: Rows) -> Touched {
        let new = store.add(&rows, &rows.written());
        let new = new.iter().flat_map(Rows::iter);
        using(region, way, |pages| new.for_each(|row| store.place(row, pages)))
    }

    #[test]
    fn secondary_index_dirties_all_its_leaves() {
        let dirtied = |indexed: bool| {
            let mut store = Store::default();
            let mut region = Region::new(100_000, 1);
            if indexed {
                using(&mut region, Way::New, |pages| store.create_index(pages));
            }
            load(&mut store, &mut region, Way::New, batch(0..160_000));
            region.begin_checkpoint();
            load(&mut store, &mut region, Way::New, batch(160_000..170_000)).dirtied
        };
        // Expect 715 table pages, plus all 512 leaves of both the version and the key tree. Random
        // keys fill all leaves at about the same rate, and these are 80% full, as are the secondary
        // index's.
        let without = dirtied(false);
        let with = dirtied(true);
        assert!((1_735..1_765).contains(&without), "{without}");
        assert!((505..525).contains(&(with - without)), "{with} {without}");
    }

    #[test]
    fn index_built_later_has_the_same_entries() {
        let mut store = Store::default();
        let mut region = Region::new(10_000, 1);
        load(&mut store, &mut region, Way::New, batch((0..9_000).step_by(3)));
        using(&mut region, Way::New, |pages| {
            store.create_index(pages);
            store.build(2_000, pages);
        });
        assert_eq!(store.unindexed(), 1_000);
        load(&mut store, &mut region, Way::New, batch([1, 4, 10_000]));
        using(&mut region, Way::New, |pages| store.build(2_000, pages));
        assert_eq!((store.unindexed(), store.mismatches(region.shelf(0))), (0, 0));
        assert_eq!(store.column.as_ref().map(Tree::entries), Some(3_003));
    }

    #[test]
    fn pages_from_before_the_boot_are_neither_dirty_nor_loaded() {
        let mut store = Store::default();
        let mut region = Region::new(10_000, 1);
        load(&mut store, &mut region, Way::Recalled, batch(0..10_000));
        assert_eq!(region.dirty(), 0);
        let touched = load(&mut store, &mut region, Way::New, batch([20_000]));
        assert_eq!((touched.read, touched.dirtied), (3, 3));
    }

    /// Hundreds of small rows share a page, a large row fills one alone, and every size reads back
    /// intact.
    #[test]
    fn rows_of_any_size_fill_pages() {
        let mut store = Store::default();
        let mut region = Region::new(10_000, 1);
        let mut before = 0;
        for (first, size, expected) in [(0, 1_100, 8), (1_000, 64, 1), (2_000, 16_000, 100)] {
            let rows = batch(first..first + 100);
            let new = store.add(&rows, &rows.written_in(size)).expect("new rows");
            using(&mut region, Way::New, |pages| {
                new.iter().for_each(|row| store.place(row, pages))
            });
            let grown = store.table.pages.len() - before;
            assert!((expected - 1..=expected).contains(&grown), "{grown} pages for {size} bytes");
            before = store.table.pages.len();
        }
        assert_eq!(store.mismatches(region.shelf(0)), 0);
    }

    proptest! {
        /// However batches overlap, each row and each of its index entries is stored once.
        #[test]
        fn a_row_is_added_once(
            batches in prop::collection::vec(prop::collection::btree_set(0u64..300, 1..30), 1..20),
        ) {
            let mut store = Store::default();
            let mut region = Region::new(10_000, 1);
            let mut all = BTreeSet::new();
            for rows in batches {
                all.extend(rows.iter().copied());
                load(&mut store, &mut region, Way::New, batch(rows));
                prop_assert_eq!(store.rows(), all.len() as u64);
            }
            let there: Vec<u64> = store.batches().iter().flat_map(Rows::iter).collect();
            prop_assert_eq!(there.len(), all.len());
            prop_assert_eq!(there.into_iter().collect::<BTreeSet<_>>(), all);
            prop_assert_eq!(store.mismatches(region.shelf(0)), 0);
            // Add a spurious entry to the first page after the table's.
            region.shelf_mut(0).enter(1, 40, 7, 7);
            prop_assert_eq!(store.mismatches(region.shelf(0)), 1);
        }
    }
}
