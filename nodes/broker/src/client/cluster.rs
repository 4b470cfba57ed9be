//! A client's cache of cluster metadata: the brokers and the partition leaders. It is refreshed
//! whenever a caller finds a leader stale, from a different broker each time. All producers and
//! consumers on a host share one cache and its connections, one per broker.
//!
//! Refreshes are separated by a backoff, so callers that all lose the same leader cause only one
//! request. A response that is older than the cached metadata is accepted, and the next refresh
//! corrects it.
//!
//! Not supported: periodic refresh.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::time::Duration;

use host::{Addr, CancelOnDrop, Host, Members, Mutex, Thread};
use tokio::sync::Notify;

use super::{codes, groups, requests};
use crate::PartitionId;
use crate::channel::Channel;

/// Timeouts for connecting and for a metadata response.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);
/// The mean backoff between requests. Each backoff is sampled between 0.5 and 1.5 times this value.
const BACKOFF: Duration = Duration::from_millis(100);

/// A client's cache of cluster metadata. Clones share it, and refreshing stops when the last one is
/// dropped.
#[derive(Clone)]
pub struct Cluster(Arc<Refresher>);

struct Refresher {
    _task: CancelOnDrop,
    shared: Arc<Shared>,
}

impl std::ops::Deref for Refresher {
    type Target = Shared;
    fn deref(&self) -> &Shared {
        &self.shared
    }
}

struct Shared {
    host: Host,
    thread: Thread,
    /// The bootstrap brokers.
    bootstrap: Vec<Addr>,
    state: Mutex<State>,
    /// Wakes the refresh task.
    stale: Notify,
}

#[derive(Default)]
struct State {
    /// The topics to request metadata for.
    topics: BTreeSet<Arc<str>>,
    brokers: BTreeMap<i32, Addr>,
    /// Leader ids, by topic and partition.
    leaders: BTreeMap<Arc<str>, Vec<Option<i32>>>,
    /// Notified after every refresh attempt.
    listeners: Vec<Arc<Notify>>,
    /// Whether the cached metadata may be stale.
    needs_refresh: bool,
    channels: BTreeMap<Addr, Channel>,
    /// A request counter, used to pick brokers round-robin.
    request_count: usize,
}

impl Cluster {
    /// Creates a metadata cache with `members` as the bootstrap brokers. `turn` selects which one
    /// is contacted first. The refresh task runs on `thread`. Requesting metadata for a missing
    /// topic does not create it.
    ///
    /// # Panics
    /// If there are no members.
    pub fn new(host: &Host, thread: &Thread, members: &Members, turn: u64) -> Cluster {
        let bootstrap: Vec<Addr> = members.all.iter().map(|m| m.client_addr.clone()).collect();
        assert!(!bootstrap.is_empty(), "a client needs at least one bootstrap broker");
        let request_count = (turn % bootstrap.len() as u64) as usize;
        let state = Mutex::new(State { request_count, ..State::default() });
        let host = host.clone();
        let thread = thread.clone();
        let shared = Arc::new(Shared { host, thread, bootstrap, state, stale: Notify::new() });
        let task = shared.thread.spawn("cluster", shared.clone().refresh_loop());
        Cluster(Arc::new(Refresher { _task: CancelOnDrop(vec![task]), shared }))
    }

    /// Returns the cached leader of a partition.
    pub fn leader(&self, place: &PartitionId) -> Option<i32> {
        let state = self.0.state.lock();
        let leader = *state.leaders.get(&place.topic)?.get(place.partition as usize)?;
        leader.filter(|node| state.brokers.contains_key(node))
    }

    /// Returns a topic's partition count, or `None` if it is unknown.
    pub fn partitions(&self, topic: &str) -> Option<u32> {
        self.0.state.lock().leaders.get(topic).map(|all| all.len() as u32)
    }

    /// Starts tracking a topic, waits for its metadata and returns its partition count.
    pub async fn topic(&self, topic: &str) -> u32 {
        let refreshed = Arc::new(Notify::new());
        self.add_listener(&refreshed);
        self.track_topic(&topic.into());
        let partitions = loop {
            match self.partitions(topic) {
                Some(partitions) if partitions > 0 => break partitions,
                _ => refreshed.notified().await,
            }
        };
        self.remove_listener(&refreshed);
        partitions
    }

    /// Creates a topic unless it exists. The error is Kafka's error code, or 0 if no broker
    /// responded in time. After an error the topic may or may not exist.
    pub async fn create(
        &self,
        topic: &str,
        partitions: u32,
        replicas: i16,
        within: Duration,
    ) -> Result<(), i16> {
        let clock = self.0.host.clock();
        let until = clock.now() + within;
        let mut last_code = 0;
        loop {
            let left = until.since(clock.now());
            if left.is_zero() {
                return Err(last_code);
            }
            let request = self
                .0
                .call_next_broker(left, |c| requests::create(c, topic, partitions, replicas, left));
            match request.await {
                Ok(0 | codes::TOPIC_EXISTS) => return Ok(()),
                Ok(code) if codes::retriable(code) => last_code = code,
                // NOT_CONTROLLER: the controller has moved.
                Ok(code @ 41) => last_code = code,
                Ok(code) => return Err(code),
                Err(_) => {}
            }
            self.0.back_off(until.since(clock.now())).await;
        }
    }

