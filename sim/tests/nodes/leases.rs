//! Tests leases, leadership transfer and graceful shutdown in the Raft driver, without a store. No
//! node serves a lease read after another leader is elected, even if the old leader is partitioned
//! during a transfer. A stopping node responds to all pending proposals, and can restart in the
//! same process.
//!
//! The node generates its own load, as in `groups`. Other tests check that client reads are
//! linearizable.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use host::{Chunks, DigestInputBuffer, Event, Host, Members};
use raft_driver::event::RaftEvent;
use raft_driver::{Config, Raft, SnapshotImage, StateMachine};
use runner::library::Library;
use seed::check::{Check, CheckView, Finding, Measure, MetricUnit, ObservedEvent};
use seed::outcome::{Outcome, Verdict};
use seed::registry::{CheckDefinition, PropertyKind, Registry, define_node};
use seed::run::{Hooks, Options, leak, run_seed};
use seed::scenario::Scenario;

use crate::bystander;

const GROUP_ID: u32 = 1;
const SEED_COUNT: u64 = 6;
/// A leader's steps between two leadership transfers, and (below) its steps until it stops.
const STEPS_PER_LEADER_TRANSFER: u64 = 60;
const LEADER_STEPS_UNTIL_STOP: u64 = 200;
/// The number of proposals made just before a stop.
const PROPOSALS_BEFORE_STOP: u64 = 5;

/// The event that a node emits after a graceful stop.
#[derive(Debug)]
struct GracefulStopEvent {
    /// The number of final proposals that succeeded.
    final_proposals_ok: u64,
}

impl Event for GracefulStopEvent {
    fn source(&self) -> &'static str {
        "test"
    }
    fn word(&self) -> &'static str {
        "stopped"
    }
    fn text(&self) -> String {
        format!(
            "stopped, {} of {PROPOSALS_BEFORE_STOP} proposals succeeded",
            self.final_proposals_ok
        )
    }
    fn facts(&self, fields: &mut DigestInputBuffer<'_>) {
        fields.num(self.final_proposals_ok);
    }
}

/// A state machine that counts its entries.
struct CountingStateMachine(u64);

impl StateMachine for CountingStateMachine {
    fn apply(&mut self, _: u64, _: u64, _: &Bytes, _: &Bytes) -> Bytes {
        self.0 += 1;
        Bytes::new()
    }
    fn snapshot(&self) -> SnapshotImage {
        let mut image = SnapshotImage::new();
        image.push(self.0.to_le_bytes().to_vec().into());
        image
    }
    fn restore(&mut self, image: Chunks) -> io::Result<()> {
        let bytes: [u8; 8] = image.to_bytes()[..].try_into().map_err(io::Error::other)?;
        self.0 = u64::from_le_bytes(bytes);
        Ok(())
    }
    fn state_hash(&self) -> u64 {
        self.0
    }
    fn size(&self) -> u64 {
        8
    }
}

async fn run_node(host: Host, config: Config, members: Members) -> io::Result<()> {
    loop {
        let machine = |_| -> Box<dyn StateMachine> { Box::new(CountingStateMachine(0)) };
        let raft = raft_driver::start(&host, &config, &members, &[GROUP_ID], machine).await?;
        let load = generate_load(host.clone(), raft.clone(), members.clone());
        let load = host.thread("load").spawn("load", load);
        raft.ended().await?;
        load.join().await;
    }
}

async fn generate_load(host: Host, raft: Raft, members: Members) {
    let propose = || raft.propose(GROUP_ID, b"", Bytes::from_static(&[7; 400]));
    let mut step = 0;
    while step < LEADER_STEPS_UNTIL_STOP {
        host.clock().sleep(Duration::from_millis(4)).await;
        if raft.leader(GROUP_ID) != members.me {
            continue;
        }
        step += 1;
        drop(raft.read(GROUP_ID));
        if step % STEPS_PER_LEADER_TRANSFER == 0 {
            // No proposal is in flight, so `TimeoutNow` is sent immediately, before the partition.
            let to = members.me % members.all.len() as u64 + 1;
            drop(raft.transfer(GROUP_ID, to));
        } else {
            drop(propose());
        }
    }
    let pending: Vec<_> = (0..PROPOSALS_BEFORE_STOP).map(|_| propose()).collect();
    raft.stop().await.expect("the disk has not failed");
    let mut final_proposals_ok = 0;
    for outcome in pending {
        final_proposals_ok += u64::from(outcome.await.is_ok());
    }
    host.emit(GracefulStopEvent { final_proposals_ok });
}

/// Checks that no lease read is served in a term after a leader is elected in a later term.
#[derive(Default)]
struct ExclusiveLeaseCheck {
    latest_leader_term: u64,
    transfers: u64,
    lease_read_count: u64,
    graceful_stop_count: u64,
    proposals_ok_at_stop: u64,
}

