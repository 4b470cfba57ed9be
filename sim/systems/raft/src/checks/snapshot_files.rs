//! The rules of `fsync_before_use` for snapshots. A snapshot that replaces the log is durable, and it
//! and its bases are kept until the WAL durably records a later one. A node finds the bases through
//! the files' headers, so on a damaged disk it may delete one.

use std::collections::BTreeMap;

use generic_checks::common::rule::BrokenRule;
use raft_driver::event::wal_file;
use seed::check::CheckView;

/// A snapshot, and where its record ends in the WAL.
pub(super) struct SnapshotRecord {
    pub(super) path: String,
    pub(super) wal_segment: u64,
    /// 0 once the record is known to be durable.
    pub(super) wal_end: u64,
}

/// The snapshot files of one host.
#[derive(Default)]
pub(super) struct SnapshotFiles {
    /// The base of each file. It is `None` for a full snapshot, and for a name that was given to
    /// files with different bases, any of which may be on the disk.
    bases: BTreeMap<String, Option<String>>,
    /// How many files have been given each name since the boot.
    copies: BTreeMap<String, u32>,
    /// For each group, the snapshots that its next boot may start from, oldest first.
    recorded: BTreeMap<u32, Vec<SnapshotRecord>>,
    boot: u32,
}

impl SnapshotFiles {
    /// Forgets what applied only to an earlier boot.
    pub(super) fn in_boot(&mut self, boot: u32) -> &mut SnapshotFiles {
        if std::mem::replace(&mut self.boot, boot) != boot {
            self.copies.clear();
            self.recorded.clear();
        }
        self
    }

    pub(super) fn on_loaded(&mut self, group: u32, path: &str) {
        self.recorded
            .insert(group, vec![SnapshotRecord { path: path.into(), wal_segment: 0, wal_end: 0 }]);
    }

    pub(super) fn on_named(&mut self, path: &str, base: Option<&String>) {
        *self.copies.entry(path.into()).or_default() += 1;
        let known = self.bases.entry(path.into()).or_insert_with(|| base.cloned());
        known.take_if(|known| Some(&*known) != base);
    }

    pub(super) fn check_recorded(
        &mut self,
        view: &CheckView<'_>,
        host: usize,
        group: u32,
        record: SnapshotRecord,
    ) -> Result<(), BrokenRule> {
        let path = &record.path;
        // A second copy, as from a repeated transfer, may just be replacing the durable one.
        require!(
            view.is_durable(host, path) || self.copies.get(path) > Some(&1),
            "snapshot_not_durable",
            "let {path} replace its log before that file was durable"
        );
        self.check_bases(path, |base| {
            view.file_count_with_prefix(host, base) > 0 || view.has_disk_damage(host)
        })?;
        self.recorded.entry(group).or_default().push(record);
        Ok(())
    }

    fn check_bases(&self, path: &str, may_exist: impl Fn(&str) -> bool) -> Result<(), BrokenRule> {
        for base in self.chain(path).skip(1) {
            require!(
                may_exist(base),
                "needed_snapshot_deleted",
                "let {path} replace its log after deleting its base {base}"
            );
        }
        Ok(())
    }

    /// Forgets the snapshots that a durable record has superseded.
    pub(super) fn advance(&mut self, view: &CheckView<'_>, host: usize, oldest_segment: u64) {
        for records in self.recorded.values_mut() {
            let last_durable = records.iter().rposition(|it| {
                it.wal_segment < oldest_segment
                    || view.durable_len(host, &wal_file(it.wal_segment)) >= it.wal_end
            });
            if let Some(at) = last_durable {
                records.drain(..at);
                records[0].wal_end = 0;
            }
        }
    }

    /// Checks a node's own snapshot at `index`, up to which it will now compact its WAL.
    pub(super) fn check_finished(&self, group: u32, index: u64) -> Result<(), BrokenRule> {
        let path = format!("snap/{group}-{index:016}");
        let mut records = self.recorded.get(&group).into_iter().flatten();
        require!(
            records.all(|it| it.path != path || it.wal_end == 0),
            "snapshot_record_not_durable",
            "compacts its log before the WAL's record of {path} is durable"
        );
        Ok(())
    }

    pub(super) fn check_deletion(
        &self,
        view: &CheckView<'_>,
        host: usize,
        path: &str,
    ) -> Result<(), BrokenRule> {
        for SnapshotRecord { path: recorded, .. } in self.recorded.values().flatten() {
            require!(
                self.chain(recorded).all(|it| it != path) || view.has_disk_damage(host),
                "needed_snapshot_deleted",
                "deletes {path}, although its next boot may start from {recorded}"
            );
        }
        Ok(())
    }

    /// A file and its bases, newest first.
    fn chain<'a>(&'a self, path: &'a str) -> impl Iterator<Item = &'a str> {
        // Names sort by index. The filter ends the cycle that a faulty node could report.
        std::iter::successors(Some(path), |path| {
            self.bases.get(*path)?.as_deref().filter(|base| base < path)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn snapshot_needs_every_base_back_to_a_full_snapshot() {
        let mut files = SnapshotFiles::default();
        for (path, base) in [("1", None), ("2", None), ("3", Some("2")), ("4", Some("3"))] {
            files.on_named(path, base.map(String::from).as_ref());
        }
        let is_needed = |deleted| files.check_bases("4", |base| base != deleted).is_err();
        assert_eq!(["1", "2", "3"].map(is_needed), [false, true, true]);
    }
}
