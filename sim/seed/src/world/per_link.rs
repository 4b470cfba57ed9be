//! Something for each directed link. Most links of a run, those between its clients, are never used; so one
//! has nothing of its own until it is changed, and reads as all do at first. A run's start then does not
//! pay for the square of its hosts.

use std::ops::{Index, IndexMut};

pub(crate) struct PerLink<T> {
    /// By link; 0 while it is untouched.
    places: Vec<u32>,
    /// What an untouched one has, and then those of the others.
    values: Vec<T>,
    fresh: fn(&T) -> T,
}

impl<T: Default> PerLink<T> {
    pub fn new(links: usize) -> PerLink<T> {
        PerLink { places: vec![0; links], values: vec![T::default()], fresh: |_| T::default() }
    }
}

impl<T: Clone> PerLink<T> {
    /// All begin as this one.
    pub fn of(links: usize, first: T) -> PerLink<T> {
        PerLink { places: vec![0; links], values: vec![first], fresh: T::clone }
    }
}

impl<T> Default for PerLink<T> {
    fn default() -> PerLink<T> {
        PerLink { places: Vec::new(), values: Vec::new(), fresh: |_| unreachable!("no links") }
    }
}

impl<T> Index<usize> for PerLink<T> {
    type Output = T;

    fn index(&self, link: usize) -> &T {
        &self.values[self.places[link] as usize]
    }
}

impl<T> IndexMut<usize> for PerLink<T> {
    fn index_mut(&mut self, link: usize) -> &mut T {
        if self.places[link] == 0 {
            self.places[link] = u32::try_from(self.values.len()).expect("hosts are bounded");
            self.values.push((self.fresh)(&self.values[0]));
        }
        &mut self.values[self.places[link] as usize]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_of_one_link_is_no_other_s() {
        let mut links = PerLink::of(4, 7);
        links[2] += 1;
        links[0] += 2;
        links[2] += 2;
        assert_eq!([0, 1, 2, 3].map(|link| links[link]), [9, 7, 10, 7]);
    }
}
