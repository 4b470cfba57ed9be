//! Retention: now and then one task looks which segments are too old or too many, and has the log begin
//! behind them. It runs from when a log has settings under which anything goes. Leaders delete, up to their
//! high watermark; followers learn from them where the log begins.
//!
//! A segment's age is the time that has passed on this broker since it saw the segment closed, while it was
//! up. Neither the wall clock nor the records' time stamps count, so a clock that steps, or a client whose
//! clock is wrong, deletes nothing. Ages are noted on the disk at each look, for the next start; what is
//! noted wrongly or not at all begins anew at zero, and records stay longer. Kafka compares the records'
//! greatest time stamp with the wall clock, and refuses stamps from the future for that reason (KIP-937).

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use host::{Class, Disk, Mutex, OpenMode};

use crate::log::Closed;
use crate::place::Place;
use crate::replica::{Common, Replica};

/// Where the ages are noted.
const FILE: &str = "log/ages";
const BEGUN: &str = "log/ages.begun";

/// The logs of which something may have to go.
pub(crate) struct Retention {
    every: Duration,
    /// None before the first.
    watched: Mutex<Option<Vec<Weak<Replica>>>>,
}

impl Retention {
    /// Nothing goes yet; later it is looked so often.
    pub(crate) fn every(every: Duration) -> Retention {
        Retention { every, watched: Mutex::default() }
    }

    /// Looks after that log from now on.
    pub(crate) fn watch(common: &Arc<Common>, replica: &Weak<Replica>) {
        let mut watched = common.retention.watched.lock();
        let begins = watched.is_none();
        let watched = watched.get_or_insert_default();
        if !watched.iter().any(|known| known.ptr_eq(replica)) {
            watched.push(replica.clone());
        }
        if begins {
            drop(common.thread.spawn("retention", look(common.clone())));
        }
    }

    fn watched(&self) -> Vec<Arc<Replica>> {
        let mut watched = self.watched.lock();
        let Some(watched) = &mut *watched else { return Vec::new() };
        watched.retain(|replica| replica.strong_count() > 0);
        watched.iter().filter_map(Weak::upgrade).collect()
    }
}

async fn look(common: Arc<Common>) {
    let clock = common.host.clock();
    let disk = common.host.disk();
    let mut ages = Ages::read(&disk).await;
    let mut looked = clock.now();
    loop {
        clock.sleep(common.retention.every).await;
        let now = clock.now();
        let passed = now.since(std::mem::replace(&mut looked, now));
        let mut next = Ages::default();
        for replica in common.retention.watched() {
            let policy = replica.log.policy();
            if !policy.deletes() {
                continue;
            }
            let (closed, bytes) = replica.log.closed();
            let closed = next.older(&ages, passed, &replica.place, closed);
            let below = match common.rules.plants.deleted_too_early {
                true => i64::MAX,
                // A new leader may know more than it shows: nobody has read that yet.
                false => replica.see(|p| p.visible().map_or(-1, |end| end.min(p.watermark()))),
            };
            if let Some(start) = policy.begins(&closed, bytes, below) {
                // What cannot be deleted now is found again.
                let _ = replica.log.begin_at(start).await;
            }
        }
        if next != ages {
            let _ = next.write(&disk).await;
            ages = next;
        }
    }
}

/// The ages of closed segments, by their salts: a topic that was deleted and comes back begins at the same
/// offsets, and its segments are new.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Ages(BTreeMap<Place, BTreeMap<u32, Duration>>);

impl Ages {
    /// Notes the closed segments of a log, which were so much younger `before`, and says how old they are.
    fn older(
        &mut self,
        before: &Ages,
        passed: Duration,
        place: &Place,
        closed: Vec<Closed>,
    ) -> Vec<(Closed, Duration)> {
        let known = before.0.get(place);
        let age = |segment: &Closed| {
            known.and_then(|known| known.get(&segment.salt)).map_or(Duration::ZERO, |a| *a + passed)
        };
        let aged: Vec<_> = closed.into_iter().map(|segment| (segment, age(&segment))).collect();
        if !aged.is_empty() {
            let ages = aged.iter().map(|(segment, age)| (segment.salt, *age)).collect();
            self.0.insert(place.clone(), ages);
        }
        aged
    }

