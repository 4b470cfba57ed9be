//! The cluster metadata: the brokers and their liveness, the topics, each partition's leader,
//! leader epoch and ISR, and the next producer id. [`MetadataImage::apply`] applies every
//! replicated change, and is a pure function of the image and the command. All controller decisions
//! are made here, so a deposed controller can at worst propose a command that the image rejects.
//!
//! The rules are those of Kafka with KRaft:
//!
//! - The leader epoch increases with each election, and the partition epoch with each change. A
//!   request with stale epochs is rejected.
//! - A fenced broker is removed from the ISR, unless it is the last member and so the only one with
//!   all acknowledged records. If no other replica may be elected, the partition has no leader.
//! - A restarted broker has lost its in-memory state, so the partitions that it led get a new
//!   leader epoch, whether or not the leader changes.
//! - A broker that boots without any log, for example after a disk replacement, is removed from the
//!   ISR as if it were fenced. The last ISR member stays, and records that only it had are lost.
//!   Operators must wipe one disk at a time, and never that of the last ISR member.
//!
//! A deleted topic can be recreated under the same name. The new topic starts at a leader epoch
//! that the old one never used, so requests meant for the old topic are rejected.
//!
//! Not supported: racks, replica reassignment, preferred leader election.

use std::collections::BTreeMap;
use std::sync::Arc;

use kafka_protocol::ResponseError;

use super::command::{CommandResult, ElectionPolicy, MAX_V1_PARTITIONS, MetadataCommand};
use super::settings::TopicOverrides;
use crate::place::PartitionId;

/// A broker's registration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct BrokerRegistration {
    /// The broker epoch, which increases with each registration.
    pub(crate) epoch: i64,
    /// Whether the broker is fenced. A fenced broker leads no partition, and stays in an ISR only
    /// as its last member.
    pub(crate) fenced: bool,
    /// The random id of the registered boot.
    pub(crate) incarnation: u128,
    /// The index of the log entry that last changed this registration. The broker must have applied
    /// that entry before it can be unfenced.
    pub(crate) last_change_index: u64,
}

/// A partition's replicas, leader and epochs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct PartitionState {
    /// The brokers that hold a replica, in order of leader preference.
    pub(crate) replicas: Vec<i32>,
    /// The in-sync replicas, which have every record below the high watermark. Never empty.
    pub(crate) isr: Vec<i32>,
    /// Replicas outside the ISR that still have every record below the high watermark (see
    /// `eligible_replicas`).
    pub(crate) eligible_replicas: Vec<i32>,
    /// The leader, or -1.
    pub(crate) leader: i32,
    /// Increases with each leader change, and when the leader restarts.
    pub(crate) leader_epoch: i32,
    /// Increases with every change except watermark updates.
    pub(crate) partition_epoch: i32,
    /// Whether the leader was out of sync when it was elected.
    pub(crate) elected_unclean: bool,
    /// The last high watermark reported to the metadata.
    pub(crate) high_watermark: i64,
}

/// A topic's settings and partitions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct TopicImage {
    /// The index of the log entry that created the topic.
    pub(crate) id: u64,
    /// The initial leader epoch of the topic's partitions. 0 if no topic had been deleted before
    /// this one was created.
    pub(crate) initial_leader_epoch: i32,
    /// The topic's setting overrides.
    pub(crate) settings: TopicOverrides,
    /// The partitions, by partition index.
    pub(crate) partitions: Vec<Arc<PartitionState>>,
}

/// The complete cluster metadata. Clones share the topics.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct MetadataImage {
    /// The registered brokers, by id.
    pub(crate) brokers: BTreeMap<i32, BrokerRegistration>,
    /// The topics, by name.
    pub(crate) topics: BTreeMap<Arc<str>, Arc<TopicImage>>,
    /// The first unallocated producer id.
    pub(crate) next_producer_id: i64,
    /// The index of the last applied log entry.
    pub(crate) applied_index: u64,
    /// The initial leader epoch of new partitions. Each topic deletion raises it above every leader
    /// epoch that the deleted topic used.
    pub(crate) initial_leader_epoch: i32,
    /// The minimum ISR size for the high watermark to advance, if brokers are distrusted after an
    /// unclean shutdown. Otherwise 0.
    pub(crate) strict_min_isr: u8,
    topic_names_by_id: BTreeMap<u64, Arc<str>>,
    /// The total number of partitions across all topics.
    total_partition_count: u32,
    hash: u64,
}

