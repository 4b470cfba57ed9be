//! Folders that released versions wrote (`formats/`), opened by today's program: a client finds
//! what a client of theirs found, after a first start and after a second one. A folder of a format
//! that is still to come is refused by name, and left as it is.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::sync::Mutex;

use broker::Place;
use broker::client::{Cluster, Consumer, Patience};
use host::real::Machine;
use host::{Addr, Member, Members};
use rustix::process::Signal;
use tokio_real::runtime::Runtime;

use crate::process::{Folder, PATIENCE, Process, address, alone, program, until};

/// The folders of a kind of node, one for each format, each with what was read there.
fn released(kind: &str) -> Vec<(PathBuf, String)> {
    let all = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/formats");
    let formats = (1..).map(|format| all.join(format!("{kind}_{format}")));
    let found = |folder: PathBuf| {
        let said = fs::read_to_string(folder.with_extension("txt")).unwrap();
        (folder, said)
    };
    formats.take_while(|folder| folder.exists()).map(found).collect()
}

/// All files below a folder.
fn files(folder: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut all = BTreeMap::new();
    let mut folders = vec![folder.to_path_buf()];
    while let Some(next) = folders.pop() {
        for entry in fs::read_dir(next).unwrap() {
            let path = entry.unwrap().path();
            match path.is_dir() {
                true => folders.push(path),
                false => {
                    let name = path.strip_prefix(folder).unwrap().to_path_buf();
                    all.insert(name, fs::read(&path).unwrap());
                }
            }
        }
    }
    all
}

/// A node of one member on a copy of a folder.
struct Node {
    kind: &'static str,
    addrs: [String; 2],
    running: Option<Process>,
    dir: Folder,
}

impl Node {
    fn copy(kind: &'static str, of: &Path, what: &str) -> Node {
        let dir = Folder::new(&format!("{kind}-{what}"));
        for (name, bytes) in files(of) {
            let path = dir.join("n1").join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, bytes).unwrap();
        }
        let net = if kind == "store" { 48 } else { 49 };
        Node { kind, addrs: [7001, 8001].map(|port| address(net, port)), running: None, dir }
    }

    fn folder(&self) -> PathBuf {
        self.dir.join("n1")
    }

    fn node(&self) -> Command {
        let mut command = program(&[self.kind, "--me", "1"]);
        command.arg("--data").arg(self.folder());
        command.args(["--peers", &self.addrs[0], "--clients", &self.addrs[1]]);
        command
    }

    fn start(&mut self) {
        let log = File::create(self.dir.log_file("n1")).unwrap();
        self.running = Some(Process::start(self.node().stderr(log)));
        until("it serves", || self.dir.log("n1").contains("serves:").then_some(()));
    }

    fn stop(&mut self) {
        let status = self.running.take().unwrap().stop(Signal::TERM);
        assert_eq!(status.code(), Some(0), "{}", self.dir.log("n1"));
    }

    /// What a client of the store is told.
    fn ask(&self, words: &[&str]) -> String {
        let asked = [words, &["--clients", &self.addrs[1], "--within", "60s"]].concat();
        let Output { status, stdout, stderr } = program(&asked).output().unwrap();
        let out = String::from_utf8_lossy(&stdout);
        let err = String::from_utf8_lossy(&stderr);
        assert_eq!(status.code(), Some(0), "{words:?}: {out}{err}");
        out.into_owned()
    }
}

#[test]
fn released_stores_open_whole() {
    let _alone = alone();
    for (number, (folder, said)) in (1..).zip(released("store")) {
        let mut node = Node::copy("store", &folder, &format!("format-{number}"));
        node.start();
        assert_eq!(node.ask(&["range"]), said);
        node.ask(&["put", "~new", "value"]);
        node.stop();
        node.start();
        let now = node.ask(&["range"]);
        let new = now.strip_prefix(&said).expect("what was there, and what came");
        assert!(new.starts_with("~new\t") && new.lines().count() == 1, "{new}");
        node.stop();
        println!("{}: {} keys, as they were", folder.display(), said.lines().count());
    }
}

