//! Which hosts have one disk. Containers that share a volume are on one machine, so its disk has all
//! of their files, and one journal.

use std::ops::{Index, IndexMut};

use host::simulated::services::ServiceSpec;

use super::disk::HostDisk;

/// The disks, indexed by any host that uses them.
#[derive(Default)]
pub(super) struct Disks {
    /// One for each host. Only those of owners are used.
    disks: Vec<HostDisk>,
    /// By host: the first of the hosts on its disk.
    owners: Vec<usize>,
}

impl Disks {
    pub fn new(disks: Vec<HostDisk>) -> Disks {
        Disks { owners: (0..disks.len()).collect(), disks }
    }

    /// Joins the disks of the hosts that share a volume, even through others.
    pub fn share(&mut self, specs: &[ServiceSpec]) {
        for (host, spec) in specs.iter().enumerate() {
            let is_common = |name| spec.shared_volumes.contains(name);
            for earlier in (0..host).filter(|it| specs[*it].shared_volumes.iter().any(is_common)) {
                let kept = self.owners[host].min(self.owners[earlier]);
                let replaced = self.owners[host].max(self.owners[earlier]);
                self.owners.iter_mut().filter(|it| **it == replaced).for_each(|it| *it = kept);
            }
        }
    }

    pub fn owner_of(&self, host: usize) -> usize {
        self.owners[host]
    }

    /// In order, and with `host` itself.
    pub(crate) fn users_of(&self, host: usize) -> Vec<usize> {
        (0..self.owners.len()).filter(|other| self.owners[*other] == self.owners[host]).collect()
    }

    /// Each disk once.
    pub fn iter(&self) -> impl Iterator<Item = &HostDisk> {
        self.disks.iter().filter(|disk| self.owners[disk.host] == disk.host)
    }
}

impl Index<usize> for Disks {
    type Output = HostDisk;

    #[inline]
    fn index(&self, host: usize) -> &HostDisk {
        &self.disks[self.owners[host]]
    }
}

impl IndexMut<usize> for Disks {
    #[inline]
    fn index_mut(&mut self, host: usize) -> &mut HostDisk {
        &mut self.disks[self.owners[host]]
    }
}

#[test]
fn hosts_that_share_through_a_third_have_one_disk() {
    let spec = |names: &str| ServiceSpec {
        shared_volumes: names.split_whitespace().map(String::from).collect(),
        ..ServiceSpec::default()
    };
    let mut disks = Disks { disks: Vec::new(), owners: (0..6).collect() };
    disks.share(&["", "a", "b", "c", "b a"].map(spec));
    assert_eq!(disks.owners, [0, 1, 1, 3, 1, 5]);
    assert_eq!(disks.users_of(4), [1, 2, 4]);
}
