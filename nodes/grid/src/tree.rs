//! An index as far as its pages matter: which leaf a key lies in, and when a leaf is cut in two.
//! Entries are counted, not kept. A leaf covers a range of the 32-bit key space and halves it when it
//! is full, so random keys fill leaves to some seven tenths, as in any B+tree.
//!
//! Counts are kept for 16,384 equal parts of the key space, so a cut divides a leaf's entries as they
//! really lie; a single part that overflows grows a chain of pages. What an entry says is a function of
//! its row (`rows`), so what the index holds can be compared with what the table should have put there.
//!
//! Leaves of random keys fill alike, so all are cut at about the same time, whenever the rows have doubled. A
//! model to scale is at the same point of that only if its scale is a power of two.
//!
//! Left out: inner pages, one for some hundreds of leaves, which stay in memory anyway.

use crate::PAGE;

/// Parts of the key space that are counted apart.
const PARTS: usize = 1 << 14;

/// A page of entries.
#[derive(Clone, Copy, Debug)]
struct Leaf {
    /// Its first part, and how many parts it covers: a power of two.
    from: u32,
    parts: u32,
    count: u32,
    /// The page that takes the next entry.
    page: u32,
}

/// Which pages an entry changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Changed {
    pub(crate) leaf: u32,
    /// The other half of a leaf that was cut: a new page, to which entries moved.
    pub(crate) half: Option<u32>,
}

/// A part of the key space. Both numbers lie together, for every entry needs both.
#[derive(Clone, Copy, Debug, Default)]
struct Part {
    entries: u16,
    leaf: u16,
}

/// An index over 32-bit keys.
#[derive(Debug)]
pub(crate) struct Tree {
    /// Entries that a leaf holds.
    capacity: u32,
    parts: Vec<Part>,
    leaves: Vec<Leaf>,
}

fn part(key: u32) -> usize {
    (key >> 18) as usize
}

impl Tree {
    /// An empty index whose first leaf is that page.
    pub(crate) fn new(capacity: u32, page: u32) -> Tree {
        let root = Leaf { from: 0, parts: PARTS as u32, count: 0, page };
        Tree { capacity, parts: vec![Part::default(); PARTS], leaves: vec![root] }
    }

    /// Adds an entry; `grow` makes a new page.
    pub(crate) fn insert(&mut self, key: u32, grow: impl FnOnce() -> u32) -> Changed {
        let part = &mut self.parts[part(key)];
        part.entries += 1;
        let at = usize::from(part.leaf);
        let leaf = &mut self.leaves[at];
        leaf.count += 1;
        let page = leaf.page;
        if leaf.count < self.capacity || !leaf.count.is_multiple_of(self.capacity) {
            return Changed { leaf: page, half: None };
        }
        let half = grow();
        if leaf.parts == 1 {
            leaf.page = half;
            return Changed { leaf: page, half: None };
        }
        self.cut(at, half);
        Changed { leaf: page, half: Some(half) }
    }

    /// Bytes of an entry: as many as let a page hold what it holds.
    pub(crate) fn entry_bytes(&self) -> usize {
        (PAGE / u64::from(self.capacity)) as usize
    }

    /// The pages of all leaves.
    pub(crate) fn pages(&self) -> impl Iterator<Item = u32> + '_ {
        self.leaves.iter().map(|leaf| leaf.page)
    }

    /// The page that an entry would change.
    pub(crate) fn leaf(&self, key: u32) -> u32 {
        self.leaves[usize::from(self.parts[part(key)].leaf)].page
    }

    /// The upper half of a leaf's range goes to a new one.
    fn cut(&mut self, at: usize, page: u32) {
        let leaf = &mut self.leaves[at];
        leaf.parts /= 2;
        let from = leaf.from + leaf.parts;
        let parts = leaf.parts;
        let number = u16::try_from(self.leaves.len()).expect("no more leaves than parts");
        let mut count = 0;
        for part in &mut self.parts[from as usize..(from + parts) as usize] {
            count += u32::from(part.entries);
            part.leaf = number;
        }
        self.leaves[at].count -= count;
        self.leaves.push(Leaf { from, parts, count, page });
    }

    /// How many entries there are.
    #[cfg(test)]
    pub(crate) fn entries(&self) -> u64 {
        self.leaves.iter().map(|leaf| u64::from(leaf.count)).sum()
    }

    /// Entries that are missing, or too many, if these are all the keys that there should be.
    pub(crate) fn mismatches(&self, keys: impl Iterator<Item = u32>) -> u64 {
        let mut expected = vec![0u16; PARTS];
        keys.for_each(|key| expected[part(key)] += 1);
        let differ = |(part, b): (&Part, &u16)| u64::from(part.entries.abs_diff(*b));
        self.parts.iter().zip(&expected).map(differ).sum()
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
        let of = |l: &Leaf| (l.from..l.from + l.parts).map(|p| tree.parts[p as usize].entries);
        assert!(tree.leaves.iter().all(|l| of(l).map(u32::from).sum::<u32>() == l.count));
    }

    #[test]
    fn one_key_for_ever_grows_a_chain() {
        let mut tree = Tree::new(10, 0);
        let mut pages = 1;
        for _ in 0..1_000 {
            tree.insert(7, || {
                pages += 1;
                pages - 1
            });
        }
        // Fourteen cuts lead to a range of one part; after that each ten entries take a page.
        assert!((100..=120).contains(&pages), "{pages}");
    }

    #[test]
    fn what_is_missing_is_counted() {
        let (mut tree, _) = filled(1_000);
        assert_eq!(tree.mismatches((0..1_000).map(rows::column)), 0);
        assert_eq!(tree.mismatches((0..1_001).map(rows::column)), 1);
        tree.insert(rows::column(5_000), || 0);
        assert_eq!(tree.mismatches((0..1_000).map(rows::column)), 1);
    }
}