/// The effect of a log entry on the image.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ImageChange {
    Unchanged,
    /// Only watermarks changed, so waiters are not woken.
    WatermarksOnly,
    Metadata,
}

pub(super) fn rejected_result(error: ResponseError) -> CommandResult {
    CommandResult::Rejected { error_code: error.code() }
}

fn hash_numbers(numbers: impl IntoIterator<Item = u64>) -> u64 {
    numbers.into_iter().fold(0x9e37_79b9_7f4a_7c15, |hash, number| {
        let hash = (hash ^ number).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        hash ^ (hash >> 29)
    })
}

impl BrokerRegistration {
    fn hash(&self, id: i32) -> u64 {
        let high = (self.incarnation >> 64) as u64;
        let low = self.incarnation as u64;
        hash_numbers([
            1,
            id as u64,
            self.epoch as u64,
            u64::from(self.fenced),
            high,
            low,
            self.last_change_index,
        ])
    }
}

impl PartitionState {
    fn hash(&self, topic: u64, partition: usize) -> u64 {
        let epochs = [self.leader, self.leader_epoch, self.partition_epoch];
        let numbers = [
            2,
            topic,
            partition as u64,
            u64::from(self.elected_unclean),
            self.high_watermark as u64,
        ]
        .into_iter()
        .chain(epochs.map(|n| n as u64))
        .chain(self.replicas.iter().map(|b| *b as u64))
        .chain([u64::MAX])
        .chain(self.isr.iter().map(|b| *b as u64))
        // The separator (-1) is not a valid broker id.
        .chain(self.eligible_replicas.iter().flat_map(|b| [u64::MAX, *b as u64]));
        hash_numbers(numbers)
    }

    /// Picks a live replica other than `excluded` as leader, if the election policy allows one.
    fn choose_leader(
        &self,
        is_alive: impl Fn(i32) -> bool,
        election: ElectionPolicy,
        excluded: i32,
    ) -> Option<i32> {
        let candidates =
            || self.replicas.iter().copied().filter(|r| *r != excluded && is_alive(*r));
        let clean = candidates().find(|r| self.isr.contains(r));
        let clean = clean.or_else(|| candidates().find(|r| self.eligible_replicas.contains(r)));
        match election {
            ElectionPolicy::Clean => clean,
            ElectionPolicy::Unclean => clean.or_else(|| candidates().next()),
            ElectionPolicy::PreferOutOfSync => {
                candidates().min_by_key(|replica| self.isr.contains(replica))
            }
        }
    }

    /// Makes `leader` the leader in a new leader epoch.
    fn set_leader(&mut self, leader: i32) {
        self.leader = leader;
        self.leader_epoch += 1;
        self.partition_epoch += 1;
        self.elected_unclean = leader >= 0 && !self.has_all_committed(leader);
        if self.elected_unclean {
            self.eligible_replicas.clear();
            self.isr = vec![leader];
        } else if leader >= 0 && !self.isr.contains(&leader) {
            self.set_isr(vec![leader], usize::MAX);
        }
    }
}

impl TopicImage {
    /// Returns a value that distinguishes this topic from earlier topics with the same name: its
    /// id, or 0 if there cannot have been any.
    pub(crate) fn incarnation(&self) -> u64 {
        if self.initial_leader_epoch > 0 { self.id } else { 0 }
    }

    fn hash(&self, name: &str) -> u64 {
        let name_bytes = name.bytes().map(u64::from);
        let mut hash = hash_numbers([3, self.id].into_iter().chain(name_bytes));
        if self.initial_leader_epoch > 0 || !self.settings.is_empty() {
            let header = [4, self.id, self.initial_leader_epoch as u64].into_iter();
            hash = hash.wrapping_add(hash_numbers(header.chain(self.settings.hash_input())));
        }
        let partitions = self.partitions.iter().enumerate();
        partitions.fold(hash, |hash, (number, p)| hash.wrapping_add(p.hash(self.id, number)))
    }
}

