//! A member of a consumer group: it joins, reads what it is given, commits how far it has come, and joins
//! again when others come or go. It goes about it as Kafka's own consumers do: eagerly, where all let go of
//! everything before each rebalance, or cooperatively, where everybody reads on what he keeps (KIP-429).
//!
//! One task does all of it, one thing after another, but while it works on records it says in time that it
//! is there. What it does and is told it records as facts about the group, which checks rest on. Left out:
//! several fetches under way at a time.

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

/// The pause after something that did not work.
const PAUSE: Duration = Duration::from_millis(50);
/// How long a connection may take.
const DIAL: Duration = Duration::from_secs(1);

/// How long a member takes for records.
#[derive(Clone, Copy, Debug, Default)]
pub struct Takes {
    /// It works on them, and can be heard.
    pub works: Duration,
    /// It stands still, as a machine does that swaps or sleeps.
    pub stands: Duration,
}

/// A member.
pub struct Member {
    host: Host,
    thread: Thread,
    cluster: Cluster,
    reader: Consumer,
    how: Membership,
    who: Identity,
    /// Whether it has to join, because it is in no generation or in an old one.
    joins: bool,
    coordinator: Option<Channel>,
    leaders: BTreeMap<i32, Channel>,
    /// What it reads: the next record, if that is known.
    places: BTreeMap<Place, Option<i64>>,
    /// What it has done with and not committed.
    done: BTreeMap<Place, i64>,
    beats: Mono,
    commits: Mono,
    /// Whose turn it is among the leaders that it reads from.
    turn: usize,
}

impl Member {
    /// One that is in no group yet; its connections are served on that thread.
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

    /// What tells it from other members: its own name, or the id that it was given.
    fn name(&self) -> Arc<str> {
        self.how.instance.as_deref().map_or_else(|| self.who.id.clone(), Arc::from)
    }

    fn now(&self) -> Mono {
        self.host.now()
    }

    /// Takes part until that time, and then leaves. What is read goes to `works`, which says how long it
    /// takes.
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

    /// It is in no generation any more.
    fn is_out(&mut self) {
        self.host.emit(Event::Left { group: self.how.group.clone() });
        self.joins = true;
        self.places.clear();
        self.done.clear();
    }

    /// What a coordinator's code means for this member.
    fn heeds(&mut self, code: i16) {
        match code {
            0 => {}
            // Another coordinates by now, or nobody does.
            14..=16 => self.coordinator = None,
            // The group rebalances: it goes on with what it has until it has joined.
            27 => self.joins = true,
            // Nobody knows it, or others have gone on without it.
            22 | 25 | 82 => {
                if code != 22 {
                    self.who = Identity::default();
                }
                self.is_out();
            }
            _ => {}
        }
    }

    /// Asks the coordinator. `None` if there was no answer.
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

    /// Joins the next generation, and is given its part. `None` if that did not work yet.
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
            // It was given an id, and is to join with that.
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

    /// All partitions of the topics that members read.
    fn partitions(&self, wishes: &[super::assign::Wish]) -> BTreeSet<Place> {
        let topics: BTreeSet<&Arc<str>> = wishes.iter().flat_map(|wish| &wish.topics).collect();
        let all = topics.into_iter().flat_map(|topic| {
            let count = self.cluster.partitions(topic).unwrap_or(0);
            (0..count).map(|partition| Place { topic: topic.clone(), partition })
        });
        all.collect()
    }

    /// This is its part from now on. What it had to let go of, somebody else gets once it has joined again.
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
        // What was done with in an earlier generation others may have gone on with.
        self.done.retain(|place, _| part.contains(place));
        for place in part {
            self.places.entry(place).or_insert(None);
        }
        Some(())
    }

    /// Finds out from where on to read what is new to it. `false` if that is not known yet.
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

    /// Where it begins if nothing was committed, or what was is no longer there.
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

    /// Reads from one of the leaders, and works on what comes. `false` if there was nothing to be had.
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

    /// A partition could not be read.
    async fn unread(&mut self, place: &Place, code: i16) {
        if code != codes::OUT_OF_RANGE {
            return self.cluster.refresh();
        }
        // What the group had committed is no longer there.
        if let Some(first) = self.first(place).await {
            self.places.insert(place.clone(), Some(first));
        }
    }

    /// Takes the time that records take. `false` if they are no longer its own, or it is to join before it
    /// goes on.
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

    /// Waits, and can be heard meanwhile.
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

    /// Says that it is there, if it is time to.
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

    /// Commits what it has done with.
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
            // It is tried again with what comes.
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
