//! Sends a leader's high watermark to the metadata, and tells the partition when it is committed.

use std::time::Duration;

use host::Thread;
use kafka_protocol::ResponseError;

use super::{Replica, ReplicaContext};

/// Delay before retrying an update that the metadata log rejected, or committed in another epoch.
const RETRY_DELAY: Duration = Duration::from_millis(100);

impl Replica {
    /// Propagates the current high watermark as `watermark_update` prescribes. A task on `thread`
    /// must call this before it acknowledges records. An error is the code and reason of a rejection.
    pub(crate) async fn propagate_watermark(
        &self,
        thread: &Thread,
    ) -> Result<(), (ResponseError, &'static str)> {
        let (epoch, end) = self.with_partition(|p| (p.leader_epoch(), p.high_watermark()));
        let update = self.context.watermark_updater.update(thread, &self.partition_id, end).await;
        let commit_epoch =
            update.map_err(|_| (ResponseError::KafkaStorageError, "watermark_not_noted"))?;
        if !self.rules().exposes_logged_watermark {
            return Ok(());
        }
        if commit_epoch != Some(epoch) {
            // The successor may have started below these records, and would hide them.
            return Err((ResponseError::NotLeaderOrFollower, "leads_no_more"));
        }
        self.with_partition_mut(|partition| partition.on_watermark_logged(epoch, end));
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
        while watermark_updater.commit(&self.partition_id, end).await.ok() != Some(epoch) {
            host.clock().sleep(RETRY_DELAY).await;
            // A later high watermark has another task.
            let is_current = self.with_partition(|p| {
                p.is_leader() && p.leader_epoch() == epoch && p.high_watermark() == end
            });
            if !is_current {
                return;
            }
        }
        self.with_partition_mut(|partition| partition.on_watermark_logged(epoch, end));
    }
}
