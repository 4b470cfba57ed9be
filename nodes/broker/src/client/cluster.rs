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
use crate::channel::BrokerChannel;

/// The timeout for connecting to a broker.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// The timeout for a metadata response.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);
/// The mean backoff between requests. Each backoff is sampled between 0.5 and 1.5 times this value.
const MEAN_BACKOFF: Duration = Duration::from_millis(100);

/// A client's cache of cluster metadata. Clones share it, and refreshing stops when the last one is
/// dropped.
#[derive(Clone)]
pub struct Cluster {
    _refresh_task: Arc<CancelOnDrop>,
    shared: Arc<ClusterShared>,
}

struct ClusterShared {
    host: Host,
    thread: Thread,
    /// The bootstrap brokers.
    bootstrap_addrs: Vec<Addr>,
    cache: Mutex<ClientMetadataCache>,
    /// Wakes the refresh task.
    refresh_wakeup: Notify,
}

#[derive(Default)]
struct ClientMetadataCache {
    /// The topics to request metadata for.
    tracked_topics: BTreeSet<Arc<str>>,
    brokers: BTreeMap<i32, Addr>,
    /// Leader ids, by topic and partition.
    leaders: BTreeMap<Arc<str>, Vec<Option<i32>>>,
    /// Notified after every refresh attempt.
    refresh_listeners: Vec<Arc<Notify>>,
    /// Whether the cached metadata may be stale.
    needs_refresh: bool,
    channels: BTreeMap<Addr, BrokerChannel>,
    /// A request counter, used to pick brokers round-robin.
    broker_round_robin: usize,
}

impl Cluster {
    /// Creates a metadata cache with `members` as the bootstrap brokers. `start_index` selects which one
    /// is contacted first. The refresh task runs on `thread`. Requesting metadata for a missing
    /// topic does not create it.
    ///
    /// # Panics
    /// If there are no members.
    pub fn new(host: &Host, thread: &Thread, members: &Members, start_index: u64) -> Cluster {
        let bootstrap_addrs: Vec<Addr> =
            members.all.iter().map(|m| m.client_addr.clone()).collect();
        assert!(!bootstrap_addrs.is_empty(), "a client needs at least one bootstrap broker");
        let broker_round_robin = (start_index % bootstrap_addrs.len() as u64) as usize;
        let cache = Mutex::new(ClientMetadataCache {
            broker_round_robin,
            ..ClientMetadataCache::default()
        });
        let shared = Arc::new(ClusterShared {
            host: host.clone(),
            thread: thread.clone(),
            bootstrap_addrs,
            cache,
            refresh_wakeup: Notify::new(),
        });
        let task = shared.thread.spawn("cluster", shared.clone().refresh_loop());
        Cluster { _refresh_task: Arc::new(CancelOnDrop(vec![task])), shared }
    }

    /// Returns the cached leader of a partition.
    pub fn leader(&self, partition_id: &PartitionId) -> Option<i32> {
        let state = self.shared.cache.lock();
        let leader =
            *state.leaders.get(&partition_id.topic)?.get(partition_id.partition as usize)?;
        leader.filter(|node| state.brokers.contains_key(node))
    }

    /// Returns a topic's partition count, or `None` if it is unknown.
    pub fn partition_count(&self, topic: &str) -> Option<u32> {
        self.shared.cache.lock().leaders.get(topic).map(|all| all.len() as u32)
    }

    /// Starts tracking a topic, waits for its metadata and returns its partition count.
    pub async fn wait_for_partition_count(&self, topic: &str) -> u32 {
        let refreshed = Arc::new(Notify::new());
        self.add_refresh_listener(&refreshed);
        self.track_topic(&topic.into());
        let partitions = loop {
            match self.partition_count(topic) {
                Some(partitions) if partitions > 0 => break partitions,
                _ => refreshed.notified().await,
            }
        };
        self.remove_refresh_listener(&refreshed);
        partitions
    }

    /// Creates a topic unless it exists. The error is Kafka's error code, or 0 if no broker
    /// responded in time. After an error the topic may or may not exist.
    pub async fn create_topic(
        &self,
        topic: &str,
        partitions: u32,
        replicas: i16,
        within: Duration,
    ) -> Result<(), i16> {
        let clock = self.shared.host.clock();
        let until = clock.now() + within;
        let mut last_code = 0;
        loop {
            let left = until.since(clock.now());
            if left.is_zero() {
                return Err(last_code);
            }
            // A broker that loses power after it has received the request never responds.
            let timeout = left.min(RESPONSE_TIMEOUT);
            let request = self.shared.call_next_broker(timeout, |c| {
                requests::create_topic(c, topic, partitions, replicas, timeout)
            });
            match request.await {
                Ok(0 | codes::TOPIC_ALREADY_EXISTS) => return Ok(()),
                Ok(code) if codes::is_retriable(code) => last_code = code,
                // NOT_CONTROLLER: the controller has moved.
                Ok(code @ 41) => last_code = code,
                Ok(code) => return Err(code),
                Err(_) => {}
            }
            self.shared.back_off(until.since(clock.now())).await;
        }
    }

