//! When directory entries become durable. With `ext4`, an fsync of any file commits the whole
//! journal, and so does a timer. With `posix`, only an fsync of a directory does. Source: ext4(5),
//! fsync(2).

use std::cell::Cell;
use std::io;
use std::rc::Rc;
use std::time::Duration;

use host::Host;

use crate::Journal;
use crate::sched::Tasks;

/// ext4's mount option `commit`.
const COMMIT_INTERVAL: Duration = Duration::from_secs(5);

pub(super) struct JournalState {
    pub mode: Journal,
    host: Host,
    tasks: Rc<Tasks>,
    /// The number of changes to directory entries, and how many of them are durable.
    change_count: Cell<u64>,
    committed_count: Cell<u64>,
    is_commit_scheduled: Cell<bool>,
}

impl JournalState {
    pub fn new(mode: Journal, host: &Host, tasks: &Rc<Tasks>) -> Rc<JournalState> {
        Rc::new(JournalState {
            mode,
            host: host.clone(),
            tasks: tasks.clone(),
            // Changes from before a crash may not be committed yet.
            change_count: Cell::new(1),
            committed_count: Cell::new(0),
            is_commit_scheduled: Cell::new(false),
        })
    }

    pub fn on_change(self: &Rc<Self>) {
        self.change_count.update(|count| count + 1);
        if self.mode == Journal::Posix || self.is_commit_scheduled.replace(true) {
            return;
        }
        let journal = self.clone();
        self.tasks.spawn_detached(async move {
            journal.host.clock().sleep(COMMIT_INTERVAL).await;
            journal.is_commit_scheduled.set(false);
            // A later commit repeats one that fails.
            let _ = journal.commit().await;
        });
    }

    /// Makes the changes so far durable.
    pub async fn commit(&self) -> io::Result<()> {
        let change_count = self.change_count.get();
        if self.committed_count.get() < change_count {
            self.host.disk().sync_dir().await?;
            self.committed_count.update(|committed| committed.max(change_count));
        }
        Ok(())
    }
}
