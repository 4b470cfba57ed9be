//! A value for each directed link. Most links of a run, those between its clients, are never used, so a link
//! gets its own value only when that is first changed. Starting a run then does not cost the square of its
//! hosts in values.

use std::ops::{Index, IndexMut};

/// Indexed by (from, to).
pub(super) struct PerLink<T> {
    hosts: usize,
    /// By link, the index of its value; 0 while it is untouched.
    places: Vec<u32>,
    /// The value of all untouched links, and then those of the others.
    values: Vec<T>,
    copy: fn(&T) -> T,
}

impl<T> PerLink<T> {
    /// All links begin as `initial`, which `copy` duplicates.
    pub fn new(hosts: usize, initial: T, copy: fn(&T) -> T) -> PerLink<T> {
        PerLink { hosts, places: vec![0; hosts * hosts], values: vec![initial], copy }
    }
}

impl<T> Default for PerLink<T> {
    fn default() -> PerLink<T> {
        let copy = |_: &T| unreachable!("no links");
        PerLink { hosts: 0, places: Vec::new(), values: Vec::new(), copy }
    }
}

impl<T> Index<(usize, usize)> for PerLink<T> {
    type Output = T;

    #[inline]
    fn index(&self, (from, to): (usize, usize)) -> &T {
        &self.values[self.places[from * self.hosts + to] as usize]
    }
}

impl<T> IndexMut<(usize, usize)> for PerLink<T> {
    #[inline]
    fn index_mut(&mut self, (from, to): (usize, usize)) -> &mut T {
        let place = &mut self.places[from * self.hosts + to];
        if *place == 0 {
            *place = u32::try_from(self.values.len()).expect("hosts are bounded");
            self.values.push((self.copy)(&self.values[0]));
        }
        &mut self.values[*place as usize]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_of_one_link_is_no_other_s() {
        let mut links = PerLink::new(2, 7, Clone::clone);
        links[(1, 0)] += 1;
        links[(0, 0)] += 2;
        links[(1, 0)] += 2;
        assert_eq!([(0, 0), (0, 1), (1, 0), (1, 1)].map(|link| links[link]), [9, 7, 10, 7]);
    }
}
