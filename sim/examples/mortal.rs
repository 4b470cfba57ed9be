//! A custom simulator binary with a node that can kill its own process, to test that a sweep
//! survives this.
//!
//! An injected bug takes effect in about a quarter of the seeds, chosen at random. Most of the bugs
//! are fatal: an abort, a stack overflow, unbounded allocation, a loop that never awaits, or an
//! exit. One aborts only once, like a worker that is killed from outside. Two are milder: one
//! prints half a line to stdout, where the sweep reads results, and one keeps a counter in a
//! static, so that no two runs of an affected seed are the same.

#![allow(clippy::disallowed_methods, clippy::disallowed_types, clippy::disallowed_macros)]

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use host::{DigestInputBuffer, Event, Host, InjectedBug, Members};
use kernel::registry::{NoParams, Registry, define_node, define_workload};
use kernel::workload::{Client, ClientFuture, Workload, WorkloadRun};

const INJECTED_BUGS: &[(&str, &str)] = &[
    ("aborts", "aborts the process"),
    ("aborts_once", "creates the file $MORTAL_MARK and aborts the process, unless the file exists"),
    ("overflows_stack", "recurses until the stack overflows"),
    ("takes_memory", "allocates memory without limit"),
    ("hangs", "loops without awaiting"),
    ("exits", "exits the process with code 0"),
    ("prints", "prints half a line to stdout"),
    ("counts", "increments a static counter that outlives the run"),
];

/// The event that carries the result of `trigger_bug`, or 0.
#[derive(Debug)]
struct BugResultEvent(u64);

impl Event for BugResultEvent {
    fn source(&self) -> &'static str {
        "mortal"
    }
    fn word(&self) -> &'static str {
        "seen"
    }
    fn text(&self) -> String {
        format!("seen {}", self.0)
    }
    fn facts(&self, fields: &mut DigestInputBuffer<'_>) {
        fields.num(self.0);
    }
}

/// Recurses until the stack overflows.
fn overflow_stack(n: u64) -> u64 {
    let frame = std::hint::black_box([n; 512]);
    if std::hint::black_box(n) == u64::MAX { 0 } else { overflow_stack(n + 1) + frame[7] }
}

/// Triggers the injected bug that is enabled. If the process survives, returns the value for the
/// node to emit.
fn trigger_bug(host: &Host) -> u64 {
    static LEAKED_COUNTER: AtomicU64 = AtomicU64::new(0);
    let planted = |word| host.is_bug_enabled(InjectedBug(word));
    if planted("aborts") {
        std::process::abort();
    }
    if planted("aborts_once") {
        let mark = std::env::var("MORTAL_MARK").expect("MORTAL_MARK names the file to create");
        if std::fs::OpenOptions::new().write(true).create_new(true).open(mark).is_ok() {
            std::process::abort();
        }
    }
    if planted("overflows_stack") {
        return overflow_stack(0);
    }
    if planted("takes_memory") {
        let mut blocks = Vec::new();
        loop {
            blocks.push(std::hint::black_box(vec![1u8; 8 << 20]));
        }
    }
    if planted("hangs") {
        loop {
            std::hint::spin_loop();
        }
    }
    if planted("exits") {
        std::process::exit(0);
    }
    if planted("prints") {
        print!("half a line");
    }
    // Include the pid, because two processes may reach the same count.
    let process = u64::from(std::process::id()) << 32;
    if planted("counts") {
        process | (LEAKED_COUNTER.fetch_add(1, Ordering::Relaxed) + 1)
    } else {
        0
    }
}

async fn run_node(host: Host, _: NoParams, _: Members) -> std::io::Result<()> {
    host.clock().sleep(Duration::from_millis(500)).await;
    let affected = host.rng("fate", 0).below(12) == 0;
    let output = if affected { trigger_bug(&host) } else { 0 };
    host.emit(BugResultEvent(output));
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
            "mortal",
            "Emits one event.",
            INJECTED_BUGS,
            &[&["seen"]],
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
