//! All replicas on a broker. Opens the logs found on disk at boot and those that the metadata
//! assigns later, applies metadata changes to each partition, and assigns partitions to the fetcher
//! of each leader. Only changes since the last metadata image are applied.
//!
//! A deleted topic's replicas and directories are removed only after this boot has registered,
//! because only then is the metadata recent enough. A topic that is recreated under the same name
//! is a different topic. A marker file in each of its directories identifies it, so a broker that
//! was offline can recognise stale replicas. Not supported: partition reassignment.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;

use host::{Mutex, OpenMode};

use tokio::sync::Notify;
use tokio::sync::futures::Notified;

use crate::config::BrokerSettings;
use crate::control::{MetadataImage, TopicImage};
use crate::event::BrokerEvent as Event;
use crate::follow::ReplicaFetcher;
use crate::place::PartitionId;
use crate::replica::{Replica, ReplicaContext};

/// A replica and the marker id of its topic.
type ReplicaWithIncarnation = (Arc<Replica>, u64);
type ReplicasByTopic = BTreeMap<Arc<str>, BTreeMap<u32, ReplicaWithIncarnation>>;

/// The directory that a removed replica's files are moved to before they are deleted.
const TRASH_DIR: &str = "gone/";

/// The marker file of a clean shutdown.
pub(crate) const CLEAN_SHUTDOWN_FILE: &str = "log/stopped";

/// The replicas of a broker.
pub(crate) struct ReplicaManager {
    pub(crate) context: Arc<ReplicaContext>,
    settings: BrokerSettings,
    by_topic: Mutex<ReplicasByTopic>,
    /// One fetcher per leader id.
    fetchers: Mutex<BTreeMap<i32, Arc<ReplicaFetcher>>>,
    /// Notified when metadata has been applied to a partition.
    metadata_applied_notify: Notify,
}

impl ReplicaManager {
    /// Creates an empty set of replicas.
    pub(crate) fn new(context: Arc<ReplicaContext>, own: &BrokerSettings) -> ReplicaManager {
        ReplicaManager {
            context,
            settings: own.clone(),
            by_topic: Mutex::default(),
            fetchers: Mutex::default(),
            metadata_applied_notify: Notify::new(),
        }
    }

    /// Returns this broker's replica of a partition.
    pub(crate) fn get(&self, topic: &str, partition: i32) -> Option<Arc<Replica>> {
        let partition = u32::try_from(partition).ok()?;
        self.by_topic.lock().get(topic)?.get(&partition).map(|(replica, _)| replica.clone())
    }

    /// Returns all replicas, ordered by topic and partition.
    pub(crate) fn all_replicas(&self) -> Vec<Arc<Replica>> {
        self.all_with_incarnations().into_iter().map(|(replica, _)| replica).collect()
    }

    fn all_with_incarnations(&self) -> Vec<ReplicaWithIncarnation> {
        self.by_topic.lock().values().flat_map(BTreeMap::values).cloned().collect()
    }

    async fn open_replica(&self, partition_id: PartitionId, mark: u64) -> io::Result<Arc<Replica>> {
        let replica = Replica::open(&self.context, &self.settings, partition_id.clone()).await?;
        let mut all = self.by_topic.lock();
        let topic = all.entry(partition_id.topic).or_default();
        Ok(topic.entry(partition_id.partition).or_insert((replica, mark)).0.clone())
    }

    /// Opens every log on disk. Returns whether the previous shutdown was clean, and removes the
    /// marker so that it applies to this boot only.
    pub(crate) async fn open_existing_logs(&self) -> io::Result<bool> {
        let disk = self.context.host.disk();
        let names = disk.list("log/").await?;
        let clean_shutdown = names.iter().any(|name| name == CLEAN_SHUTDOWN_FILE);
        if clean_shutdown {
            disk.remove(CLEAN_SHUTDOWN_FILE).await?;
            disk.sync_dir().await?;
        }
        let mut partitions: Vec<(PartitionId, u64)> = Vec::new();
        for name in names {
            let Some((partition_id, file)) = parse_log_path(&name) else { continue };
            if partitions.last().is_none_or(|(last, _)| *last != partition_id) {
                partitions.push((partition_id, 0));
            }
            if let (Some(mark), Some((_, known))) =
                (parse_topic_marker_name(file), partitions.last_mut())
            {
                *known = mark;
            }
        }
        for (partition_id, mark) in partitions {
            self.open_replica(partition_id, mark).await?;
        }
        Ok(clean_shutdown)
    }

