//! Creates, grows, reconfigures and deletes topics in the image. This includes replica placement
//! for new partitions and validation of topic parameters. The client requests are handled in
//! `topics`, `deletion`, `create_partitions` and `configs`.

use std::sync::Arc;

use kafka_protocol::ResponseError;

use super::command::{Answer, MAX_HOSTS};
use super::image::{Image, PartitionState, Topic, refused};
use super::settings::{self, Settings};
use super::topics::{MAX_PARTITIONS, MAX_PER_TOPIC, is_name};

impl Image {
    /// Checks that a topic with these parameters can be created on hosts 1 to `hosts`.
    pub(crate) fn may_create(
        &self,
        name: &str,
        hosts: u8,
        (partitions, replication): (u32, u8),
    ) -> Result<(), ResponseError> {
        if !is_name(name) {
            return Err(ResponseError::InvalidTopicException);
        }
        if self.topics.contains_key(name) {
            return Err(ResponseError::TopicAlreadyExists);
        }
        let all = self.partitions().saturating_add(partitions);
        if !(1..=MAX_PER_TOPIC).contains(&partitions) || all > MAX_PARTITIONS {
            return Err(ResponseError::InvalidPartitions);
        }
        if !(1..=hosts.min(MAX_HOSTS as u8)).contains(&replication) {
            return Err(ResponseError::InvalidReplicationFactor);
        }
        self.somebody(hosts)
    }

    /// Checks that at least one of hosts 1 to `hosts` is alive. Returns a retriable error, because
    /// clients do not retry after an invalid partition or replica count.
    fn somebody(&self, hosts: u8) -> Result<(), ResponseError> {
        let hosts = hosts.min(MAX_HOSTS as u8);
        match (1..=i32::from(hosts)).any(|host| self.lives(host)) {
            true => Ok(()),
            false => Err(ResponseError::LeaderNotAvailable),
        }
    }

    /// Returns `count` new partitions. Replicas are assigned round-robin, live hosts first,
    /// continuing where the previous topic ended.
    fn spread(&self, count: u32, hosts: u8, replication: usize) -> Vec<Arc<PartitionState>> {
        let hosts = i32::from(hosts.min(MAX_HOSTS as u8));
        let begin = self.partitions() as i32;
        let state = |number: i32| {
            let first = (begin + number) % hosts;
            let mut around: Vec<i32> = (0..hosts).map(|i| (first + i) % hosts + 1).collect();
            // The sort is stable, so the live hosts stay in round-robin order.
            around.sort_by_key(|host| !self.lives(*host));
            around.truncate(replication);
            let isr: Vec<i32> = around.iter().copied().filter(|host| self.lives(*host)).collect();
            let leader = isr[0];
            let replicas = around;
            let leader_epoch = self.first_epoch;
            let new = PartitionState::default();
            Arc::new(PartitionState { replicas, isr, leader, leader_epoch, ..new })
        };
        (0..count as i32).map(state).collect()
    }

    pub(super) fn create(
        &mut self,
        index: u64,
        name: &Arc<str>,
        hosts: u8,
        (partitions, replication): (u32, u8),
        settings: Settings,
    ) -> Result<Answer, Answer> {
        self.may_create(name, hosts, (partitions, replication)).map_err(refused)?;
        let partitions = self.spread(partitions, hosts, usize::from(replication));
        let id = index;
        let first_epoch = self.first_epoch;
        self.add_topic(name.clone(), Topic { id, first_epoch, settings, partitions });
        Ok(Answer::Created { topic: index })
    }

    /// Deletes a topic. Partitions created later start at a leader epoch above any that this topic
    /// used.
    pub(super) fn delete(&mut self, topic: u64) -> Result<Answer, Answer> {
        let (_, gone) = self.take_topic(topic)?;
        let last = gone.partitions.iter().map(|state| state.leader_epoch).max().unwrap_or(0);
        self.first_epoch = self.first_epoch.max(last).saturating_add(1);
        Ok(Answer::Done { changed: true })
    }

    /// Checks that `topic` can grow to `partitions` partitions.
    pub(crate) fn may_extend(
        &self,
        topic: &Topic,
        hosts: u8,
        partitions: u32,
    ) -> Result<(), ResponseError> {
        let now = topic.partitions.len() as u32;
        let all = self.partitions().saturating_add(partitions.saturating_sub(now));
        if partitions <= now || partitions > MAX_PER_TOPIC || all > MAX_PARTITIONS {
            return Err(ResponseError::InvalidPartitions);
        }
        self.somebody(hosts)
    }

    pub(super) fn extend(
        &mut self,
        topic: u64,
        hosts: u8,
        partitions: u32,
    ) -> Result<Answer, Answer> {
        let known = self.name(topic).and_then(|name| self.topics.get(name));
        let known = known.ok_or_else(|| refused(ResponseError::UnknownTopicOrPartition))?;
        self.may_extend(known, hosts, partitions).map_err(refused)?;
        let copies = known.partitions[0].replicas.len();
        let new = self.spread(partitions - known.partitions.len() as u32, hosts, copies);
        self.change_topic(topic, |known| known.partitions.extend(new))?;
        Ok(Answer::Done { changed: true })
    }

    pub(super) fn configure(
        &mut self,
        topic: u64,
        changes: &[settings::Change],
    ) -> Result<Answer, Answer> {
        let changed = self.change_topic(topic, |known| {
            let before = known.settings.clone();
            known.settings.change(changes);
            // The high watermark may now advance under a different minimum ISR size, so the
            // eligible replicas are no longer known to be complete.
            known.partitions.iter_mut().filter(|state| !state.eligible.is_empty()).for_each(
                |state| {
                    Arc::make_mut(state).eligible.clear();
                },
            );
            known.settings != before
        })?;
        Ok(Answer::Done { changed })
    }

    fn change_topic<T>(
        &mut self,
        topic: u64,
        change: impl FnOnce(&mut Topic) -> T,
    ) -> Result<T, Answer> {
        let (name, mut known) = self.take_topic(topic)?;
        let told = change(Arc::make_mut(&mut known));
        self.add_topic(name, known);
        Ok(told)
    }
}
