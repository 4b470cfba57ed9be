//! Notices a host that repeats the same work without end, such as a follower that installs a snapshot,
//! rejects the next entry, and gets the snapshot again. It may still forward its clients' requests, and
//! the next snapshot or fault repairs it, so no request shows this.
//!
//! The sign is a burst of renames. The clients pause for an unusual one, and end their load if it
//! continues. The verdict needs more work, without any request, than a finite job could have. A storm's
//! probe turns all this off for a server that is as busy without faults.

use std::time::Duration;

use generic_workloads::common::mutex::lock;
use host::unit::{nanos, show_duration};
use seed::service::{NodeActivity, ServiceEvent};
use seed::workload::Client;

use super::WirePutLoad;

/// The time over which rates are taken.
const PERIOD: Duration = Duration::from_millis(250);
/// A burst has at least this many renames in a period, on average.
const BURST_RENAMES_PER_PERIOD: u64 = 2;
/// A burst of this length is suspect.
const SUSPECT_RENAMES: u64 = 8;
/// An unusual burst is this many times as fast as all other renames of the run together.
const SUSPECT_SPEEDUP: u64 = 10;

/// A finite job, such as a snapshot of many files, leaves most of the files that it renames.
const RENAMES_PER_FILE_MIN: u64 = 8;
const LOOP_TIME_MIN: Duration = Duration::from_secs(5);

/// How much of one kind of work makes an endless loop.
struct Threshold {
    /// A rate that timers seldom reach.
    per_period: u64,
    total_min: u64,
    total_per_write: u64,
}

impl Threshold {
    fn is_reached(&self, total: u64, write_count: u64) -> bool {
        total >= self.total_min.max(self.total_per_write * write_count)
    }
}

const RENAMES: Threshold = Threshold { per_period: 10, total_min: 1_000, total_per_write: 2 };
const MESSAGES: Threshold = Threshold { per_period: 250, total_min: 20_000, total_per_write: 20 };

/// The renames of a node since some moment.
#[derive(Clone, Copy, Default)]
struct Burst {
    started_ns: u64,
    earlier_rename_count: u64,
}

/// A node whose burst is long enough to look at.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Suspect {
    is_unusual: bool,
    node: usize,
}

/// The latest burst of each node. All times are virtual.
#[derive(Default)]
pub(super) struct RenameBursts {
    nodes: Vec<Burst>,
    write_count: u64,
    /// The renames of bursts that a fault may have ended, which say nothing of what is usual.
    interrupted_count: u64,
}

impl RenameBursts {
    pub fn on_acknowledged_write(&mut self) {
        self.write_count += 1;
    }

    /// Takes the number of renames of each node so far. Prefers a suspect that is unusual.
    fn update(&mut self, now_ns: u64, counts: &[u64]) -> Option<Suspect> {
        self.nodes.resize(counts.len(), Burst::default());
        let total = counts.iter().sum::<u64>() - self.interrupted_count;
        let mut suspects = Vec::new();
        for (node, (burst, count)) in self.nodes.iter_mut().zip(counts).enumerate() {
            let length = count - burst.earlier_rename_count;
            let elapsed_ns = now_ns - burst.started_ns;
            // A store with a file for each key has always renamed at about this rate.
            let is_unusual = u128::from(SUSPECT_SPEEDUP * (total - length))
                * u128::from(elapsed_ns)
                < u128::from(length) * u128::from(now_ns);
            if length * nanos(PERIOD) < BURST_RENAMES_PER_PERIOD * elapsed_ns {
                *burst = Burst { started_ns: now_ns, earlier_rename_count: *count };
            } else if length >= SUSPECT_RENAMES {
                suspects.push(Suspect { is_unusual, node });
            }
        }
        suspects.into_iter().max_by_key(|it| it.is_unusual)
    }

    fn end_burst(&mut self, node: usize, now_ns: u64, count: u64, is_interrupted: bool) {
        let length = count - self.nodes[node].earlier_rename_count;
        self.interrupted_count += if is_interrupted { length } else { 0 };
        self.nodes[node] = Burst { started_ns: now_ns, earlier_rename_count: count };
    }
}