    /// Creates and opens a new replica of a partition.
    async fn create_replica(
        &self,
        partition_id: PartitionId,
        topic: &TopicImage,
    ) -> io::Result<Arc<Replica>> {
        let mark = topic.incarnation();
        if mark != 0 {
            let host = &self.context.host;
            let epoch = topic.initial_leader_epoch;
            host.emit(Event::Deleted { place: partition_id.clone(), epoch });
            // The marker file is empty and its name holds the id. Make it durable before the
            // directory has any other file.
            host.disk()
                .open(
                    &format!("log/{partition_id}/{mark}{TOPIC_MARKER_SUFFIX}"),
                    OpenMode::CreateIfMissing,
                )
                .await?;
            host.disk().sync_dir().await?;
        }
        self.open_replica(partition_id, mark).await
    }

    /// Removes the replicas of topics that were deleted, or replaced by a new topic with the same
    /// name.
    async fn remove_deleted_topics(&self, image: &MetadataImage) -> io::Result<()> {
        let mut removed = Vec::new();
        for (replica, mark) in self.all_with_incarnations() {
            let partition_id = &replica.partition_id;
            let topic = image.topics.get(&partition_id.topic);
            if topic.is_some_and(|topic| topic.incarnation() == mark) {
                continue;
            }
            if let Some(partitions) = self.by_topic.lock().get_mut(&partition_id.topic) {
                partitions.remove(&partition_id.partition);
            }
            replica.close_as_deleted().await;
            let epoch =
                topic.map_or(image.initial_leader_epoch, |topic| topic.initial_leader_epoch);
            self.context.host.emit(Event::Deleted { place: partition_id.clone(), epoch });
            removed.push(partition_id.to_string());
        }
        self.by_topic.lock().retain(|_, partitions| !partitions.is_empty());
        self.assign_fetchers();
        self.empty_trash().await?;
        if removed.is_empty() || self.context.rules.injected_bugs.deleted_topic_stays {
            return Ok(());
        }
        let disk = self.context.host.disk();
        let names = disk.list("log/").await?;
        let existing: BTreeSet<&str> = names.iter().filter_map(|n| n.split('/').nth(1)).collect();
        let removed = removed.iter().filter(|dir| existing.contains(dir.as_str()));
        // Use reusable numbers as names, because a directory stays on disk after its files are
        // deleted.
        for (number, dir) in removed.enumerate() {
            // Move the whole directory atomically and durably. A replica with only some of its
            // files would look corrupt.
            disk.rename(&format!("log/{dir}/"), &format!("{TRASH_DIR}{number}/")).await?;
        }
        disk.sync_dir().await?;
        self.empty_trash().await
    }

    async fn empty_trash(&self) -> io::Result<()> {
        let disk = self.context.host.disk();
        for file in disk.list(TRASH_DIR).await? {
            disk.remove(&file).await?;
        }
        Ok(())
    }

    /// Applies the metadata `image` to all partitions. `before` is the previously applied image.
    pub(crate) async fn apply_metadata(
        &self,
        before: &MetadataImage,
        image: &MetadataImage,
    ) -> io::Result<()> {
        let me = self.context.rules.broker_id;
        if before.initial_leader_epoch != image.initial_leader_epoch {
            self.remove_deleted_topics(image).await?;
        }
        let same_brokers = before.brokers == image.brokers;
        for (name, topic) in &image.topics {
            let known = before.topics.get(name);
            if same_brokers && known.is_some_and(|known| Arc::ptr_eq(known, topic)) {
                continue;
            }
            for (number, state) in topic.partitions.iter().enumerate() {
                if !state.replicas.contains(&me) {
                    continue;
                }
                let existing = self.get(name, number as i32);
                let is_new = existing.is_none();
                let replica = match existing {
                    Some(replica) => replica,
                    None => {
                        let partition_id =
                            PartitionId { topic: name.clone(), partition: number as u32 };
                        self.create_replica(partition_id, topic).await?
                    }
                };
                let before = known.filter(|_| !is_new).map(|known| &known.settings);
                if before.map_or(!topic.settings.is_empty(), |before| *before != topic.settings) {
                    replica.apply_topic_settings(&topic.settings, &self.settings);
                }
                let fenced = state.replicas.iter().copied().filter(|id| !image.is_alive(*id));
                replica.apply_metadata(state, &fenced.collect::<Vec<_>>()).await?;
                self.metadata_applied_notify.notify_waiters();
            }
        }
        self.assign_fetchers();
        self.metadata_applied_notify.notify_waiters();
        Ok(())
    }

