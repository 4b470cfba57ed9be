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

use crate::PAGE_BYTES;
use crate::page_contents::{FilePageContents, USABLE_PAGE_BYTES};
use crate::region::{PageCache, PageEffects};
use crate::rows::{self, ROW_BYTES, Rows, RowsBuilder};
use crate::tree::BTreeModel;

/// The per-row overhead on a page: a header and a slot. A page holds 14 rows of 1,100 bytes.
const ROW_OVERHEAD_BYTES: u64 = 40;
/// Entries per page. An entry takes 40 bytes in the version tree, 42 in the key index and 28 in the
/// secondary index.
const VERSION_LEAF_CAPACITY: u32 = (PAGE_BYTES / 40) as u32;
const KEY_LEAF_CAPACITY: u32 = (PAGE_BYTES / 42) as u32;
const SECONDARY_LEAF_CAPACITY: u32 = (PAGE_BYTES / 28) as u32;

/// Whether a command is new, or is replayed from before the boot with its pages already on disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NewOrReplay {
    New,
    Replay,
}

/// Exclusive access to one file of the page memory.
pub(crate) struct PageAccessor<'a> {
    pub(crate) cache: &'a mut PageCache,
    pub(crate) file_index: usize,
    pub(crate) apply_mode: NewOrReplay,
    pub(crate) effects: &'a mut PageEffects,
}

impl PageAccessor<'_> {
    fn allocate_page(&mut self) -> u32 {
        match self.apply_mode {
            NewOrReplay::New => self.cache.allocate_page(self.file_index, self.effects),
            NewOrReplay::Replay => self.cache.add_on_disk_page(self.file_index),
        }
    }

    fn mark_dirty(&mut self, page: u32) {
        if self.apply_mode == NewOrReplay::New {
            self.cache.mark_dirty(self.file_index, page, self.effects);
        }
    }

    fn touch_page(&mut self, page: u32) {
        if self.apply_mode == NewOrReplay::New {
            self.cache.touch_page(self.file_index, page, self.effects);
        }
    }

    /// Adds a row's entry to a tree.
    fn insert_into_tree(&mut self, tree: &mut BTreeModel, key: u32, row: u64) {
        let changed = tree.insert(key, || self.allocate_page());
        self.mark_dirty(changed.leaf);
        let contents = self.cache.file_contents_mut(self.file_index);
        let len = tree.entry_bytes();
        if contents.is_materialised() {
            contents.append_index_entry(changed.leaf, len, key, row);
            if let Some(half) = changed.sibling {
                contents.split_page(changed.leaf, half, len, |key| tree.leaf_page_for(key) == half);
            }
        }
    }
}

/// Pages that are filled sequentially.
#[derive(Debug, Default)]
struct HeapPages {
    page_numbers: Vec<u32>,
    /// The index of the first entry on each page.
    first_entry_by_page: Vec<u64>,
    entry_count: u64,
    /// The free bytes on the last page.
    last_page_free_bytes: u64,
}

impl HeapPages {
    fn allocate_entry(&mut self, bytes: u64, pages: &mut PageAccessor<'_>) {
        match self.page_numbers.last() {
            Some(last) if self.last_page_free_bytes >= bytes => pages.mark_dirty(*last),
            _ => {
                self.page_numbers.push(pages.allocate_page());
                self.first_entry_by_page.push(self.entry_count);
                self.last_page_free_bytes = USABLE_PAGE_BYTES as u64;
            }
        }
        self.last_page_free_bytes = self.last_page_free_bytes.saturating_sub(bytes);
        self.entry_count += 1;
    }

    /// Returns the position in `page_numbers` of the page that holds `entry`.
    fn page_position_of(&self, entry: u64) -> usize {
        self.first_entry_by_page.partition_point(|first| *first <= entry) - 1
    }
}

/// The progress of building an index over existing rows.
#[derive(Debug)]
struct IndexBuildProgress {
    /// The next batch to index. `pending_row_numbers` holds the rest of the current batch in
    /// reverse order.
    next_batch_index: usize,
    pending_row_numbers: Vec<u64>,
    /// The number of rows indexed so far, out of `total_rows`.
    indexed_rows: u64,
    total_rows: u64,
}

