//! The [sites](record::site) of a disk: writes, both ends of fsyncs, changes to metadata, and
//! messages that are sent before a write or a rename is durable.

use filesystem::{PendingWrite, SyncScope};
use hardware::files::FileNo;
use record::site::{SiteKind, push_path};

use super::disk::HostDisk;
use crate::world::env::Env;
use crate::world::sites::Visit;

/// Several hosts may use a disk, so each visit names its `host`.
impl HostDisk {
    #[inline]
    pub(super) fn visit_write_site(&self, env: &mut Env, host: usize, file: FileNo) {
        if env.sites.watches(host) {
            self.visit_file_site(env, host, SiteKind::Write, "write", Some(file));
        }
    }

    #[inline]
    pub(super) fn visit_sync_site(
        &self,
        env: &mut Env,
        host: usize,
        scope: &SyncScope,
        kind: SiteKind,
    ) {
        if env.sites.watches(host) {
            let verb = if kind == SiteKind::Fsync { "fsync" } else { "fsynced" };
            self.visit_file_site(env, host, kind, verb, scope.inode());
        }
    }

    fn visit_file_site(
        &self,
        env: &mut Env,
        host: usize,
        kind: SiteKind,
        verb: &str,
        file: Option<FileNo>,
    ) {
        let files = self.files();
        let write = file.and_then(|file| files.pending_write(file));
        let can_tear = kind != SiteKind::Fsynced && write == Some(PendingWrite::TearableAppend);
        let visit = Visit { host, kind, has_unsynced: files.has_unsynced(), can_tear };
        let write = write.map(|write| match write {
            PendingWrite::Append => "append",
            PendingWrite::TearableAppend => "append across blocks",
            PendingWrite::Overwrite => "overwrite",
        });
        let pending = match kind {
            // What matters after an fsync is whether it has left anything out.
            SiteKind::Fsynced => [visit.has_unsynced.then_some("more is unsynced"), None],
            // A write can reach the disk before the new size or name that it needs.
            SiteKind::Fsync => [write, file.and_then(|file| files.newest_pending_metadata(file))],
            _ => [write, None],
        };
        let path = file.and_then(|file| files.tree().name_of(file));
        env.visit_site(visit, |name| {
            name.extend([verb, " "]);
            push_path(name, path.as_deref().unwrap_or("(no name)"));
            match pending {
                [Some(first), Some(second)] => name.extend([" (", first, ", ", second, ")"]),
                [Some(only), None] | [None, Some(only)] => name.extend([" (", only, ")"]),
                [None, None] => {}
            }
        });
    }

    /// The message may acknowledge the pending change.
    #[cold]
    pub(crate) fn visit_send_site(&self, env: &mut Env, host: usize, to_host: usize) {
        let Some((verb, path)) = self.files().newest_pending_change() else { return };
        let receiver = if env.hosts.is_node(to_host) { "a server" } else { "a client" };
        let visit = Visit { has_unsynced: true, ..Visit::new(host, SiteKind::Send) };
        env.visit_site(visit, |name| {
            name.extend(["send to ", receiver, " (unsynced: ", verb, " "]);
            push_path(name, &path);
            name.push(')');
        });
    }

    /// Visits the site of the last change to metadata, unless it has been visited.
    pub(super) fn visit_metadata_site(&mut self, env: &mut Env, host: usize) {
        let change = env.sites.watches(host).then(|| self.files().last_metadata_change());
        let Some(change) = change.flatten().filter(|it| it.id != self.last_visited_operation)
        else {
            return;
        };
        self.last_visited_operation = change.id;
        let visit = Visit { has_unsynced: true, ..Visit::new(host, SiteKind::Metadata) };
        env.visit_site(visit, |name| {
            name.push_str(change.verb);
            name.push(' ');
            push_path(name, &change.name);
        });
    }
}
