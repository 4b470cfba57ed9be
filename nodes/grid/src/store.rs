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
use crate::page_contents::{PageContents, USABLE_BYTES};
use crate::region::{PageEffects, Region};
use crate::rows::{self, ROW_BYTES, Rows, RowsBuilder};
use crate::tree::Tree;

/// The per-row overhead on a page: a header and a slot. A page holds 14 rows of 1,100 bytes.
const ROW_OVERHEAD: u64 = 40;
/// Entries per page. An entry takes 40 bytes in the version tree, 42 in the key index and 28 in the
/// secondary index.
const VERSIONS_PER_PAGE: u32 = (PAGE / 40) as u32;
const KEYS_PER_PAGE: u32 = (PAGE / 42) as u32;
const COLUMNS_PER_PAGE: u32 = (PAGE / 28) as u32;

/// Whether a command is new, or is replayed from before the boot with its pages already on disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ApplyMode {
    New,
    Replay,
}

/// Exclusive access to one file of the page memory.
pub(crate) struct Pages<'a> {
    pub(crate) region: &'a mut Region,
    pub(crate) file: usize,
    pub(crate) mode: ApplyMode,
    pub(crate) effects: &'a mut PageEffects,
}

impl Pages<'_> {
    fn grow(&mut self) -> u32 {
        match self.mode {
            ApplyMode::New => self.region.grow(self.file, self.effects),
            ApplyMode::Replay => self.region.add_existing(self.file),
        }
    }

    fn change(&mut self, page: u32) {
        if self.mode == ApplyMode::New {
            self.region.change(self.file, page, self.effects);
        }
    }

    fn access(&mut self, page: u32) {
        if self.mode == ApplyMode::New {
            self.region.access(self.file, page, self.effects);
        }
    }

    /// Adds a row's entry to a tree.
    fn insert_entry(&mut self, tree: &mut Tree, key: u32, row: u64) {
        let changed = tree.insert(key, || self.grow());
        self.change(changed.leaf);
        let contents = self.region.contents_mut(self.file);
        let len = tree.entry_bytes();
        if contents.is_materialised() {
            contents.add_entry(changed.leaf, len, key, row);
            if let Some(half) = changed.sibling {
                contents.split(changed.leaf, half, len, |key| tree.leaf(key) == half);
            }
        }
    }
}

/// Pages that are filled sequentially.
#[derive(Debug, Default)]
struct HeapPages {
    pages: Vec<u32>,
    /// The index of the first entry on each page.
    first_entries: Vec<u64>,
    entries: u64,
    /// The free bytes on the last page.
    free_bytes: u64,
}

impl HeapPages {
    fn add(&mut self, bytes: u64, pages: &mut Pages<'_>) {
        match self.pages.last() {
            Some(last) if self.free_bytes >= bytes => pages.change(*last),
            _ => {
                self.pages.push(pages.grow());
                self.first_entries.push(self.entries);
                self.free_bytes = USABLE_BYTES as u64;
            }
        }
        self.free_bytes = self.free_bytes.saturating_sub(bytes);
        self.entries += 1;
    }

    /// Returns the position in `pages` of the page that holds `entry`.
    fn page_index(&self, entry: u64) -> usize {
        self.first_entries.partition_point(|first| *first <= entry) - 1
    }
}

