//! Overlapping faults on one resource. Each fault's value is stored under its plan entry and
//! removed under the same entry, in any order.
//!
//! After every change, the resource's state is recomputed from the remaining values, for example as
//! their sum or the worst of them. Nothing is undone by arithmetic, so removing the last value
//! restores the original state exactly. A fault that hits one resource twice, such as two hosts on
//! a shared device, has two values.
//!
//! The combined result must not depend on the order of the values.

/// The values that active faults have applied to one resource, each with the index of its plan
/// entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ActiveFaultValues<T>(Vec<(usize, T)>);

impl<T> Default for ActiveFaultValues<T> {
    fn default() -> ActiveFaultValues<T> {
        ActiveFaultValues(Vec::new())
    }
}

impl<T: Copy> ActiveFaultValues<T> {
    /// Adds a value for a plan entry.
    pub fn put(&mut self, plan_entry: usize, value: T) {
        self.0.push((plan_entry, value));
    }

    /// Removes and returns the plan entry's latest value, or `None` if it has none.
    pub fn take(&mut self, plan_entry: usize) -> Option<T> {
        let i = self.0.iter().rposition(|(owner, _)| *owner == plan_entry)?;
        Some(self.0.remove(i).1)
    }

    /// Whether the plan entry has a value.
    pub fn has(&self, plan_entry: usize) -> bool {
        self.0.iter().any(|(owner, _)| *owner == plan_entry)
    }

    /// Whether there are no values.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The plan entry that added the latest remaining value. Effects are attributed to it.
    pub fn latest_plan_entry(&self) -> Option<usize> {
        self.0.last().map(|(plan_entry, _)| *plan_entry)
    }

    /// The plan entry that most recently added this value.
    pub fn latest_plan_entry_with(&self, value: T) -> Option<usize>
    where
        T: PartialEq,
    {
        self.0.iter().rfind(|(_, stored)| *stored == value).map(|(plan_entry, _)| *plan_entry)
    }

    /// Iterates over all values.
    pub fn all(&self) -> impl Iterator<Item = T> + '_ {
        self.0.iter().map(|(_, value)| *value)
    }
}
