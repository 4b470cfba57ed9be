//! The search's visited set: an open-addressing hash table of 128-bit keys that grows by doubling.
//! It has no removal and no iteration order. Zero marks an empty slot, so key 0 is stored as 1.
//! Growth stops at 512 MB, after which new keys are not stored and their nodes may be revisited.
//! The search defines the keys and must ensure that equal keys mean equal nodes.

/// The set of visited search nodes, as 128-bit keys.
#[derive(Default)]
pub(crate) struct VisitedSet {
    slots: Vec<u128>,
    len: usize,
}

/// The maximum size of the table.
const MAX_VISITED_SLOTS: usize = 1 << 25;

impl VisitedSet {
    /// Inserts the key and returns whether it is new.
    pub(crate) fn insert(&mut self, key: u128) -> bool {
        let key = key.max(1);
        if self.len * 2 >= self.slots.len() {
            if self.slots.len() == MAX_VISITED_SLOTS {
                return self.slots[self.find_slot(key)] == 0;
            }
            let old = std::mem::take(&mut self.slots);
            self.slots = vec![0; (old.len() * 2).max(64)];
            old.into_iter().filter(|key| *key != 0).for_each(|key| {
                let slot = self.find_slot(key);
                self.slots[slot] = key;
            });
        }
        let slot = self.find_slot(key);
        let new = self.slots[slot] == 0;
        self.slots[slot] = key;
        self.len += usize::from(new);
        new
    }

    /// Returns the slot that holds the key, or the empty slot where it belongs.
    fn find_slot(&self, key: u128) -> usize {
        let mask = self.slots.len() - 1;
        let mut slot = (key >> 64) as usize & mask;
        while self.slots[slot] != 0 && self.slots[slot] != key {
            slot = (slot + 1) & mask;
        }
        slot
    }
}
