//! The group coordinator's access to the metadata log. Group entries are proposed here and applied
//! to the group store on every broker. The controller also tracks how long groups have been empty.
//! It measures this on its own clock, so a deposed controller loses the time since its last entry.
//! Groups with neither members nor offsets are deleted after ten minutes, or as soon as the limit on
//! groups rejects a new one.
//!
//! Groups are the only unbounded source of entries. So that a topic can still be deleted, their
//! entries are rejected while a majority would have to include a broker with critical disk space.
//!
//! Membership is managed by the coordinator, in `crate::groups`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use host::{Mono, Mutex};
use kafka_protocol::ResponseError;

use super::command::{CommandResult, MetadataCommand};
use super::{ControlPlane, METADATA_RAFT_GROUP};
use crate::groups::entry::GroupLogEntry;
use crate::groups::store::GroupStore;
use crate::rules::InjectedBugs;

/// The maximum interval between updates of the idle time of empty groups.
const GROUP_AGING_INTERVAL_MAX: Duration = Duration::from_secs(600);
/// How long a group with neither members nor offsets is kept. Kafka deletes it at its next check
/// for expired offsets, which runs at this interval by default.
const UNUSED_GROUP_RETENTION_MS: u64 = 600_000;

/// An upper estimate of the bytes that the WAL adds to an entry.
const WAL_ENTRY_OVERHEAD_BYTES: u64 = 128;

/// A handle to the group store. Clones share the same store.
#[derive(Clone, Default)]
pub(crate) struct SharedGroupStore(Arc<Mutex<GroupStore>>);

impl SharedGroupStore {
    /// Calls `f` with the store locked for reading.
    pub(crate) fn with<T>(&self, f: impl FnOnce(&GroupStore) -> T) -> T {
        f(&self.0.lock())
    }

    /// Calls `change` with the store locked for writing. Used only to apply the log.
    pub(super) fn with_mut<T>(&self, change: impl FnOnce(&mut GroupStore) -> T) -> T {
        change(&mut self.0.lock())
    }
}

/// The start of the time that the controller has not yet added to the idle time of empty groups.
#[derive(Debug, Default)]
pub(super) struct GroupIdleTimer(Option<Mono>);

impl GroupIdleTimer {
    /// Returns the elapsed time to record in the log, once at least `step` has passed. The timer
    /// runs only while `has_empty_groups` is true.
    fn take_elapsed(
        &mut self,
        now: Mono,
        has_empty_groups: bool,
        step: Duration,
    ) -> Option<Duration> {
        let since = has_empty_groups.then(|| *self.0.get_or_insert(now));
        self.0 = since;
        let elapsed = now.since(since?);
        (elapsed >= step).then(|| {
            self.0 = Some(now);
            elapsed
        })
    }
}

impl ControlPlane {
    /// The consumer group state built from the metadata log.
    pub(crate) fn group_store(&self) -> &SharedGroupStore {
        &self.group_store
    }

    /// The injected bugs that are enabled.
    pub(crate) fn bugs(&self) -> InjectedBugs {
        self.bugs
    }

    /// Waits until this broker has applied everything that was acknowledged anywhere before the
    /// call. Fails unless this broker is the controller.
    pub(crate) async fn read_barrier(&self) -> Result<(), ResponseError> {
        let read = self.raft().read(METADATA_RAFT_GROUP);
        match self.host.clock().timeout(self.request_timeout(), read).await {
            Some(Ok(())) => Ok(()),
            Some(Err(_)) => Err(ResponseError::NotCoordinator),
            None => Err(ResponseError::CoordinatorNotAvailable),
        }
    }

    /// Appends a group entry to the metadata log. An error means either that the group store
    /// rejected the entry or that the outcome is unknown.
    pub(crate) async fn append_group_entry(
        &self,
        entry: &GroupLogEntry,
    ) -> Result<(), ResponseError> {
        match self.propose_group_entry(entry).await {
            Err(ResponseError::GroupMaxSizeReached) => {
                self.delete_unused_groups(0).await?;
                self.propose_group_entry(entry).await
            }
            outcome => outcome,
        }
    }

