//! What a client knows of the cluster: which brokers there are, and who leads what. It asks whenever somebody
//! finds that a leader is none, and another broker each time. All producers and consumers of a host share
//! one such view, and one connection to each broker for it.
//!
//! Between two questions lies a pause, so that a crowd that has lost its leader asks once. A broker that
//! answers with an older view than another did is believed: the next one that is asked corrects it.
//! Left out: asking now and then without a reason.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::time::Duration;

use host::{Addr, Host, Members, Mutex, Thread, Until};
use tokio::sync::Notify;

use super::{codes, groups, talk};
use crate::Place;
use crate::channel::Channel;

/// How long a connection may take, and an answer about the cluster.
const DIAL: Duration = Duration::from_secs(1);
const ANSWER: Duration = Duration::from_secs(2);
/// The pause between two questions; each is drawn between half of it and three halves.
const PAUSE: Duration = Duration::from_millis(100);

/// A client's view of the cluster. Clones share it; nobody asks any more once the last is gone.
#[derive(Clone)]
pub struct Cluster(Arc<Asking>);

struct Asking {
    _task: Until,
    shared: Arc<Shared>,
}

impl std::ops::Deref for Asking {
    type Target = Shared;
    fn deref(&self) -> &Shared {
        &self.shared
    }
}

struct Shared {
    host: Host,
    thread: Thread,
    /// Whom to ask while nobody else is known.
    first: Vec<Addr>,
    state: Mutex<State>,
    /// Wakes who asks.
    stale: Notify,
}

#[derive(Default)]
struct State {
    /// What is asked for.
    topics: BTreeSet<Arc<str>>,
    brokers: BTreeMap<i32, Addr>,
    /// By topic and partition.
    leaders: BTreeMap<Arc<str>, Vec<Option<i32>>>,
    /// Who wants to know of every answer.
    listeners: Vec<Arc<Notify>>,
    /// Whether the view is in doubt.
    doubted: bool,
    channels: BTreeMap<Addr, Channel>,
    /// Questions so far.
    turns: usize,
}

impl Cluster {
    /// The cluster that these members begin, of whom the one that `turn` names is asked first. Its questions
    /// are asked by a task on that thread; asking for a topic that is not there creates none.
    ///
    /// # Panics
    /// If there are no members.
    pub fn new(host: &Host, thread: &Thread, members: &Members, turn: u64) -> Cluster {
        let first: Vec<Addr> = members.all.iter().map(|m| m.client_addr.clone()).collect();
        assert!(!first.is_empty(), "a client needs somebody to ask");
        let turns = (turn % first.len() as u64) as usize;
        let state = Mutex::new(State { turns, ..State::default() });
        let host = host.clone();
        let thread = thread.clone();
        let shared = Arc::new(Shared { host, thread, first, state, stale: Notify::new() });
        let task = shared.thread.spawn("cluster", shared.clone().ask_on());
        Cluster(Arc::new(Asking { _task: Until(vec![task]), shared }))
    }

    /// Who leads a partition, as far as is known.
    pub fn leader(&self, place: &Place) -> Option<i32> {
        let state = self.0.state.lock();
        let leader = *state.leaders.get(&place.topic)?.get(place.partition as usize)?;
        leader.filter(|node| state.brokers.contains_key(node))
    }

    /// How many partitions a topic has; `None` if that is not known.
    pub fn partitions(&self, topic: &str) -> Option<u32> {
        self.0.state.lock().leaders.get(topic).map(|all| all.len() as u32)
    }

    /// Asks about a topic from now on, and waits until it is known. Says how many partitions it has.
    pub async fn topic(&self, topic: &str) -> u32 {
        let told = Arc::new(Notify::new());
        self.tell(&told);
        self.want(&topic.into());
        let partitions = loop {
            match self.partitions(topic) {
                Some(partitions) if partitions > 0 => break partitions,
                _ => told.notified().await,
            }
        };
        self.forget(&told);
        partitions
    }

    /// Creates a topic, if it is not there. An error says why it may not be there; it is Kafka's code, or 0
    /// if nobody answered in time.
    pub async fn create(
        &self,
        topic: &str,
        partitions: u32,
        replicas: i16,
        within: Duration,
    ) -> Result<(), i16> {
        let clock = self.0.host.clock();
        let until = clock.now() + within;
        let mut last = 0;
        loop {
            let left = until.since(clock.now());
            if left.is_zero() {
                return Err(last);
            }
            let asked = self.0.ask(left, |c| talk::create(c, topic, partitions, replicas, left));
            match asked.await {
                Ok(0 | codes::TOPIC_EXISTS) => return Ok(()),
                Ok(code) if codes::retriable(code) => last = code,
                // The controller is another one by now.
                Ok(code @ 41) => last = code,
                Ok(code) => return Err(code),
                Err(_) => {}
            }
            self.0.pause(until.since(clock.now())).await;
        }
    }

