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

use host::unit::nanos;
use host::{Addr, Host, Mono, Thread};

use super::groups::{self, MemberIdAndGeneration};
use super::{Cluster, Consumer, Fetched, GroupMemberConfig, StartPosition, codes, requests};
use crate::PartitionId;
use crate::channel::BrokerChannel;
use crate::event::{ConsumerEvent, GroupEvent as Event};

/// The backoff after a failure.
const RETRY_BACKOFF: Duration = Duration::from_millis(50);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// The time that a member spends on fetched records.
#[derive(Clone, Copy, Debug, Default)]
pub struct ProcessingTime {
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
    consumer: Consumer,
    config: GroupMemberConfig,
    identity: MemberIdAndGeneration,
    /// Whether the member must join, because it has no generation or an outdated one.
    needs_join: bool,
    coordinator_channel: Option<BrokerChannel>,
    leader_channels: BTreeMap<i32, BrokerChannel>,
    /// The assigned partitions, each with the next offset to read if known.
    positions: BTreeMap<PartitionId, Option<i64>>,
    /// Offsets that are processed but not yet committed.
    uncommitted_offsets: BTreeMap<PartitionId, i64>,
    next_heartbeat_at: Mono,
    next_commit_at: Mono,
    /// A counter for fetching from the leaders round-robin.
    fetch_rotation: usize,
}

impl Member {
    /// Creates a member that has not joined its group yet. Its connections run on `thread`.
    pub fn new(
        host: &Host,
        thread: &Thread,
        cluster: &Cluster,
        config: GroupMemberConfig,
    ) -> Member {
        for topic in &config.topics {
            cluster.track_topic(topic);
        }
        Member {
            consumer: Consumer::new(host, thread, cluster, config.patience),
            host: host.clone(),
            thread: thread.clone(),
            cluster: cluster.clone(),
            config,
            identity: MemberIdAndGeneration::default(),
            needs_join: true,
            coordinator_channel: None,
            leader_channels: BTreeMap::new(),
            positions: BTreeMap::new(),
            uncommitted_offsets: BTreeMap::new(),
            next_heartbeat_at: Mono(0),
            next_commit_at: Mono(0),
            fetch_rotation: 0,
        }
    }

    /// The name that identifies this member in events: its instance id if it has one, otherwise its
    /// member id.
    fn instance_or_member_id(&self) -> Arc<str> {
        self.config.instance.as_deref().map_or_else(|| self.identity.member_id.clone(), Arc::from)
    }

    fn now(&self) -> Mono {
        self.host.now()
    }

