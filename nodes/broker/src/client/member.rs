//! A consumer group member. It joins the group, reads its assigned partitions, commits offsets and
//! rejoins when the membership changes. Like Kafka's consumers, it rebalances either eagerly (all
//! partitions are revoked before each rebalance) or cooperatively (members keep reading the
//! partitions that they retain, KIP-429).
//!
//! A single task does everything in sequence, but keeps sending heartbeats while it processes
//! records. The member emits its actions and the responses as group events, which the checks use.
//!
//! Not supported: concurrent fetches.

use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use host::{Addr, Host, Mono, Thread};

use super::groups::{self, Identity};
use super::{Begin, Cluster, Consumer, Fetched, Membership, codes, talk};
use crate::Place;
use crate::channel::Channel;
use crate::event::GroupEvent as Event;

/// The backoff after a failure.
const PAUSE: Duration = Duration::from_millis(50);
const DIAL: Duration = Duration::from_secs(1);

/// The time that a member spends on fetched records.
#[derive(Clone, Copy, Debug, Default)]
pub struct Takes {
    /// Time spent processing, during which heartbeats continue.
    pub works: Duration,
    /// Time spent stalled without heartbeats, as on a host that is swapping or suspended.
    pub stands: Duration,
}

/// A member of a consumer group.
pub struct Member {
    host: Host,
    thread: Thread,
    cluster: Cluster,
    reader: Consumer,
    how: Membership,
    who: Identity,
    /// Whether the member must join, because it has no generation or an outdated one.
    joins: bool,
    coordinator: Option<Channel>,
    leaders: BTreeMap<i32, Channel>,
    /// The assigned partitions, each with the next offset to read if known.
    places: BTreeMap<Place, Option<i64>>,
    /// Offsets that are processed but not yet committed.
    done: BTreeMap<Place, i64>,
    beats: Mono,
    commits: Mono,
    /// A counter for fetching from the leaders round-robin.
    turn: usize,
}

impl Member {
    /// Creates a member that has not joined its group yet. Its connections run on `thread`.
    pub fn new(host: &Host, thread: &Thread, cluster: &Cluster, how: Membership) -> Member {
        for topic in &how.topics {
            cluster.want(topic);
        }
        Member {
            reader: Consumer::new(host, thread, cluster, how.patience),
            host: host.clone(),
            thread: thread.clone(),
            cluster: cluster.clone(),
            how,
            who: Identity::default(),
            joins: true,
            coordinator: None,
            leaders: BTreeMap::new(),
            places: BTreeMap::new(),
            done: BTreeMap::new(),
            beats: Mono(0),
            commits: Mono(0),
            turn: 0,
        }
    }

    /// The name that identifies this member in events: its instance id if it has one, otherwise its
    /// member id.
    fn name(&self) -> Arc<str> {
        self.how.instance.as_deref().map_or_else(|| self.who.id.clone(), Arc::from)
    }

    fn now(&self) -> Mono {
        self.host.now()
    }

