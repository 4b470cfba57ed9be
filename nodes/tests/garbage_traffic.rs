//! Sends garbage to both ports of the leader while a client writes: random bytes, oversized
//! lengths, meaningless frames, handshakes from another cluster, frames that never end, and many
//! idle connections.
//!
//! The test asserts that:
//! - the node closes all these connections, except those with random bytes, which the test closes;
//! - no node logs an election, and the leader and term do not change;
//! - every write is acknowledged, and can be read back afterwards;
//! - the leader's peak memory (VmHWM) grows by at most [`allowed_memory_growth_kb`], and its final
//!   memory (VmRSS) by at most [`allowed_memory_growth_kb`] without the allowance for frames;
//! - its number of fds returns to the original level.
//!
//! Not asserted: the client's write latency, which is only printed, and CPU time.

use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use host::Addr;
use rustix::process::{Resource, getrlimit, setrlimit};
use store::client::{Client, Outcome};

use crate::cluster::{ProcessCluster, test_value};
use crate::process::{WAIT_TIMEOUT, proc_status_kb, wait_for};

/// The memory allowed for incomplete frames from unidentified connections: one maximum-size frame
/// (64 MiB) per port.
const PARTIAL_FRAMES_KB: u64 = 2 * (64 << 10);
/// The memory allowed per open or past connection: its task, its socket and its initial buffer.
const PER_CONNECTION_KB: u64 = 16;
/// How many copies of the client's data may exist: in the table, in the log, and in a snapshot in
/// progress.
const MAX_DATA_COPIES: u64 = 3;

/// Returns how much the process may grow with `idle_count` idle connections and `written` bytes of
/// client writes. Each of the two ports keeps at most 1,024 connections.
fn allowed_memory_growth_kb(frames_kb: u64, idle_count: usize, written: u64) -> u64 {
    frames_kb
        + PER_CONNECTION_KB * idle_count.min(2 * 1024) as u64
        + MAX_DATA_COPIES * written / 1024
}

/// The number of writes before the garbage starts.
const WARMUP_WRITES: u64 = 200;

fn count_open_fds(pid: u32) -> usize {
    std::fs::read_dir(format!("/proc/{pid}/fd")).unwrap().count()
}

fn length_prefixed(body: &[u8]) -> Vec<u8> {
    [&(body.len() as u32).to_be_bytes()[..], body].concat()
}

/// Builds a Raft peer's handshake frame: magic, purpose, sender, cluster, and their CRC-32.
fn handshake_frame(magic: u32, purpose: u8, from: u64, cluster: u64) -> Vec<u8> {
    let parts = [&magic.to_le_bytes()[..], &[purpose], &from.to_le_bytes(), &cluster.to_le_bytes()];
    let parts = parts.concat();
    let sum = crc32fast::hash(&parts).to_le_bytes();
    length_prefixed(&[&parts[..], &sum].concat())
}

fn is_closed(raw: &mut TcpStream) -> bool {
    raw.set_nonblocking(true).unwrap();
    match raw.read(&mut [0; 64]) {
        Ok(n) => n == 0,
        Err(why) => why.kind() != ErrorKind::WouldBlock,
    }
}

/// Connects and sends `bytes`. Write errors are ignored, because the node may reset the connection.
fn connect_and_send(addr: &Addr, bytes: &[u8]) -> Option<TcpStream> {
    let mut raw = ProcessCluster::connect_raw(addr).ok()?;
    let _ = raw.write_all(bytes);
    Some(raw)
}

/// Waits until the node has closed all these connections.
fn wait_until_closed(what: &str, mut connections: Vec<TcpStream>) {
    wait_for(what, || {
        connections.retain_mut(|raw| !is_closed(raw));
        connections.is_empty().then_some(())
    });
}

/// The results of the client that writes during the attacks.
#[derive(Default)]
struct WriterResults {
    outcomes: Vec<Outcome>,
    /// The total size of the keys and values written, in bytes.
    written_bytes: u64,
    /// The highest latency of a put.
    max_latency: Duration,
}

/// Writes keys until `stop` is set.
async fn write_until_stopped(mut client: Client, stop: Arc<AtomicBool>) -> WriterResults {
    let mut results = WriterResults::default();
    while !stop.load(Ordering::Relaxed) {
        let op = WARMUP_WRITES + results.outcomes.len() as u64;
        let key = format!("{}/{op:08}", client.id());
        let value = test_value(client.id(), op);
        results.written_bytes += (key.len() + value.len()) as u64;
        let begin = Instant::now();
        results.outcomes.push(client.put(key.as_bytes(), op, value, WAIT_TIMEOUT).await);
        results.max_latency = results.max_latency.max(begin.elapsed());
    }
    results
}

/// Returns pseudo-random bytes from a linear congruential generator.
fn pseudo_random_bytes(seed: u64, len: usize) -> Vec<u8> {
    let mut state = seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1;
    let next = || {
        state =
            state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (state >> 56) as u8
    };
    std::iter::repeat_with(next).take(len).collect()
}

