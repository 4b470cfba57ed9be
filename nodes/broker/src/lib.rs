//! A Kafka-compatible broker of partitioned logs, with its metadata in one Raft group. Producers
//! append batches to a partition's leader, and followers fetch them as consumers do. A record
//! becomes visible once it is durable on every in-sync replica. Batches are stored byte for byte as
//! the producer built them.
//!
//! [`run`] is the node's entry point, called at each boot. [`client`] uses the same wire protocol
//! as real clients. Where the brokers in the reports `chronik_backpressure` and `chronik_releases`
//! use a different design, a setting in `config` selects it.
//!
//! Not supported: transactions, quotas, authentication, topic compaction.
//!
//! # Example
//!
//! The same broker serves real Kafka clients and runs in simulation:
//!
//! ```sh
//! # Start one real broker. In a second terminal, produce and consume with kcat.
//! cargo real broker --me 1 --peers 127.0.0.1:7001 --clients 127.0.0.1:9092 --data b1
//! kcat -b 127.0.0.1:9092 -P -t orders < lines.txt
//! kcat -b 127.0.0.1:9092 -C -t orders -e
//!
//! # Simulate five brokers under every kind of fault.
//! cargo wavetank sweep swarm_broker --seeds 0..20
//! ```

mod api;
pub mod audit;
mod batch;
mod calibrate;
mod channel;
pub mod client;
mod coding;
pub mod config;
mod connection;
mod control;
mod disk_reserve;
pub mod event;
mod follow;
mod groups;
mod hot_log;
mod indexer;
mod log;
mod partition;
mod place;
mod replica;
mod replicas;
mod retention;
mod rules;
mod serve;
mod server;
mod waits;
mod watermark;
mod wire;

pub use calibrate::CALIBRATIONS;
pub use config::{BrokerSettings, Config};
pub use place::PartitionId;
pub use rules::PLANTS;
pub use server::run;

/// The names of all events that a broker emits.
pub const EVENT_NAMES: &[&[&str]] = &[
    raft_driver::event::RaftEvent::WORDS,
    event::BrokerEvent::WORDS,
    event::RecordEvent::WORDS,
    event::GroupEvent::WORDS,
];
