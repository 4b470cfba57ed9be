//! Tests that several Raft groups in one process stay isolated while sharing a log, connections and
//! threads. After crashes, power losses and partitions, each group has the same log and state on
//! all hosts and reaches its target entry count. A seed gives the same run in a perturbed
//! environment.
//!
//! The node exists only for this test, because no store has more than one group yet. It generates
//! its own load: each group's leader proposes entries filled with the group's number. A state
//! machine panics if it receives an entry or snapshot of another group. The checks for the real
//! nodes compare the logs and states.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use host::{Chunks, Host, Members};
use raft_driver::event::RaftEvent;
use raft_driver::{Config, Raft, SnapshotImage, StateMachine};
use runner::library::Library;
use seed::check::{Check, CheckView, Finding, Measure, MetricUnit, ObservedEvent};
use seed::outcome::{Outcome, Verdict};
use seed::registry::{CheckDefinition, PropertyKind, Registry, define_node};
use seed::run::{Hooks, Options, leak, run_seed};

use crate::bystander;

const GROUP_IDS: [u32; 4] = [1, 2, 3, 7];
/// The number of entries that each group must apply.
const ENTRIES_PER_GROUP: u64 = 350;
const SEED_COUNT: u64 = 8;

/// A group's state machine: a checksum that depends on all its entries and their order.
struct ChecksumStateMachine {
    group: u32,
    value: u64,
    /// The number of entries applied. Shared with the proposer, which stops at `ENTRIES_PER_GROUP`.
    applied_count: Arc<AtomicU64>,
}

impl StateMachine for ChecksumStateMachine {
    fn apply(&mut self, index: u64, _: u64, _: &Bytes, data: &Bytes) -> Bytes {
        let is_own_group = data.iter().all(|b| u32::from(*b) == self.group);
        assert!(is_own_group, "group {} received an entry of another group", self.group);
        self.value = self.value.wrapping_mul(31).wrapping_add(index + data.len() as u64);
        self.applied_count.fetch_add(u64::from(!data.is_empty()), Ordering::Relaxed);
        Bytes::new()
    }

    fn snapshot(&self) -> SnapshotImage {
        let mut image = SnapshotImage::new();
        for part in [u64::from(self.group), self.value, self.applied_count.load(Ordering::Relaxed)]
        {
            image.push(part.to_le_bytes().to_vec().into());
        }
        image
    }

    fn restore(&mut self, image: Chunks) -> io::Result<()> {
        let bytes = image.to_bytes();
        let parts: Vec<u64> = bytes
            .chunks(8)
            .map(|c| u64::from_le_bytes(c.try_into().expect("the chunk has 8 bytes")))
            .collect();
        let [group, value, entries] = parts[..] else {
            return Err(io::Error::other("the snapshot has the wrong size"));
        };
        assert_eq!(group, u64::from(self.group), "the snapshot belongs to another group");
        self.value = value;
        self.applied_count.store(entries, Ordering::Relaxed);
        Ok(())
    }

    fn state_hash(&self) -> u64 {
        self.value
    }

    fn size(&self) -> u64 {
        24
    }
}

async fn run_node(host: Host, config: Config, members: Members) -> io::Result<()> {
    let counts: BTreeMap<u32, Arc<AtomicU64>> = GROUP_IDS.map(|g| (g, Arc::default())).into();
    let new_state_machine = |group| -> Box<dyn StateMachine> {
        Box::new(ChecksumStateMachine { group, value: 0, applied_count: counts[&group].clone() })
    };
    let raft = raft_driver::start(&host, &config, &members, &GROUP_IDS, new_state_machine).await?;
    for (group, entries) in &counts {
        let lead =
            propose_while_leader(host.clone(), raft.clone(), *group, members.me, entries.clone());
        host.thread("load").spawn("lead", lead);
    }
    raft.ended().await
}

/// Proposes entries to `group` whenever this host leads it, until `ENTRIES_PER_GROUP` are applied.
async fn propose_while_leader(
    host: Host,
    raft: Raft,
    group: u32,
    me: u64,
    entries: Arc<AtomicU64>,
) {
    while entries.load(Ordering::Relaxed) < ENTRIES_PER_GROUP {
        host.clock().sleep(Duration::from_millis(8)).await;
        if raft.leader(group) != me {
            continue;
        }
        let data = Bytes::from(vec![group as u8; 300 * group as usize]);
        // Do not wait for responses, which may never arrive. The checks verify the outcome.
        drop(raft.propose(group, b"", data));
        drop(raft.read(group));
    }
}

/// Records what a run exercised, so that the test can tell that it was not vacuous.
#[derive(Default)]
struct NonVacuityCheck {
    last_applied_by_group: BTreeMap<u32, u64>,
    leader_hosts: BTreeSet<usize>,
    groups_with_install: BTreeSet<u32>,
    /// For each (host, WAL segment), the groups that acknowledged an entry stored in that segment.
    raft_groups_by_wal_segment: BTreeMap<(usize, u64), BTreeSet<u32>>,
}