    /// Requests a producer id and epoch. Errors are as for `create_topic`.
    pub async fn producer_id(&self, within: Duration) -> Result<(i64, i16), i16> {
        let timeout = within.min(RESPONSE_TIMEOUT);
        self.shared.call_next_broker(timeout, requests::init_producer_id).await.unwrap_or(Err(0))
    }

    /// Returns the address of a group's coordinator, or `None` if the lookup fails.
    pub(super) async fn find_coordinator(&self, group: &str) -> Option<Addr> {
        self.shared
            .call_next_broker(RESPONSE_TIMEOUT, |channel| groups::find_coordinator(channel, group))
            .await
            .ok()?
            .ok()
    }

    pub(super) fn client_host(&self) -> &Host {
        &self.shared.host
    }

    pub(super) fn thread(&self) -> &Thread {
        &self.shared.thread
    }

    /// Connects to a broker. Responses are read on `thread`.
    pub(crate) async fn connect_to_broker(
        &self,
        thread: &Thread,
        node: i32,
    ) -> io::Result<BrokerChannel> {
        let addr =
            self.shared.cache.lock().brokers.get(&node).cloned().ok_or(io::ErrorKind::NotFound)?;
        let host = &self.shared.host;
        BrokerChannel::connect(host, thread, &addr, host.name(), CONNECT_TIMEOUT).await
    }

    /// Adds a topic to those whose metadata is requested.
    pub(crate) fn track_topic(&self, topic: &Arc<str>) {
        if self.shared.cache.lock().tracked_topics.insert(topic.clone()) {
            self.request_refresh();
        }
    }

    /// Marks the metadata as stale and wakes the refresh task.
    pub(crate) fn request_refresh(&self) {
        self.shared.cache.lock().needs_refresh = true;
        self.shared.refresh_wakeup.notify_one();
    }

    /// Registers `listener` to be notified after every refresh attempt, successful or not.
    pub(crate) fn add_refresh_listener(&self, listener: &Arc<Notify>) {
        self.shared.cache.lock().refresh_listeners.push(listener.clone());
    }

    /// Unregisters `listener`.
    pub(crate) fn remove_refresh_listener(&self, listener: &Arc<Notify>) {
        self.shared.cache.lock().refresh_listeners.retain(|l| !Arc::ptr_eq(l, listener));
    }
}

impl ClusterShared {
    /// Refreshes the metadata whenever it is marked as stale.
    async fn refresh_loop(self: Arc<Self>) {
        loop {
            if !std::mem::take(&mut self.cache.lock().needs_refresh) {
                self.refresh_wakeup.notified().await;
                continue;
            }
            let topics: Vec<Arc<str>> = self.cache.lock().tracked_topics.iter().cloned().collect();
            let response = self
                .call_next_broker(RESPONSE_TIMEOUT, |c| requests::request_metadata(c, topics))
                .await;
            let listeners = {
                let mut state = self.cache.lock();
                match response {
                    Ok(view) => {
                        state.needs_refresh |= view.is_incomplete;
                        state.brokers = view.brokers;
                        state.leaders.extend(view.leaders);
                    }
                    Err(_) => state.needs_refresh = true,
                }
                state.refresh_listeners.clone()
            };
            listeners.iter().for_each(|listener| listener.notify_one());
            self.back_off(Duration::MAX).await;
        }
    }

    async fn back_off(&self, limit: Duration) {
        let request_count = self.cache.lock().broker_round_robin as u64;
        let mut rng = self.host.rng("client_pause", request_count);
        let shortest = MEAN_BACKOFF / 2;
        let longest = MEAN_BACKOFF * 3 / 2;
        let ns = rng.between(shortest.as_nanos() as u64, longest.as_nanos() as u64);
        self.host.clock().sleep(Duration::from_nanos(ns).min(limit)).await;
    }

    /// Sends a request to the next broker in round-robin order.
    async fn call_next_broker<T, F: Future<Output = io::Result<T>>>(
        &self,
        timeout: Duration,
        send: impl FnOnce(BrokerChannel) -> F,
    ) -> io::Result<T> {
        let addr = {
            let mut state = self.cache.lock();
            state.broker_round_robin += 1;
            // Bootstrap addresses are always kept, because they outlive discovered ones.
            let discovered =
                state.brokers.values().filter(|addr| !self.bootstrap_addrs.contains(addr));
            let known: Vec<&Addr> = self.bootstrap_addrs.iter().chain(discovered).collect();
            known[state.broker_round_robin % known.len()].clone()
        };
        let request = async { send(self.get_or_connect(&addr).await?).await };
        let timed_out = || io::Error::from(io::ErrorKind::TimedOut);
        let response =
            self.host.clock().timeout(timeout, request).await.unwrap_or_else(|| Err(timed_out()));
        if response.is_err() {
            self.cache.lock().channels.remove(&addr);
        }
        response
    }

    async fn get_or_connect(&self, addr: &Addr) -> io::Result<BrokerChannel> {
        if let Some(channel) = self.cache.lock().channels.get(addr).filter(|c| !c.is_closed()) {
            return Ok(channel.clone());
        }
        let name = self.host.name();
        let channel =
            BrokerChannel::connect(&self.host, &self.thread, addr, name, CONNECT_TIMEOUT).await?;
        self.cache.lock().channels.insert(addr.clone(), channel.clone());
        Ok(channel)
    }
}