    /// Requests a producer id and epoch. Errors are as for `create`.
    pub async fn producer_id(&self, within: Duration) -> Result<(i64, i16), i16> {
        match self.0.call_next_broker(within.min(RESPONSE_TIMEOUT), requests::producer_id).await {
            Ok(response) => response,
            Err(_) => Err(0),
        }
    }

    /// Returns the address of a group's coordinator, or `None` if the lookup fails.
    pub(super) async fn coordinator(&self, group: &str) -> Option<Addr> {
        self.0
            .call_next_broker(RESPONSE_TIMEOUT, |channel| groups::find_coordinator(channel, group))
            .await
            .ok()?
            .ok()
    }

    pub(super) fn host(&self) -> &Host {
        &self.0.host
    }

    pub(super) fn thread(&self) -> &Thread {
        &self.0.thread
    }

    /// Connects to a broker. Responses are read on `thread`.
    pub(crate) async fn connect(&self, thread: &Thread, node: i32) -> io::Result<Channel> {
        let addr =
            self.0.state.lock().brokers.get(&node).cloned().ok_or(io::ErrorKind::NotFound)?;
        Channel::connect(&self.0.host, thread, &addr, self.0.host.name(), CONNECT_TIMEOUT).await
    }

    /// Adds a topic to those whose metadata is requested.
    pub(crate) fn track_topic(&self, topic: &Arc<str>) {
        if self.0.state.lock().topics.insert(topic.clone()) {
            self.refresh();
        }
    }

    /// Marks the metadata as stale and wakes the refresh task.
    pub(crate) fn refresh(&self) {
        self.0.state.lock().needs_refresh = true;
        self.0.stale.notify_one();
    }

    /// Registers `listener` to be notified after every refresh attempt, successful or not.
    pub(crate) fn add_listener(&self, listener: &Arc<Notify>) {
        self.0.state.lock().listeners.push(listener.clone());
    }

    /// Unregisters `listener`.
    pub(crate) fn remove_listener(&self, listener: &Arc<Notify>) {
        self.0.state.lock().listeners.retain(|l| !Arc::ptr_eq(l, listener));
    }
}

impl Shared {
    /// Refreshes the metadata whenever it is marked as stale.
    async fn refresh_loop(self: Arc<Self>) {
        loop {
            if !std::mem::take(&mut self.state.lock().needs_refresh) {
                self.stale.notified().await;
                continue;
            }
            let topics: Vec<Arc<str>> = self.state.lock().topics.iter().cloned().collect();
            let response =
                self.call_next_broker(RESPONSE_TIMEOUT, |c| requests::metadata(c, topics)).await;
            let listeners = {
                let mut state = self.state.lock();
                match response {
                    Ok(view) => {
                        state.needs_refresh |= view.is_incomplete;
                        state.brokers = view.brokers;
                        state.leaders.extend(view.leaders);
                    }
                    Err(_) => state.needs_refresh = true,
                }
                state.listeners.clone()
            };
            listeners.iter().for_each(|listener| listener.notify_one());
            self.back_off(Duration::MAX).await;
        }
    }

    async fn back_off(&self, limit: Duration) {
        let request_count = self.state.lock().request_count as u64;
        let mut rng = self.host.rng("client_pause", request_count);
        let shortest = BACKOFF / 2;
        let longest = BACKOFF * 3 / 2;
        let ns = rng.between(shortest.as_nanos() as u64, longest.as_nanos() as u64);
        self.host.clock().sleep(Duration::from_nanos(ns).min(limit)).await;
    }

    /// Sends a request to the next broker in round-robin order.
    async fn call_next_broker<T, F: Future<Output = io::Result<T>>>(
        &self,
        timeout: Duration,
        send: impl FnOnce(Channel) -> F,
    ) -> io::Result<T> {
        let addr = {
            let mut state = self.state.lock();
            state.request_count += 1;
            // Bootstrap addresses are always kept, because they outlive discovered ones.
            let discovered = state.brokers.values().filter(|addr| !self.bootstrap.contains(addr));
            let known: Vec<&Addr> = self.bootstrap.iter().chain(discovered).collect();
            known[state.request_count % known.len()].clone()
        };
        let request = async { send(self.channel(&addr).await?).await };
        let timed_out = || io::Error::from(io::ErrorKind::TimedOut);
        let response =
            self.host.clock().within(timeout, request).await.unwrap_or_else(|| Err(timed_out()));
        if response.is_err() {
            self.state.lock().channels.remove(&addr);
        }
        response
    }

    async fn channel(&self, addr: &Addr) -> io::Result<Channel> {
        if let Some(channel) = self.state.lock().channels.get(addr).filter(|c| !c.is_closed()) {
            return Ok(channel.clone());
        }
        let name = self.host.name();
        let channel =
            Channel::connect(&self.host, &self.thread, addr, name, CONNECT_TIMEOUT).await?;
        self.state.lock().channels.insert(addr.clone(), channel.clone());
        Ok(channel)
    }
}
