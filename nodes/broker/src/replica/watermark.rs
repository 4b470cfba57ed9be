//! Sends a leader's high watermark to the metadata, and tells the partition when it is committed.

use std::io;
use std::time::Duration;

use host::Thread;

use super::{Replica, ReplicaContext};

/// Delay before retrying an update that the metadata log rejected.
const RETRY_DELAY: Duration = Duration::from_millis(100);

impl Replica {
    /// Propagates the current high watermark as `watermark_update` prescribes. A task on `thread`
    /// must call this before it acknowledges records.
    pub(crate) async fn propagate_watermark(&self, thread: &Thread) -> io::Result<()> {
        let end = self.with_partition(|partition| partition.high_watermark());
        let logged_in =
            self.context.watermark_updater.update(thread, &self.partition_id, end).await?;
        if let Some(epoch) = logged_in {
            self.with_partition_mut(|partition| partition.on_watermark_logged(epoch, end));
        }
        Ok(())
    }

    /// Spawns a task that commits high watermark `end` of leader epoch `epoch` to the metadata log.
    /// With acks=0 or acks=1, no request waits for the high watermark, so none would commit it.
    pub(super) fn spawn_watermark_logger(&self, epoch: i32, end: i64) {
        let Some(replica) = self.weak_self.upgrade() else { return };
        let task = async move { replica.log_watermark(epoch, end).await };
        drop(self.context.thread.spawn("log_watermark", task));
    }

    async fn log_watermark(&self, epoch: i32, end: i64) {
        let ReplicaContext { host, watermark_updater, .. } = &*self.context;
        loop {
            if let Ok(logged_in) = watermark_updater.commit(&self.partition_id, end).await {
                return self.with_partition_mut(|p| p.on_watermark_logged(logged_in, end));
            }
            host.clock().sleep(RETRY_DELAY).await;
            // A later high watermark has another task.
            let is_current = self.with_partition(|p| {
                p.is_leader() && p.leader_epoch() == epoch && p.high_watermark() == end
            });
            if !is_current {
                return;
            }
        }
    }
}