/// The progress of building an index over existing rows.
#[derive(Debug)]
struct IndexBuild {
    /// The next batch to index. `rows` holds the rest of the current batch in reverse order.
    batch: usize,
    rows: Vec<u64>,
    /// The number of rows indexed so far, out of `total`.
    done: u64,
    total: u64,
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
    table: HeapPages,
    versions: Option<Tree>,
    keys: Option<Tree>,
    column: Option<Tree>,
    building: Option<IndexBuild>,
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
        let overlapping = near.filter(|at| *self.batches[*at].span().end() >= first);
        let mut known: Vec<u64> = overlapping.flat_map(|at| self.batches[at].iter()).collect();
        if known.is_empty() {
            return Some(batch.clone());
        }
        known.sort_unstable();
        let mut new = RowsBuilder::default();
        let unknown = batch.iter().filter(|row| known.binary_search(row).is_err());
        unknown.for_each(|row| new.push(row));
        new.take()
    }

    /// Prefetches the pages that `rows` will change. The trees exceed the CPU caches, so placing
    /// rows one by one would serialise the cache misses. These reads overlap them.
    pub(crate) fn prefetch(&self, rows: &[u64], pages: &Pages<'_>) {
        let per_tree = |tree: &Option<Tree>, key: fn(u64) -> u32| {
            let Some(tree) = tree else { return };
            let dirty = |row: &&u64| pages.region.is_dirty(pages.file, tree.leaf(key(**row)));
            black_box(rows.iter().filter(dirty).count());
        };
        per_tree(&self.versions, rows::version);
        per_tree(&self.keys, rows::key_hash);
        per_tree(&self.column, rows::column);
    }

    /// Updates the table and index pages for a row that was added.
    pub(crate) fn place(&mut self, row: u64, pages: &mut Pages<'_>) {
        self.put(pages);
        let versions =
            self.versions.get_or_insert_with(|| Tree::new(VERSIONS_PER_PAGE, pages.grow()));
        pages.insert_entry(versions, rows::version(row), row);
        let keys = self.keys.get_or_insert_with(|| Tree::new(KEYS_PER_PAGE, pages.grow()));
        pages.insert_entry(keys, rows::key_hash(row), row);
        if let Some(column) = &mut self.column {
            pages.insert_entry(column, rows::column(row), row);
        }
    }

    /// Allocates space for the next row on the table's last page, and copies it there if it is
    /// materialised.
    fn put(&mut self, pages: &mut Pages<'_>) {
        let (batch, at) = self.next;
        let Some((rows, body)) = self.batches.get(batch).zip(self.bodies.get(batch)) else {
            // Only reached with an injected bug: the row has already been placed.
            return self.table.add(ROW_BYTES + ROW_OVERHEAD, pages);
        };
        let count = rows.count() as usize;
        let len = row_bytes(rows, body);
        self.table.add(len as u64 + ROW_OVERHEAD, pages);
        if !rows::is_derived(body) {
            let last = *self.table.pages.last().expect("the row has its page");
            pages.region.contents_mut(pages.file).put(last, &body[at * len..(at + 1) * len]);
        }
        self.next = if at + 1 == count { (batch + 1, 0) } else { (batch, at + 1) };
    }

    /// Creates the secondary index. New rows are indexed on insert, and existing rows by `build`.
    pub(crate) fn create_index(&mut self, pages: &mut Pages<'_>) {
        if self.column.is_none() {
            self.column = Some(Tree::new(COLUMNS_PER_PAGE, pages.grow()));
            let building =
                IndexBuild { batch: 0, rows: Vec::new(), done: 0, total: self.table.entries };
            self.building = Some(building).filter(|b| b.total > 0);
        }
    }

    /// Whether the secondary index exists.
    pub(crate) fn is_indexed(&self) -> bool {
        self.column.is_some()
    }

    /// The number of rows that `build` has yet to index.
    #[cfg(test)]
    pub(crate) fn unindexed(&self) -> u64 {
        self.building.as_ref().map_or(0, |building| building.total - building.done)
    }

    /// Adds the next `rows` existing rows to the secondary index.
    pub(crate) fn build(&mut self, rows: u64, pages: &mut Pages<'_>) {
        let (Some(building), Some(column)) = (&mut self.building, &mut self.column) else { return };
        for _ in 0..rows.min(building.total - building.done) {
            if building.rows.is_empty() {
                building.rows.extend(self.batches[building.batch].iter());
                building.rows.reverse();
                building.batch += 1;
            }
            let row = building.rows.pop().expect("no batch is empty");
            pages.access(self.table.pages[self.table.page_index(building.done)]);
            pages.insert_entry(column, rows::column(row), row);
            building.done += 1;
        }
        if building.done == building.total {
            self.building = None;
        }
    }

    /// Counts the rows and index entries that are not on their expected pages. Returns 0 unless
    /// pages are materialised.
    fn misplaced(&self, contents: &PageContents) -> u64 {
        if !contents.is_materialised() {
            return 0;
        }
        let rows = || self.batches.iter().flat_map(Rows::iter).take(self.table.entries as usize);
        let per_tree = |tree: Option<&Tree>, key: fn(u64) -> u32| {
            let Some(tree) = tree else { return 0 };
            let entry = |row| (tree.leaf(key(row)), key(row), row);
            let expected: BTreeSet<(u32, u32, u64)> = rows().map(entry).collect();
            contents.misplaced(tree.pages(), tree.entry_bytes(), &expected)
        };
        let column = self.column.as_ref().filter(|_| self.building.is_none());
        self.misplaced_rows(contents)
            + per_tree(self.versions.as_ref(), rows::version)
            + per_tree(self.keys.as_ref(), rows::key_hash)
            + per_tree(column, rows::column)
    }

    /// Counts the rows whose bytes are not at the expected offset of their page.
    fn misplaced_rows(&self, contents: &PageContents) -> u64 {
        let batches = self.batches.iter().zip(&self.bodies);
        let rows = batches.flat_map(|(rows, body)| {
            let len = row_bytes(rows, body);
            rows.iter().map(move |row| (row, len))
        });
        let mut misplaced = 0;
        let mut page = 0;
        let mut from = 0;
        for (entry, (row, len)) in (0..self.table.entries).zip(rows) {
            if self.table.first_entries.get(page + 1) == Some(&entry) {
                (page, from) = (page + 1, 0);
            }
            let stored = contents.slice(self.table.pages[page], from, len);
            misplaced += u64::from(stored != Some(&rows::written_in(row, len as u64)[..]));
            from += len;
        }
        misplaced
    }

    /// Counts missing or extra entries in all indices, plus corrupt rows.
    pub(crate) fn mismatches(&self, contents: &PageContents) -> u64 {
        let bodies = self.batches.iter().zip(&self.bodies);
        let corrupt: u64 = bodies.map(|(rows, body)| rows.count_corrupt(body)).sum();
        // Rows that were added but not yet placed have no entries.
        let placed = self.table.entries as usize;
        let rows = || self.batches.iter().flat_map(Rows::iter).take(placed);
        let keys = self.keys.as_ref();
        let versions = self.versions.as_ref();
        let keys = keys.map_or(0, |keys| keys.mismatches(rows().map(rows::key_hash)));
        let versions = versions.map_or(0, |all| all.mismatches(rows().map(rows::version)));
        // An index that is still being built cannot be verified.
        let column = self.column.as_ref().filter(|_| self.building.is_none());
        corrupt
            + self.misplaced(contents)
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
        let mut builder = RowsBuilder::default();
        rows.into_iter().for_each(|row| builder.push(row));
        builder.take().expect("the batch is not empty")
    }

    /// Runs `job` on the pages and returns its effects on the page memory.
    fn with_pages(
        region: &mut Region,
        mode: ApplyMode,
        job: impl FnOnce(&mut Pages<'_>),
    ) -> PageEffects {
        let mut effects = PageEffects::default();
        job(&mut Pages { region, file: 0, mode, effects: &mut effects });
        effects
    }

    /// Adds rows.
    fn load(store: &mut Store, region: &mut Region, mode: ApplyMode, rows: Rows) -> PageEffects {
        let new = store.add(&rows, &rows.written());
        let new = new.iter().flat_map(Rows::iter);
        with_pages(region, mode, |pages| new.for_each(|row| store.place(row, pages)))
    }

    #[test]
    fn secondary_index_dirties_all_its_leaves() {
        let dirtied = |indexed: bool| {
            let mut store = Store::default();
            let mut region = Region::new(100_000, 1);
            if indexed {
                with_pages(&mut region, ApplyMode::New, |pages| store.create_index(pages));
            }
            load(&mut store, &mut region, ApplyMode::New, batch(0..160_000));
            region.begin_checkpoint();
            load(&mut store, &mut region, ApplyMode::New, batch(160_000..170_000)).dirtied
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
        load(&mut store, &mut region, ApplyMode::New, batch((0..9_000).step_by(3)));
        with_pages(&mut region, ApplyMode::New, |pages| {
            store.create_index(pages);
            store.build(2_000, pages);
        });
        assert_eq!(store.unindexed(), 1_000);
        load(&mut store, &mut region, ApplyMode::New, batch([1, 4, 10_000]));
        with_pages(&mut region, ApplyMode::New, |pages| store.build(2_000, pages));
        assert_eq!((store.unindexed(), store.mismatches(region.contents(0))), (0, 0));
        assert_eq!(store.column.as_ref().map(Tree::entries), Some(3_003));
    }

    #[test]
    fn pages_from_before_the_boot_are_neither_dirty_nor_loaded() {
        let mut store = Store::default();
        let mut region = Region::new(10_000, 1);
        load(&mut store, &mut region, ApplyMode::Replay, batch(0..10_000));
        assert_eq!(region.dirty(), 0);
        let effects = load(&mut store, &mut region, ApplyMode::New, batch([20_000]));
        assert_eq!((effects.read, effects.dirtied), (3, 3));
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
            with_pages(&mut region, ApplyMode::New, |pages| {
                new.iter().for_each(|row| store.place(row, pages))
            });
            let grown = store.table.pages.len() - before;
            assert!((expected - 1..=expected).contains(&grown), "{grown} pages for {size} bytes");
            before = store.table.pages.len();
        }
        assert_eq!(store.mismatches(region.contents(0)), 0);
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
                load(&mut store, &mut region, ApplyMode::New, batch(rows));
                prop_assert_eq!(store.rows(), all.len() as u64);
            }
            let stored: Vec<u64> = store.batches().iter().flat_map(Rows::iter).collect();
            prop_assert_eq!(stored.len(), all.len());
            prop_assert_eq!(stored.into_iter().collect::<BTreeSet<_>>(), all);
            prop_assert_eq!(store.mismatches(region.contents(0)), 0);
            // Add a spurious entry to the first page after the table's.
            region.contents_mut(0).add_entry(1, 40, 7, 7);
            prop_assert_eq!(store.mismatches(region.contents(0)), 1);
        }
    }
}
