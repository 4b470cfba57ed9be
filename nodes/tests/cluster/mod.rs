//! A store cluster of real processes on loopback, three by default. Provides helpers to start,
//! query and stop the nodes, and to read elections from their logs. Only one cluster runs at a
//! time.

use std::fs::File;
use std::net::TcpStream;
use std::ops::Range;
use std::path::PathBuf;
use std::process::{ExitStatus, Output, Stdio};
use std::sync::MutexGuard;
use std::time::Duration;

use bytes::Bytes;
use host::real::Machine;
use host::{Addr, Member, Members};
use rustix::process::Signal;
use store::client::{Client, GetResult, Outcome, Status};
use tokio_real::runtime::Runtime;

use crate::process::{
    ChildProcess, TestDir, WAIT_TIMEOUT, lock_out_other_tests, program_command,
    unique_loopback_addr, wait_for,
};

/// Timeouts that are long enough for a busy two-core machine.
const RELAXED_TIMEOUTS: &str = "heartbeat = \"100ms\"\nelection_timeout = \"500ms..1s\"\n";

/// Runs the program with these arguments until it exits.
pub fn run_program(arguments: &[&str]) -> Output {
    program_command(arguments).output().unwrap()
}

/// Returns the value that `client` writes in operation `op`. It is unique, and long enough to fill
/// log segments.
pub fn test_value(client: u64, op: u64) -> Bytes {
    format!("{client}/{op};").repeat(1 + (op as usize * 37) % 200).into()
}

/// The text that a node logs when it becomes leader.
const BECAME_LEADER_TEXT: &str = ": leader, term ";

/// Parses the term and the leader from a log line of node `id`, if it has them.
fn parse_term_and_leader(id: u64, line: &str) -> Option<(u64, u64)> {
    let number = |before: &str| -> Option<u64> {
        let rest = line.split_once(before)?.1;
        rest.split(|c: char| !c.is_ascii_digit()).next()?.parse().ok()
    };
    let leader = if line.contains(BECAME_LEADER_TEXT) { id } else { number(": follows n")? };
    Some((number(", term ")?, leader))
}

pub struct ProcessCluster {
    nodes: Vec<Option<ChildProcess>>,
    pub dir: TestDir,
    pub members: Members,
    pub runtime: Runtime,
    client_machine: Machine,
    _exclusive_guard: MutexGuard<'static, ()>,
}

impl ProcessCluster {
    /// Starts three nodes and waits for a leader. `net` selects this test's part of the loopback
    /// network.
    pub fn start(name: &str, net: u8, settings: &str) -> ProcessCluster {
        ProcessCluster::start_with_size(3, name, net, settings)
    }

    /// Starts `count` nodes and waits for a leader.
    pub fn start_with_size(count: u64, name: &str, net: u8, settings: &str) -> ProcessCluster {
        let mut cluster = ProcessCluster::new_unstarted(count, name, net, settings);
        cluster.node_ids().for_each(|id| cluster.boot_node(id));
        cluster.wait_for_leader();
        cluster
    }

    fn node_ids(&self) -> std::ops::RangeInclusive<u64> {
        1..=self.members.all.len() as u64
    }

    fn new_unstarted(count: u64, name: &str, net: u8, settings: &str) -> ProcessCluster {
        let _exclusive_guard = lock_out_other_tests();
        let dir = TestDir::new(name);
        let addr = |port: u64| Addr(unique_loopback_addr(net, port));
        let member = |id: u64| Member::new(id, addr(7000 + id), addr(8000 + id));
        let members = Members { me: 0, all: (1..=count).map(member).collect() };
        let table = |m: &Member| {
            let peer = &m.peer_addr;
            let client = &m.client_addr;
            format!("[[member]]\nid = {}\npeer = \"{peer}\"\nclient = \"{client}\"\n", m.id)
        };
        let tables: String = members.all.iter().map(table).collect();
        std::fs::write(
            dir.join("cluster.toml"),
            format!("{tables}[config]\n{RELAXED_TIMEOUTS}{settings}"),
        )
        .unwrap();
        let client_machine = Machine::diskless("outside").start().unwrap();
        let runtime = Runtime::new().unwrap();
        let nodes = (0..count).map(|_| None).collect();
        ProcessCluster { nodes, dir, members, runtime, client_machine, _exclusive_guard }
    }

    pub fn config_path(&self) -> String {
        self.dir.join("cluster.toml").display().to_string()
    }

    pub fn data_dir(&self, id: u64) -> PathBuf {
        self.dir.join(format!("n{id}"))
    }

    /// Returns a node's log since the test began.
    pub fn read_log(&self, id: u64) -> String {
        self.dir.read_log(&format!("n{id}"))
    }

    /// Returns all log lines about elections, from every boot so far.
    pub fn election_log_lines(&self) -> Vec<String> {
        let logs: Vec<String> = self.node_ids().map(|id| self.read_log(id)).collect();
        let lines = logs.iter().flat_map(|log| log.lines());
        let is_election_line =
            |line: &&str| line.contains(", term ") || line.contains("no leader for ");
        lines.filter(is_election_line).map(str::to_string).collect()
    }

