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

use crate::config::Own;
use crate::control::{Image, Topic};
use crate::event::BrokerEvent as Event;
use crate::follow::Fetcher;
use crate::place::Place;
use crate::replica::{Common, Replica};

/// A replica and the marker id of its topic.
type Marked = (Arc<Replica>, u64);
type ByTopic = BTreeMap<Arc<str>, BTreeMap<u32, Marked>>;

/// The directory that a removed replica's files are moved to before they are deleted.
const GONE: &str = "gone/";

/// The marker file of a clean shutdown.
pub(crate) const STOPPED: &str = "log/stopped";

/// The replicas of a broker.
pub(crate) struct Replicas {
    pub(crate) common: Arc<Common>,
    own: Own,
    all: Mutex<ByTopic>,
    /// One fetcher per leader id.
    fetchers: Mutex<BTreeMap<i32, Arc<Fetcher>>>,
    /// Notified when metadata has been applied to a partition.
    followed: Notify,
}

impl Replicas {
    /// Creates an empty set of replicas.
    pub(crate) fn new(common: Arc<Common>, own: &Own) -> Replicas {
        let all = Mutex::default();
        let fetchers = Mutex::default();
        let followed = Notify::new();
        Replicas { common, own: own.clone(), all, fetchers, followed }
    }

    /// Returns this broker's replica of a partition.
    pub(crate) fn get(&self, topic: &str, partition: i32) -> Option<Arc<Replica>> {
        let partition = u32::try_from(partition).ok()?;
        self.all.lock().get(topic)?.get(&partition).map(|(replica, _)| replica.clone())
    }

    /// Returns all replicas, ordered by topic and partition.
    pub(crate) fn all(&self) -> Vec<Arc<Replica>> {
        self.marked().into_iter().map(|(replica, _)| replica).collect()
    }

    fn marked(&self) -> Vec<Marked> {
        self.all.lock().values().flat_map(BTreeMap::values).cloned().collect()
    }

    async fn open(&self, place: Place, mark: u64) -> io::Result<Arc<Replica>> {
        let replica = Replica::open(&self.common, &self.own, place.clone()).await?;
        let mut all = self.all.lock();
        let topic = all.entry(place.topic).or_default();
        Ok(topic.entry(place.partition).or_insert((replica, mark)).0.clone())
    }

    /// Opens every log on disk. Returns whether the previous shutdown was clean, and removes the
    /// marker so that it applies to this boot only.
    pub(crate) async fn open_found(&self) -> io::Result<bool> {
        let disk = self.common.host.disk();
        let names = disk.list("log/").await?;
        let stopped = names.iter().any(|name| name == STOPPED);
        if stopped {
            disk.remove(STOPPED).await?;
            disk.sync_dir().await?;
        }
        let mut places: Vec<(Place, u64)> = Vec::new();
        for name in names {
            let Some((place, file)) = place_of(&name) else { continue };
            if places.last().is_none_or(|(last, _)| *last != place) {
                places.push((place, 0));
            }
            if let (Some(mark), Some((_, known))) = (mark_of(file), places.last_mut()) {
                *known = mark;
            }
        }
        for (place, mark) in places {
            self.open(place, mark).await?;
        }
        Ok(stopped)
    }

    /// Creates and opens a new replica of a partition.
    async fn begin(&self, place: Place, topic: &Topic) -> io::Result<Arc<Replica>> {
        let mark = topic.mark();
        if mark != 0 {
            let host = &self.common.host;
            let epoch = topic.first_epoch;
            host.emit(Event::Deleted { place: place.clone(), epoch });
            // The marker file is empty and its name holds the id. Make it durable before the
            // directory has any other file.
            host.disk()
                .open(&format!("log/{place}/{mark}{MARK}"), OpenMode::CreateIfMissing)
                .await?;
            host.disk().sync_dir().await?;
        }
        self.open(place, mark).await
    }

    /// Removes the replicas of topics that were deleted, or replaced by a new topic with the same
    /// name.
    async fn remove_deleted(&self, image: &Image) -> io::Result<()> {
        let mut removed = Vec::new();
        for (replica, mark) in self.marked() {
            let place = &replica.place;
            let topic = image.topics.get(&place.topic);
            if topic.is_some_and(|topic| topic.mark() == mark) {
                continue;
            }
            if let Some(partitions) = self.all.lock().get_mut(&place.topic) {
                partitions.remove(&place.partition);
            }
            replica.remove().await;
            let epoch = topic.map_or(image.first_epoch, |topic| topic.first_epoch);
            self.common.host.emit(Event::Deleted { place: place.clone(), epoch });
            removed.push(place.to_string());
        }
        self.all.lock().retain(|_, partitions| !partitions.is_empty());
        self.assign();
        self.empty_gone().await?;
        if removed.is_empty() {
            return Ok(());
        }
        let disk = self.common.host.disk();
        let names = disk.list("log/").await?;
        let there: BTreeSet<&str> = names.iter().filter_map(|n| n.split('/').nth(1)).collect();
        let removed = removed.iter().filter(|folder| there.contains(folder.as_str()));
        // Use reusable numbers as names, because a directory stays on disk after its files are
        // deleted.
        for (number, folder) in removed.enumerate() {
            // Move the whole directory atomically and durably. A replica with only some of its
            // files would look corrupt.
            disk.rename(&format!("log/{folder}/"), &format!("{GONE}{number}/")).await?;
        }
        disk.sync_dir().await?;
        self.empty_gone().await
    }