    /// One line for each log: its topic, its partition, and salt and age in milliseconds of each segment;
    /// before them a line with their checksum.
    fn encode(&self) -> String {
        let mut lines = String::new();
        for (place, ages) in &self.0 {
            lines += &format!("{} {}", place.topic, place.partition);
            for (salt, age) in ages {
                lines += &format!(" {salt} {}", age.as_millis());
            }
            lines.push('\n');
        }
        format!("{:08x}\n{lines}", crc32c::crc32c(lines.as_bytes()))
    }

    fn decode(text: &str) -> Option<Ages> {
        let (sum, lines) = text.split_once('\n')?;
        if u32::from_str_radix(sum, 16).ok()? != crc32c::crc32c(lines.as_bytes()) {
            return None;
        }
        let mut all = BTreeMap::new();
        for line in lines.lines() {
            let mut words = line.split(' ');
            let place = Place::new(words.next()?, words.next()?.parse().ok()?);
            let mut ages = BTreeMap::new();
            while let Some(salt) = words.next() {
                let age = Duration::from_millis(words.next()?.parse().ok()?);
                ages.insert(salt.parse().ok()?, age);
            }
            all.insert(place, ages);
        }
        Some(Ages(all))
    }

    async fn read(disk: &Disk) -> Ages {
        let read = async {
            let file = disk.open(FILE, OpenMode::Existing).await?;
            file.read_at(0, file.len().await?).await
        };
        let bytes = read.await.map(|bytes| bytes.to_bytes()).unwrap_or_default();
        std::str::from_utf8(&bytes).ok().and_then(Ages::decode).unwrap_or_default()
    }

    async fn write(&self, disk: &Disk) -> io::Result<()> {
        let class = Class("log");
        let file = disk.open(BEGUN, OpenMode::Fresh).await?;
        file.append(class, Bytes::from(self.encode()).into()).await?;
        file.sync(class).await?;
        disk.rename(BEGUN, FILE).await?;
        disk.sync_dir().await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn closed(base: i64) -> Closed {
        Closed { base, end: base + 10, bytes: 100, salt: base as u32 }
    }

    #[test]
    fn what_was_closed_ages_while_it_is_watched() {
        let t = Place::new("t", 0);
        let u = Place::new("u.v_w-x", 1);
        let mut first = Ages::default();
        let aged = first.older(&Ages::default(), SECOND, &t, vec![closed(0)]);
        assert_eq!(aged, [(closed(0), Duration::ZERO)]);
        assert_eq!(first.older(&Ages::default(), SECOND, &u, Vec::new()), []);
        let mut second = Ages::default();
        let aged = second.older(&first, SECOND, &t, vec![closed(0), closed(10)]);
        assert_eq!(aged, [(closed(0), SECOND), (closed(10), Duration::ZERO)]);
        second.older(&first, SECOND, &u, vec![closed(7)]);
        assert_eq!(Ages::decode(&second.encode()), Some(second.clone()));
        let anew = Closed { salt: 99, ..closed(0) };
        let aged = Ages::default().older(&second, SECOND, &t, vec![anew]);
        assert_eq!(aged, [(anew, Duration::ZERO)], "of a topic that was deleted and came back");
        let mut third = Ages::default();
        let aged = third.older(&second, SECOND / 2, &t, vec![closed(10)]);
        assert_eq!(aged, [(closed(10), SECOND / 2)]);
        assert_eq!(third.0.len(), 1, "what has gone is forgotten");
    }

    #[test]
    fn what_is_not_whole_says_nothing() {
        let mut ages = Ages::default();
        ages.older(&Ages::default(), SECOND, &Place::new("t", 3), vec![closed(0), closed(10)]);
        let text = ages.encode();
        for cut in 0..text.len() {
            assert_ne!(Ages::decode(&text[..cut]), Some(ages.clone()), "{cut}");
        }
        assert_eq!(Ages::decode(&text.replace(" 10 ", " 11 ")), None);
        assert_eq!(Ages::decode(&Ages::default().encode()), Some(Ages::default()));
    }
}
