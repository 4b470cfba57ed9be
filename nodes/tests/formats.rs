//! Opens data directories written by released versions (`formats/`) with the current program. A
//! client must read the same data as it did from the old version, after the first start and after a
//! restart. A directory in a future format is rejected with an error that names the format, and is
//! left untouched.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::sync::Mutex;

use broker::PartitionId;
use broker::client::{Cluster, Consumer, FetchOptions};
use host::real::Machine;
use host::{Addr, Member, Members};
use rustix::process::Signal;
use tokio_real::runtime::Runtime;

use crate::process::{
    ChildProcess, TestDir, WAIT_TIMEOUT, lock_out_other_tests, program_command,
    unique_loopback_addr, wait_for,
};

/// Returns a node type's fixture directory for each format, with the output that a client read from
/// it.
fn list_format_fixtures(kind: &str) -> Vec<(PathBuf, String)> {
    let all = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/formats");
    let formats = (1..).map(|format| all.join(format!("{kind}_{format}")));
    let found = |data_dir: PathBuf| {
        let expected = fs::read_to_string(data_dir.with_extension("txt")).unwrap();
        (data_dir, expected)
    };
    formats.take_while(|data_dir| data_dir.exists()).map(found).collect()
}

/// Returns the contents of all files under a directory, by relative path.
fn read_all_files(data_dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut all = BTreeMap::new();
    let mut pending = vec![data_dir.to_path_buf()];
    while let Some(next) = pending.pop() {
        for entry in fs::read_dir(next).unwrap() {
            let path = entry.unwrap().path();
            match path.is_dir() {
                true => pending.push(path),
                false => {
                    let name = path.strip_prefix(data_dir).unwrap().to_path_buf();
                    all.insert(name, fs::read(&path).unwrap());
                }
            }
        }
    }
    all
}

/// A single-member node that runs on a copy of a fixture directory.
struct FixtureNode {
    kind: &'static str,
    peer_and_client_addrs: [String; 2],
    process: Option<ChildProcess>,
    dir: TestDir,
}

impl FixtureNode {
    fn from_fixture(kind: &'static str, source: &Path, label: &str) -> FixtureNode {
        let dir = TestDir::new(&format!("{kind}-{label}"));
        for (name, bytes) in read_all_files(source) {
            let path = dir.join("n1").join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, bytes).unwrap();
        }
        let net = if kind == "store" { 48 } else { 49 };
        FixtureNode {
            kind,
            peer_and_client_addrs: [7001, 8001].map(|port| unique_loopback_addr(net, port)),
            process: None,
            dir,
        }
    }

    fn data_dir(&self) -> PathBuf {
        self.dir.join("n1")
    }

    fn server_command(&self) -> Command {
        let mut command = program_command(&[self.kind, "--me", "1"]);
        command.arg("--data").arg(self.data_dir());
        command.args([
            "--peers",
            &self.peer_and_client_addrs[0],
            "--clients",
            &self.peer_and_client_addrs[1],
        ]);
        command
    }

    fn start(&mut self) {
        let log = File::create(self.dir.log_path("n1")).unwrap();
        self.process = Some(ChildProcess::start(self.server_command().stderr(log)));
        wait_for("the node to start serving", || {
            self.dir.read_log("n1").contains("serves:").then_some(())
        });
    }

    fn stop(&mut self) {
        let status = self.process.take().unwrap().signal_and_wait(Signal::TERM);
        assert_eq!(status.code(), Some(0), "{}", self.dir.read_log("n1"));
    }

    /// Runs a store client command, asserts that it succeeds, and returns its stdout.
    fn run_client(&self, args: &[&str]) -> String {
        let argv =
            [args, &["--clients", &self.peer_and_client_addrs[1], "--within", "60s"]].concat();
        let Output { status, stdout, stderr } = program_command(&argv).output().unwrap();
        let out = String::from_utf8_lossy(&stdout);
        let err = String::from_utf8_lossy(&stderr);
        assert_eq!(status.code(), Some(0), "{args:?}: {out}{err}");
        out.into_owned()
    }
}

#[test]
fn released_store_formats_open_without_data_loss() {
    let _exclusive = lock_out_other_tests();
    for (number, (data_dir, expected)) in (1..).zip(list_format_fixtures("store")) {
        let mut node = FixtureNode::from_fixture("store", &data_dir, &format!("format-{number}"));
        node.start();
        assert_eq!(node.run_client(&["range"]), expected);
        node.run_client(&["put", "~new", "value"]);
        node.stop();
        node.start();
        let now = node.run_client(&["range"]);
        let new = now.strip_prefix(&expected).expect("the old keys, followed by the new one");
        assert!(new.starts_with("~new\t") && new.lines().count() == 1, "{new}");
        node.stop();
        println!("{}: {} keys, unchanged", data_dir.display(), expected.lines().count());
    }
}

/// Runs `query` with a temporary client of the broker.
fn with_client<T>(node: &FixtureNode, query: impl AsyncFnOnce(&Cluster, &Consumer) -> T) -> T {
    let [peer, client] = node.peer_and_client_addrs.clone().map(Addr);
    let members = Members { me: 0, all: vec![Member::new(1, peer, client)] };
    let machine = Machine::diskless("reader").start().unwrap();
    let host = machine.host();
    let thread = machine.host().thread("reader");
    let cluster = Cluster::new(&host, &thread, &members, 0);
    let consumer = Consumer::new(&host, &thread, &cluster, FetchOptions::default());
    let result = Runtime::new().unwrap().block_on(query(&cluster, &consumer));
    drop((consumer, cluster));
    machine.shutdown();
    result
}

