//! This broker's view of the cluster metadata: the shared image built from the log, and a version
//! that increases when a broker, topic, leader or ISR changes. Readers get an immutable snapshot,
//! and waiters are woken when there is a newer version.
//!
//! Two features model the behaviour of a real broker:
//!
//! - A high watermark can be set locally. It is stored beside the image, appears in snapshots and
//!   is lost when the process exits. This models that broker's fast path after a bug fix, which
//!   left it with stale watermarks after a restart.
//! - Without metadata replication, a broker sees the partitions that it leads but not those that it
//!   should follow. This models a metadata replicator that was given no peers.
//!
//! Metadata responses to clients are built in `topics`.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;

use host::Mutex;

use tokio::sync::Notify;

use super::command::{CommandResult, MetadataCommand};
use super::image::{ImageChange, MetadataImage, TopicImage};
use crate::place::PartitionId;

/// A handle to this broker's view of the metadata. Clones share the same state.
#[derive(Clone)]
pub(crate) struct MetadataCache {
    shared: Arc<MetadataCacheShared>,
}

struct MetadataCacheShared {
    state: Mutex<MetadataCacheState>,
    change_notify: Notify,
    /// This broker's id, if the partitions that it should follow are hidden from it.
    hide_follower_roles_of: Option<i32>,
}

#[derive(Default)]
struct MetadataCacheState {
    applied_image: MetadataImage,
    version: u64,
    /// High watermarks that were set locally and are not in the log.
    local_watermarks: BTreeMap<PartitionId, i64>,
    /// The cached snapshot of the current image, built on first use.
    cached_image: Option<Arc<MetadataImage>>,
    /// The cached snapshot with this broker's followed partitions hidden.
    cached_filtered_image: Option<Arc<MetadataImage>>,
}

impl MetadataCacheState {
    fn drop_cached_snapshots(&mut self) {
        (self.cached_image, self.cached_filtered_image) = (None, None);
    }

    fn cached_image(&mut self) -> Arc<MetadataImage> {
        let build = || {
            let mut image = self.applied_image.clone();
            self.local_watermarks
                .iter()
                .for_each(|(partition_id, end)| image.raise_watermark_locally(partition_id, *end));
            Arc::new(image)
        };
        self.cached_image.get_or_insert_with(build).clone()
    }
}

impl MetadataCache {
    /// Creates empty metadata. If `hide_followed_from` is this broker's id, the partitions that it
    /// should follow are hidden from it.
    pub(crate) fn new(hide_followed_from: Option<i32>) -> MetadataCache {
        let shared = MetadataCacheShared {
            state: Mutex::default(),
            change_notify: Notify::new(),
            hide_follower_roles_of: hide_followed_from,
        };
        MetadataCache { shared: Arc::new(shared) }
    }

    /// Returns a snapshot of the metadata, with followed partitions hidden if metadata replication
    /// is off.
    pub(crate) fn image(&self) -> Arc<MetadataImage> {
        let mut state = self.shared.state.lock();
        let snapshot = state.cached_image();
        let Some(me) = self.shared.hide_follower_roles_of else { return snapshot };
        let filtered = state
            .cached_filtered_image
            .get_or_insert_with(|| Arc::new(clear_followed_leaders(&snapshot, me)));
        filtered.clone()
    }

    /// Returns an unfiltered snapshot of the metadata, for responses to clients.
    pub(crate) fn image_for_clients(&self) -> Arc<MetadataImage> {
        self.shared.state.lock().cached_image()
    }

    /// The version of the snapshot that `image` returns.
    pub(crate) fn version(&self) -> u64 {
        self.shared.state.lock().version
    }

    /// Waits until the version exceeds `seen`, and returns it. Watermark updates do not change the
    /// version.
    pub(crate) async fn wait_for_change(&self, seen: u64) -> u64 {
        loop {
            let mut notified = pin!(self.shared.change_notify.notified());
            notified.as_mut().enable();
            let version = self.version();
            if version > seen {
                return version;
            }
            notified.await;
        }
    }

    /// Waits until `f` returns `Some` for the unfiltered image, and returns that value.
    pub(crate) async fn wait_for<T>(&self, f: impl Fn(&MetadataImage) -> Option<T>) -> T {
        loop {
            let seen = self.version();
            if let Some(found) = f(&self.image_for_clients()) {
                return found;
            }
            self.wait_for_change(seen).await;
        }
    }

    /// Raises a high watermark in this broker's memory only.
    pub(crate) fn raise_local_watermark(&self, partition_id: &PartitionId, end: i64) {
        let mut state = self.shared.state.lock();
        let watermark = state.local_watermarks.entry(partition_id.clone()).or_insert(end);
        *watermark = end.max(*watermark);
        state.drop_cached_snapshots();
    }

    /// Calls `f` with the image built from the log, which excludes local watermarks.
    pub(crate) fn with_applied_image<T>(&self, f: impl FnOnce(&MetadataImage) -> T) -> T {
        f(&self.shared.state.lock().applied_image)
    }

