//! Tests of one real node on loopback: every command works, an evicted session is replaced, a
//! misbehaving client loses only its connection, and a command from a later version stops the node.
//! Multi-node tests are in `real_three.rs` and in the simulator.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::PathBuf;
use std::time::Duration;

use bytes::Bytes;
use host::Members;
use host::real::Machine;
use raft_driver::{StateMachine, Stateless};
use store::client::{Client, Found, Item, Listing, Outcome};

use crate::nodes::{Node, WITHIN, boot, config, folder, members};

/// A single-node cluster, and a separate machine for its clients.
struct Bench {
    node: Node,
    outside: Machine,
    members: Members,
    dir: PathBuf,
}

impl Bench {
    fn new(name: &str, settings: &[(&str, &str)]) -> Bench {
        let dir = folder(name);
        let members = members(1);
        let node = boot(&members, 1, &dir, &config(settings));
        let outside = Machine::builder("client", dir.join("client")).start().unwrap();
        Bench { node, outside, members, dir }
    }

    fn client(&self, id: u64) -> Client {
        Client::new(self.outside.host(), self.members.clone(), id)
    }

    /// Opens a plain TCP connection to the node, bypassing the client library.
    fn raw(&self) -> TcpStream {
        let conn = TcpStream::connect(&self.members.all[0].client_addr.0).unwrap();
        conn.set_read_timeout(Some(WITHIN)).unwrap();
        conn
    }

    fn end(self) {
        block_on(self.node.stop());
        self.outside.shutdown();
        let _ = std::fs::remove_dir_all(&self.dir);
    }
}

fn block_on<T>(work: impl Future<Output = T>) -> T {
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(work)
}

fn version(outcome: Outcome) -> u64 {
    match outcome {
        Outcome::Ok { version } => version,
        other => panic!("{other:?}"),
    }
}

/// Returns whether the peer has closed or reset the connection.
fn is_over(conn: &mut TcpStream) -> bool {
    match conn.read(&mut [0; 64]) {
        Ok(n) => n == 0,
        Err(why) => why.kind() == std::io::ErrorKind::ConnectionReset,
    }
}

#[test]
fn every_command_works() {
    let bench = Bench::new("commands", &[("max_range", "1KB")]);
    let mut client = bench.client(7);
    block_on(async {
        let value = |fill: u8| Bytes::from(vec![fill; 400]);
        for (op, key) in ["a", "b", "c", "d"].into_iter().enumerate() {
            version(client.put(key.as_bytes(), op as u64, value(op as u8), WITHIN).await);
        }
        let found = client.get(b"b", WITHIN).await;
        let Found::Value { version: b, client: 7, op: 1, value: read } = found else {
            panic!("{found:?}")
        };
        assert_eq!(read, value(1));
        let wrong = client.compare_and_set(b"b", 4, b + 1, value(4), WITHIN).await;
        assert_eq!(wrong, Outcome::Mismatch { version: b });
        let newer = version(client.compare_and_set(b"b", 5, b, value(5), WITHIN).await);
        assert!(newer > b);
        let fresh = version(client.compare_and_set(b"e", 6, 0, value(6), WITHIN).await);
        assert!(version(client.delete(b"e", 7, WITHIN).await) > fresh);
        assert_eq!(client.get(b"e", WITHIN).await, Found::Missing);

        let keys = |listing: Listing| match listing {
            Listing::Items { items, more } => {
                let name = |item: Item| String::from_utf8(item.key.to_vec()).unwrap();
                (items.into_iter().map(name).collect::<String>(), more)
            }
            Listing::Fail(why) => panic!("{why}"),
        };
        // Two 400-byte items fit within the `max_range` of 1 KB.
        assert_eq!(keys(client.range(b"", b"", 100, WITHIN).await), ("ab".into(), true));
        assert_eq!(keys(client.range(b"c", b"", 100, WITHIN).await), ("cd".into(), false));
        assert_eq!(keys(client.range(b"a", b"b", 100, WITHIN).await), ("a".into(), false));
        assert_eq!(keys(client.range(b"a", b"z", 1, WITHIN).await), ("a".into(), true));
        assert_eq!(keys(client.range(b"z", b"a", 1, WITHIN).await), (String::new(), false));

        assert_eq!(
            client.transfer(1, WITHIN).await,
            Outcome::Ok { version: 0 },
            "already the leader"
        );
        let refused = |outcome: Outcome, why: &str| {
            assert!(matches!(outcome, Outcome::Fail(said) if said.contains(why)), "{outcome:?}");
        };
        refused(client.transfer(9, WITHIN).await, "no such member");
        let long = client.put(b"a", 8, vec![0; 3_000_000].into(), WITHIN).await;
        refused(long, "max_value");
    });
    drop(client);
    bench.end();
}

