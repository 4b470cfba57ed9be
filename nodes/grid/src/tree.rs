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

use crate::PAGE;

/// The number of key-space buckets, each with its own entry count.
const BUCKETS: usize = 1 << 14;

/// A page of entries.
#[derive(Clone, Copy, Debug)]
struct Leaf {
    /// The leaf's first bucket. It covers `buckets` buckets, a power of two.
    from: u32,
    buckets: u32,
    count: u32,
    /// The page that receives the next entry.
    page: u32,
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
struct Bucket {
    entries: u16,
    leaf: u16,
}

/// An index over 32-bit keys.
#[derive(Debug)]
pub(crate) struct Tree {
    /// The number of entries per leaf.
    capacity: u32,
    buckets: Vec<Bucket>,
    leaves: Vec<Leaf>,
}

fn bucket_of(key: u32) -> usize {
    (key >> 18) as usize
}

impl Tree {
    /// Creates an empty index whose first leaf is `page`.
    pub(crate) fn new(capacity: u32, page: u32) -> Tree {
        let root = Leaf { from: 0, buckets: BUCKETS as u32, count: 0, page };
        Tree { capacity, buckets: vec![Bucket::default(); BUCKETS], leaves: vec![root] }
    }

    /// Adds an entry. `grow` allocates a new page.
    pub(crate) fn insert(&mut self, key: u32, grow: impl FnOnce() -> u32) -> ChangedPages {
        let bucket = &mut self.buckets[bucket_of(key)];
        bucket.entries += 1;
        let at = usize::from(bucket.leaf);
        let leaf = &mut self.leaves[at];
        leaf.count += 1;
        let page = leaf.page;
        if leaf.count < self.capacity || !leaf.count.is_multiple_of(self.capacity) {
            return ChangedPages { leaf: page, sibling: None };
        }
        let sibling = grow();
        if leaf.buckets == 1 {
            leaf.page = sibling;
            return ChangedPages { leaf: page, sibling: None };
        }
        self.split(at, sibling);
        ChangedPages { leaf: page, sibling: Some(sibling) }
    }

    /// The size of an entry: the page size divided by the leaf capacity.
    pub(crate) fn entry_bytes(&self) -> usize {
        (PAGE / u64::from(self.capacity)) as usize
    }

    /// The pages of all leaves.
    pub(crate) fn pages(&self) -> impl Iterator<Item = u32> + '_ {
        self.leaves.iter().map(|leaf| leaf.page)
    }

    /// Returns the page that inserting `key` would change.
    pub(crate) fn leaf(&self, key: u32) -> u32 {
        self.leaves[usize::from(self.buckets[bucket_of(key)].leaf)].page
    }

    /// Splits a leaf, moving the upper half of its range to a new leaf on `page`.
    fn split(&mut self, at: usize, page: u32) {
        let leaf = &mut self.leaves[at];
        leaf.buckets /= 2;
        let from = leaf.from + leaf.buckets;
        let buckets = leaf.buckets;
        let number =
            u16::try_from(self.leaves.len()).expect("there are no more leaves than buckets");
        let mut count = 0;
        for bucket in &mut self.buckets[from as usize..(from + buckets) as usize] {
            count += u32::from(bucket.entries);
            bucket.leaf = number;
        }
        self.leaves[at].count -= count;
        self.leaves.push(Leaf { from, buckets, count, page });
    }

    /// The total number of entries.
    #[cfg(test)]
    pub(crate) fn entries(&self) -> u64 {
        self.leaves.iter().map(|leaf| u64::from(leaf.count)).sum()
    }

    /// Counts missing or extra entries, given all the expected `keys`.
    pub(crate) fn mismatches(&self, keys: impl Iterator<Item = u32>) -> u64 {
        let mut expected = vec![0u16; BUCKETS];
        keys.for_each(|key| expected[bucket_of(key)] += 1);
        let differ = |(bucket, b): (&Bucket, &u16)| u64::from(bucket.entries.abs_diff(*b));
        self.buckets.iter().zip(&expected).map(differ).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rows;

    fn filled(rows: u64) -> (Tree, u32) {
        let mut tree = Tree::new(100, 0);
        let mut pages = 1;
        for row in 0..rows {
            tree.insert(rows::column(row), || {
                pages += 1;
                pages - 1
            });
        }
        (tree, pages)
    }

    #[test]
    fn random_keys_fill_leaves_to_seven_tenths() {
        let (tree, pages) = filled(100_000);
        let fill = tree.entries() as f64 / f64::from(pages) / 100.0;
        assert!((0.62..0.76).contains(&fill), "{fill}");
        assert!(tree.leaves.iter().all(|leaf| leaf.count < 100));
        let bucket_counts =
            |l: &Leaf| (l.from..l.from + l.buckets).map(|p| tree.buckets[p as usize].entries);
        assert!(
            tree.leaves.iter().all(|l| bucket_counts(l).map(u32::from).sum::<u32>() == l.count)
        );
    }

    #[test]
    fn repeated_key_grows_a_page_chain() {
        let mut tree = Tree::new(10, 0);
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
        let (mut tree, _) = filled(1_000);
        assert_eq!(tree.mismatches((0..1_000).map(rows::column)), 0);
        assert_eq!(tree.mismatches((0..1_001).map(rows::column)), 1);
        tree.insert(rows::column(5_000), || 0);
        assert_eq!(tree.mismatches((0..1_000).map(rows::column)), 1);
    }
}