/// The table of a partition.
#[derive(Debug, Default)]
pub(crate) struct PartitionRowStore {
    row_numbers_by_batch: Vec<Rows>,
    /// The body of each batch.
    batch_bodies: Vec<Bytes>,
    /// The next row to put on a page, as (batch, position in the batch).
    next_row_to_place: (usize, usize),
    /// Batches by their first row.
    batch_by_first_row: BTreeMap<u64, usize>,
    /// The widest span of a batch.
    max_batch_row_span: u64,
    row_count: u64,
    digest: u64,
    row_pages: HeapPages,
    version_tree: Option<BTreeModel>,
    key_index: Option<BTreeModel>,
    secondary_index: Option<BTreeModel>,
    index_build: Option<IndexBuildProgress>,
}

impl PartitionRowStore {
    /// How many rows there are.
    pub(crate) fn row_count(&self) -> u64 {
        self.row_count
    }

    /// A digest that is equal for tables with the same rows.
    pub(crate) fn digest(&self) -> u64 {
        self.digest
    }

    /// All rows, batch by batch.
    pub(crate) fn row_batches(&self) -> &[Rows] {
        &self.row_numbers_by_batch
    }

    /// Adds rows and returns those that are new. The caller must then call `add_row_to_pages` for
    /// each, in order.
    pub(crate) fn add_rows(&mut self, batch: &Rows, body: &Bytes) -> Option<Rows> {
        let new = self.filter_new_rows(batch)?;
        self.batch_bodies.push(batch.subset_body(&new, body));
        let first = *new.row_number_range().start();
        let last = *new.row_number_range().end();
        self.digest = new.iter().fold(self.digest, |d, row| d.wrapping_add(rows::digest(row)));
        self.row_count += u64::from(new.count());
        self.max_batch_row_span = self.max_batch_row_span.max(last - first);
        self.batch_by_first_row.insert(first, self.row_numbers_by_batch.len());
        self.row_numbers_by_batch.push(new.clone());
        Some(new)
    }

