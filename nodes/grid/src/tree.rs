//! A page-level model of a B+tree index: which leaf holds a key, and when a leaf splits. Entries
//! are counted, not stored. A leaf covers a range of the 32-bit key space and halves it when full,
//! so random keys fill leaves to about 70%, as in any B+tree.
//!
//! Counts are kept for 16,384 equal buckets of the key space, so a split divides a leaf's entries
//! by their real distribution. A single bucket that overflows grows a chain of pages. An entry is a
//! function of its row (see `rows`), so the index can be verified against the table.
//!
//! Random keys fill leaves evenly, so all leaves split at about the same time, whenever the row
//! count doubles. A scaled-down model is at the same point of that cycle only if its scale is a
//! power of two.
//!
//! Not modelled: inner pages. There is one per few hundred leaves, and they stay in memory anyway.

use crate::PAGE_BYTES;

/// The number of key-space buckets, each with its own entry count.
const KEY_BUCKET_COUNT: usize = 1 << 14;

/// A page of entries.
#[derive(Clone, Copy, Debug)]
struct BTreeLeaf {
    /// The leaf's first bucket. It covers `bucket_count` buckets, a power of two.
    first_bucket: u32,
    bucket_count: u32,
    entry_count: u32,
    /// The page that receives the next entry.
    next_insert_page: u32,
}

/// The pages that an insert changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ChangedPages {
    pub(crate) leaf: u32,
    /// The new page that received half of the leaf's range, if the leaf split.
    pub(crate) sibling: Option<u32>,
}

/// A bucket of the key space. The fields are stored together because every insert needs both.
#[derive(Clone, Copy, Debug, Default)]
struct KeyBucket {
    entry_count: u16,
    leaf_index: u16,
}

/// An index over 32-bit keys.
#[derive(Debug)]
pub(crate) struct BTreeModel {
    /// The number of entries per leaf.
    leaf_capacity: u32,
    buckets: Vec<KeyBucket>,
    leaves: Vec<BTreeLeaf>,
}

fn key_bucket_index(key: u32) -> usize {
    (key >> 18) as usize
}

impl BTreeModel {
    /// Creates an empty index whose first leaf is `page`.
    pub(crate) fn new(leaf_capacity: u32, page: u32) -> BTreeModel {
        let root = BTreeLeaf {
            first_bucket: 0,
            bucket_count: KEY_BUCKET_COUNT as u32,
            entry_count: 0,
            next_insert_page: page,
        };
        BTreeModel {
            leaf_capacity,
            buckets: vec![KeyBucket::default(); KEY_BUCKET_COUNT],
            leaves: vec![root],
        }
    }

    /// Adds an entry. `grow` allocates a new page.
    pub(crate) fn insert(&mut self, key: u32, grow: impl FnOnce() -> u32) -> ChangedPages {
        let bucket = &mut self.buckets[key_bucket_index(key)];
        bucket.entry_count += 1;
        let at = usize::from(bucket.leaf_index);
        let leaf = &mut self.leaves[at];
        leaf.entry_count += 1;
        let page = leaf.next_insert_page;
        if leaf.entry_count < self.leaf_capacity
            || !leaf.entry_count.is_multiple_of(self.leaf_capacity)
        {
            return ChangedPages { leaf: page, sibling: None };
        }
        let sibling = grow();
        if leaf.bucket_count == 1 {
            leaf.next_insert_page = sibling;
            return ChangedPages { leaf: page, sibling: None };
        }
        self.split_leaf(at, sibling);
        ChangedPages { leaf: page, sibling: Some(sibling) }
    }

    /// The size of an entry: the page size divided by the leaf capacity.
    pub(crate) fn entry_bytes(&self) -> usize {
        (PAGE_BYTES / u64::from(self.leaf_capacity)) as usize
    }

