//! The rules of `fsync_before_use` for snapshots. A snapshot that replaces the log is durable, and it
//! and its bases are kept until a later one replaces it.

use std::collections::BTreeMap;

use seed::check::CheckView;

use crate::common::rule::BrokenRule;

/// The snapshot files of one host.
#[derive(Default)]
pub(super) struct SnapshotFiles {
    /// The base of each file. It is `None` for a full snapshot, and for a name that was given to
    /// files with different bases, any of which may be on the disk.
    bases: BTreeMap<String, Option<String>>,
    /// How many files have been given each name since the boot.
    copies: BTreeMap<String, u32>,
    /// The snapshot that each group recorded last in this boot.
    recorded: BTreeMap<u32, String>,
}

impl SnapshotFiles {
    pub(super) fn on_boot(&mut self) {
        self.copies.clear();
        self.recorded.clear();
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
        path: &str,
    ) -> Result<(), BrokenRule> {
        self.recorded.insert(group, path.into());
        // A second copy, as from a repeated transfer, may just be replacing the durable one.
        require!(
            view.is_durable(host, path)
                || self.copies.get(path) > Some(&1)
                || view.has_silent_data_loss(host),
            "snapshot_not_durable",
            "let {path} replace its log before that file was durable"
        );
        for base in self.chain(path).skip(1) {
            require!(
                view.file_count_with_prefix(host, base) > 0 || is_damaged(view, host),
                "needed_snapshot_deleted",
                "let {path} replace its log after deleting its base {base}"
            );
        }
        Ok(())
    }

    pub(super) fn check_deletion(
        &self,
        view: &CheckView<'_>,
        host: usize,
        path: &str,
    ) -> Result<(), BrokenRule> {
        for recorded in self.recorded.values() {
            require!(
                self.chain(recorded).all(|it| it != path) || is_damaged(view, host),
                "needed_snapshot_deleted",
                "deletes {path}, without which it cannot start from {recorded}"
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

fn is_damaged(view: &CheckView<'_>, host: usize) -> bool {
    view.has_disk_damage(host) || view.has_silent_data_loss(host)
}