impl MetadataImage {
    /// A hash that is equal for equal images.
    pub(crate) fn hash(&self) -> u64 {
        let first_epoch = u64::from(self.initial_leader_epoch.unsigned_abs()) << 40;
        let min_isr = u64::from(self.strict_min_isr) << 56;
        self.hash
            .wrapping_add(self.next_producer_id as u64)
            .wrapping_add(first_epoch)
            .wrapping_add(min_isr)
    }

    /// Looks up a partition by topic name and partition index.
    pub(crate) fn partition(&self, topic: &str, partition: u32) -> Option<&PartitionState> {
        self.topics.get(topic)?.partitions.get(partition as usize).map(|state| &**state)
    }

    /// Looks up a topic's name by its id.
    pub(crate) fn topic_name(&self, topic: u64) -> Option<&Arc<str>> {
        self.topic_names_by_id.get(&topic)
    }

    /// Whether the broker is registered and not fenced.
    pub(crate) fn is_alive(&self, broker: i32) -> bool {
        self.brokers.get(&broker).is_some_and(|broker| !broker.fenced)
    }

    /// The total number of partitions across all topics.
    pub(crate) fn total_partition_count(&self) -> u32 {
        self.total_partition_count
    }

    pub(super) fn set_broker(&mut self, id: i32, broker: BrokerRegistration) {
        self.hash = self.hash.wrapping_add(broker.hash(id));
        if let Some(old) = self.brokers.insert(id, broker) {
            self.hash = self.hash.wrapping_sub(old.hash(id));
        }
    }

    pub(super) fn add_topic(&mut self, name: Arc<str>, topic: impl Into<Arc<TopicImage>>) {
        let topic = topic.into();
        self.hash = self.hash.wrapping_add(topic.hash(&name));
        self.total_partition_count += topic.partitions.len() as u32;
        self.topic_names_by_id.insert(topic.id, name.clone());
        self.topics.insert(name, topic);
    }

    /// Removes and returns the topic with the given id.
    pub(super) fn take_topic(
        &mut self,
        topic: u64,
    ) -> Result<(Arc<str>, Arc<TopicImage>), CommandResult> {
        let removed =
            self.topic_names_by_id.remove(&topic).and_then(|name| self.topics.remove_entry(&name));
        let unknown = || rejected_result(ResponseError::UnknownTopicOrPartition);
        let (name, topic) = removed.ok_or_else(unknown)?;
        self.hash = self.hash.wrapping_sub(topic.hash(&name));
        self.total_partition_count -= topic.partitions.len() as u32;
        Ok((name, topic))
    }

    /// Applies `change` to a partition, if it exists.
    fn update_partition(
        &mut self,
        name: &str,
        partition: usize,
        change: impl FnOnce(&mut PartitionState),
    ) {
        let Some(topic) = self.topics.get_mut(name).map(Arc::make_mut) else { return };
        let id = topic.id;
        let Some(state) = topic.partitions.get_mut(partition).map(Arc::make_mut) else { return };
        self.hash = self.hash.wrapping_sub(state.hash(id, partition));
        change(state);
        self.hash = self.hash.wrapping_add(state.hash(id, partition));
    }

    /// Raises a partition's high watermark to at least `end` in this copy of the image. The hash is
    /// not updated, so it still reflects the log.
    pub(super) fn raise_watermark_locally(&mut self, partition_id: &PartitionId, end: i64) {
        let topic = self.topics.get_mut(&partition_id.topic).map(Arc::make_mut);
        let state =
            topic.and_then(|topic| topic.partitions.get_mut(partition_id.partition as usize));
        if let Some(state) = state.filter(|state| state.high_watermark < end) {
            Arc::make_mut(state).high_watermark = end;
        }
    }

