//! Sends garbage to both ports of the leader while a client writes: random bytes, oversized
//! lengths, meaningless frames, handshakes from another cluster, frames that never end, and many
//! idle connections.
//!
//! The test asserts that:
//! - the node closes all these connections, except those with random bytes, which the test closes;
//! - no node logs an election, and the leader and term do not change;
//! - every write is acknowledged, and can be read back afterwards;
//! - the leader's peak memory (VmHWM) grows by at most [`bound_kb`], and its final memory (VmRSS)
//!   by at most [`bound_kb`] without the allowance for frames;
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

use crate::cluster::{Cluster, value};
use crate::process::{PATIENCE, memory, until};

/// The memory allowed for incomplete frames from unidentified connections: one maximum-size frame
/// (64 MiB) per port.
const FRAMES_KB: u64 = 2 * (64 << 10);
/// The memory allowed per open or past connection: its task, its socket and its initial buffer.
const CONNECTION_KB: u64 = 16;
/// How many copies of the client's data may exist: in the table, in the log, and in a snapshot in
/// progress.
const COPIES: u64 = 3;

/// Returns how much the process may grow with `idle_count` idle connections and `written` bytes of
/// client writes. Each of the two ports keeps at most 1,024 connections.
fn bound_kb(frames_kb: u64, crowd: usize, written: u64) -> u64 {
    frames_kb + CONNECTION_KB * crowd.min(2 * 1024) as u64 + COPIES * written / 1024
}

/// The number of writes before the garbage starts.
const WARM: u64 = 200;

fn descriptors(pid: u32) -> usize {
    std::fs::read_dir(format!("/proc/{pid}/fd")).unwrap().count()
}

fn frame(body: &[u8]) -> Vec<u8> {
    [&(body.len() as u32).to_be_bytes()[..], body].concat()
}

/// Builds a Raft peer's handshake frame: magic, purpose, sender, cluster, and their CRC-32.
fn hello(magic: u32, purpose: u8, from: u64, cluster: u64) -> Vec<u8> {
    let parts = [&magic.to_le_bytes()[..], &[purpose], &from.to_le_bytes(), &cluster.to_le_bytes()];
    let parts = parts.concat();
    let sum = crc32fast::hash(&parts).to_le_bytes();
    frame(&[&parts[..], &sum].concat())
}

fn is_closed(raw: &mut TcpStream) -> bool {
    raw.set_nonblocking(true).unwrap();
    match raw.read(&mut [0; 64]) {
        Ok(n) => n == 0,
        Err(why) => why.kind() != ErrorKind::WouldBlock,
    }
}

/// Connects and sends `bytes`. Write errors are ignored, because the node may reset the connection.
fn throw(addr: &Addr, bytes: &[u8]) -> Option<TcpStream> {
    let mut raw = Cluster::raw(addr).ok()?;
    let _ = raw.write_all(bytes);
    Some(raw)
}

/// Waits until the node has closed all these connections.
fn all_closed(what: &str, mut thrown: Vec<TcpStream>) {
    until(what, || {
        thrown.retain_mut(|raw| !is_closed(raw));
        thrown.is_empty().then_some(())
    });
}

/// The results of the client that writes during the attacks.
#[derive(Default)]
struct Work {
    outcomes: Vec<Outcome>,
    /// The total size of the keys and values written, in bytes.
    written: u64,
    /// The highest latency of a put.
    longest: Duration,
}

/// Writes keys until `stop` is set.
async fn work(mut client: Client, over: Arc<AtomicBool>) -> Work {
    let mut work = Work::default();
    while !over.load(Ordering::Relaxed) {
        let op = WARM + work.outcomes.len() as u64;
        let key = format!("{}/{op:08}", client.id());
        let value = value(client.id(), op);
        work.written += (key.len() + value.len()) as u64;
        let begin = Instant::now();
        work.outcomes.push(client.put(key.as_bytes(), op, value, PATIENCE).await);
        work.longest = work.longest.max(begin.elapsed());
    }
    work
}

/// Returns pseudo-random bytes from a linear congruential generator.
fn noise(seed: u64, len: usize) -> Vec<u8> {
    let mut state = seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1;
    let next = || {
        state =
            state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (state >> 56) as u8
    };
    std::iter::repeat_with(next).take(len).collect()
}