#[test]
fn evicted_session_is_replaced() {
    let bench = Bench::new("sessions", &[("max_sessions", "1")]);
    let mut one = bench.client(1);
    let mut other = bench.client(2);
    block_on(async {
        for op in 0..5 {
            version(one.put(b"one", op, Bytes::new(), WITHIN).await);
            version(other.put(b"other", op, Bytes::new(), WITHIN).await);
        }
    });
    drop((one, other));
    bench.end();
}

#[test]
fn garbage_closes_only_its_connection() {
    let bench = Bench::new("garbage", &[]);
    let mut client = bench.client(1);
    block_on(async { version(client.put(b"k", 1, Bytes::new(), WITHIN).await) });
    // A frame that is not a request, and other length prefixes, the largest of which exceeds the
    // frame limit.
    for head in [[9_u8, 0, 0, 0], [0; 4], [0xff; 4], [0, 0, 0, 9]] {
        let mut conn = bench.raw();
        let mut bytes = head.to_vec();
        bytes.extend_from_slice(&[0xee; 9]);
        conn.write_all(&bytes).unwrap();
        // The node may have closed the connection already.
        let _ = conn.shutdown(std::net::Shutdown::Write);
        assert!(is_over(&mut conn), "{head:?}");
    }
    block_on(async {
        let found = client.get(b"k", WITHIN).await;
        assert!(matches!(found, Found::Value { op: 1, .. }), "{found:?}");
    });
    drop(client);
    bench.end();
}

#[test]
fn connections_are_limited_and_time_out_when_idle() {
    let settings = [("max_clients", "2"), ("idle_timeout", "300ms")];
    let bench = Bench::new("bounds", &settings);
    // Wait until the node serves clients.
    let mut client = bench.client(1);
    block_on(async { version(client.put(b"k", 1, Bytes::new(), WITHIN).await) });
    drop(client);
    let mut crowd: Vec<TcpStream> = (0..20).map(|_| bench.raw()).collect();
    // Most are closed immediately, and the accepted ones after the idle timeout.
    assert!(crowd.iter_mut().all(is_over));
    let mut client = bench.client(2);
    block_on(async { version(client.put(b"k", 2, Bytes::new(), WITHIN).await) });
    bench.end();
}

#[test]
fn shutdown_closes_connections_after_their_replies() {
    let bench = Bench::new("stop", &[]);
    let mut client = bench.client(1);
    block_on(async { version(client.put(b"k", 1, Bytes::new(), WITHIN).await) });
    let mut silent = bench.raw();
    let members = bench.members.clone();
    bench.end();
    assert!(is_over(&mut silent));
    assert!(TcpStream::connect(&members.all[0].client_addr.0).is_err(), "the listener is closed");
    drop(client);
}

#[test]
fn command_from_a_later_version_stops_the_node() {
    let dir = folder("later");
    let members = Members { me: 1, ..members(1) };
    let config = store::Config::default();
    let machine = || Machine::builder("n1", dir.join("n1")).start().unwrap();
    let node = machine();
    let index = block_on(async {
        // This state machine accepts any command, standing in for a later version.
        let later = |_| -> Box<dyn StateMachine> { Box::new(Stateless) };
        let host = node.host();
        let raft = raft_driver::start(&host, &config.raft, &members, &[1], later).await.unwrap();
        let index = loop {
            match raft.propose(1, &[9; 60], Bytes::new()).await {
                Ok(applied) => break applied.index,
                Err(_) => host.clock().sleep(Duration::from_millis(20)).await,
            }
        };
        raft.stop().await.unwrap();
        index
    });
    node.shutdown();
    // The entry is never skipped, however often the node restarts.
    for _ in 0..2 {
        let node = machine();
        let ended = block_on(store::run(node.host(), config.clone(), members.clone()));
        let why = ended.expect_err("the node exits with an error").to_string();
        let named = format!("entry {index} of group 1: another version of the program wrote it");
        assert!(why.starts_with(&named), "{why}");
        assert_eq!(node.panics(), Vec::<String>::new());
        node.shutdown();
    }
    let _ = std::fs::remove_dir_all(&dir);
}