    /// Calls `decide` for every partition and stores each new state that it returns.
    fn update_all_partitions(
        &mut self,
        decide: impl Fn((&MetadataImage, usize), &PartitionState) -> Option<PartitionState>,
    ) {
        let mut changes = Vec::new();
        for (name, topic) in &self.topics {
            let min_isr = self.strict_min_isr_of(topic);
            for (index, state) in topic.partitions.iter().enumerate() {
                changes
                    .extend(decide((self, min_isr), state).map(|new| (name.clone(), index, new)));
            }
        }
        for (name, index, new) in changes {
            self.update_partition(&name, index, |state| *state = new);
        }
    }

    /// Applies the command of the log entry at `index`. The same image, index and command always
    /// produce the same image and result.
    pub(crate) fn apply(
        &mut self,
        index: u64,
        command: &MetadataCommand,
    ) -> (CommandResult, ImageChange) {
        self.applied_index = index;
        let outcome = match *command {
            MetadataCommand::RegisterBroker {
                broker,
                incarnation,
                election_policy,
                keep_leader_epochs,
                disk_empty,
            } => Ok(self.register_broker(
                index,
                (broker, incarnation),
                election_policy,
                (keep_leader_epochs, disk_empty),
            )),
            MetadataCommand::FenceBroker { broker, broker_epoch, election_policy } => {
                self.fence_broker(index, (broker, broker_epoch), election_policy)
            }
            MetadataCommand::UnfenceBroker { broker, broker_epoch, election_policy } => {
                self.unfence_broker(index, (broker, broker_epoch), election_policy)
            }
            MetadataCommand::CreateTopic { partition_count, .. }
                if partition_count > MAX_V1_PARTITIONS =>
            {
                Err(rejected_result(ResponseError::InvalidPartitions))
            }
            MetadataCommand::CreateTopic {
                placement_host_count: hosts,
                partition_count: partitions,
                replication_factor: replication,
                ref name,
            } => {
                let settings = TopicOverrides::default();
                self.create_topic(index, name, hosts, (partitions, replication), settings)
            }
            MetadataCommand::CreateTopicV2 {
                placement_host_count: hosts,
                partition_count: partitions,
                replication_factor: replication,
                ref settings,
                ref name,
            } => self.create_topic(index, name, hosts, (partitions, replication), settings.clone()),
            MetadataCommand::CreateAssignedTopic { ref assignment, ref settings, ref name } => {
                self.create_assigned_topic(index, name, assignment, settings.clone())
            }
            MetadataCommand::CreateAssignedPartitions {
                topic_id,
                total_partitions,
                ref assignment,
            } => self.grow_assigned_topic(topic_id, total_partitions, assignment),
            MetadataCommand::DeleteTopic { topic_id } => self.delete_topic(topic_id),
            MetadataCommand::CreatePartitions {
                topic_id,
                placement_host_count,
                total_partitions,
            } => self.grow_topic(topic_id, placement_host_count, total_partitions),
            MetadataCommand::ConfigureTopic { topic_id, ref changes } => {
                self.configure_topic(topic_id, changes)
            }
            MetadataCommand::SetStrictMinIsr { min_isr } => {
                self.strict_min_isr = min_isr;
                self.update_all_partitions(|_, state| {
                    let eligible_replicas = Vec::new();
                    (!state.eligible_replicas.is_empty())
                        .then(|| PartitionState { eligible_replicas, ..state.clone() })
                });
                Ok(CommandResult::Done { changed: true })
            }
            MetadataCommand::AlterIsr { .. } => self.alter_isr(command),
            // Group entries are applied to the group store instead.
            MetadataCommand::ApplyGroupEntry { .. } => {
                Err(rejected_result(ResponseError::InvalidRequest))
            }
            MetadataCommand::RaiseWatermarks { ref watermarks } => {
                return self.raise_watermarks(watermarks);
            }
            MetadataCommand::AllocateProducerIds {
                broker,
                broker_epoch,
                count,
                restart_from_zero,
            } => {
                let outcome =
                    self.allocate_producer_ids((broker, broker_epoch), count, restart_from_zero);
                return (outcome.unwrap_or_else(|rejection| rejection), ImageChange::Unchanged);
            }
        };
        let outcome = outcome.unwrap_or_else(|rejection| rejection);
        let change = match outcome {
            CommandResult::Rejected { error_code: code }
                if code == ResponseError::IneligibleReplica.code() =>
            {
                ImageChange::Metadata
            }
            CommandResult::Done { changed: false } | CommandResult::Rejected { .. } => {
                ImageChange::Unchanged
            }
            _ => ImageChange::Metadata,
        };
        (outcome, change)
    }