impl Check for ExclusiveLeaseCheck {
    fn observe(&mut self, event: &ObservedEvent<'_>, _: &CheckView<'_>) -> Result<(), Finding> {
        if let Some(GracefulStopEvent { final_proposals_ok }) = event.get() {
            self.graceful_stop_count += 1;
            self.proposals_ok_at_stop += final_proposals_ok;
        }
        match event.get() {
            Some(RaftEvent::Leader { term, .. }) => {
                self.latest_leader_term = self.latest_leader_term.max(*term)
            }
            Some(RaftEvent::TransferStarted { .. }) => self.transfers += 1,
            Some(RaftEvent::LeaseRead { term, reads, .. }) => {
                self.lease_read_count += reads;
                if *term < self.latest_leader_term {
                    let text = format!(
                        "lease read in term {term}, but term {} already has a leader",
                        self.latest_leader_term
                    );
                    return Err(Finding::on_host(event.host, text));
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn measures(&self, _: &CheckView<'_>) -> Vec<Measure> {
        let count = |name, value| Measure { name, value, unit: MetricUnit::Count };
        vec![
            count("transfers", self.transfers),
            count("lease_reads", self.lease_read_count),
            count("stops", self.graceful_stop_count),
            count("ok_at_stop", self.proposals_ok_at_stop),
        ]
    }
}

fn registry() -> Registry {
    let exclusive = CheckDefinition {
        word: "exclusive",
        about: "Lease reads happen before the next leader is elected.",
        claim: PropertyKind::Always,
        make: |_| Ok(Box::new(ExclusiveLeaseCheck::default())),
    };
    let mut checks = checks::definitions();
    checks.push(exclusive);
    Registry {
        nodes: vec![define_node(
            "leases",
            "One Raft group with lease reads.",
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

fn load_leases_scenario(registry: &'static Registry, sets: &[(&str, &str)]) -> Arc<Scenario> {
    let sets: Vec<_> =
        sets.iter().map(|(key, value)| (key.to_string(), value.to_string())).collect();
    let scenario = Library::discover(registry).load("sim/tests/scenarios/leases.toml", &sets);
    Arc::new(scenario.unwrap_or_else(|e| panic!("{e:?}")))
}

fn metric_count(outcome: &Outcome, name: &str) -> u64 {
    outcome.measure(name).unwrap_or_else(|| panic!("no metric {name}")).value
}

#[test]
#[ignore = "slow tier"]
fn leases_are_mutually_exclusive() {
    let registry = leak(registry());
    let scenario = load_leases_scenario(registry, &[]);
    for seed in 0..SEED_COUNT {
        let outcome =
            run_seed(&scenario, registry, &Options::seed(seed), Hooks::default()).unwrap();
        assert_eq!(outcome.verdict, Verdict::Pass, "seed {seed}: {:?}", outcome.violations);
        assert!(metric_count(&outcome, "transfers") >= 3, "seed {seed}");
        assert!(metric_count(&outcome, "lease_reads") >= 100, "seed {seed}");
    }
}

/// Without partitions or pauses, every proposal made before a stop succeeds.
#[test]
#[ignore = "slow tier"]
fn graceful_stop_without_faults_loses_no_proposals() {
    let registry = leak(registry());
    let no_faults = [("fault.0.chance", "0%"), ("fault.1.chance", "0%")];
    let scenario = load_leases_scenario(registry, &no_faults);
    let mut stops = 0;
    for seed in 0..SEED_COUNT {
        let outcome =
            run_seed(&scenario, registry, &Options::seed(seed), Hooks::default()).unwrap();
        assert_eq!(outcome.verdict, Verdict::Pass, "seed {seed}: {:?}", outcome.violations);
        let seed_stops = metric_count(&outcome, "stops");
        let ok = metric_count(&outcome, "ok_at_stop");
        assert_eq!(ok, seed_stops * PROPOSALS_BEFORE_STOP, "seed {seed}, {seed_stops} stops");
        stops += seed_stops;
    }
    assert!(stops >= SEED_COUNT, "{stops} stops");
}

/// Positive control: the check catches a leader that keeps its lease during a leadership transfer.
#[test]
fn lease_kept_during_a_transfer_is_caught() {
    let registry = leak(registry());
    let scenario = load_leases_scenario(registry, &[]);
    let caught = (0..SEED_COUNT).any(|seed| {
        let bugs = vec!["lease_survives_transfer".to_string()];
        let outcome = run_seed(
            &scenario,
            registry,
            &Options { plants: bugs, ..Options::seed(seed) },
            Hooks::default(),
        );
        outcome.unwrap().violations.iter().any(|v| v.check == "exclusive")
    });
    assert!(caught);
}