impl WirePutLoad {
    fn loop_suspect(&self, client: &Client) -> Option<Suspect> {
        let now_ns = client.host.virtual_time_ns().filter(|_| self.params.finds_loops)?;
        let counts = Vec::from_iter(client.node_activity().iter().map(|it| it.rename_count));
        lock(&self.rename_bursts).update(now_ns, &counts)
    }

    /// Waits for one period. A node that does little in it is no longer suspect.
    async fn stays_busy(&self, client: &Client, node: usize) -> bool {
        let before = client.node_activity()[node];
        client.host.clock().sleep(PERIOD).await;
        let after = client.node_activity()[node];
        let NodeActivity { rename_count, message_count } = after.since(before);
        let is_fast = rename_count >= RENAMES.per_period || message_count >= MESSAGES.per_period;
        let is_busy = rename_count > 0 && is_fast;
        if !is_busy {
            let now_ns = client.host.virtual_time_ns().expect("the suspect was found at a time");
            let is_interrupted = client.is_node_impaired(&client.members.all[node].name);
            lock(&self.rename_bursts).end_burst(node, now_ns, after.rename_count, is_interrupted);
        }
        is_busy
    }

    /// Called before each request of the load.
    pub(super) async fn pause_for_burst(&self, client: &Client) {
        if let Some(Suspect { is_unusual: true, node }) = self.loop_suspect(client)
            && self.params.ends_after > 0
            && self.stays_busy(client, node).await
        {
            client.end_load_phase();
        }
    }

    /// Sends nothing until the suspect, if there is one, has stopped or has proven to be in an endless loop.
    pub(super) async fn await_end_of_burst(&self, client: &Client) {
        let Some(Suspect { node, .. }) = self.loop_suspect(client) else { return };
        let write_count = lock(&self.rename_bursts).write_count;
        let first = client.node_activity()[node];
        let mut waited = Duration::ZERO;
        while self.stays_busy(client, node).await {
            waited += PERIOD;
            let NodeActivity { rename_count, message_count } =
                client.node_activity()[node].since(first);
            let is_much = RENAMES.is_reached(rename_count, write_count)
                || MESSAGES.is_reached(message_count, write_count);
            if is_much
                && waited >= LOOP_TIME_MIN
                && rename_count >= RENAMES_PER_FILE_MIN * client.node_file_count(node)
            {
                let why = format!(
                    "{} is in an endless loop; after the heal, while the clients waited for {}, it \
                     renamed {rename_count} files and received {message_count} messages. The whole load \
                     had {write_count} acknowledged writes. If that is intended, pass `--set \
                     finds_loops=false`",
                    client.members.all[node].name,
                    show_duration(waited),
                );
                return client.host.emit(ServiceEvent::EndlessLoop { node: node as u64, why });
            }
        }
    }
}

#[test]
fn a_burst_is_unusual_only_where_renames_are_rare() {
    // n1 has renamed some files in 2 s. Then n2 renames 10.
    let is_unusual = |earlier_renames: u64, is_interrupted: bool, pause_ms: u64| {
        let mut bursts = RenameBursts { nodes: vec![Burst::default(); 2], ..Default::default() };
        bursts.end_burst(0, 2_000_000_000, earlier_renames, is_interrupted);
        bursts.end_burst(1, 2_000_000_000, 0, false);
        let at_ns = |rename| 2_000_000_000 + rename * pause_ms * 1_000_000;
        let suspects = (1..=10).map(|it| bursts.update(at_ns(it), &[earlier_renames, it]));
        suspects.collect::<Vec<_>>()[9].map(|it| it.is_unusual)
    };
    assert_eq!(is_unusual(5, false, 5), Some(true));
    assert_eq!(is_unusual(200, false, 2), Some(false), "a file for each key");
    assert_eq!(is_unusual(200, true, 2), Some(true), "a loop that a fault had interrupted");
    assert_eq!(is_unusual(0, false, 200), None, "a slow timer");
}