    /// Participates in the group until `until`, then leaves. Fetched records are passed to
    /// `process`, which returns how long they take to process.
    pub async fn take_part(&mut self, until: Mono, works: impl Fn(&Fetched<'_>) -> Takes) {
        while self.now() < until {
            if self.joins {
                if self.join().await.is_none() {
                    self.host.clock().sleep(PAUSE).await;
                }
                continue;
            }
            self.does_what_is_due().await;
            if !self.joins && !self.read(&works).await {
                self.rest(until.min(self.now() + PAUSE)).await;
            }
        }
        if self.how.leaves {
            self.commit().await;
        }
        if self.how.leaves
            && self.how.instance.is_none()
            && let Some(channel) = self.coordinator.clone()
        {
            let left = groups::leave(channel, &self.how, &self.who);
            let _ = self.host.clock().within(self.how.patience.request_timeout, left).await;
        }
        self.is_out();
        self.who = Identity::default();
    }

    /// Emits `Left` and drops the assignment and the uncommitted offsets.
    fn is_out(&mut self) {
        self.host.emit(Event::Left { group: self.how.group.clone() });
        self.joins = true;
        self.places.clear();
        self.done.clear();
    }

    /// Handles an error code from the coordinator.
    fn heeds(&mut self, code: i16) {
        match code {
            0 => {}
            // The coordinator is loading, is unavailable or has moved.
            14..=16 => self.coordinator = None,
            // The group is rebalancing. Keep the current assignment until the member has rejoined.
            27 => self.joins = true,
            // The generation is outdated, or the member is unknown or fenced.
            22 | 25 | 82 => {
                if code != 22 {
                    self.who = Identity::default();
                }
                self.is_out();
            }
            _ => {}
        }
    }

    /// Sends a request to the coordinator. Returns `None` if there was no response.
    async fn ask<T, F: Future<Output = io::Result<T>>>(
        &mut self,
        within: Duration,
        question: impl FnOnce(Channel) -> F,
    ) -> Option<T> {
        if self.coordinator.as_ref().is_none_or(Channel::closed) {
            self.coordinator = None;
            let found = self.cluster.coordinator(&self.how.group).await?;
            self.coordinator = Some(self.dial(&found).await?);
        }
        let channel = self.coordinator.clone()?;
        let answer = self.host.clock().within(within, question(channel)).await;
        let answer = answer.and_then(Result::ok);
        if answer.is_none() {
            self.coordinator = None;
        }
        answer
    }

    async fn dial(&self, to: &Addr) -> Option<Channel> {
        let host = &self.host;
        let thread = &self.thread;
        Channel::dial(host, thread, to, host.name(), DIAL).await.ok()
    }

    /// Joins the next generation and receives an assignment. Returns `None` on failure.
    async fn join(&mut self) -> Option<()> {
        if !self.how.cooperative {
            self.commit().await;
            self.places.clear();
        }
        let how = self.how.clone();
        let id = self.who.id.clone();
        let owned: Vec<Place> = self.places.keys().cloned().collect();
        self.host.emit(Event::Joins { group: how.group.clone() });
        let within = how.rebalance + how.patience.request_timeout;
        let joined = self.ask(within, |channel| groups::join(channel, &how, &id, &owned)).await?;
        let joined = match joined {
            Ok(joined) => joined,
            // MEMBER_ID_REQUIRED: rejoin with the id that the coordinator assigned.
            Err((79, id)) => {
                self.who.id = id;
                return Some(());
            }
            Err((code, _)) => {
                self.heeds(code);
                return None;
            }
        };
        self.who = joined.identity;
        let group = how.group.clone();
        let generation = self.who.generation;
        self.host.emit(Event::Joined { group, generation, member: self.name() });
        let parts = match joined.wishes {
            Some(wishes) => {
                super::assign::assign(&wishes, &self.partitions(&wishes), how.cooperative)
            }
            None => BTreeMap::new(),
        };
        let who = self.who.clone();
        let part = self.ask(within, |channel| groups::sync(channel, &how, &who, parts)).await?;
        match part {
            Ok(part) => self.takes_over(part).await,
            Err(code) => {
                self.heeds(code);
                None
            }
        }
    }

    /// Returns all partitions of the subscribed topics.
    fn partitions(&self, wishes: &[super::assign::Wish]) -> BTreeSet<Place> {
        let topics: BTreeSet<&Arc<str>> = wishes.iter().flat_map(|wish| &wish.topics).collect();
        let all = topics.into_iter().flat_map(|topic| {
            let count = self.cluster.partitions(topic).unwrap_or(0);
            (0..count).map(|partition| Place { topic: topic.clone(), partition })
        });
        all.collect()
    }

    /// Applies a new assignment. If partitions were revoked, the member rejoins so that they can be
    /// reassigned.
    async fn takes_over(&mut self, part: Vec<Place>) -> Option<()> {
        let now = self.now();
        (self.joins, self.beats) = (false, now + self.how.heartbeat);
        let lost: Vec<Place> = self.places.keys().filter(|p| !part.contains(p)).cloned().collect();
        if !lost.is_empty() {
            self.commit().await;
            for place in &lost {
                self.places.remove(place);
                self.done.remove(place);
            }
            self.joins = true;
        }
        self.host.emit(Event::Assigned {
            group: self.how.group.clone(),
            generation: self.who.generation,
            member: self.name(),
            places: part.clone(),
        });
        // Other members may have advanced past offsets that were processed in an earlier
        // generation.
        self.done.retain(|place, _| part.contains(place));
        for place in part {
            self.places.entry(place).or_insert(None);
        }
        Some(())
    }

    /// Looks up the start offsets of newly assigned partitions. Returns `false` if any is still
    /// unknown.
    async fn begin(&mut self) -> bool {
        let new = self.places.iter().filter(|(_, next)| next.is_none());
        let new: Vec<Place> = new.map(|(place, _)| place.clone()).collect();
        if new.is_empty() {
            return true;
        }
        let group = self.how.group.clone();
        for place in &new {
            self.host.emit(Event::Asks { place: place.clone(), group: group.clone() });
        }
        let within = self.how.patience.request_timeout;
        let asked = new.clone();
        let told = self.ask(within, |channel| {
            let group = group.clone();
            async move { groups::reached(channel, &group, &asked).await }
        });
        let Some(told) = told.await else { return false };
        for (place, code, offset) in told {
            if code != 0 {
                self.heeds(code);
                return false;
            }
            let group = group.clone();
            self.host.emit(Event::Found { place: place.clone(), group, offset });
            let next = if offset >= 0 { Some(offset) } else { self.first(&place).await };
            if let Some(known) = self.places.get_mut(&place) {
                *known = next;
            }
        }
        self.places.values().all(Option::is_some)
    }

    /// Returns the offset to start from if none was committed, or if the committed one is out of
    /// range.
    async fn first(&mut self, place: &Place) -> Option<i64> {
        let time = match self.how.begin {
            Begin::At(offset) => return Some(offset),
            Begin::Start => talk::EARLIEST,
            Begin::End => talk::LATEST,
        };
        let channel = self.leader(self.cluster.leader(place)?).await?;
        let asked = talk::offsets(channel, vec![(place.clone(), time)]);
        let told =
            self.host.clock().within(self.how.patience.request_timeout, asked).await?.ok()?;
        told.first().filter(|(_, code, _)| *code == 0).map(|(_, _, offset)| *offset)
    }

    async fn leader(&mut self, node: i32) -> Option<Channel> {
        if let Some(channel) = self.leaders.get(&node).filter(|channel| !channel.closed()) {
            return Some(channel.clone());
        }
        let channel = self.cluster.dial(&self.thread, node).await.ok();
        match &channel {
            Some(channel) => drop(self.leaders.insert(node, channel.clone())),
            None => self.cluster.refresh(),
        }
        channel
    }

    /// Fetches from one of the leaders and processes the records. Returns `false` if nothing could
    /// be fetched.
    async fn read(&mut self, works: &impl Fn(&Fetched<'_>) -> Takes) -> bool {
        if self.places.is_empty() || !self.begin().await {
            return false;
        }
        let mut by_leader: BTreeMap<i32, Vec<(Place, i64)>> = BTreeMap::new();
        for (place, next) in &self.places {
            match (self.cluster.leader(place), next) {
                (Some(leader), Some(next)) => {
                    by_leader.entry(leader).or_default().push((place.clone(), *next));
                }
                _ => self.cluster.refresh(),
            }
        }
        self.turn += 1;
        let at = self.turn % by_leader.len().max(1);
        let Some((node, from)) = by_leader.into_iter().nth(at) else { return false };
        let Some(channel) = self.leader(node).await else { return false };
        let patience = self.how.patience;
        let within = patience.wait + patience.request_timeout;
        let fetched = talk::fetch(channel, from.clone(), patience);
        let Some(Ok(parts)) = self.host.clock().within(within, fetched).await else {
            self.leaders.remove(&node);
            self.cluster.refresh();
            return false;
        };
        for (place, part) in parts {
            let Some((_, next)) = from.iter().find(|(known, _)| *known == place) else { continue };
            if part.error != 0 {
                self.unread(&place, part.error).await;
                continue;
            }
            let takes = host::Mutex::new((Takes::default(), *next));
            let sink = |fetched: Fetched<'_>| {
                let first = fetched.records.first().map_or(*next, |(offset, _)| *offset);
                *takes.lock() = (works(&fetched), first);
            };
            let Some(end) = self.reader.take(&place, &part, *next, &sink) else { return false };
            let (takes, first) = *takes.lock();
            if end > *next && !self.worked(&place, (first, end), takes).await {
                return true;
            }
        }
        true
    }

    /// Handles a fetch error for one partition.
    async fn unread(&mut self, place: &Place, code: i16) {
        if code != codes::OUT_OF_RANGE {
            return self.cluster.refresh();
        }
        // The committed offset is no longer in the log.
        if let Some(first) = self.first(place).await {
            self.places.insert(place.clone(), Some(first));
        }
    }

    /// Spends the processing time for the records `first..end`. Returns `false` if the partition is
    /// no longer assigned, or if the member must rejoin before it continues.
    async fn worked(&mut self, place: &Place, (first, end): (i64, i64), takes: Takes) -> bool {
        self.host.clock().sleep(takes.stands).await;
        self.rest(self.now() + takes.works).await;
        if !self.places.contains_key(place) {
            return false;
        }
        self.host.emit(Event::Consumed {
            place: place.clone(),
            group: self.how.group.clone(),
            generation: self.who.generation,
            first,
            end,
        });
        self.places.insert(place.clone(), Some(end));
        self.done.insert(place.clone(), end);
        if self.how.commit_every.is_zero() {
            self.commit().await;
        }
        !self.joins
    }

    /// Sleeps until `until` while sending heartbeats.
    async fn rest(&mut self, until: Mono) {
        while self.now() < until {
            self.host.clock().sleep_until(until.min(self.beats)).await;
            self.beat().await;
        }
    }

    async fn does_what_is_due(&mut self) {
        self.beat().await;
        if !self.how.commit_every.is_zero() && self.now() >= self.commits {
            self.commits = self.now() + self.how.commit_every;
            self.commit().await;
        }
    }

    /// Sends a heartbeat if one is due.
    async fn beat(&mut self) {
        if self.now() < self.beats {
            return;
        }
        self.beats = self.now() + self.how.heartbeat;
        if self.who.id.is_empty() {
            return;
        }
        let how = self.how.clone();
        let who = self.who.clone();
        let within = how.patience.request_timeout;
        let code =
            self.ask(within, |channel| async move { groups::heartbeat(channel, &how, &who).await });
        if let Some(code) = code.await {
            self.heeds(code);
        }
    }

    /// Commits the processed offsets.
    async fn commit(&mut self) {
        let done: Vec<(Place, i64)> = std::mem::take(&mut self.done).into_iter().collect();
        if done.is_empty() {
            return;
        }
        let how = self.how.clone();
        let who = self.who.clone();
        let group = how.group.clone();
        let generation = who.generation;
        for (place, offset) in &done {
            let place = place.clone();
            let group = group.clone();
            let offset = *offset;
            self.host.emit(Event::Commits { place, group, generation, offset });
        }
        let within = how.patience.request_timeout;
        let sent = done.clone();
        let asked = how;
        let told =
            self.ask(
                within,
                |channel| async move { groups::commit(channel, &asked, &who, sent).await },
            );
        let Some(told) = told.await else {
            self.host.emit(Event::CommitRefused { group, generation, code: 0 });
            // Retry these offsets with the next commit.
            for (place, offset) in done {
                self.done.entry(place).or_insert(offset);
            }
            return;
        };
        for (place, code, offset) in told {
            let group = group.clone();
            if code == 0 {
                self.host.emit(Event::Committed { place, group, generation, offset });
            } else {
                self.host.emit(Event::CommitRefused { group, generation, code });
                self.heeds(code);
            }
        }
    }
}
