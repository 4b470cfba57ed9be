//! Runs one node until it is signalled to stop or its disk fails, and logs when it starts serving
//! and why it stopped. The last line of a graceful shutdown includes the number of fsyncs. A
//! `kill -9` test cannot reveal a missing fsync, because the page cache survives the process.
//!
//! This module is independent of the node type. Restarts are left to the system's service manager.

use std::future::pending;
use std::io;
use std::net::{SocketAddr, ToSocketAddrs};
use std::process::ExitCode;
use std::time::Duration;

use host::real::Machine;
use host::{Host, Members};
use rustix::process::{Resource, getrlimit, setrlimit};
use tokio_real::signal::unix::{Signal, SignalKind, signal};
use tokio_real::sync::oneshot;
use tokio_real::time::sleep;
use tracing::{info, warn};

use super::file::NodeSpec;
use super::{CliError, DynNodeConfig, kind};

/// How long a node may take to stop, and to send its last messages.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(10);
/// How often to check whether the node is listening for clients yet.
const READINESS_POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Runs the node until it stops, and returns the exit code.
pub fn serve_node(spec: NodeSpec) -> Result<ExitCode, CliError> {
    let NodeSpec { node_type, config, members, data_dir } = spec;
    let name = format!("n{}", members.me);
    let dir = std::path::absolute(&data_dir).unwrap_or(data_dir);
    let failed = |why: io::Error| CliError::io(format!("{name} in {}: {why}", dir.display()));
    raise_fd_limit();
    let clients = config.client_limits();
    let mut builder = Machine::builder(&name, dir.clone())
        .max_connections(clients.connections)
        .max_frame(clients.frame.max(super::MAX_STORE_REQUEST_BYTES));
    if let Some(me) = members.get(members.me) {
        builder = builder.listener_limits(&me.client_addr, clients);
    }
    let machine = builder.start().map_err(|why| match why.kind() {
        io::ErrorKind::ResourceBusy => CliError::io(format!(
            "{name}: the data directory {} is in use by another process",
            dir.display()
        )),
        _ => failed(why),
    })?;
    // The directory exists and is locked only after the machine has started.
    kind::check_or_stamp_data_dir(&dir, node_type.name, node_type.data_dir_formats.clone())
        .map_err(failed)?;
    info!(target: "wavetank", host = name, "starts as {} in {}", node_type.name, dir.display());
    warn_about_exposed_addresses(&members);
    let runtime = tokio_real::runtime::Builder::new_current_thread().enable_all().build();
    let outcome = runtime.and_then(|runtime| {
        runtime.block_on(run_node_until_exit(&machine, node_type.name, config, members))
    });
    machine.flush_sends(SHUTDOWN_TIMEOUT);
    let panics = machine.panics();
    let syncs = machine.fsync_count();
    machine.shutdown();
    if !panics.is_empty() {
        let message = format!("{name} panicked: {}", panics.join("; "));
        return Err(CliError { exit_code: 3, message });
    }
    let why = outcome.map_err(failed)?;
    info!(target: "wavetank", host = name, syncs, "stopped: {why}; {syncs} device syncs");
    Ok(ExitCode::SUCCESS)
}

/// Logs a warning for each of this node's listen addresses that other hosts may be able to reach.
fn warn_about_exposed_addresses(members: &Members) {
    let Some(me) = members.get(members.me) else { return };
    let is_exposed = |resolved: SocketAddr| !resolved.ip().to_canonical().is_loopback();
    for (role, addr) in [("client", &me.client_addr), ("peer", &me.peer_addr)] {
        // An address that does not resolve is reported when the node binds it.
        if addr.0.to_socket_addrs().into_iter().flatten().any(is_exposed) {
            warn!(
                target: "wavetank",
                host = me.name,
                "the {role} address {addr} is not loopback, and there is no authentication or \
                 encryption; allow only trusted hosts to reach it"
            );
        }
    }
}

/// Runs the node until it exits or its shutdown times out, and handles signals. Returns the reason
/// for the exit.
async fn run_node_until_exit(
    machine: &Machine,
    node_type: &'static str,
    config: Box<dyn DynNodeConfig>,
    members: Members,
) -> io::Result<String> {
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    let mut hangup = match is_sighup_ignored() {
        true => None,
        false => Some(signal(SignalKind::hangup())?),
    };
    let (tx, mut ended) = oneshot::channel();
    let host = machine.host();
    let node = host.clone();
    let running = members.clone();
    host.thread("main").spawn(node_type, async move {
        let _ = tx.send(config.run_node(node, running).await);
    });
    let mut stop_signal: Option<&str> = None;
    let mut listening = std::pin::pin!(log_when_listening(machine, &members));
    let mut is_listening = false;
    let mut deadline = std::pin::pin!(wait_for_shutdown_timeout(&host));
    loop {
        let signal = tokio_real::select! {
            outcome = &mut ended => {
                outcome.unwrap_or_else(|_| Err(io::Error::other("the node's task ended without a result")))?;
                let why = stop_signal.map(|signal| format!("received {signal}"));
                return Ok(why.unwrap_or_else(|| "the node exited without a signal".to_string()));
            }
            () = &mut deadline => {
                return Err(io::Error::other(format!("the node did not stop within {SHUTDOWN_TIMEOUT:?}")));
            }
            () = &mut listening, if !is_listening => {
                is_listening = true;
                continue;
            }
            _ = interrupt.recv() => "SIGINT",
            _ = terminate.recv() => "SIGTERM",
            () = next_signal(&mut hangup) => "SIGHUP",
        };
        if stop_signal.replace(signal).is_some() {
            std::process::exit(130);
        }
        info!(target: "wavetank", host = host.name(), "{signal}: shutting down");
        machine.stop();
    }
}

/// Waits for the next signal, or forever if `signals` is `None`.
async fn next_signal(signals: &mut Option<Signal>) {
    match signals {
        Some(signals) => drop(signals.recv().await),
        None => pending().await,
    }
}

/// Returns whether the process inherited SIGHUP as ignored, as under `nohup`, so that closing the
/// terminal must not stop it. Returns false if `/proc` is unavailable.
fn is_sighup_ignored() -> bool {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    // Bit 0 is signal 1, which is SIGHUP.
    mask.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok()).is_some_and(|m| m & 1 == 1)
}

/// Logs the `serves:` line once the node listens for clients, which is the last step of its boot.
async fn log_when_listening(machine: &Machine, members: &Members) {
    let Some(me) = members.get(members.me) else { return };
    while !machine.listens_at(&me.client_addr) {
        sleep(READINESS_POLL_INTERVAL).await;
    }
    info!(
        target: "wavetank",
        host = me.name,
        syncs = machine.fsync_count(),
        "serves: member {} of {}, clients at {}, peers at {}",
        me.id,
        members.all.len(),
        me.client_addr,
        me.peer_addr
    );
}

/// Completes `SHUTDOWN_TIMEOUT` after a signal or a panic has started the shutdown.
async fn wait_for_shutdown_timeout(host: &Host) {
    host.stopping().await;
    sleep(SHUTDOWN_TIMEOUT).await;
}

/// Raises the soft limit on open files to the hard limit, since every connection and file needs an
/// fd.
fn raise_fd_limit() {
    let mut limit = getrlimit(Resource::Nofile);
    limit.current = limit.maximum;
    if let Err(errno) = setrlimit(Resource::Nofile, limit) {
        warn!(target: "wavetank", "cannot raise the limit on open files: {errno}");
    }
}
