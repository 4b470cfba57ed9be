//! Creates, grows, reconfigures and deletes topics in the image. This includes replica placement
//! for new partitions and validation of topic parameters. The client requests are handled in
//! `topics`, `deletion`, `create_partitions` and `configs`.

use std::sync::Arc;

use kafka_protocol::ResponseError;

use super::command::{CommandResult, MAX_BROKERS};
use super::image::{MetadataImage, PartitionState, TopicImage, rejected_result};
use super::settings::{self, TopicOverrides};
use super::topics::{MAX_CLUSTER_PARTITIONS, MAX_TOPIC_PARTITIONS, is_valid_topic_name};

impl MetadataImage {
    /// Checks that a topic with these parameters can be created on hosts 1 to `hosts`.
    pub(crate) fn check_create_topic(
        &self,
        name: &str,
        hosts: u8,
        (partitions, replication): (u32, u8),
    ) -> Result<(), ResponseError> {
        if !is_valid_topic_name(name) {
            return Err(ResponseError::InvalidTopicException);
        }
        if self.topics.contains_key(name) {
            return Err(ResponseError::TopicAlreadyExists);
        }
        let total = self.total_partition_count().saturating_add(partitions);
        if !(1..=MAX_TOPIC_PARTITIONS).contains(&partitions) || total > MAX_CLUSTER_PARTITIONS {
            return Err(ResponseError::InvalidPartitions);
        }
        if !(1..=hosts.min(MAX_BROKERS as u8)).contains(&replication) {
            return Err(ResponseError::InvalidReplicationFactor);
        }
        self.check_any_host_alive(hosts)
    }

    /// Checks that at least one of hosts 1 to `hosts` is alive. Returns a retriable error, because
    /// clients do not retry after an invalid partition or replica count.
    fn check_any_host_alive(&self, hosts: u8) -> Result<(), ResponseError> {
        let hosts = hosts.min(MAX_BROKERS as u8);
        match (1..=i32::from(hosts)).any(|host| self.is_alive(host)) {
            true => Ok(()),
            false => Err(ResponseError::LeaderNotAvailable),
        }
    }

    /// Returns `count` new partitions. Replicas are assigned round-robin, live hosts first,
    /// continuing where the previous topic ended.
    fn place_partitions(
        &self,
        count: u32,
        hosts: u8,
        replication: usize,
    ) -> Vec<Arc<PartitionState>> {
        let hosts = i32::from(hosts.min(MAX_BROKERS as u8));
        let start = self.total_partition_count() as i32;
        let state = |index: i32| {
            let first = (start + index) % hosts;
            let mut candidates: Vec<i32> = (0..hosts).map(|i| (first + i) % hosts + 1).collect();
            // The sort is stable, so the live hosts stay in round-robin order.
            candidates.sort_by_key(|host| !self.is_alive(*host));
            candidates.truncate(replication);
            let isr: Vec<i32> =
                candidates.iter().copied().filter(|host| self.is_alive(*host)).collect();
            let leader = isr[0];
            let replicas = candidates;
            let leader_epoch = self.initial_leader_epoch;
            let new = PartitionState::default();
            Arc::new(PartitionState { replicas, isr, leader, leader_epoch, ..new })
        };
        (0..count as i32).map(state).collect()
    }

    pub(super) fn create_topic(
        &mut self,
        index: u64,
        name: &Arc<str>,
        hosts: u8,
        (partitions, replication): (u32, u8),
        settings: TopicOverrides,
    ) -> Result<CommandResult, CommandResult> {
        self.check_create_topic(name, hosts, (partitions, replication)).map_err(rejected_result)?;
        let partitions = self.place_partitions(partitions, hosts, usize::from(replication));
        let id = index;
        let initial_leader_epoch = self.initial_leader_epoch;
        self.add_topic(name.clone(), TopicImage { id, initial_leader_epoch, settings, partitions });
        Ok(CommandResult::TopicCreated { topic_id: index })
    }

    /// Deletes a topic. Partitions created later start at a leader epoch above any that this topic
    /// used.
    pub(super) fn delete_topic(&mut self, topic: u64) -> Result<CommandResult, CommandResult> {
        let (_, deleted) = self.take_topic(topic)?;
        let last = deleted.partitions.iter().map(|state| state.leader_epoch).max().unwrap_or(0);
        self.initial_leader_epoch = self.initial_leader_epoch.max(last).saturating_add(1);
        Ok(CommandResult::Done { changed: true })
    }

    /// Checks that `topic` can grow to `partitions` partitions.
    pub(crate) fn check_grow_topic(
        &self,
        topic: &TopicImage,
        hosts: u8,
        partitions: u32,
    ) -> Result<(), ResponseError> {
        let current = topic.partitions.len() as u32;
        let total = self.total_partition_count().saturating_add(partitions.saturating_sub(current));
        if partitions <= current
            || partitions > MAX_TOPIC_PARTITIONS
            || total > MAX_CLUSTER_PARTITIONS
        {
            return Err(ResponseError::InvalidPartitions);
        }
        self.check_any_host_alive(hosts)
    }

    pub(super) fn grow_topic(
        &mut self,
        topic: u64,
        hosts: u8,
        partitions: u32,
    ) -> Result<CommandResult, CommandResult> {
        let existing = self.topic_name(topic).and_then(|name| self.topics.get(name));
        let existing =
            existing.ok_or_else(|| rejected_result(ResponseError::UnknownTopicOrPartition))?;
        self.check_grow_topic(existing, hosts, partitions).map_err(rejected_result)?;
        let replication = existing.partitions[0].replicas.len();
        let new = self.place_partitions(
            partitions - existing.partitions.len() as u32,
            hosts,
            replication,
        );
        self.update_topic(topic, |existing| existing.partitions.extend(new))?;
        Ok(CommandResult::Done { changed: true })
    }

    pub(super) fn configure_topic(
        &mut self,
        topic: u64,
        changes: &[settings::SettingChange],
    ) -> Result<CommandResult, CommandResult> {
        let changed = self.update_topic(topic, |existing| {
            let before = existing.settings.clone();
            existing.settings.apply(changes);
            // The high watermark may now advance under a different minimum ISR size, so the
            // eligible replicas are no longer known to be complete.
            existing
                .partitions
                .iter_mut()
                .filter(|state| !state.eligible_replicas.is_empty())
                .for_each(|state| {
                    Arc::make_mut(state).eligible_replicas.clear();
                });
            existing.settings != before
        })?;
        Ok(CommandResult::Done { changed })
    }

    pub(super) fn update_topic<T>(
        &mut self,
        topic: u64,
        change: impl FnOnce(&mut TopicImage) -> T,
    ) -> Result<T, CommandResult> {
        let (name, mut existing) = self.take_topic(topic)?;
        let result = change(Arc::make_mut(&mut existing));
        self.add_topic(name, existing);
        Ok(result)
    }
}