    /// Participates in the group until `until`, then leaves. Fetched records are passed to
    /// `process`, which returns how long they take to process.
    pub async fn consume_until(
        &mut self,
        until: Mono,
        process: impl Fn(&Fetched<'_>) -> ProcessingTime,
    ) {
        self.host.emit(ConsumerEvent::Starts {
            group: self.config.group.clone(),
            partitions: self.partitions_of(&self.config.topics).into_iter().collect(),
            skips_backlog: self.config.begin != StartPosition::Start,
            is_static: self.config.instance.is_some(),
        });
        while self.now() < until {
            if self.needs_join {
                if self.join().await.is_none() {
                    self.host.clock().sleep(RETRY_BACKOFF).await;
                }
                continue;
            }
            self.run_due_timers().await;
            if !self.needs_join && !self.fetch_and_process(&process).await {
                self.sleep_with_heartbeats(until.min(self.now() + RETRY_BACKOFF)).await;
            }
        }
        let sends_leave = self.config.leaves && self.config.instance.is_none();
        let session_ns = nanos(self.config.session);
        self.host.emit(ConsumerEvent::Stops { session_ns, is_silent: !sends_leave });
        if self.config.leaves {
            self.commit().await;
        }
        if sends_leave && self.coordinator_channel.is_some() {
            self.leave().await;
        }
        self.reset_membership();
        self.identity = MemberIdAndGeneration::default();
        self.coordinator_channel = None;
        self.leader_channels.clear();
    }

    async fn leave(&mut self) {
        let config = self.config.clone();
        let identity = self.identity.clone();
        let timeout = config.patience.request_timeout;
        let leave = |channel| groups::leave_group(channel, &config, &identity);
        match self.call_coordinator(timeout, leave).await {
            // With UNKNOWN_MEMBER_ID, the member had already been removed.
            None | Some(0 | 25) => {}
            Some(code) => self.host.emit(ConsumerEvent::RequestFailed { code }),
        }
    }

    /// Emits `Left` and drops the assignment and the uncommitted offsets.
    fn reset_membership(&mut self) {
        self.host.emit(Event::Left { group: self.config.group.clone() });
        self.needs_join = true;
        self.positions.clear();
        self.uncommitted_offsets.clear();
    }

    /// Handles an error code from the coordinator.
    fn handle_error_code(&mut self, code: i16) {
        match code {
            0 => {}
            // The coordinator is loading, is unavailable or has moved.
            14..=16 => {
                self.coordinator_channel = None;
                self.host.emit(ConsumerEvent::RequestFailed { code });
            }
            // The group is rebalancing. Keep the current assignment until the member has rejoined.
            27 => self.needs_join = true,
            // The generation is outdated, or the member is unknown or fenced.
            22 | 25 | 82 => {
                if code != 22 {
                    self.identity = MemberIdAndGeneration::default();
                }
                self.reset_membership();
            }
            _ => self.host.emit(ConsumerEvent::RequestFailed { code }),
        }
    }

    /// Sends a request to the coordinator. Returns `None` if there was no response.
    async fn call_coordinator<T, F: Future<Output = io::Result<T>>>(
        &mut self,
        timeout: Duration,
        send: impl FnOnce(BrokerChannel) -> F,
    ) -> Option<T> {
        if self.coordinator_channel.as_ref().is_none_or(BrokerChannel::is_closed) {
            self.coordinator_channel = None;
            let addr = self.cluster.find_coordinator(&self.config.group).await?;
            self.coordinator_channel = Some(self.connect(&addr).await?);
        }
        let channel = self.coordinator_channel.clone()?;
        let response = self.host.clock().timeout(timeout, send(channel)).await;
        let response = response.and_then(Result::ok);
        if response.is_none() {
            self.host.emit(ConsumerEvent::RequestFailed { code: 0 });
            self.coordinator_channel = None;
        }
        response
    }

    async fn connect(&self, to: &Addr) -> Option<BrokerChannel> {
        let host = &self.host;
        BrokerChannel::connect(host, &self.thread, to, host.name(), CONNECT_TIMEOUT).await.ok()
    }

    /// Joins the next generation and receives an assignment. Returns `None` on failure.
    async fn join(&mut self) -> Option<()> {
        if !self.config.cooperative {
            self.commit().await;
            self.positions.clear();
        }
        let config = self.config.clone();
        let id = self.identity.member_id.clone();
        let owned: Vec<PartitionId> = self.positions.keys().cloned().collect();
        self.host.emit(Event::Joins { group: config.group.clone() });
        let timeout = config.rebalance + config.patience.request_timeout;
        let join_result = self
            .call_coordinator(timeout, |channel| groups::join_group(channel, &config, &id, &owned))
            .await?;
        let join_result = match join_result {
            Ok(join_result) => join_result,
            // MEMBER_ID_REQUIRED: rejoin with the id that the coordinator assigned.
            Err((79, id)) => {
                self.identity.member_id = id;
                return Some(());
            }
            Err((code, _)) => {
                self.handle_error_code(code);
                return None;
            }
        };
        self.identity = join_result.identity;
        let group = config.group.clone();
        let generation = self.identity.generation;
        self.host.emit(Event::Joined { group, generation, member: self.instance_or_member_id() });
        let assignments = match join_result.subscriptions {
            Some(subscriptions) => super::assign::assign_partitions(
                &subscriptions,
                &self.partitions_of(subscriptions.iter().flat_map(|member| &member.topics)),
                config.cooperative,
            ),
            None => BTreeMap::new(),
        };
        let identity = self.identity.clone();
        let assignment = self
            .call_coordinator(timeout, |channel| {
                groups::sync_group(channel, &config, &identity, assignments)
            })
            .await?;
        match assignment {
            Ok(assignment) => self.apply_assignment(assignment).await,
            Err(code) => {
                self.handle_error_code(code);
                None
            }
        }
    }

    /// Returns the known partitions of `topics`, which may contain duplicates.
    fn partitions_of<'a>(
        &self,
        topics: impl IntoIterator<Item = &'a Arc<str>>,
    ) -> BTreeSet<PartitionId> {
        let topics: BTreeSet<&Arc<str>> = topics.into_iter().collect();
        let all = topics.into_iter().flat_map(|topic| {
            let count = self.cluster.partition_count(topic).unwrap_or(0);
            (0..count).map(|partition| PartitionId { topic: topic.clone(), partition })
        });
        all.collect()
    }