    /// Applies the command of the log entry at `index`.
    pub(super) fn apply(&self, index: u64, command: &MetadataCommand) -> CommandResult {
        let mut state = self.shared.state.lock();
        let (outcome, change) = state.applied_image.apply(index, command);
        if let (
            MetadataCommand::DeleteTopic { .. },
            MetadataCacheState { applied_image, local_watermarks, .. },
        ) = (command, &mut *state)
        {
            local_watermarks
                .retain(|partition_id, _| applied_image.topics.contains_key(&partition_id.topic));
        }
        state.drop_cached_snapshots();
        if change == ImageChange::Metadata {
            state.version += 1;
            drop(state);
            self.shared.change_notify.notify_waiters();
        }
        outcome
    }

    /// Replaces the image with one restored from a Raft snapshot.
    pub(super) fn replace_image(&self, image: MetadataImage) {
        let mut state = self.shared.state.lock();
        if state.applied_image.initial_leader_epoch != image.initial_leader_epoch {
            // Topics were deleted, and may have been recreated.
            state.local_watermarks.clear();
        }
        state.applied_image = image;
        state.version += 1;
        state.drop_cached_snapshots();
        drop(state);
        self.shared.change_notify.notify_waiters();
    }
}

/// Returns a copy of `image` in which every partition that broker `me` should follow has no leader.
fn clear_followed_leaders(image: &MetadataImage, me: i32) -> MetadataImage {
    let mut filtered = image.clone();
    for topic in filtered.topics.values_mut() {
        let follows = |leader: i32, replicas: &[i32]| leader != me && replicas.contains(&me);
        if topic.partitions.iter().any(|state| follows(state.leader, &state.replicas)) {
            let topic: &mut TopicImage = Arc::make_mut(topic);
            for state in &mut topic.partitions {
                if follows(state.leader, &state.replicas) {
                    Arc::make_mut(state).leader = -1;
                }
            }
        }
    }
    filtered
}

#[cfg(test)]
mod tests {
    use super::*;
    use test_machine::poll_once;

    use crate::control::command::ElectionPolicy;
    use crate::control::image_tests;

    fn register_broker(metadata: &MetadataCache, index: u64, broker: i32) {
        let command =
            image_tests::register_command(broker, u128::from(index), ElectionPolicy::Clean);
        metadata.apply(index, &command);
    }

    fn create_test_topic(metadata: &MetadataCache) {
        (1..=3).for_each(|broker| register_broker(metadata, broker as u64, broker));
        let name: Arc<str> = "t".into();
        let create = MetadataCommand::CreateTopic {
            placement_host_count: 3,
            partition_count: 3,
            replication_factor: 3,
            name,
        };
        assert_eq!(metadata.apply(4, &create), CommandResult::TopicCreated { topic_id: 4 });
    }

    #[test]
    fn snapshot_is_immutable_and_watermarks_do_not_bump_version() {
        let metadata = MetadataCache::new(None);
        create_test_topic(&metadata);
        let before = metadata.image();
        let version = metadata.version();
        metadata.apply(5, &MetadataCommand::RaiseWatermarks { watermarks: vec![(4, 1, 7)] });
        assert_eq!(metadata.version(), version);
        assert_eq!(before.partition("t", 1).unwrap().high_watermark, 0);
        assert_eq!(metadata.image().partition("t", 1).unwrap().high_watermark, 7);
        register_broker(&metadata, 6, 2);
        assert_eq!(metadata.version(), version + 1);
    }

    #[test]
    fn local_watermark_is_visible_but_not_in_the_log() {
        let metadata = MetadataCache::new(None);
        create_test_topic(&metadata);
        let hash = metadata.with_applied_image(MetadataImage::hash);
        metadata.raise_local_watermark(&PartitionId::new("t", 2), 9);
        metadata.raise_local_watermark(&PartitionId::new("t", 2), 8);
        metadata.raise_local_watermark(&PartitionId::new("unknown", 0), 1);
        assert_eq!(metadata.image().partition("t", 2).unwrap().high_watermark, 9);
        assert_eq!(metadata.with_applied_image(MetadataImage::hash), hash);
        metadata.apply(5, &MetadataCommand::RaiseWatermarks { watermarks: vec![(4, 2, 20)] });
        assert_eq!(metadata.image().partition("t", 2).unwrap().high_watermark, 20);
    }

    #[test]
    fn without_metadata_replication_broker_sees_only_partitions_it_leads() {
        let metadata = MetadataCache::new(Some(1));
        create_test_topic(&metadata);
        let leaders = |image: Arc<MetadataImage>| -> Vec<i32> {
            image.topics["t"].partitions.iter().map(|state| state.leader).collect()
        };
        assert_eq!(leaders(metadata.image_for_clients()), [1, 2, 3]);
        assert_eq!(leaders(metadata.image()), [1, -1, -1]);
    }

    #[test]
    fn waiters_are_woken_on_change() {
        let metadata = MetadataCache::new(None);
        let mut changed = pin!(metadata.wait_for_change(0));
        assert_eq!(poll_once(changed.as_mut()), None);
        register_broker(&metadata, 1, 1);
        assert_eq!(poll_once(changed), Some(1));
        let mut broker_alive = pin!(metadata.wait_for(|image| image.is_alive(2).then_some(7)));
        assert_eq!(poll_once(broker_alive.as_mut()), None);
        register_broker(&metadata, 2, 2);
        assert_eq!(poll_once(broker_alive), Some(7));
    }
}