/// Runs each attack in turn against `ports`, and calls `report` after each.
fn attack(ports: &[&Addr], crowd: usize, tell: impl Fn(&str)) {
    let both = |count: usize, bytes: &dyn Fn(usize) -> Vec<u8>| -> Vec<TcpStream> {
        let each = |at: usize| throw(ports[at % ports.len()], &bytes(at));
        (0..count).filter_map(each).collect()
    };
    drop(both(200, &|at| noise(at as u64, 4000)));
    tell("200 connections of random bytes");
    all_closed(
        "connections with oversized lengths to close",
        both(200, &|_| u32::MAX.to_be_bytes().to_vec()),
    );
    tell("200 lengths of 4 GiB");
    let nonsense = |at: usize| frame(&noise(at as u64, at % 50));
    all_closed("connections with meaningless frames to close", both(200, &nonsense));
    tell("200 meaningless frames");
    let hellos = |at: usize| match at % 4 {
        0 => hello(0x5754_4b32, 0, 1, 12345),
        1 => hello(0x5754_4b32, 9, 2, 0),
        2 => hello(0xdead_beef, 1, 3, 0),
        _ => hello(0x5754_4b32, 2, u64::MAX, u64::MAX),
    };
    all_closed("connections with invalid handshakes to close", both(200, &hellos));
    tell("200 invalid handshakes");
    let half = |at: usize| {
        let mut bytes = (60u32 << 20).to_be_bytes().to_vec();
        bytes.resize(1 << 20, at as u8);
        bytes
    };
    all_closed("connections with partial frames to close", both(300, &half));
    tell("300 frames of 60 MiB that end after 1 MiB");
    all_closed("idle connections to close", both(crowd, &|_| Vec::new()));
    tell(&format!("{crowd} idle connections"));
}

#[test]
fn garbage_traffic_does_not_disturb_the_leader() {
    let mut limit = getrlimit(Resource::Nofile);
    limit.current = limit.maximum;
    setrlimit(Resource::Nofile, limit).unwrap();
    let crowd = limit.current.map_or(3000, |most| (most / 2).min(3000)) as usize;
    let settings = "idle_timeout = \"2s\"\nsnapshot_every = 1000\n";
    let cluster = Cluster::start("strangers", 45, settings);
    let leader = cluster.leader();
    let mut client = cluster.client(6);
    cluster.put_all(&mut client, 0..WARM);
    let reign = cluster.reign();
    let elections = cluster.elections();
    assert_eq!(reign.1, leader);
    let pid = cluster.pid(leader);
    let over = Arc::new(AtomicBool::new(false));
    let worker = cluster.runtime.spawn(work(client, over.clone()));
    let rss = memory(pid, "VmRSS");
    let fds = descriptors(pid);
    let grown = |line| memory(pid, line).saturating_sub(rss);
    let victim = &cluster.members.all[leader as usize - 1];
    attack(&[&victim.peer_addr, &victim.client_addr], crowd, |what| {
        let now = grown("VmRSS");
        let peak = grown("VmHWM");
        let fds = descriptors(pid);
        println!("{what}: memory grew by {now} kB, peak {peak} kB; {fds} fds");
    });
    let fds_after = until("the number of fds to return to the original level", || {
        Some(descriptors(pid)).filter(|n| *n <= fds)
    });
    over.store(true, Ordering::Relaxed);
    let Work { outcomes, written, longest } = cluster.runtime.block_on(worker).unwrap();
    let peak = grown("VmHWM");
    let rest = grown("VmRSS");
    let most = |frames_kb| bound_kb(frames_kb, crowd, written);
    let done = outcomes.iter().filter(|o| matches!(o, Outcome::Ok { .. })).count();
    println!(
        "garbage: {done} of {} writes done ({} kB, the longest took {} ms); led by n{leader} in \
         term {} before and by n{} in term {} after; grown by at most {peak} kB (bound {} kB), {rest} kB \
         in the end (bound {} kB); {fds} descriptors before, {fds_after} after",
        outcomes.len(),
        written / 1024,
        longest.as_millis(),
        reign.0,
        cluster.leader(),
        cluster.reign().0,
        most(FRAMES_KB),
        most(0),
    );
    assert_eq!((cluster.leader(), cluster.reign()), (leader, reign));
    assert_eq!(cluster.elections(), elections, "no node logs an election");
    assert_eq!(done, outcomes.len());
    assert!(done > 100, "{done} writes");
    assert!(peak <= most(FRAMES_KB), "{peak} kB");
    assert!(rest <= most(0), "{rest} kB");
    cluster.expect_all(6, 0..WARM + done as u64);
}