    /// Completes the next time metadata has been applied to one or all partitions.
    pub(crate) fn wait_metadata_applied(&self) -> Notified<'_> {
        self.metadata_applied_notify.notified()
    }

    /// Assigns each followed partition to the fetcher for its leader.
    fn assign_fetchers(&self) {
        let mut lists: BTreeMap<i32, Vec<(Arc<Replica>, i32)>> = BTreeMap::new();
        for replica in self.all_replicas() {
            if let (Some(leader), epoch) =
                replica.with_partition(|p| (p.followed_leader(), p.leader_epoch()))
            {
                lists.entry(leader).or_default().push((replica, epoch));
            }
        }
        let mut fetchers = self.fetchers.lock();
        for leader in lists.keys() {
            fetchers
                .entry(*leader)
                .or_insert_with(|| ReplicaFetcher::start(&self.context, &self.settings, *leader));
        }
        for (leader, fetcher) in &*fetchers {
            fetcher.set_followed(lists.remove(leader).unwrap_or_default());
        }
    }

    /// Returns the number of writes waiting for fsync in the log with the longest queue, and that
    /// queue's capacity.
    pub(crate) fn max_queue_len_and_capacity(&self) -> (u64, u64) {
        let fills =
            self.all_replicas().into_iter().map(|replica| replica.log.queue_len_and_capacity());
        fills.max().unwrap_or((0, 1))
    }

    /// Returns the total size of all logs in bytes.
    pub(crate) fn log_bytes(&self) -> u64 {
        self.all_replicas().iter().map(|replica| replica.log.size_bytes()).sum()
    }

    /// Stops leading and following all partitions.
    pub(crate) async fn resign_for_shutdown(&self) {
        for replica in self.all_replicas() {
            replica.resign_for_shutdown().await;
        }
        self.assign_fetchers();
    }

    /// Makes all logs durable and closes them.
    pub(crate) async fn close(&self) {
        for replica in self.all_replicas() {
            replica.log.close().await;
        }
    }
}

/// Splits a path under `log/` into its partition and file name.
fn parse_log_path(name: &str) -> Option<(PartitionId, &str)> {
    let (dir, file) = name.strip_prefix("log/")?.split_once('/')?;
    let (topic, partition) = dir.rsplit_once('-')?;
    Some((PartitionId::new(topic, partition.parse().ok()?), file))
}

/// The suffix of the marker file that identifies a directory's topic.
const TOPIC_MARKER_SUFFIX: &str = ".topic";

/// Returns the topic's marker id if `file` is a marker file.
fn parse_topic_marker_name(file: &str) -> Option<u64> {
    file.strip_suffix(TOPIC_MARKER_SUFFIX)?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn log_paths_and_topic_markers_are_parsed() {
        let partition_id = parse_log_path("log/a-b.c-12/00000000000000000000.log");
        assert_eq!(partition_id, Some((PartitionId::new("a-b.c", 12), "00000000000000000000.log")));
        assert_eq!(
            (
                parse_topic_marker_name("17.topic"),
                parse_topic_marker_name("x.topic"),
                parse_topic_marker_name("17.log")
            ),
            (Some(17), None, None)
        );
        for other in ["log/x", "log/topic/0.log", "raft/t-1/0.log", "log/t-x/0.log"] {
            assert_eq!(parse_log_path(other), None, "{other}");
        }
    }
}