    /// Applies a new assignment. If partitions were revoked, the member rejoins so that they can be
    /// reassigned.
    async fn apply_assignment(&mut self, assignment: Vec<PartitionId>) -> Option<()> {
        let now = self.now();
        (self.needs_join, self.next_heartbeat_at) = (false, now + self.config.heartbeat);
        let revoked: Vec<PartitionId> =
            self.positions.keys().filter(|p| !assignment.contains(p)).cloned().collect();
        if !revoked.is_empty() {
            self.commit().await;
            for partition_id in &revoked {
                self.positions.remove(partition_id);
                self.uncommitted_offsets.remove(partition_id);
            }
            self.needs_join = true;
        }
        self.host.emit(Event::Assigned {
            group: self.config.group.clone(),
            generation: self.identity.generation,
            member: self.instance_or_member_id(),
            places: assignment.clone(),
        });
        // Other members may have advanced past offsets that were processed in an earlier
        // generation.
        self.uncommitted_offsets.retain(|partition_id, _| assignment.contains(partition_id));
        for partition_id in assignment {
            self.positions.entry(partition_id).or_insert(None);
        }
        Some(())
    }

    /// Looks up the start offsets of newly assigned partitions. Returns `false` if any is still
    /// unknown.
    async fn init_positions(&mut self) -> bool {
        let new = self.positions.iter().filter(|(_, next)| next.is_none());
        let new: Vec<PartitionId> = new.map(|(partition_id, _)| partition_id.clone()).collect();
        if new.is_empty() {
            return true;
        }
        let group = self.config.group.clone();
        for partition_id in &new {
            self.host.emit(Event::Asks { place: partition_id.clone(), group: group.clone() });
        }
        let timeout = self.config.patience.request_timeout;
        let fetch = |channel| groups::fetch_committed_offsets(channel, &group, &new);
        let Some(response) = self.call_coordinator(timeout, fetch).await else { return false };
        for (partition_id, code, offset) in response {
            if code != 0 {
                self.handle_error_code(code);
                return false;
            }
            let group = group.clone();
            self.host.emit(Event::Found { place: partition_id.clone(), group, offset });
            let next = if offset >= 0 {
                Some(offset)
            } else {
                self.auto_reset_offset(&partition_id).await
            };
            if let Some(known) = self.positions.get_mut(&partition_id) {
                *known = next;
            }
        }
        self.positions.values().all(Option::is_some)
    }