    /// Returns the rows of `batch` that are not stored yet, or `None` if all are.
    fn filter_new_rows(&self, batch: &Rows) -> Option<Rows> {
        let first = *batch.row_number_range().start();
        let last = *batch.row_number_range().end();
        let near = self
            .batch_by_first_row
            .range(first.saturating_sub(self.max_batch_row_span)..=last)
            .map(|(_, at)| *at);
        let overlapping =
            near.filter(|at| *self.row_numbers_by_batch[*at].row_number_range().end() >= first);
        let mut known: Vec<u64> =
            overlapping.flat_map(|at| self.row_numbers_by_batch[at].iter()).collect();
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
    pub(crate) fn warm_cpu_cache(&self, rows: &[u64], pages: &PageAccessor<'_>) {
        let per_tree = |tree: &Option<BTreeModel>, key: fn(u64) -> u32| {
            let Some(tree) = tree else { return };
            let dirty =
                |row: &&u64| pages.cache.is_dirty(pages.file_index, tree.leaf_page_for(key(**row)));
            black_box(rows.iter().filter(dirty).count());
        };
        per_tree(&self.version_tree, rows::version_tree_key);
        per_tree(&self.key_index, rows::key_hash);
        per_tree(&self.secondary_index, rows::indexed_column_value);
    }

    /// Updates the table and index pages for a row that was added.
    pub(crate) fn add_row_to_pages(&mut self, row: u64, pages: &mut PageAccessor<'_>) {
        self.append_row_to_heap(pages);
        let versions = self
            .version_tree
            .get_or_insert_with(|| BTreeModel::new(VERSION_LEAF_CAPACITY, pages.allocate_page()));
        pages.insert_into_tree(versions, rows::version_tree_key(row), row);
        let keys = self
            .key_index
            .get_or_insert_with(|| BTreeModel::new(KEY_LEAF_CAPACITY, pages.allocate_page()));
        pages.insert_into_tree(keys, rows::key_hash(row), row);
        if let Some(column) = &mut self.secondary_index {
            pages.insert_into_tree(column, rows::indexed_column_value(row), row);
        }
    }

    /// Allocates space for the next row on the table's last page, and copies it there if it is
    /// materialised.
    fn append_row_to_heap(&mut self, pages: &mut PageAccessor<'_>) {
        let (batch, at) = self.next_row_to_place;
        let Some((rows, body)) =
            self.row_numbers_by_batch.get(batch).zip(self.batch_bodies.get(batch))
        else {
            // Only reached with an injected bug: the row has already been placed.
            return self.row_pages.allocate_entry(ROW_BYTES + ROW_OVERHEAD_BYTES, pages);
        };
        let count = rows.count() as usize;
        let len = bytes_per_row(rows, body);
        self.row_pages.allocate_entry(len as u64 + ROW_OVERHEAD_BYTES, pages);
        if !rows::is_placeholder(body) {
            let last = *self.row_pages.page_numbers.last().expect("the row has its page");
            pages
                .cache
                .file_contents_mut(pages.file_index)
                .append(last, &body[at * len..(at + 1) * len]);
        }
        self.next_row_to_place = if at + 1 == count { (batch + 1, 0) } else { (batch, at + 1) };
    }

    /// Creates the secondary index. New rows are indexed on insert, and existing rows by
    /// `index_next_rows`.
    pub(crate) fn create_index(&mut self, pages: &mut PageAccessor<'_>) {
        if self.secondary_index.is_none() {
            self.secondary_index =
                Some(BTreeModel::new(SECONDARY_LEAF_CAPACITY, pages.allocate_page()));
            let building = IndexBuildProgress {
                next_batch_index: 0,
                pending_row_numbers: Vec::new(),
                indexed_rows: 0,
                total_rows: self.row_pages.entry_count,
            };
            self.index_build = Some(building).filter(|b| b.total_rows > 0);
        }
    }

    /// Whether the secondary index exists.
    pub(crate) fn has_secondary_index(&self) -> bool {
        self.secondary_index.is_some()
    }

    /// The number of rows that `index_next_rows` has yet to index.
    #[cfg(test)]
    pub(crate) fn unindexed_rows(&self) -> u64 {
        self.index_build.as_ref().map_or(0, |building| building.total_rows - building.indexed_rows)
    }

    /// Adds the next `rows` existing rows to the secondary index.
    pub(crate) fn index_next_rows(&mut self, rows: u64, pages: &mut PageAccessor<'_>) {
        let (Some(building), Some(column)) = (&mut self.index_build, &mut self.secondary_index)
        else {
            return;
        };
        for _ in 0..rows.min(building.total_rows - building.indexed_rows) {
            if building.pending_row_numbers.is_empty() {
                building
                    .pending_row_numbers
                    .extend(self.row_numbers_by_batch[building.next_batch_index].iter());
                building.pending_row_numbers.reverse();
                building.next_batch_index += 1;
            }
            let row = building.pending_row_numbers.pop().expect("no batch is empty");
            pages.touch_page(
                self.row_pages.page_numbers[self.row_pages.page_position_of(building.indexed_rows)],
            );
            pages.insert_into_tree(column, rows::indexed_column_value(row), row);
            building.indexed_rows += 1;
        }
        if building.indexed_rows == building.total_rows {
            self.index_build = None;
        }
    }

    /// Counts the missing or extra entries of `tree`, if it exists. If pages are materialised, also
    /// counts the entries that are not on their expected pages.
    fn count_tree_errors(
        &self,
        tree: Option<&BTreeModel>,
        key: impl Fn(u64) -> u32,
        contents: &FilePageContents,
    ) -> u64 {
        let Some(tree) = tree else { return 0 };
        // Rows that were added but not yet placed have no entries.
        let placed = self.row_pages.entry_count as usize;
        let rows = || self.row_numbers_by_batch.iter().flat_map(Rows::iter).take(placed);
        let mut errors = tree.count_missing_or_extra(rows().map(&key));
        if contents.is_materialised() {
            let entry = |row| (tree.leaf_page_for(key(row)), key(row), row);
            let expected: BTreeSet<(u32, u32, u64)> = rows().map(entry).collect();
            let pages = tree.leaf_page_numbers();
            errors += contents.count_mismatched_entries(pages, tree.entry_bytes(), &expected);
        }
        errors
    }

    /// Counts the rows whose bytes are not at the expected offset of their page.
    fn count_misplaced_rows(&self, contents: &FilePageContents) -> u64 {
        let batches = self.row_numbers_by_batch.iter().zip(&self.batch_bodies);
        let rows = batches.flat_map(|(rows, body)| {
            let len = bytes_per_row(rows, body);
            rows.iter().map(move |row| (row, len))
        });
        let mut misplaced = 0;
        let mut page = 0;
        let mut from = 0;
        for (entry, (row, len)) in (0..self.row_pages.entry_count).zip(rows) {
            if self.row_pages.first_entry_by_page.get(page + 1) == Some(&entry) {
                (page, from) = (page + 1, 0);
            }
            let stored = contents.slice(self.row_pages.page_numbers[page], from, len);
            misplaced += u64::from(stored != Some(&rows::row_contents_sized(row, len as u64)[..]));
            from += len;
        }
        misplaced
    }

    /// Counts missing or extra entries in all indices, plus corrupt rows.
    pub(crate) fn count_content_errors(&self, contents: &FilePageContents) -> u64 {
        let bodies = self.row_numbers_by_batch.iter().zip(&self.batch_bodies);
        let corrupt: u64 = bodies.map(|(rows, body)| rows.count_corrupt(body)).sum();
        let misplaced =
            if contents.is_materialised() { self.count_misplaced_rows(contents) } else { 0 };
        // An index that is still being built cannot be verified.
        let column = self.secondary_index.as_ref().filter(|_| self.index_build.is_none());
        corrupt
            + misplaced
            + self.count_tree_errors(self.version_tree.as_ref(), rows::version_tree_key, contents)
            + self.count_tree_errors(self.key_index.as_ref(), rows::key_hash, contents)
            + self.count_tree_errors(column, rows::indexed_column_value, contents)
    }
}

/// Returns the size of each row in a batch.
fn bytes_per_row(rows: &Rows, body: &Bytes) -> usize {
    body.len() / rows.count() as usize
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::collections::BTreeSet;

    fn batch_of_rows(rows: impl IntoIterator<Item = u64>) -> Rows {
        let mut builder = RowsBuilder::default();
        rows.into_iter().for_each(|row| builder.push(row));
        builder.take().expect("the batch is not empty")
    }

    /// Runs `job` on the pages and returns its effects on the page memory.
    fn with_pages(
        cache: &mut PageCache,
        apply_mode: NewOrReplay,
        job: impl FnOnce(&mut PageAccessor<'_>),
    ) -> PageEffects {
        let mut effects = PageEffects::default();
        job(&mut PageAccessor { cache, file_index: 0, apply_mode, effects: &mut effects });
        effects
    }

    /// Adds rows.
    fn add_and_place_rows(
        store: &mut PartitionRowStore,
        region: &mut PageCache,
        mode: NewOrReplay,
        rows: Rows,
    ) -> PageEffects {
        let new = store.add_rows(&rows, &rows.materialise_with_row_size(ROW_BYTES));
        let new = new.iter().flat_map(Rows::iter);
        with_pages(region, mode, |pages| new.for_each(|row| store.add_row_to_pages(row, pages)))
    }

    #[test]
    #[ignore = "slow tier"]
    fn secondary_index_dirties_all_its_leaves() {
        let dirtied = |indexed: bool| {
            let mut store = PartitionRowStore::default();
            let mut region = PageCache::new(100_000, 1);
            if indexed {
                with_pages(&mut region, NewOrReplay::New, |pages| store.create_index(pages));
            }
            add_and_place_rows(
                &mut store,
                &mut region,
                NewOrReplay::New,
                batch_of_rows(0..160_000),
            );
            region.begin_checkpoint();
            add_and_place_rows(
                &mut store,
                &mut region,
                NewOrReplay::New,
                batch_of_rows(160_000..170_000),
            )
            .pages_dirtied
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
        let mut store = PartitionRowStore::default();
        let mut region = PageCache::new(10_000, 1);
        add_and_place_rows(
            &mut store,
            &mut region,
            NewOrReplay::New,
            batch_of_rows((0..9_000).step_by(3)),
        );
        with_pages(&mut region, NewOrReplay::New, |pages| {
            store.create_index(pages);
            store.index_next_rows(2_000, pages);
        });
        assert_eq!(store.unindexed_rows(), 1_000);
        add_and_place_rows(
            &mut store,
            &mut region,
            NewOrReplay::New,
            batch_of_rows([1, 4, 10_000]),
        );
        with_pages(&mut region, NewOrReplay::New, |pages| store.index_next_rows(2_000, pages));
        assert_eq!(
            (store.unindexed_rows(), store.count_content_errors(region.file_contents(0))),
            (0, 0)
        );
        assert_eq!(store.secondary_index.as_ref().map(BTreeModel::entry_count), Some(3_003));
    }

    #[test]
    fn pages_from_before_the_boot_are_neither_dirty_nor_loaded() {
        let mut store = PartitionRowStore::default();
        let mut region = PageCache::new(10_000, 1);
        add_and_place_rows(&mut store, &mut region, NewOrReplay::Replay, batch_of_rows(0..10_000));
        assert_eq!(region.dirty_count(), 0);
        let effects =
            add_and_place_rows(&mut store, &mut region, NewOrReplay::New, batch_of_rows([20_000]));
        assert_eq!((effects.pages_to_read, effects.pages_dirtied), (3, 3));
    }

    /// Hundreds of small rows share a page, a large row fills one alone, and every size reads back
    /// intact.
    #[test]
    fn rows_of_any_size_fill_pages() {
        let mut store = PartitionRowStore::default();
        let mut region = PageCache::new(10_000, 1);
        let mut before = 0;
        for (first, size, expected) in [(0, 1_100, 8), (1_000, 64, 1), (2_000, 16_000, 100)] {
            let rows = batch_of_rows(first..first + 100);
            let new =
                store.add_rows(&rows, &rows.materialise_with_row_size(size)).expect("new rows");
            with_pages(&mut region, NewOrReplay::New, |pages| {
                new.iter().for_each(|row| store.add_row_to_pages(row, pages))
            });
            let grown = store.row_pages.page_numbers.len() - before;
            assert!((expected - 1..=expected).contains(&grown), "{grown} pages for {size} bytes");
            before = store.row_pages.page_numbers.len();
        }
        assert_eq!(store.count_content_errors(region.file_contents(0)), 0);
    }

    proptest! {
        /// However batches overlap, each row and each of its index entries is stored once.
        #[test]
        fn a_row_is_added_once(
            batches in prop::collection::vec(prop::collection::btree_set(0u64..300, 1..30), 1..20),
        ) {
            let mut store = PartitionRowStore::default();
            let mut region = PageCache::new(10_000, 1);
            let mut all = BTreeSet::new();
            for rows in batches {
                all.extend(rows.iter().copied());
                add_and_place_rows(&mut store, &mut region, NewOrReplay::New, batch_of_rows(rows));
                prop_assert_eq!(store.row_count(), all.len() as u64);
            }
            let stored: Vec<u64> = store.row_batches().iter().flat_map(Rows::iter).collect();
            prop_assert_eq!(stored.len(), all.len());
            prop_assert_eq!(stored.into_iter().collect::<BTreeSet<_>>(), all);
            prop_assert_eq!(store.count_content_errors(region.file_contents(0)), 0);
            // Add a spurious entry to the first page after the table's.
            region.file_contents_mut(0).append_index_entry(1, 40, 7, 7);
            prop_assert_eq!(store.count_content_errors(region.file_contents(0)), 1);
        }
    }
}
