//! A custom simulator binary with a node that can be made nondeterministic.
//!
//! Each injected bug makes the node depend on something that the seed does not determine: the order
//! of a `HashMap`, a heap address, or a static that outlives the run. `verify` must detect all
//! three. The example also shows the minimum that a custom binary needs: a registry with its node,
//! passed to `cli::main`.

#![allow(clippy::disallowed_methods, clippy::disallowed_types, clippy::disallowed_macros)]

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use host::{DigestInputBuffer, Event, Host, InjectedBug, Members};
use kernel::registry::{NoParams, Registry, define_node, define_workload};
use kernel::workload::{Client, ClientFuture, Workload, WorkloadRun};

const INJECTED_BUGS: &[(&str, &str)] = &[
    ("leak_hashmap", "the node uses the first key of a HashMap"),
    ("leak_address", "the node uses a heap address"),
    ("leak_static", "the node uses a static counter that outlives the run"),
];

/// The event that reports the value that the node chose.
#[derive(Debug)]
struct DecidedEvent(u64);

impl Event for DecidedEvent {
    fn source(&self) -> &'static str {
        "leaky"
    }
    fn word(&self) -> &'static str {
        "decided"
    }
    fn text(&self) -> String {
        format!("decided {}", self.0)
    }
    fn facts(&self, fields: &mut DigestInputBuffer<'_>) {
        fields.num(self.0);
    }
}

async fn choose_leaky_value(host: &Host) -> u64 {
    static LEAKED_COUNTER: AtomicU64 = AtomicU64::new(0);
    if host.is_bug_enabled(InjectedBug("leak_hashmap")) {
        let map: HashMap<u64, ()> = (0..16).map(|k| (k, ())).collect();
        return map.keys().next().copied().unwrap_or(0);
    }
    if host.is_bug_enabled(InjectedBug("leak_address")) {
        let boxed = Box::new([0u8; 4096]);
        return std::ptr::from_ref(&*boxed) as u64 >> 12;
    }
    if host.is_bug_enabled(InjectedBug("leak_static")) {
        return LEAKED_COUNTER.fetch_add(1, Ordering::Relaxed);
    }
    0
}

async fn run_node(host: Host, _: NoParams, _: Members) -> std::io::Result<()> {
    for _ in 0..200 {
        host.clock().sleep(Duration::from_millis(5)).await;
        let decided = choose_leaky_value(&host).await;
        host.emit(DecidedEvent(decided));
    }
    host.stopping().await;
    Ok(())
}

/// A workload whose only client sleeps for a second.
struct IdleWorkload;

impl Workload for IdleWorkload {
    fn clients(&self) -> u64 {
        1
    }
    fn start(&self) -> Arc<dyn WorkloadRun> {
        Arc::new(IdleWorkload)
    }
}

impl WorkloadRun for IdleWorkload {
    fn load(self: Arc<Self>, client: Client) -> ClientFuture {
        Box::pin(async move {
            client.host.clock().sleep(Duration::from_secs(1)).await;
            client.record_invocation(0, "wait", "-", 0);
            client.record_return(0, kernel::event::OpOutcome::Ok, 1, 0);
        })
    }
    fn read_back(self: Arc<Self>, _: Client) -> ClientFuture {
        Box::pin(async {})
    }
}

fn main() {
    let registry = Registry {
        nodes: vec![define_node(
            "leaky",
            "Emits a value every 5 ms.",
            INJECTED_BUGS,
            &[&["decided"]],
            |_| Ok(()),
            run_node,
        )],
        workloads: vec![define_workload("idle", "Sleeps for a second.", |_: NoParams| {
            Ok(IdleWorkload)
        })],
        ..Registry::default()
    };
    std::process::exit(cli::main(registry));
}