    /// Returns the offset to start from if none was committed, or if the committed one is out of
    /// range.
    async fn auto_reset_offset(&mut self, partition_id: &PartitionId) -> Option<i64> {
        let time = match self.config.begin {
            StartPosition::At(offset) => return Some(offset),
            StartPosition::Start => requests::EARLIEST_TIMESTAMP,
            StartPosition::End => requests::LATEST_TIMESTAMP,
        };
        let offset = self.list_offset(partition_id, time).await;
        if offset.is_none() {
            self.cluster.request_refresh();
        }
        offset
    }

    /// Asks the partition's leader for the offset at `time`.
    async fn list_offset(&mut self, partition_id: &PartitionId, time: i64) -> Option<i64> {
        let channel = self.leader_channel(self.cluster.leader(partition_id)?).await?;
        let request = requests::list_offsets(channel, vec![(partition_id.clone(), time)]);
        let response =
            self.host.clock().timeout(self.config.patience.request_timeout, request).await?.ok()?;
        response.first().filter(|(_, code, _)| *code == 0).map(|(_, _, offset)| *offset)
    }

    async fn leader_channel(&mut self, node: i32) -> Option<BrokerChannel> {
        if let Some(channel) =
            self.leader_channels.get(&node).filter(|channel| !channel.is_closed())
        {
            return Some(channel.clone());
        }
        let channel = self.cluster.connect_to_broker(&self.thread, node).await.ok();
        match &channel {
            Some(channel) => drop(self.leader_channels.insert(node, channel.clone())),
            None => self.cluster.request_refresh(),
        }
        channel
    }

    /// Fetches from one of the leaders and processes the records. Returns `false` if nothing could
    /// be fetched.
    async fn fetch_and_process(
        &mut self,
        process: &impl Fn(&Fetched<'_>) -> ProcessingTime,
    ) -> bool {
        if self.positions.is_empty() || !self.init_positions().await {
            return false;
        }
        let mut by_leader: BTreeMap<i32, Vec<(PartitionId, i64)>> = BTreeMap::new();
        for (partition_id, next) in &self.positions {
            match (self.cluster.leader(partition_id), next) {
                (Some(leader), Some(next)) => {
                    by_leader.entry(leader).or_default().push((partition_id.clone(), *next));
                }
                _ => self.cluster.request_refresh(),
            }
        }
        self.fetch_rotation += 1;
        let at = self.fetch_rotation % by_leader.len().max(1);
        let Some((node, from)) = by_leader.into_iter().nth(at) else { return false };
        let Some(channel) = self.leader_channel(node).await else { return false };
        let options = self.config.patience;
        let timeout = options.wait + options.request_timeout;
        let fetched = requests::fetch(channel, from.clone(), options);
        let Some(Ok(parts)) = self.host.clock().timeout(timeout, fetched).await else {
            self.leader_channels.remove(&node);
            self.cluster.request_refresh();
            return false;
        };
        for (partition_id, part) in parts {
            let Some((_, next)) = from.iter().find(|(known, _)| *known == partition_id) else {
                continue;
            };
            if part.error_code != 0 {
                self.handle_fetch_error(&partition_id, part.error_code).await;
                continue;
            }
            let processing_time = host::Mutex::new((ProcessingTime::default(), *next));
            let sink = |fetched: Fetched<'_>| {
                let first = fetched.records.first().map_or(*next, |(offset, _)| *offset);
                *processing_time.lock() = (process(&fetched), first);
            };
            let Some(end) = self.consumer.deliver_records(&partition_id, &part, *next, &sink)
            else {
                return false;
            };
            let (processing_time, first) = *processing_time.lock();
            if end > *next
                && !self.process_records(&partition_id, (first, end), processing_time).await
            {
                return true;
            }
        }
        true
    }

    /// Handles a fetch error for one partition.
    async fn handle_fetch_error(&mut self, partition_id: &PartitionId, code: i16) {
        if code != codes::OFFSET_OUT_OF_RANGE {
            return self.cluster.request_refresh();
        }
        // The committed offset is no longer in the log.
        if let Some(first) = self.auto_reset_offset(partition_id).await {
            self.positions.insert(partition_id.clone(), Some(first));
        }
    }