    /// Returns the highest term whose leader any node has logged, and that leader, or (0, 0) if
    /// there is none.
    pub fn latest_term_and_leader(&self) -> (u64, u64) {
        let known = self
            .node_ids()
            .map(|id| self.read_log(id).lines().filter_map(|l| parse_term_and_leader(id, l)).max());
        known.flatten().max().unwrap_or((0, 0))
    }

    /// Returns whether the node's last election line shows it as leader, and no node has logged a
    /// later leader.
    pub fn is_leader_in_logs(&self, id: u64) -> bool {
        let log = self.read_log(id);
        let last = log.lines().rfind(|line| line.contains(", term "));
        let last = last
            .filter(|line| line.contains(BECAME_LEADER_TEXT))
            .and_then(|line| parse_term_and_leader(id, line));
        last.is_some_and(|last| last == self.latest_term_and_leader())
    }

    pub fn boot_node(&mut self, id: u64) {
        let log = self.dir.log_path(&format!("n{id}"));
        let log = File::options().create(true).append(true).open(log).unwrap();
        let mut node =
            program_command(&["store", "--config", &self.config_path(), "--me", &id.to_string()]);
        node.arg("--data").arg(self.data_dir(id)).env("WAVETANK_LOG", "wavetank=info,warn");
        let node = ChildProcess::start(node.stdout(Stdio::null()).stderr(log));
        let before = self.nodes[id as usize - 1].replace(node);
        assert!(before.is_none(), "n{id} is already running");
    }

    pub fn pid(&self, id: u64) -> u32 {
        self.nodes[id as usize - 1].as_ref().expect("the node is running").pid()
    }

    fn take_process(&mut self, id: u64) -> ChildProcess {
        self.nodes[id as usize - 1].take().expect("the node is running")
    }

    /// Kills a node with SIGKILL, so that it flushes and logs nothing.
    pub fn kill_node(&mut self, id: u64) {
        drop(self.take_process(id));
    }

    /// Stops a node with SIGTERM and returns its exit status.
    pub fn stop_node(&mut self, id: u64) -> ExitStatus {
        self.take_process(id).signal_and_wait(Signal::TERM)
    }

    /// Waits for a node to exit by itself.
    pub fn wait_for_exit(&mut self, id: u64) -> ExitStatus {
        self.take_process(id).wait_for_exit()
    }

    /// Stops all running nodes in order of id, and asserts that each exits with 0.
    pub fn stop_all(&mut self) {
        for id in
            self.node_ids().filter(|id| self.nodes[*id as usize - 1].is_some()).collect::<Vec<_>>()
        {
            let status = self.stop_node(id);
            assert_eq!(status.code(), Some(0), "n{id}: {status}");
        }
    }

    pub fn new_client(&self, id: u64) -> Client {
        Client::new(self.client_machine.host(), self.members.clone(), id)
    }

    /// Writes one key per operation in `ops`, and asserts that every put succeeds.
    pub fn put_all(&self, client: &mut Client, ops: Range<u64>) {
        for op in ops {
            let key = format!("{}/{op:08}", client.id());
            let value = test_value(client.id(), op);
            let put = self.runtime.block_on(client.put(key.as_bytes(), op, value, WAIT_TIMEOUT));
            assert!(matches!(put, Outcome::Ok { .. }), "{key}: {put:?}");
        }
    }

    /// Asserts that the values that client `writer` wrote in `ops` can be read back.
    pub fn assert_all_readable(&self, writer: u64, ops: Range<u64>) {
        let mut client = self.new_client(0);
        for op in ops {
            let key = format!("{writer}/{op:08}");
            match self.runtime.block_on(client.get(key.as_bytes(), WAIT_TIMEOUT)) {
                GetResult::Value { value: found, .. } => {
                    assert_eq!(found, test_value(writer, op), "{key}")
                }
                other => panic!("{key}: {other:?}"),
            }
        }
    }

    /// Returns each node's status, or `None` if it does not respond.
    pub fn statuses(&self) -> Vec<Option<Status>> {
        let mut client = self.new_client(0);
        let mut status = |id| self.runtime.block_on(client.status(id, Duration::from_secs(2)));
        self.node_ids().map(&mut status).collect()
    }

    /// Waits for a node that at least two nodes, itself included, report as the leader.
    pub fn wait_for_leader(&self) -> u64 {
        wait_for("a leader", || {
            let statuses = self.statuses();
            let supporters = |id: u64| statuses.iter().flatten().filter(|s| s.leader == id).count();
            let reports_itself =
                |id: &u64| statuses[*id as usize - 1].is_some_and(|s| s.leader == *id);
            self.node_ids().filter(reports_itself).find(|id| supporters(*id) >= 2)
        })
    }

    /// Waits until all nodes report the same status and a leader, and returns that status.
    pub fn wait_for_convergence(&self) -> Status {
        wait_for("all nodes to converge", || {
            let statuses = self.statuses();
            let first = statuses[0]?;
            (first.leader > 0 && statuses.iter().all(|s| *s == Some(first))).then_some(first)
        })
    }

    /// Opens a plain TCP connection to a node's peer or client port.
    pub fn connect_raw(addr: &Addr) -> std::io::Result<TcpStream> {
        let raw = TcpStream::connect(&addr.0)?;
        raw.set_read_timeout(Some(Duration::from_secs(2)))?;
        raw.set_write_timeout(Some(Duration::from_secs(2)))?;
        Ok(raw)
    }
}
