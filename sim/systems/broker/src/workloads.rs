//! Producers and consumers of the Kafka-compatible broker.

// Shared by the workloads below.
mod kafka;
mod kafka_content;
mod kafka_records;
mod v8;

use broker::client::probe::ProbeEvent;
use broker::event::{ConsumerEvent, GroupEvent, RecordEvent};
use generic_workloads::cfg_if;

cfg_if! {
    if #[cfg(all())] {
        #[events(ConsumerEvent)]
        mod kafka_admin;
        #[events(RecordEvent)]
        mod kafka_async;
        #[events(RecordEvent, ConsumerEvent)]
        mod kafka_consumer;
        #[events(RecordEvent, GroupEvent, ConsumerEvent)]
        mod kafka_group;
        #[events(ProbeEvent)]
        mod kafka_probe;
        #[events(RecordEvent)]
        mod kafka_sync;
        #[events(RecordEvent)]
        mod kafka_worker_pool;
    }
}
