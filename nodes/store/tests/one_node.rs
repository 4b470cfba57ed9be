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
use store::client::{Client, GetResult, Item, Outcome, RangeResult};

use crate::nodes::{
    CLIENT_TIMEOUT, RunningNode, boot_node, config_with, loopback_members, temp_dir,
};

/// A single-node cluster, and a separate machine for its clients.
struct OneNodeCluster {
    node: RunningNode,
    client_machine: Machine,
    members: Members,
    dir: PathBuf,
}

impl OneNodeCluster {
    fn new(name: &str, settings: &[(&str, &str)]) -> OneNodeCluster {
        let dir = temp_dir(name);
        let members = loopback_members(1);
        let node = boot_node(&members, 1, &dir, &config_with(settings));
        let client_machine = Machine::builder("client", dir.join("client")).start().unwrap();
        OneNodeCluster { node, client_machine, members, dir }
    }

    fn new_client(&self, id: u64) -> Client {
        Client::new(self.client_machine.host(), self.members.clone(), id)
    }

    /// Opens a plain TCP connection to the node, bypassing the client library.
    fn connect_raw(&self) -> TcpStream {
        let conn = TcpStream::connect(&self.members.all[0].client_addr.0).unwrap();
        conn.set_read_timeout(Some(CLIENT_TIMEOUT)).unwrap();
        conn
    }

    fn shutdown(self) {
        block_on(self.node.stop());
        self.client_machine.shutdown();
        let _ = std::fs::remove_dir_all(&self.dir);
    }
}

fn block_on<T>(work: impl Future<Output = T>) -> T {
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(work)
}

fn expect_ok_version(outcome: Outcome) -> u64 {
    match outcome {
        Outcome::Ok { version } => version,
        other => panic!("{other:?}"),
    }
}

/// Returns whether the peer has closed or reset the connection.
fn is_closed(conn: &mut TcpStream) -> bool {
    match conn.read(&mut [0; 64]) {
        Ok(n) => n == 0,
        Err(why) => why.kind() == std::io::ErrorKind::ConnectionReset,
    }
}

#[test]
fn every_command_works() {
    let fixture = OneNodeCluster::new("commands", &[("max_range", "1KB")]);
    let mut client = fixture.new_client(7);
    block_on(async {
        let value = |fill: u8| Bytes::from(vec![fill; 400]);
        for (op, key) in ["a", "b", "c", "d"].into_iter().enumerate() {
            expect_ok_version(
                client.put(key.as_bytes(), op as u64, value(op as u8), CLIENT_TIMEOUT).await,
            );
        }
        let found = client.get(b"b", CLIENT_TIMEOUT).await;
        let GetResult::Value { version: b, client: 7, op: 1, value: read } = found else {
            panic!("{found:?}")
        };
        assert_eq!(read, value(1));
        let wrong = client.compare_and_set(b"b", 4, b + 1, value(4), CLIENT_TIMEOUT).await;
        assert_eq!(wrong, Outcome::Mismatch { version: b });
        let newer =
            expect_ok_version(client.compare_and_set(b"b", 5, b, value(5), CLIENT_TIMEOUT).await);
        assert!(newer > b);
        let fresh =
            expect_ok_version(client.compare_and_set(b"e", 6, 0, value(6), CLIENT_TIMEOUT).await);
        assert!(expect_ok_version(client.delete(b"e", 7, CLIENT_TIMEOUT).await) > fresh);
        assert_eq!(client.get(b"e", CLIENT_TIMEOUT).await, GetResult::Missing);

        let keys = |listing: RangeResult| match listing {
            RangeResult::Items { items, more } => {
                let name = |item: Item| String::from_utf8(item.key.to_vec()).unwrap();
                (items.into_iter().map(name).collect::<String>(), more)
            }
            RangeResult::Fail(why) => panic!("{why}"),
        };
        // Two 400-byte items fit within the `max_range` of 1 KB.
        assert_eq!(keys(client.range(b"", b"", 100, CLIENT_TIMEOUT).await), ("ab".into(), true));
        assert_eq!(keys(client.range(b"c", b"", 100, CLIENT_TIMEOUT).await), ("cd".into(), false));
        assert_eq!(keys(client.range(b"a", b"b", 100, CLIENT_TIMEOUT).await), ("a".into(), false));
        assert_eq!(keys(client.range(b"a", b"z", 1, CLIENT_TIMEOUT).await), ("a".into(), true));
        assert_eq!(keys(client.range(b"z", b"a", 1, CLIENT_TIMEOUT).await), (String::new(), false));

        assert_eq!(
            client.transfer_leadership(1, CLIENT_TIMEOUT).await,
            Outcome::Ok { version: 0 },
            "already the leader"
        );
        let assert_rejected = |outcome: Outcome, why: &str| {
            assert!(
                matches!(outcome, Outcome::Fail(reason) if reason.contains(why)),
                "{outcome:?}"
            );
        };
        assert_rejected(client.transfer_leadership(9, CLIENT_TIMEOUT).await, "no such member");
        let long = client.put(b"a", 8, vec![0; 3_000_000].into(), CLIENT_TIMEOUT).await;
        assert_rejected(long, "max_value");
    });
    drop(client);
    fixture.shutdown();
}