    /// Registers one boot of a broker. If it found no log, it is removed from every ISR that has
    /// another member. A pending request to add it to an ISR is based on the lost log, so it is
    /// invalidated (KIP-903).
    fn register_broker(
        &mut self,
        index: u64,
        (id, incarnation): (i32, u128),
        election: ElectionPolicy,
        (keep_epoch, disk_empty): (bool, bool),
    ) -> CommandResult {
        if let Some(registered) = self.brokers.get(&id).filter(|b| b.incarnation == incarnation) {
            return CommandResult::BrokerRegistered { broker_epoch: registered.epoch };
        }
        let epoch = index as i64;
        self.set_broker(
            id,
            BrokerRegistration { epoch, fenced: false, incarnation, last_change_index: index },
        );
        self.update_all_partitions(|(image, _), state| {
            let was_leader = state.leader == id;
            let mut new = state.clone();
            if was_leader && keep_epoch {
                return None;
            }
            if disk_empty && state.replicas.contains(&id) {
                new.partition_epoch += 1;
                new.remove_from_isr_and_elr(id);
            }
            if state.leader < 0 || was_leader {
                let excluded = if was_leader { id } else { -1 };
                let next = new.choose_leader(|replica| image.is_alive(replica), election, excluded);
                // If only an offline replica has all committed records, the partition stays
                // leaderless.
                let next = next.or((was_leader && new.has_all_committed(id)).then_some(id));
                if let Some(next) = next.or(was_leader.then_some(-1)) {
                    new.set_leader(next);
                }
            }
            (new != *state).then_some(new)
        });
        CommandResult::BrokerRegistered { broker_epoch: epoch }
    }

    /// Returns the broker's registration, or an error if `epoch` is not its current broker epoch.
    fn registration_at_epoch(
        &self,
        id: i32,
        epoch: i64,
    ) -> Result<&BrokerRegistration, CommandResult> {
        let registered = self.brokers.get(&id).filter(|broker| broker.epoch == epoch);
        registered.ok_or_else(|| rejected_result(ResponseError::StaleBrokerEpoch))
    }

    /// Fences or unfences the broker with the given epoch. If nothing changes, returns the
    /// command's result as the error.
    fn set_fenced(
        &mut self,
        index: u64,
        (id, epoch): (i32, i64),
        fenced: bool,
    ) -> Result<(), CommandResult> {
        let registered = self.registration_at_epoch(id, epoch)?;
        if registered.fenced == fenced {
            return Err(CommandResult::Done { changed: false });
        }
        let broker = BrokerRegistration { fenced, last_change_index: index, ..registered.clone() };
        self.set_broker(id, broker);
        Ok(())
    }

    fn fence_broker(
        &mut self,
        index: u64,
        (id, epoch): (i32, i64),
        election: ElectionPolicy,
    ) -> Result<CommandResult, CommandResult> {
        self.set_fenced(index, (id, epoch), true)?;
        self.update_all_partitions(|(image, min_isr), state| {
            let leaves_isr = state.isr.len() > 1 && state.isr.contains(&id);
            if state.leader != id && !leaves_isr {
                return None;
            }
            let mut new = state.clone();
            if leaves_isr {
                let remaining = state.isr.iter().copied().filter(|replica| *replica != id);
                new.set_isr(remaining.collect(), min_isr);
                new.partition_epoch += 1;
            }
            if state.leader == id {
                let next = new.choose_leader(|replica| image.is_alive(replica), election, id);
                new.set_leader(next.unwrap_or(-1));
            }
            Some(new)
        });
        Ok(CommandResult::Done { changed: true })
    }

    fn unfence_broker(
        &mut self,
        index: u64,
        broker: (i32, i64),
        election: ElectionPolicy,
    ) -> Result<CommandResult, CommandResult> {
        self.set_fenced(index, broker, false)?;
        self.update_all_partitions(|(image, _), state| {
            if state.leader >= 0 {
                return None;
            }
            let next = state.choose_leader(|replica| image.is_alive(replica), election, -1)?;
            let mut new = state.clone();
            new.set_leader(next);
            Some(new)
        });
        Ok(CommandResult::Done { changed: true })
    }

