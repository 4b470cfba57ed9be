//! All partitions that a broker keeps copies of. It opens what lies on its disk at boot and what the
//! metadata give it later, tells each partition what the metadata say of it, and keeps the lists of what
//! is fetched from whom. Only what has changed since the last look is told again.
//!
//! A copy of a topic that is deleted goes, with its folder, once this boot is registered: only then are the
//! metadata as new as that. A topic that is created again under an old name is another: a file in each of its
//! folders names it, so what a broker kept that was away meanwhile is known for old. Left out: copies that
//! move to other brokers.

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

/// A copy, and whose it is: the topic's mark.
type Marked = (Arc<Replica>, u64);
type ByTopic = BTreeMap<Arc<str>, BTreeMap<u32, Marked>>;

/// Where the files of a copy go that is removed, and from there nowhere.
const GONE: &str = "gone/";

/// The file that says that a broker was stopped as it should be.
pub(crate) const STOPPED: &str = "log/stopped";

/// The partitions of a broker.
pub(crate) struct Replicas {
    pub(crate) common: Arc<Common>,
    own: Own,
    all: Mutex<ByTopic>,
    /// By leader.
    fetchers: Mutex<BTreeMap<i32, Arc<Fetcher>>>,
    /// Wakes who waits for a partition to be in line with the metadata.
    followed: Notify,
}

impl Replicas {
    /// None yet.
    pub(crate) fn new(common: Arc<Common>, own: &Own) -> Replicas {
        let all = Mutex::default();
        let fetchers = Mutex::default();
        let followed = Notify::new();
        Replicas { common, own: own.clone(), all, fetchers, followed }
    }

    /// This broker's copy of a partition.
    pub(crate) fn get(&self, topic: &str, partition: i32) -> Option<Arc<Replica>> {
        let partition = u32::try_from(partition).ok()?;
        self.all.lock().get(topic)?.get(&partition).map(|(replica, _)| replica.clone())
    }

    /// All of them, in the order of their names.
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

    /// Opens every log that is on the disk. Says whether the last boot left word that all of them are whole;
    /// that holds for this start alone.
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

    /// Opens a new copy of a topic's partition.
    async fn begin(&self, place: Place, topic: &Topic) -> io::Result<Arc<Replica>> {
        let mark = topic.mark();
        if mark != 0 {
            let host = &self.common.host;
            let epoch = topic.first_epoch;
            host.emit(Event::Deleted { place: place.clone(), epoch });
            // The name says it all, and is durable before there is anything else in the folder.
            host.disk()
                .open(&format!("log/{place}/{mark}{MARK}"), OpenMode::CreateIfMissing)
                .await?;
            host.disk().sync_dir().await?;
        }
        self.open(place, mark).await
    }

    /// Removes the copies of topics that are deleted, or that have another's name now.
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
        // Under numbers, which come again: a folder stays behind on the disk when its files are gone.
        for (number, folder) in removed.enumerate() {
            // Whole, and for good: a copy that lacks some of its files would be a damaged one.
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

    /// Brings all partitions in line with the metadata; `before` is what they last were brought in line with.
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

    /// Completes when another partition, or all of them, were brought in line with the metadata.
    pub(crate) fn followed(&self) -> Notified<'_> {
        self.followed.notified()
    }

    /// Gives every fetcher its partitions.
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

    /// How many writes wait for a sync in the log where that matters most, and how many may.
    pub(crate) fn queue_fill(&self) -> (u64, u64) {
        let fills = self.all().into_iter().map(|replica| replica.log.queue_fill());
        fills.max().unwrap_or((0, 1))
    }

    /// This broker leads and follows nothing any more.
    pub(crate) async fn retire(&self) {
        for replica in self.all() {
            replica.retire().await;
        }
        self.assign();
    }

    /// Makes everything durable that is in a log, and takes no more.
    pub(crate) async fn close(&self) {
        for replica in self.all() {
            replica.log.close().await;
        }
    }
}

/// The partition that a file under `log/` belongs to, and what it is called there.
fn place_of(name: &str) -> Option<(Place, &str)> {
    let (folder, file) = name.strip_prefix("log/")?.split_once('/')?;
    let (topic, partition) = folder.rsplit_once('-')?;
    Some((Place::new(topic, partition.parse().ok()?), file))
}

/// How a file ends whose name says which topic a folder is of.
const MARK: &str = ".topic";

/// The topic's mark, if the file says it.
fn mark_of(file: &str) -> Option<u64> {
    file.strip_suffix(MARK)?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_s_name_says_whose_it_is() {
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
