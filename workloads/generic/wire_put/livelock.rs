//! Notices a host that repeats the same work without end, such as a follower that installs a snapshot,
//! rejects the next entry, and gets the snapshot again. It may still forward its clients' requests, and
//! the next snapshot or fault repairs it, so no request shows this.
//!
//! The sign is a burst of renames in a cluster that seldom renames. That only ends the load. The verdict
//! needs more renames, while no request is sent, than the whole load could have left to do.

use std::time::Duration;

use host::unit::{nanos, show_duration};
use seed::internal::ServiceEvent;
use seed::workload::Client;

use super::WirePutLoad;
use crate::common::mutex::lock;

/// A burst ends with a period of this length that has fewer renames. A timer is seldom that fast.
const PERIOD: Duration = Duration::from_millis(250);
const RENAMES_PER_PERIOD_MIN: u64 = 10;
/// A burst of this length ends the load. The start of a server may rename a dozen files.
const SUSPECT_RENAMES: u64 = 24;
/// Such a burst is this many times as fast as all other renames of the run together.
const SUSPECT_SPEEDUP: u64 = 10;
/// A livelock has at least this many renames without a request, and so many for each acknowledged write.
const ENDLESS_RENAMES_MIN: u64 = 1_000;
const ENDLESS_RENAMES_PER_WRITE: u64 = 2;

/// The renames of a node since a moment of the load.
#[derive(Clone, Copy, Default)]
struct Burst {
    started_ns: u64,
    earlier_rename_count: u64,
    earlier_write_count: u64,
}

/// The latest burst of each node. All times are virtual.
#[derive(Default)]
pub(super) struct RenameBursts {
    nodes: Vec<Burst>,
    write_count: u64,
    suspect: Option<usize>,
}

impl RenameBursts {
    pub fn on_acknowledged_write(&mut self) {
        self.write_count += 1;
    }

    /// Takes the number of renames of each node so far. Returns whether one is suspect.
    pub fn update(&mut self, now_ns: u64, counts: &[u64]) -> bool {
        self.nodes.resize(counts.len(), Burst::default());
        let total: u64 = counts.iter().sum();
        for (node, (burst, count)) in self.nodes.iter_mut().zip(counts).enumerate() {
            let length = count - burst.earlier_rename_count;
            let elapsed_ns = now_ns - burst.started_ns;
            let other_count = total - length;
            // A store with a file for each key has bursts under load, and when a replica catches up.
            let is_rare_for_writes = 2 * other_count + SUSPECT_RENAMES < burst.earlier_write_count;
            // A server that renames on a timer has always done so.
            let is_rare_in_time = u128::from(SUSPECT_SPEEDUP * other_count)
                * u128::from(elapsed_ns)
                < u128::from(length) * u128::from(now_ns);
            if length * nanos(PERIOD) < RENAMES_PER_PERIOD_MIN * elapsed_ns {
                *burst = Burst {
                    started_ns: now_ns,
                    earlier_rename_count: *count,
                    earlier_write_count: self.write_count,
                };
            } else if length >= SUSPECT_RENAMES && is_rare_for_writes && is_rare_in_time {
                self.suspect.get_or_insert(node);
            }
        }
        self.suspect.is_some()
    }
}

impl WirePutLoad {
    /// Sends nothing until the suspect, if there is one, has stopped or has proven to be in a livelock.
    pub(super) async fn await_end_of_burst(&self, client: &Client) {
        let Some(node) = lock(&self.rename_bursts).suspect else { return };
        let write_count = lock(&self.rename_bursts).write_count;
        let limit = ENDLESS_RENAMES_MIN.max(write_count * ENDLESS_RENAMES_PER_WRITE);
        let mut waited = Duration::ZERO;
        let mut renamed = 0;
        while renamed < limit {
            let before = client.rename_counts()[node];
            client.host.clock().sleep(PERIOD).await;
            let added = client.rename_counts()[node] - before;
            if added < RENAMES_PER_PERIOD_MIN {
                return;
            }
            waited += PERIOD;
            renamed += added;
        }
        let why = format!(
            "{} is in a livelock; after the heal, it has renamed {renamed} files in {} although no \
             client sent a request. The whole load had {write_count} acknowledged writes",
            client.members.all[node].name,
            show_duration(waited),
        );
        // Every client has seen the same.
        if lock(&self.rename_bursts).suspect.take().is_some() {
            client.host.emit(ServiceEvent::Livelock { node: node as u64, why });
        }
    }
}

#[test]
fn a_burst_is_suspect_only_where_renames_are_rare() {
    // n1 renames in 2 s with 200 writes. Then n2 renames 30 files.
    let is_suspect = |earlier_renames: u64, pause_ms: u64| {
        let mut bursts = RenameBursts::default();
        for write in 1..=200 {
            bursts.on_acknowledged_write();
            assert!(!bursts.update(write * 10_000_000, &[write * earlier_renames / 200, 0]));
        }
        let at_ns = |rename| 2_000_000_000 + rename * pause_ms * 1_000_000;
        (1..=30).any(|rename| bursts.update(at_ns(rename), &[earlier_renames, rename]))
    };
    assert!(is_suspect(5, 5));
    assert!(!is_suspect(200, 0), "a file for each key");
    assert!(!is_suspect(80, 20), "a timer that has moved to a new leader");
    assert!(!is_suspect(0, 100), "a slow timer");
}