    /// Gets a producer's id and epoch; an error is like that of `create`.
    pub async fn producer_id(&self, within: Duration) -> Result<(i64, i16), i16> {
        match self.0.ask(within.min(ANSWER), talk::producer_id).await {
            Ok(answer) => answer,
            Err(_) => Err(0),
        }
    }

    /// Where the broker is that coordinates a group; `None` if nobody knows.
    pub(super) async fn coordinator(&self, group: &str) -> Option<Addr> {
        self.0.ask(ANSWER, |channel| groups::coordinator(channel, group)).await.ok()?.ok()
    }

    pub(super) fn host(&self) -> &Host {
        &self.0.host
    }

    pub(super) fn thread(&self) -> &Thread {
        &self.0.thread
    }

    /// Dials a broker; answers are read on `thread`.
    pub(crate) async fn dial(&self, thread: &Thread, node: i32) -> io::Result<Channel> {
        let addr =
            self.0.state.lock().brokers.get(&node).cloned().ok_or(io::ErrorKind::NotFound)?;
        Channel::dial(&self.0.host, thread, &addr, self.0.host.name(), DIAL).await
    }

    /// Asks about this topic too.
    pub(crate) fn want(&self, topic: &Arc<str>) {
        if self.0.state.lock().topics.insert(topic.clone()) {
            self.refresh();
        }
    }

    /// The view is in doubt.
    pub(crate) fn refresh(&self) {
        self.0.state.lock().doubted = true;
        self.0.stale.notify_one();
    }

    /// Wakes this after every question, answered or not.
    pub(crate) fn tell(&self, listener: &Arc<Notify>) {
        self.0.state.lock().listeners.push(listener.clone());
    }

    /// Wakes it no longer.
    pub(crate) fn forget(&self, listener: &Arc<Notify>) {
        self.0.state.lock().listeners.retain(|l| !Arc::ptr_eq(l, listener));
    }
}

impl Shared {
    /// Asks whenever the view is in doubt.
    async fn ask_on(self: Arc<Self>) {
        loop {
            if !std::mem::take(&mut self.state.lock().doubted) {
                self.stale.notified().await;
                continue;
            }
            let topics: Vec<Arc<str>> = self.state.lock().topics.iter().cloned().collect();
            let answer = self.ask(ANSWER, |c| talk::metadata(c, topics)).await;
            let listeners = {
                let mut state = self.state.lock();
                match answer {
                    Ok(view) => {
                        state.doubted |= view.lacks;
                        state.brokers = view.brokers;
                        state.leaders.extend(view.leaders);
                    }
                    Err(_) => state.doubted = true,
                }
                state.listeners.clone()
            };
            listeners.iter().for_each(|listener| listener.notify_one());
            self.pause(Duration::MAX).await;
        }
    }

    async fn pause(&self, most: Duration) {
        let turns = self.state.lock().turns as u64;
        let mut rng = self.host.rng("client_pause", turns);
        let least = PAUSE / 2;
        let longest = PAUSE * 3 / 2;
        let ns = rng.between(least.as_nanos() as u64, longest.as_nanos() as u64);
        self.host.clock().sleep(Duration::from_nanos(ns).min(most)).await;
    }

    /// Asks a broker, and the next one the next time.
    async fn ask<T, F: Future<Output = io::Result<T>>>(
        &self,
        within: Duration,
        question: impl FnOnce(Channel) -> F,
    ) -> io::Result<T> {
        let addr = {
            let mut state = self.state.lock();
            state.turns += 1;
            // Those that were named at first last longer than what was learnt of them.
            let learnt = state.brokers.values().filter(|addr| !self.first.contains(addr));
            let known: Vec<&Addr> = self.first.iter().chain(learnt).collect();
            known[state.turns % known.len()].clone()
        };
        let asked = async { question(self.channel(&addr).await?).await };
        let late = || io::Error::from(io::ErrorKind::TimedOut);
        let answer = self.host.clock().within(within, asked).await.unwrap_or_else(|| Err(late()));
        if answer.is_err() {
            self.state.lock().channels.remove(&addr);
        }
        answer
    }

    async fn channel(&self, addr: &Addr) -> io::Result<Channel> {
        if let Some(channel) = self.state.lock().channels.get(addr).filter(|c| !c.closed()) {
            return Ok(channel.clone());
        }
        let name = self.host.name();
        let channel = Channel::dial(&self.host, &self.thread, addr, name, DIAL).await?;
        self.state.lock().channels.insert(addr.clone(), channel.clone());
        Ok(channel)
    }
}
