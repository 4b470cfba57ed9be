//! A map with one value for each directed link.
//!
//! Most links of a run (those between clients) are never used, so a link gets a separate value only
//! when it is first modified. This avoids creating a quadratic number of values at the start of a
//! run.

use std::ops::{Index, IndexMut};

/// Indexed by (from, to).
pub(super) struct PerLink<T> {
    host_count: usize,
    /// The index in `values` for each link, or 0 if the link has not been modified.
    value_indices: Vec<u32>,
    /// The value shared by all unmodified links, followed by the values of the modified links.
    values: Vec<T>,
    clone_fn: fn(&T) -> T,
}

impl<T> PerLink<T> {
    /// Creates a map in which every link has the value `initial`. `copy` clones that value.
    pub fn new(host_count: usize, initial: T, copy: fn(&T) -> T) -> PerLink<T> {
        PerLink {
            host_count,
            value_indices: vec![0; host_count * host_count],
            values: vec![initial],
            clone_fn: copy,
        }
    }

    /// Gives an unmodified link its own value.
    #[cold]
    fn add_value(&mut self, link: usize) -> &mut T {
        let index = self.values.len();
        self.value_indices[link] = u32::try_from(index).expect("the number of links fits in a u32");
        self.values.push((self.clone_fn)(&self.values[0]));
        &mut self.values[index]
    }
}

impl<T> Default for PerLink<T> {
    fn default() -> PerLink<T> {
        let clone_fn = |_: &T| unreachable!("the default map has no links");
        PerLink { host_count: 0, value_indices: Vec::new(), values: Vec::new(), clone_fn }
    }
}

impl<T> Index<(usize, usize)> for PerLink<T> {
    type Output = T;

    #[inline]
    fn index(&self, (from, to): (usize, usize)) -> &T {
        &self.values[self.value_indices[from * self.host_count + to] as usize]
    }
}

impl<T> IndexMut<(usize, usize)> for PerLink<T> {
    #[inline]
    fn index_mut(&mut self, (from, to): (usize, usize)) -> &mut T {
        let link = from * self.host_count + to;
        match self.value_indices[link] {
            0 => self.add_value(link),
            index => &mut self.values[index as usize],
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn modifying_one_link_leaves_the_others_unchanged() {
        let mut links = PerLink::new(2, 7, Clone::clone);
        links[(1, 0)] += 1;
        links[(0, 0)] += 2;
        links[(1, 0)] += 2;
        assert_eq!([(0, 0), (0, 1), (1, 0), (1, 1)].map(|link| links[link]), [9, 7, 10, 7]);
    }
}