    /// Deletes the groups that have had neither members nor offsets for `min_idle_ms`.
    async fn delete_unused_groups(&self, min_idle_ms: u64) -> Result<(), ResponseError> {
        let has_unused =
            |store: &GroupStore| store.iter().any(|(_, stored)| stored.is_unused_for(min_idle_ms));
        if !self.group_store.with(has_unused) {
            return Ok(());
        }
        self.propose_group_entry(&GroupLogEntry::DeleteUnusedGroups { min_idle_ms }).await
    }

    /// Whether an entry of `bytes` bytes can be committed without using critical disk space.
    fn has_space_for_group_entry(&self, bytes: u64) -> bool {
        let headroom = self.sessions.lock().group_headroom.clone();
        let mut is_critical: BTreeMap<i32, bool> =
            headroom.into_iter().map(|(id, headroom)| (id, headroom < bytes)).collect();
        is_critical.insert(self.broker_id, self.disk_reserve.is_critical_after(bytes));
        if !is_critical.values().any(|critical| *critical) {
            return true;
        }
        let with_space = self.metadata.with_applied_image(|image| {
            let alive = image.brokers.keys().filter(|id| image.is_alive(**id));
            alive.filter(|id| is_critical.get(id) != Some(&true)).count()
        });
        with_space > self.cluster_members.all.len() / 2
    }

    async fn propose_group_entry(&self, entry: &GroupLogEntry) -> Result<(), ResponseError> {
        let bytes: Bytes = entry.encode().into();
        let wal_bytes = bytes.len() as u64 + WAL_ENTRY_OVERHEAD_BYTES;
        if !self.has_space_for_group_entry(wal_bytes) && !self.bugs.groups_use_reserve {
            return Err(ResponseError::CoordinatorNotAvailable);
        }
        self.disk_reserve.record_metadata_write(wal_bytes);
        for headroom in self.sessions.lock().group_headroom.values_mut() {
            *headroom = headroom.saturating_sub(wal_bytes);
        }
        let command = MetadataCommand::ApplyGroupEntry { kind: bytes[0] };
        match self.propose_with_payload(&command, bytes).await {
            CommandResult::Rejected { error_code } => {
                Err(match ResponseError::try_from_code(error_code) {
                    Some(ResponseError::NotController) | None => ResponseError::NotCoordinator,
                    Some(ResponseError::RequestTimedOut) => ResponseError::CoordinatorNotAvailable,
                    Some(why) => why,
                })
            }
            _ => Ok(()),
        }
    }

    /// Adds the elapsed time to the idle time of empty groups, and deletes those that expired.
    pub(super) async fn age_empty_groups(&self, idle_timer: &mut GroupIdleTimer) {
        let retention = self.config.offsets_retention;
        let has_empty_groups = self.group_store.with(GroupStore::has_empty_groups);
        let step = (retention / 100).min(GROUP_AGING_INTERVAL_MAX);
        if let Some(elapsed) = idle_timer.take_elapsed(self.host.now(), has_empty_groups, step) {
            let ms = |span: Duration| u64::try_from(span.as_millis()).unwrap_or(u64::MAX);
            // Errors are ignored: the next controller continues from the idle times in the log.
            let _ = self
                .append_group_entry(&GroupLogEntry::AgeEmptyGroups {
                    elapsed_ms: ms(elapsed),
                    max_idle_ms: ms(retention),
                })
                .await;
            let _ = self.delete_unused_groups(UNUSED_GROUP_RETENTION_MS).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn idle_timer_runs_only_while_a_group_is_empty() {
        let mut idle_timer = GroupIdleTimer::default();
        let step = Duration::from_secs(10);
        let at = |s: u64| Mono(s * 1_000_000_000);
        let steps: Vec<Option<u64>> =
            [(5, true), (14, true), (15, true), (16, false), (90, true), (99, true), (101, true)]
                .into_iter()
                .map(|(s, has_empty_groups)| {
                    idle_timer
                        .take_elapsed(at(s), has_empty_groups, step)
                        .map(|elapsed| elapsed.as_secs())
                })
                .collect();
        assert_eq!(steps, [None, None, Some(10), None, None, None, Some(11)]);
    }
}