/// A client of a broker, for as long as it has something to ask.
fn client<T>(node: &Node, ask: impl AsyncFnOnce(&Cluster, &Consumer) -> T) -> T {
    let [peer, client] = node.addrs.clone().map(Addr);
    let members = Members { me: 0, all: vec![Member::new(1, peer, client)] };
    let machine = Machine::diskless("reader").start().unwrap();
    let host = machine.host();
    let thread = machine.host().thread("reader");
    let cluster = Cluster::new(&host, &thread, &members, 0);
    let consumer = Consumer::new(&host, &thread, &cluster, Patience::default());
    let answer = Runtime::new().unwrap().block_on(ask(&cluster, &consumer));
    drop((consumer, cluster));
    machine.shutdown();
    answer
}

/// All records of a topic, a line for each: partition, offset, value.
async fn lines(cluster: &Cluster, consumer: &Consumer, topic: &str) -> String {
    let lines = Mutex::new(String::new());
    for partition in 0..cluster.topic(topic).await {
        let place = Place::new(topic, partition);
        let read = consumer.read_all(&place, PATIENCE, |fetched| {
            for (offset, value) in fetched.records {
                let line = format!("{partition} {offset} {}\n", String::from_utf8_lossy(&value));
                lines.lock().unwrap().push_str(&line);
            }
        });
        read.await.unwrap();
    }
    lines.into_inner().unwrap()
}

/// All records of a broker. And an id for a producer.
fn records(node: &Node) -> (String, i64) {
    client(node, async |cluster, consumer| {
        let lines = lines(cluster, consumer, "records").await;
        (lines, cluster.producer_id(PATIENCE).await.unwrap().0)
    })
}

/// The records of the topic that was deleted once, and how far a group has come there.
fn again(node: &Node) -> (String, Option<i64>) {
    client(node, async |cluster, consumer| {
        let lines = lines(cluster, consumer, "again").await;
        let place = Place::new("again", 0);
        let reached = cluster.committed("readers", &[place], PATIENCE).await;
        (lines, reached.map(|all| all[0].1))
    })
}

#[test]
fn released_brokers_open_whole() {
    let _alone = alone();
    for (number, (folder, said)) in (1..).zip(released("broker")) {
        let mut node = Node::copy("broker", &folder, &format!("format-{number}"));
        let before = files(&folder);
        // The last producer of those that `formats/write` had.
        let mut latest = 4000;
        for _ in 0..2 {
            node.start();
            let (records, producer) = records(&node);
            assert_eq!(records, said);
            assert!(producer > latest, "an id is given once");
            latest = producer;
            node.stop();
            let after = files(&node.folder());
            for (name, bytes) in before.iter().filter(|(name, _)| name.starts_with("log")) {
                let kept = after.get(name).is_some_and(|now| now.starts_with(bytes));
                assert!(kept, "{} is not what it was", name.display());
            }
        }
        println!("{}: {} records, as they were", folder.display(), said.lines().count());
    }
}

/// What the first format could not say: see the end of `formats/write`.
#[test]
fn a_log_that_begins_later_and_a_group_are_there_again() {
    let _alone = alone();
    let (folder, _) = released("broker").swap_remove(1);
    // Beside another test's broker.
    let addrs = [7001, 8001].map(|port| address(60, port));
    let mut node = Node { addrs, ..Node::copy("broker", &folder, "format-2-more") };
    for _ in 0..2 {
        node.start();
        let (lines, reached) = again(&node);
        let there: String = (5..9).map(|n| format!("0 {n} there-{n}\n")).collect();
        assert_eq!((lines, reached), (there, Some(7)));
        node.stop();
    }
}

#[test]
fn a_format_that_is_to_come_is_refused_by_name() {
    let _alone = alone();
    for kind in ["store", "broker"] {
        let (folder, _) = released(kind).pop().expect("a format");
        let node = Node::copy(kind, &folder, "later");
        fs::write(node.folder().join("kind"), format!("{kind} 1000\n")).unwrap();
        let before = files(&node.folder());
        let Output { status, stderr, .. } = node.node().output().unwrap();
        let said = String::from_utf8_lossy(&stderr);
        let read = if kind == "store" { "format 1" } else { "formats 1 to 2" };
        let sentence = format!(
            "wavetank-node: n1 in {}: this folder was written by a {kind} of format 1000, and this \
             version reads {read}: run the version that wrote it\n",
            node.folder().display()
        );
        assert_eq!((status.code(), &*said), (Some(74), &*sentence));
        assert_eq!(files(&node.folder()), before, "nothing is touched");
        print!("{said}");
    }
}
