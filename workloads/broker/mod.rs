//! Producers and consumers of the Kafka-compatible broker.

// Shared by the workloads below.
mod kafka;
mod kafka_content;
mod kafka_records;
mod v8;

use broker::event::{GroupEvent, RecordEvent};

cfg_if! {
    if #[cfg(all())] {
        #[events(RecordEvent)]
        mod kafka_async;
        #[events(RecordEvent)]
        mod kafka_consumer;
        #[events(RecordEvent, GroupEvent)]
        mod kafka_group;
        #[events(RecordEvent)]
        mod kafka_sync;
        #[events(RecordEvent)]
        mod kafka_worker_pool;
    }
}
