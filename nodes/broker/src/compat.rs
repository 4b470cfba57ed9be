//! Names from earlier releases. They forward to today's, and are hidden from the docs. This workspace
//! does not use them: CI also compiles it with `--cfg without_compat`, which removes this module.

use std::time::Duration;

use host::Mono;
use tokio::sync::oneshot;

use crate::PartitionId;
use crate::batch::Codec;
use crate::client::Cluster;
use crate::client::{BatchOutcome, Fetched};
use crate::client::{BufferReservation, Producer};
use crate::client::{Consumer, StartPosition};
use crate::client::{Member, ProcessingTime};

pub mod root {
    pub use crate::{BrokerSettings as Own, EVENT_NAMES as EVENTS, PartitionId as Place};
}

pub mod client {
    pub use crate::client::{
        BatchInfo as Batch, BatchOutcome as Outcome, BufferReservation as Room,
        FetchOptions as Patience, GroupMemberConfig as Membership, PartitionReadError as Unread,
        ProcessingTime as Takes, ProducerHooks as Witness, ProducerOptions as Options,
        RetryOverrides as Urged, StartPosition as Begin,
    };
}

pub mod config {
    pub use crate::config::{
        AcksAllRule as Quorum, BrokerSettings as Own, FollowerFsyncMode as FollowerApply,
        FullTextIndexMode as Index, GroupCommitTrigger as WalCommit,
        QueueLockPolicy as Backpressure, UncleanStopPolicy as UncleanStop,
        WaiterRegistrationOrder as Register, WatermarkUpdateMode as WatermarkUpdate,
    };
}

impl Codec {
    #[doc(hidden)]
    pub fn work(self) -> Option<&'static str> {
        self.cpu_work_kind()
    }
}

impl Cluster {
    #[doc(hidden)]
    pub fn partitions(&self, topic: &str) -> Option<u32> {
        self.partition_count(topic)
    }

    #[doc(hidden)]
    pub async fn topic(&self, topic: &str) -> u32 {
        self.wait_for_partition_count(topic).await
    }

    #[doc(hidden)]
    pub async fn create(
        &self,
        topic: &str,
        partitions: u32,
        replicas: i16,
        within: Duration,
    ) -> Result<(), i16> {
        self.create_topic(topic, partitions, replicas, within).await
    }
}

impl Consumer {
    #[doc(hidden)]
    pub async fn follow(
        self,
        partitions: Vec<(PartitionId, StartPosition)>,
        sink: impl Fn(Fetched<'_>) + Send + Sync + 'static,
    ) {
        self.consume_continuously(partitions, sink).await
    }
}

impl Member {
    #[doc(hidden)]
    pub async fn take_part(
        &mut self,
        until: Mono,
        process: impl Fn(&Fetched<'_>) -> ProcessingTime,
    ) {
        self.consume_until(until, process).await
    }
}

impl Producer {
    #[doc(hidden)]
    pub fn lane(&self, partition_id: &PartitionId) -> usize {
        self.partition_index(partition_id)
    }

    #[doc(hidden)]
    pub async fn room(&self, bytes: u64) -> BufferReservation {
        self.reserve_buffer(bytes).await
    }

    #[doc(hidden)]
    pub fn put_and_wait<'a>(
        &self,
        lane: usize,
        reservation: BufferReservation,
        timestamp_ms: i64,
        value: impl Fn(u64) -> ([u8; 16], &'a [u8]) + 'a,
    ) -> oneshot::Receiver<BatchOutcome> {
        self.put_with_receiver(lane, reservation, timestamp_ms, value)
    }
}