    fn alter_isr(&mut self, command: &MetadataCommand) -> Result<CommandResult, CommandResult> {
        let MetadataCommand::AlterIsr {
            topic_id,
            partition,
            broker,
            broker_epoch,
            leader_epoch,
            partition_epoch,
            isr,
        } = command
        else {
            return Err(rejected_result(ResponseError::InvalidRequest));
        };
        self.registration_at_epoch(*broker, *broker_epoch)?;
        let name = self.topic_names_by_id.get(topic_id).cloned();
        let name = name.ok_or_else(|| rejected_result(ResponseError::UnknownTopicId))?;
        let unknown = || rejected_result(ResponseError::UnknownTopicOrPartition);
        let state = self.partition(&name, *partition).ok_or_else(unknown)?;
        if state.leader != *broker || *leader_epoch != state.leader_epoch {
            return Err(rejected_result(ResponseError::FencedLeaderEpoch));
        }
        let mut requested = isr.clone();
        requested.sort_unstable_by_key(|b| state.replicas.iter().position(|r| r == b));
        requested.dedup();
        let has_non_replicas = requested.iter().any(|replica| !state.replicas.contains(replica));
        if has_non_replicas || !requested.contains(broker) {
            return Err(rejected_result(ResponseError::InvalidRequest));
        }
        let mut current = state.isr.clone();
        current.sort_unstable_by_key(|b| state.replicas.iter().position(|r| r == b));
        // Accept a request that is already in effect, such as a retry after a lost response.
        if requested != current {
            if *partition_epoch != state.partition_epoch {
                return Err(rejected_result(ResponseError::InvalidUpdateVersion));
            }
            if requested.iter().any(|replica| !self.is_alive(*replica)) {
                // A duplicate of this request may be in flight. Bump the epoch so that it is not
                // accepted once the replicas are alive again.
                self.update_partition(&name, *partition as usize, |state| {
                    state.partition_epoch += 1
                });
                return Err(rejected_result(ResponseError::IneligibleReplica));
            }
            let min_isr = self.topics.get(&name).map_or(0, |topic| self.strict_min_isr_of(topic));
            self.update_partition(&name, *partition as usize, |state| {
                state.set_isr(requested, min_isr);
                state.partition_epoch += 1;
            });
        }
        let state = self.partition(&name, *partition).ok_or_else(unknown)?;
        let PartitionState { leader, leader_epoch, partition_epoch, .. } = *state;
        Ok(CommandResult::IsrAltered {
            leader,
            leader_epoch,
            partition_epoch,
            isr: state.isr.clone(),
        })
    }

    /// Raises the high watermarks of the given partitions, skipping unknown ones.
    fn raise_watermarks(&mut self, watermarks: &[(u64, u32, i64)]) -> (CommandResult, ImageChange) {
        let mut changed = false;
        for (topic, partition, end) in watermarks {
            let Some(name) = self.topic_names_by_id.get(topic).cloned() else { continue };
            if self.partition(&name, *partition).is_some_and(|state| state.high_watermark < *end) {
                self.update_partition(&name, *partition as usize, |state| {
                    state.high_watermark = *end
                });
                changed = true;
            }
        }
        let change = if changed { ImageChange::WatermarksOnly } else { ImageChange::Unchanged };
        (CommandResult::Done { changed }, change)
    }

    fn allocate_producer_ids(
        &mut self,
        (id, epoch): (i32, i64),
        count: u32,
        from_zero: bool,
    ) -> Result<CommandResult, CommandResult> {
        self.registration_at_epoch(id, epoch)?;
        let first_id = if from_zero { 0 } else { self.next_producer_id };
        let next = first_id.checked_add(i64::from(count));
        self.next_producer_id =
            next.ok_or_else(|| rejected_result(ResponseError::UnknownServerError))?;
        Ok(CommandResult::ProducerIdsAllocated { first_id })
    }
}