#[test]
fn evicted_session_is_replaced() {
    let fixture = OneNodeCluster::new("sessions", &[("max_sessions", "1")]);
    let mut one = fixture.new_client(1);
    let mut other = fixture.new_client(2);
    block_on(async {
        for op in 0..5 {
            expect_ok_version(one.put(b"one", op, Bytes::new(), CLIENT_TIMEOUT).await);
            expect_ok_version(other.put(b"other", op, Bytes::new(), CLIENT_TIMEOUT).await);
        }
    });
    drop((one, other));
    fixture.shutdown();
}

#[test]
fn garbage_closes_only_its_connection() {
    let fixture = OneNodeCluster::new("garbage", &[]);
    let mut client = fixture.new_client(1);
    block_on(async { expect_ok_version(client.put(b"k", 1, Bytes::new(), CLIENT_TIMEOUT).await) });
    // A frame that is not a request, and other length prefixes, the largest of which exceeds the
    // frame limit.
    for head in [[9_u8, 0, 0, 0], [0; 4], [0xff; 4], [0, 0, 0, 9]] {
        let mut conn = fixture.connect_raw();
        let mut bytes = head.to_vec();
        bytes.extend_from_slice(&[0xee; 9]);
        conn.write_all(&bytes).unwrap();
        // The node may have closed the connection already.
        let _ = conn.shutdown(std::net::Shutdown::Write);
        assert!(is_closed(&mut conn), "{head:?}");
    }
    block_on(async {
        let found = client.get(b"k", CLIENT_TIMEOUT).await;
        assert!(matches!(found, GetResult::Value { op: 1, .. }), "{found:?}");
    });
    drop(client);
    fixture.shutdown();
}

#[test]
fn connections_are_limited_and_time_out_when_idle() {
    let settings = [("max_clients", "2"), ("idle_timeout", "300ms")];
    let fixture = OneNodeCluster::new("bounds", &settings);
    // Wait until the node serves clients.
    let mut client = fixture.new_client(1);
    block_on(async { expect_ok_version(client.put(b"k", 1, Bytes::new(), CLIENT_TIMEOUT).await) });
    drop(client);
    let mut connections: Vec<TcpStream> = (0..20).map(|_| fixture.connect_raw()).collect();
    // Most are closed immediately, and the accepted ones after the idle timeout.
    assert!(connections.iter_mut().all(is_closed));
    let mut client = fixture.new_client(2);
    block_on(async { expect_ok_version(client.put(b"k", 2, Bytes::new(), CLIENT_TIMEOUT).await) });
    fixture.shutdown();
}

#[test]
fn shutdown_closes_connections_after_their_replies() {
    let fixture = OneNodeCluster::new("stop", &[]);
    let mut client = fixture.new_client(1);
    block_on(async { expect_ok_version(client.put(b"k", 1, Bytes::new(), CLIENT_TIMEOUT).await) });
    let mut silent = fixture.connect_raw();
    let members = fixture.members.clone();
    fixture.shutdown();
    assert!(is_closed(&mut silent));
    assert!(TcpStream::connect(&members.all[0].client_addr.0).is_err(), "the listener is closed");
    drop(client);
}

#[test]
fn command_from_a_later_version_stops_the_node() {
    let dir = temp_dir("later");
    let members = Members { me: 1, ..loopback_members(1) };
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
        let expected = format!("entry {index} of group 1: another version of the program wrote it");
        assert!(why.starts_with(&expected), "{why}");
        assert_eq!(node.panics(), Vec::<String>::new());
        node.shutdown();
    }
    let _ = std::fs::remove_dir_all(&dir);
}