    /// Spends the processing time for the records `first..end`. Returns `false` if the partition is
    /// no longer assigned, or if the member must rejoin before it continues.
    async fn process_records(
        &mut self,
        partition_id: &PartitionId,
        (first, end): (i64, i64),
        processing_time: ProcessingTime,
    ) -> bool {
        if !processing_time.stands.is_zero() {
            let stall_ns = nanos(processing_time.stands);
            let session_ns = nanos(self.config.session);
            self.host.emit(ConsumerEvent::Stalls { stall_ns, session_ns });
        }
        self.host.clock().sleep(processing_time.stands).await;
        self.sleep_with_heartbeats(self.now() + processing_time.works).await;
        if !self.positions.contains_key(partition_id) {
            return false;
        }
        self.host.emit(Event::Consumed {
            place: partition_id.clone(),
            group: self.config.group.clone(),
            generation: self.identity.generation,
            first,
            end,
        });
        self.positions.insert(partition_id.clone(), Some(end));
        self.uncommitted_offsets.insert(partition_id.clone(), end);
        if self.config.commit_every.is_zero() {
            self.commit().await;
        }
        !self.needs_join
    }

    /// Sleeps until `until` while sending heartbeats.
    async fn sleep_with_heartbeats(&mut self, until: Mono) {
        while self.now() < until {
            self.host.clock().sleep_until(until.min(self.next_heartbeat_at)).await;
            self.heartbeat_if_due().await;
        }
    }

    async fn run_due_timers(&mut self) {
        self.heartbeat_if_due().await;
        if !self.config.commit_every.is_zero() && self.now() >= self.next_commit_at {
            self.next_commit_at = self.now() + self.config.commit_every;
            self.commit().await;
        }
    }

    /// Sends a heartbeat if one is due.
    async fn heartbeat_if_due(&mut self) {
        if self.now() < self.next_heartbeat_at {
            return;
        }
        self.next_heartbeat_at = self.now() + self.config.heartbeat;
        if self.identity.member_id.is_empty() {
            return;
        }
        let config = self.config.clone();
        let identity = self.identity.clone();
        let timeout = config.patience.request_timeout;
        let heartbeat = |channel| groups::send_heartbeat(channel, &config, &identity);
        if let Some(code) = self.call_coordinator(timeout, heartbeat).await {
            self.handle_error_code(code);
        }
    }

    /// Commits the processed offsets.
    async fn commit(&mut self) {
        let offsets: Vec<(PartitionId, i64)> =
            std::mem::take(&mut self.uncommitted_offsets).into_iter().collect();
        if offsets.is_empty() {
            return;
        }
        let config = self.config.clone();
        let identity = self.identity.clone();
        let group = config.group.clone();
        let generation = identity.generation;
        for (partition_id, offset) in &offsets {
            let partition_id = partition_id.clone();
            let group = group.clone();
            let offset = *offset;
            self.host.emit(Event::Commits { place: partition_id, group, generation, offset });
        }
        let timeout = config.patience.request_timeout;
        let sent = offsets.clone();
        let commit = |channel| groups::commit_offsets(channel, &config, &identity, sent);
        let Some(response) = self.call_coordinator(timeout, commit).await else {
            self.host.emit(Event::CommitRefused { group, generation, code: 0 });
            // Retry these offsets with the next commit.
            for (partition_id, offset) in offsets {
                self.uncommitted_offsets.entry(partition_id).or_insert(offset);
            }
            return;
        };
        for (partition_id, code, offset) in response {
            let group = group.clone();
            if code == 0 {
                self.host.emit(Event::Committed { place: partition_id, group, generation, offset });
            } else {
                self.host.emit(Event::CommitRefused { group, generation, code });
                self.handle_error_code(code);
            }
        }
    }
}