impl Check for NonVacuityCheck {
    fn observe(&mut self, event: &ObservedEvent<'_>, _: &CheckView<'_>) -> Result<(), Finding> {
        match event.get() {
            Some(RaftEvent::Applied { group, last, .. }) => {
                let max_applied = self.last_applied_by_group.entry(*group).or_default();
                *max_applied = (*last).max(*max_applied);
            }
            Some(RaftEvent::Leader { .. }) => {
                self.leader_hosts.insert(event.host);
            }
            Some(RaftEvent::SnapshotInstalled { group, .. }) => {
                self.groups_with_install.insert(*group);
            }
            Some(RaftEvent::AppendAcked { group, wal_segment, .. }) => {
                self.raft_groups_by_wal_segment
                    .entry((event.host, *wal_segment))
                    .or_default()
                    .insert(*group);
            }
            _ => {}
        }
        Ok(())
    }

    fn measures(&self, _: &CheckView<'_>) -> Vec<Measure> {
        let count = |name, value| Measure { name, value, unit: MetricUnit::Count };
        let min_applied =
            GROUP_IDS.iter().map(|g| self.last_applied_by_group.get(g).copied().unwrap_or(0)).min();
        let shared = self
            .raft_groups_by_wal_segment
            .values()
            .filter(|groups| groups.len() == GROUP_IDS.len())
            .count();
        vec![
            count("applied_by_every_group", min_applied.unwrap_or(0)),
            count("hosts_that_led", self.leader_hosts.len() as u64),
            count("groups_that_installed", self.groups_with_install.len() as u64),
            count("segments_of_all_groups", shared as u64),
        ]
    }
}

fn registry() -> Registry {
    let coverage = CheckDefinition {
        word: "seen",
        about: "Measures what the run exercised.",
        claim: PropertyKind::Measures,
        make: |_| Ok(Box::new(NonVacuityCheck::default())),
    };
    let mut checks = checks::definitions();
    checks.push(coverage);
    Registry {
        nodes: vec![define_node(
            "groups",
            "Four groups.",
            raft_driver::PLANTS,
            store::EVENT_NAMES,
            Config::validate,
            run_node,
        )],
        workloads: vec![bystander::bystander_registry_entry()],
        faults: faults::words(),
        checks,
        ..Registry::default()
    }
}

fn metric_count(outcome: &Outcome, name: &str) -> u64 {
    outcome.measure(name).unwrap_or_else(|| panic!("no metric {name}")).value
}

#[test]
#[ignore = "slow tier"]
fn groups_sharing_a_log_stay_isolated_and_converge() {
    let registry = leak(registry());
    let scenario = Library::discover(registry).load("sim/tests/scenarios/groups.toml", &[]);
    let scenario = Arc::new(scenario.unwrap_or_else(|e| panic!("{e:?}")));
    let mut installed = 0;
    let mut reached = BTreeMap::<String, u64>::new();
    for seed in 0..SEED_COUNT {
        let outcome =
            run_seed(&scenario, registry, &Options::seed(seed), Hooks::default()).unwrap();
        assert_eq!(outcome.verdict, Verdict::Pass, "seed {seed}: {:?}", outcome.violations);
        assert!(
            metric_count(&outcome, "applied_by_every_group") >= ENTRIES_PER_GROUP,
            "seed {seed}"
        );
        assert!(metric_count(&outcome, "hosts_that_led") >= 2, "seed {seed}");
        assert!(metric_count(&outcome, "segments_of_all_groups") >= 5, "seed {seed}");

        assert!(outcome.fired.len() >= 3, "seed {seed}: {:?}", outcome.fired);
        installed = metric_count(&outcome, "groups_that_installed").max(installed);
        for (name, times) in &outcome.sometimes {
            *reached.entry(name.clone()).or_default() += times;
        }
        let perturbed = Options { perturbed: true, other_wall: true, ..Options::seed(seed) };
        let again = run_seed(&scenario, registry, &perturbed, Hooks::default()).unwrap();
        assert_eq!(again.digest, outcome.digest, "seed {seed}");
        assert_ne!(again.canary, outcome.canary, "the perturbation should change the hash keys");
    }
    assert_eq!(
        installed,
        GROUP_IDS.len() as u64,
        "every group should install a snapshot from a peer"
    );
    assert!(reached.values().all(|times| *times > 0), "{reached:?}");
}

/// Positive control: an acknowledgement before fsync is detected, although another group's fsync
/// often hides it.
#[test]
fn injected_bug_is_caught_with_several_groups() {
    let registry = leak(registry());
    let scenario = Library::discover(registry).load("sim/tests/scenarios/groups.toml", &[]);
    let scenario = Arc::new(scenario.unwrap_or_else(|e| panic!("{e:?}")));
    let bugs = vec!["ack_before_fsync".to_string()];
    let outcome = run_seed(
        &scenario,
        registry,
        &Options { plants: bugs, ..Options::seed(0) },
        Hooks::default(),
    )
    .unwrap();
    let found: Vec<&str> = outcome.violations.iter().map(|v| v.check.as_str()).collect();
    assert!(found.contains(&"fsync_before_ack"), "{:?}", outcome.violations);
}