    async fn empty_gone(&self) -> io::Result<()> {
        let disk = self.common.host.disk();
        for file in disk.list(GONE).await? {
            disk.remove(&file).await?;
        }
        Ok(())
    }

    /// Applies the metadata `image` to all partitions. `before` is the previously applied image.
    pub(crate) async fn follow(&self, before: &Image, image: &Image) -> io::Result<()> {
        let me = self.common.rules.me;
        if before.first_epoch != image.first_epoch {
            self.remove_deleted(image).await?;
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
                let known_copy = self.get(name, number as i32);
                let is_new = known_copy.is_none();
                let replica = match known_copy {
                    Some(replica) => replica,
                    None => {
                        let place = Place { topic: name.clone(), partition: number as u32 };
                        self.begin(place, topic).await?
                    }
                };
                let before = known.filter(|_| !is_new).map(|known| &known.settings);
                if before.map_or(!topic.settings.is_empty(), |before| *before != topic.settings) {
                    replica.govern(&topic.settings, &self.own);
                }
                let gone = state.replicas.iter().copied().filter(|id| !image.lives(*id));
                replica.said(state, &gone.collect::<Vec<_>>()).await?;
                self.followed.notify_waiters();
            }
        }
        self.assign();
        self.followed.notify_waiters();
        Ok(())
    }

    /// Completes the next time metadata has been applied to one or all partitions.
    pub(crate) fn followed(&self) -> Notified<'_> {
        self.followed.notified()
    }

    /// Assigns each followed partition to the fetcher for its leader.
    fn assign(&self) {
        let mut lists: BTreeMap<i32, Vec<(Arc<Replica>, i32)>> = BTreeMap::new();
        for replica in self.all() {
            if let (Some(leader), epoch) = replica.see(|p| (p.follows(), p.epoch())) {
                lists.entry(leader).or_default().push((replica, epoch));
            }
        }
        let mut fetchers = self.fetchers.lock();
        for leader in lists.keys() {
            fetchers
                .entry(*leader)
                .or_insert_with(|| Fetcher::start(&self.common, &self.own, *leader));
        }
        for (leader, fetcher) in &*fetchers {
            fetcher.set(lists.remove(leader).unwrap_or_default());
        }
    }

    /// Returns the number of writes waiting for fsync in the log with the longest queue, and that
    /// queue's capacity.
    pub(crate) fn queue_fill(&self) -> (u64, u64) {
        let fills = self.all().into_iter().map(|replica| replica.log.queue_fill());
        fills.max().unwrap_or((0, 1))
    }

    /// Stops leading and following all partitions.
    pub(crate) async fn retire(&self) {
        for replica in self.all() {
            replica.retire().await;
        }
        self.assign();
    }

    /// Makes all logs durable and closes them.
    pub(crate) async fn close(&self) {
        for replica in self.all() {
            replica.log.close().await;
        }
    }
}

/// Splits a path under `log/` into its partition and file name.
fn place_of(name: &str) -> Option<(Place, &str)> {
    let (folder, file) = name.strip_prefix("log/")?.split_once('/')?;
    let (topic, partition) = folder.rsplit_once('-')?;
    Some((Place::new(topic, partition.parse().ok()?), file))
}

/// The suffix of the marker file that identifies a directory's topic.
const MARK: &str = ".topic";

/// Returns the topic's marker id if `file` is a marker file.
fn mark_of(file: &str) -> Option<u64> {
    file.strip_suffix(MARK)?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn log_paths_and_topic_markers_are_parsed() {
        let place = place_of("log/a-b.c-12/00000000000000000000.log");
        assert_eq!(place, Some((Place::new("a-b.c", 12), "00000000000000000000.log")));
        assert_eq!(
            (mark_of("17.topic"), mark_of("x.topic"), mark_of("17.log")),
            (Some(17), None, None)
        );
        for other in ["log/x", "log/topic/0.log", "raft/t-1/0.log", "log/t-x/0.log"] {
            assert_eq!(place_of(other), None, "{other}");
        }
    }
}