/// Runs each attack in turn against `ports`, and calls `report` after each.
fn run_attacks(ports: &[&Addr], idle_count: usize, report: impl Fn(&str)) {
    let send_to_ports = |count: usize, bytes: &dyn Fn(usize) -> Vec<u8>| -> Vec<TcpStream> {
        let each = |at: usize| connect_and_send(ports[at % ports.len()], &bytes(at));
        (0..count).filter_map(each).collect()
    };
    drop(send_to_ports(200, &|at| pseudo_random_bytes(at as u64, 4000)));
    report("200 connections of random bytes");
    wait_until_closed(
        "connections with oversized lengths to close",
        send_to_ports(200, &|_| u32::MAX.to_be_bytes().to_vec()),
    );
    report("200 lengths of 4 GiB");
    let nonsense = |at: usize| length_prefixed(&pseudo_random_bytes(at as u64, at % 50));
    wait_until_closed(
        "connections with meaningless frames to close",
        send_to_ports(200, &nonsense),
    );
    report("200 meaningless frames");
    let hellos = |at: usize| match at % 4 {
        0 => handshake_frame(0x5754_4b32, 0, 1, 12345),
        1 => handshake_frame(0x5754_4b32, 9, 2, 0),
        2 => handshake_frame(0xdead_beef, 1, 3, 0),
        _ => handshake_frame(0x5754_4b32, 2, u64::MAX, u64::MAX),
    };
    wait_until_closed("connections with invalid handshakes to close", send_to_ports(200, &hellos));
    report("200 invalid handshakes");
    let half = |at: usize| {
        let mut bytes = (60u32 << 20).to_be_bytes().to_vec();
        bytes.resize(1 << 20, at as u8);
        bytes
    };
    // It takes a second wave to show reliably whether heap buffers stay resident. glibc gives each
    // large allocation its own mapping at first, and raises `M_MMAP_THRESHOLD` when one is freed.
    for _ in 0..2 {
        wait_until_closed("connections with partial frames to close", send_to_ports(300, &half));
        report("300 frames of 60 MiB that end after 1 MiB");
    }
    wait_until_closed("idle connections to close", send_to_ports(idle_count, &|_| Vec::new()));
    report(&format!("{idle_count} idle connections"));
}

#[test]
fn garbage_traffic_does_not_disturb_the_leader() {
    let mut limit = getrlimit(Resource::Nofile);
    limit.current = limit.maximum;
    setrlimit(Resource::Nofile, limit).unwrap();
    let idle_count = limit.current.map_or(3000, |max| (max / 2).min(3000)) as usize;
    let settings = "idle_timeout = \"2s\"\nsnapshot_every = 1000\n";
    let cluster = ProcessCluster::start("strangers", 45, settings);
    let leader = cluster.wait_for_leader();
    let mut client = cluster.new_client(6);
    cluster.put_all(&mut client, 0..WARMUP_WRITES);
    let term_and_leader = cluster.latest_term_and_leader();
    let elections = cluster.election_log_lines();
    assert_eq!(term_and_leader.1, leader);
    let pid = cluster.pid(leader);
    let stop = Arc::new(AtomicBool::new(false));
    let worker = cluster.runtime.spawn(write_until_stopped(client, stop.clone()));
    let rss = proc_status_kb(pid, "VmRSS");
    let fds = count_open_fds(pid);
    let grown = |line| proc_status_kb(pid, line).saturating_sub(rss);
    let victim = &cluster.members.all[leader as usize - 1];
    run_attacks(&[&victim.peer_addr, &victim.client_addr], idle_count, |what| {
        let now = grown("VmRSS");
        let peak = grown("VmHWM");
        let fds = count_open_fds(pid);
        println!("{what}: memory grew by {now} kB, peak {peak} kB; {fds} fds");
    });
    let fds_after = wait_for("the number of fds to return to the original level", || {
        Some(count_open_fds(pid)).filter(|n| *n <= fds)
    });
    stop.store(true, Ordering::Relaxed);
    let WriterResults { outcomes, written_bytes, max_latency } =
        cluster.runtime.block_on(worker).unwrap();
    let peak = grown("VmHWM");
    let retained = grown("VmRSS");
    let max = |frames_kb| allowed_memory_growth_kb(frames_kb, idle_count, written_bytes);
    let done = outcomes.iter().filter(|o| matches!(o, Outcome::Ok { .. })).count();
    println!(
        "garbage: {done} of {} writes done ({} kB, the longest took {} ms); led by n{leader} in \
         term {} before and by n{} in term {} after; grown by at most {peak} kB (bound {} kB), {retained} kB \
         in the end (bound {} kB); {fds} descriptors before, {fds_after} after",
        outcomes.len(),
        written_bytes / 1024,
        max_latency.as_millis(),
        term_and_leader.0,
        cluster.wait_for_leader(),
        cluster.latest_term_and_leader().0,
        max(PARTIAL_FRAMES_KB),
        max(0),
    );
    assert_eq!(
        (cluster.wait_for_leader(), cluster.latest_term_and_leader()),
        (leader, term_and_leader)
    );
    assert_eq!(cluster.election_log_lines(), elections, "no node logs an election");
    assert_eq!(done, outcomes.len());
    assert!(done > 100, "{done} writes");
    assert!(peak <= max(PARTIAL_FRAMES_KB), "{peak} kB");
    assert!(retained <= max(0), "{retained} kB");
    cluster.assert_all_readable(6, 0..WARMUP_WRITES + done as u64);
}
