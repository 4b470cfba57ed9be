//! Runs one node until it is signalled to stop or its disk fails, and logs when it starts serving
//! and why it stopped. The last line of a graceful shutdown includes the number of fsyncs. A
//! `kill -9` test cannot reveal a missing fsync, because the page cache survives the process.
//!
//! This module is independent of the node type. Restarts are left to the system's service manager.

use std::future::pending;
use std::io;
use std::process::ExitCode;
use std::time::Duration;

use host::real::Machine;
use host::{Host, Members};
use rustix::process::{Resource, getrlimit, setrlimit};
use tokio_real::signal::unix::{Signal, SignalKind, signal};
use tokio_real::sync::oneshot;
use tokio_real::time::sleep;
use tracing::{info, warn};

use super::file::Order;
use super::{Config, Failure, kind};

/// How long a node may take to stop, and to send its last messages.
const GRACE: Duration = Duration::from_secs(10);
/// How often to check whether the node is listening for clients yet.
const LOOK: Duration = Duration::from_millis(5);

/// Runs the node until it stops, and returns the exit code.
pub fn serve(order: Order) -> Result<ExitCode, Failure> {
    let Order { node, config, members, data } = order;
    let name = format!("n{}", members.me);
    let folder = std::path::absolute(&data).unwrap_or(data);
    let failed = |why: io::Error| Failure::io(format!("{name} in {}: {why}", folder.display()));
    raise_descriptors();
    let clients = config.clients();
    let mut builder = Machine::builder(&name, folder.clone())
        .max_connections(clients.connections)
        .max_frame(clients.frame.max(super::FRAME));
    if let Some(me) = members.get(members.me) {
        builder = builder.bounds(&me.client_addr, clients);
    }
    let machine = builder.start().map_err(|why| match why.kind() {
        io::ErrorKind::ResourceBusy => Failure::io(format!(
            "{name}: the data directory {} is in use by another process",
            folder.display()
        )),
        _ => failed(why),
    })?;
    // The directory exists and is locked only after the machine has started.
    kind::claim(&folder, node.word, node.formats.clone()).map_err(failed)?;
    info!(target: "wavetank", host = name, "starts as {} in {}", node.word, folder.display());
    let shell = tokio_real::runtime::Builder::new_current_thread().enable_all().build();
    let outcome =
        shell.and_then(|shell| shell.block_on(watch(&machine, node.word, config, members)));
    machine.settle(GRACE);
    let panics = machine.panics();
    let syncs = machine.syncs();
    machine.shutdown();
    if !panics.is_empty() {
        let text = format!("{name} panicked: {}", panics.join("; "));
        return Err(Failure { code: 3, text });
    }
    let why = outcome.map_err(failed)?;
    info!(target: "wavetank", host = name, syncs, "stopped: {why}; {syncs} device syncs");
    Ok(ExitCode::SUCCESS)
}

/// Runs the node until it exits or its shutdown times out, and handles signals. Returns the reason
/// for the exit.
async fn watch(
    machine: &Machine,
    word: &'static str,
    config: Box<dyn Config>,
    members: Members,
) -> io::Result<String> {
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    let mut hangup = match hangups_ignored() {
        true => None,
        false => Some(signal(SignalKind::hangup())?),
    };
    let (tx, mut ended) = oneshot::channel();
    let host = machine.host();
    let node = host.clone();
    let running = members.clone();
    host.thread("main").spawn(word, async move {
        let _ = tx.send(config.run(node, running).await);
    });
    let mut asked: Option<&str> = None;
    let mut listening = std::pin::pin!(announce(machine, &members));
    let mut listens = false;
    let mut overdue = std::pin::pin!(overdue(&host));
    loop {
        let signal = tokio_real::select! {
            outcome = &mut ended => {
                outcome.unwrap_or_else(|_| Err(io::Error::other("the node's task ended without a result")))?;
                let why = asked.map(|signal| format!("received {signal}"));
                return Ok(why.unwrap_or_else(|| "the node exited without a signal".to_string()));
            }
            () = &mut overdue => {
                return Err(io::Error::other(format!("the node did not stop within {GRACE:?}")));
            }
            () = &mut listening, if !listens => {
                listens = true;
                continue;
            }
            _ = interrupt.recv() => "SIGINT",
            _ = terminate.recv() => "SIGTERM",
            () = next(&mut hangup) => "SIGHUP",
        };
        if asked.replace(signal).is_some() {
            std::process::exit(130);
        }
        info!(target: "wavetank", host = host.name(), "{signal}: shutting down");
        machine.stop();
    }
}

/// Waits for the next signal, or forever if `signals` is `None`.
async fn next(signals: &mut Option<Signal>) {
    match signals {
        Some(signals) => drop(signals.recv().await),
        None => pending().await,
    }
}

/// Returns whether the process inherited SIGHUP as ignored, as under `nohup`, so that closing the
/// terminal must not stop it. Returns false if `/proc` is unavailable.
fn hangups_ignored() -> bool {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    // Bit 0 is signal 1, which is SIGHUP.
    mask.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok()).is_some_and(|m| m & 1 == 1)
}

/// Logs the `serves:` line once the node listens for clients, which is the last step of its boot.
async fn announce(machine: &Machine, members: &Members) {
    let Some(me) = members.get(members.me) else { return };
    while !machine.listens_at(&me.client_addr) {
        sleep(LOOK).await;
    }
    info!(
        target: "wavetank",
        host = me.name,
        syncs = machine.syncs(),
        "serves: member {} of {}, clients at {}, peers at {}",
        me.id,
        members.all.len(),
        me.client_addr,
        me.peer_addr
    );
}

/// Completes `SHUTDOWN_TIMEOUT` after a signal or a panic has started the shutdown.
async fn overdue(host: &Host) {
    host.stopping().await;
    sleep(GRACE).await;
}

/// Raises the soft limit on open files to the hard limit, since every connection and file needs an
/// fd.
fn raise_descriptors() {
    let mut limit = getrlimit(Resource::Nofile);
    limit.current = limit.maximum;
    if let Err(why) = setrlimit(Resource::Nofile, limit) {
        warn!(target: "wavetank", "cannot raise the limit on open files: {why}");
    }
}