/// Returns all records of a topic, one per line: partition, offset, value.
async fn fetch_topic_lines(cluster: &Cluster, consumer: &Consumer, topic: &str) -> String {
    let lines = Mutex::new(String::new());
    for partition in 0..cluster.wait_for_partition_count(topic).await {
        let partition_id = PartitionId::new(topic, partition);
        let read = consumer.read_all(&partition_id, WAIT_TIMEOUT, |fetched| {
            for (offset, value) in fetched.records {
                let line = format!("{partition} {offset} {}\n", String::from_utf8_lossy(&value));
                lines.lock().unwrap().push_str(&line);
            }
        });
        read.await.unwrap();
    }
    lines.into_inner().unwrap()
}

/// Returns all records of the topic `records`, and a new producer id.
fn records_and_new_producer_id(node: &FixtureNode) -> (String, i64) {
    with_client(node, async |cluster, consumer| {
        let lines = fetch_topic_lines(cluster, consumer, "records").await;
        (lines, cluster.producer_id(WAIT_TIMEOUT).await.unwrap().0)
    })
}

/// Returns the records of the recreated topic `again`, and the group's committed offset in it.
fn read_recreated_topic(node: &FixtureNode) -> (String, Option<i64>) {
    with_client(node, async |cluster, consumer| {
        let lines = fetch_topic_lines(cluster, consumer, "again").await;
        let partition_id = PartitionId::new("again", 0);
        let offset = cluster.committed("readers", &[partition_id], WAIT_TIMEOUT).await;
        (lines, offset.map(|all| all[0].1))
    })
}

#[test]
fn released_broker_formats_open_without_data_loss() {
    let _exclusive = lock_out_other_tests();
    for (number, (data_dir, expected)) in (1..).zip(list_format_fixtures("broker")) {
        let mut node = FixtureNode::from_fixture("broker", &data_dir, &format!("format-{number}"));
        let before = read_all_files(&data_dir);
        // The last producer id that `formats/write` used.
        let mut latest = 4000;
        for _ in 0..2 {
            node.start();
            let (records, producer) = records_and_new_producer_id(&node);
            assert_eq!(records, expected);
            assert!(producer > latest, "a producer id is never reused");
            latest = producer;
            node.stop();
            let after = read_all_files(&node.data_dir());
            for (name, bytes) in before.iter().filter(|(name, _)| name.starts_with("log")) {
                let kept = after.get(name).is_some_and(|now| now.starts_with(bytes));
                assert!(kept, "{} was modified", name.display());
            }
        }
        println!("{}: {} records, unchanged", data_dir.display(), expected.lines().count());
    }
}

/// Covers the state that format 1 could not represent: see the end of `formats/write`.
#[test]
fn log_start_offset_and_committed_offsets_are_restored() {
    let _exclusive = lock_out_other_tests();
    let (data_dir, _) = list_format_fixtures("broker").swap_remove(1);
    // Use different addresses than the other broker test.
    let peer_and_client_addrs = [7001, 8001].map(|port| unique_loopback_addr(60, port));
    let mut node = FixtureNode {
        peer_and_client_addrs,
        ..FixtureNode::from_fixture("broker", &data_dir, "format-2-more")
    };
    for _ in 0..2 {
        node.start();
        let (lines, offset) = read_recreated_topic(&node);
        let expected: String = (5..9).map(|n| format!("0 {n} there-{n}\n")).collect();
        assert_eq!((lines, offset), (expected, Some(7)));
        node.stop();
    }
}

/// Covers the entries that format 2 did not have: see the end of `formats/write`.
#[test]
fn assigned_partitions_and_negative_offset_are_restored() {
    let _exclusive = lock_out_other_tests();
    let (data_dir, _) = list_format_fixtures("broker").swap_remove(2);
    let mut node = FixtureNode::from_fixture("broker", &data_dir, "format-3-more");
    node.start();
    let (partitions, committed) = with_client(&node, async |cluster, _| {
        let partitions = cluster.wait_for_partition_count("assigned").await;
        let partition_id = PartitionId::new("assigned", 1);
        (partitions, cluster.committed("readers", &[partition_id], WAIT_TIMEOUT).await)
    });
    assert_eq!((partitions, committed.map(|all| all[0].1)), (2, Some(-1)));
    node.stop();
}

#[test]
fn future_format_is_rejected_and_left_untouched() {
    let _exclusive = lock_out_other_tests();
    for kind in ["store", "broker"] {
        let (data_dir, _) = list_format_fixtures(kind).pop().expect("a format");
        let node = FixtureNode::from_fixture(kind, &data_dir, "later");
        fs::write(node.data_dir().join("kind"), format!("{kind} 1000\n")).unwrap();
        let before = read_all_files(&node.data_dir());
        let Output { status, stderr, .. } = node.server_command().output().unwrap();
        let message = String::from_utf8_lossy(&stderr);
        let supported = if kind == "store" { "format 1" } else { "formats 1 to 3" };
        let expected = format!(
            "wavetank-node: n1 in {}: this directory was written by a {kind} in format 1000, but \
             this version only reads {supported}; run the version that wrote it\n",
            node.data_dir().display()
        );
        assert_eq!((status.code(), &*message), (Some(74), &*expected));
        assert_eq!(read_all_files(&node.data_dir()), before, "no file is modified");
        print!("{message}");
    }
}