    /// The pages of all leaves.
    pub(crate) fn leaf_page_numbers(&self) -> impl Iterator<Item = u32> + '_ {
        self.leaves.iter().map(|leaf| leaf.next_insert_page)
    }

    /// Returns the page that inserting `key` would change.
    pub(crate) fn leaf_page_for(&self, key: u32) -> u32 {
        self.leaves[usize::from(self.buckets[key_bucket_index(key)].leaf_index)].next_insert_page
    }

    /// Splits a leaf, moving the upper half of its range to a new leaf on `page`.
    fn split_leaf(&mut self, at: usize, page: u32) {
        let leaf = &mut self.leaves[at];
        leaf.bucket_count /= 2;
        let first_bucket = leaf.first_bucket + leaf.bucket_count;
        let bucket_count = leaf.bucket_count;
        let number =
            u16::try_from(self.leaves.len()).expect("there are no more leaves than buckets");
        let mut entry_count = 0;
        for bucket in
            &mut self.buckets[first_bucket as usize..(first_bucket + bucket_count) as usize]
        {
            entry_count += u32::from(bucket.entry_count);
            bucket.leaf_index = number;
        }
        self.leaves[at].entry_count -= entry_count;
        self.leaves.push(BTreeLeaf {
            first_bucket,
            bucket_count,
            entry_count,
            next_insert_page: page,
        });
    }

    /// The total number of entries.
    #[cfg(test)]
    pub(crate) fn entry_count(&self) -> u64 {
        self.leaves.iter().map(|leaf| u64::from(leaf.entry_count)).sum()
    }

    /// Counts missing or extra entries, given all the expected `keys`.
    pub(crate) fn count_missing_or_extra(&self, keys: impl Iterator<Item = u32>) -> u64 {
        let mut expected = vec![0u16; KEY_BUCKET_COUNT];
        keys.for_each(|key| expected[key_bucket_index(key)] += 1);
        let differ = |(bucket, b): (&KeyBucket, &u16)| u64::from(bucket.entry_count.abs_diff(*b));
        self.buckets.iter().zip(&expected).map(differ).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rows;

    fn tree_with_rows(rows: u64) -> (BTreeModel, u32) {
        let mut tree = BTreeModel::new(100, 0);
        let mut pages = 1;
        for row in 0..rows {
            tree.insert(rows::indexed_column_value(row), || {
                pages += 1;
                pages - 1
            });
        }
        (tree, pages)
    }

    #[test]
    fn random_keys_fill_leaves_to_seven_tenths() {
        let (tree, pages) = tree_with_rows(100_000);
        let fill = tree.entry_count() as f64 / f64::from(pages) / 100.0;
        assert!((0.62..0.76).contains(&fill), "{fill}");
        assert!(tree.leaves.iter().all(|leaf| leaf.entry_count < 100));
        let bucket_counts = |l: &BTreeLeaf| {
            (l.first_bucket..l.first_bucket + l.bucket_count)
                .map(|p| tree.buckets[p as usize].entry_count)
        };
        assert!(
            tree.leaves
                .iter()
                .all(|l| bucket_counts(l).map(u32::from).sum::<u32>() == l.entry_count)
        );
    }

    #[test]
    fn repeated_key_grows_a_page_chain() {
        let mut tree = BTreeModel::new(10, 0);
        let mut pages = 1;
        for _ in 0..1_000 {
            tree.insert(7, || {
                pages += 1;
                pages - 1
            });
        }
        // Fourteen splits narrow the range to one bucket. After that, every ten entries take a
        // page.
        assert!((100..=120).contains(&pages), "{pages}");
    }

    #[test]
    fn missing_and_extra_entries_are_counted() {
        let (mut tree, _) = tree_with_rows(1_000);
        assert_eq!(tree.count_missing_or_extra((0..1_000).map(rows::indexed_column_value)), 0);
        assert_eq!(tree.count_missing_or_extra((0..1_001).map(rows::indexed_column_value)), 1);
        tree.insert(rows::indexed_column_value(5_000), || 0);
        assert_eq!(tree.count_missing_or_extra((0..1_000).map(rows::indexed_column_value)), 1);
    }
}
