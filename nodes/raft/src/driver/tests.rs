//! Tests the consensus loop of one node in a three-node cluster, without spawning tasks. Output for
//! the disk and the peers stays queued. Each test controls when writes complete, how peers respond,
//! and the clock. Nothing is random, so the election timeout is the same on every run.

use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;

use host::settings::Settings;
use host::{Addr, Member, Members};
use raft::CAMPAIGN_TRANSFER;

use super::ticks::TIMEOUTS_MAX;
use super::*;
use crate::answer::Answer;
use crate::apply::Stateless;
use crate::boot::recovered;
use test_machine::{TestMachine, at_once};

const MS: Duration = Duration::from_millis(1);

struct Node {
    machine: TestMachine,
    driver: Driver,
}

impl Node {
    fn new(set: &[(&str, &str)]) -> Node {
        let mut config = Config::default();
        set.iter().for_each(|(key, value)| config.set(key, value).unwrap());
        let member = |id: u64| {
            let addr = |port: &str| Addr(format!("n{id}:{port}"));
            Member::new(id, addr("peer"), addr("client"))
        };
        let members = Members { me: 1, all: (1..=3).map(member).collect() };
        let machine = TestMachine::new();
        machine.stand_still();
        machine.set_now(1_000_000_000);
        let host = machine.host();
        let begun = recovered(&host, &config, &members, &[1], |_| Box::new(Stateless));
        let (driver, _) = at_once(begun).expect("recovery completes without blocking").unwrap();
        let mut node = Node { machine, driver };
        node.gets(vec![]);
        node.writes();
        node
    }

    fn gets(&mut self, mut inputs: Vec<Input>) {
        assert!(self.driver.wake(&mut inputs).is_none());
    }

    fn hears(&mut self, kind: MessageType, from: u64, message: Message) {
        let term =
            if message.term == 0 { self.driver.groups[0].raw.raft.term } else { message.term };
        let mut message = Message { from, to: 1, term, ..message };
        message.set_msg_type(kind);
        self.gets(vec![Input::Message(Envelope { group: 1, message })]);
    }

    fn after(&mut self, time: Duration) {
        self.machine.set_now((self.driver.host.now() + time).0);
        self.gets(vec![]);
    }

    /// Completes all pending WAL writes.
    fn writes(&mut self) {
        while let Some(last) = self.driver.outstanding.back() {
            let seq = last.seq;
            self.gets(vec![Input::Persisted(seq)]);
        }
    }

    /// Calls `step` until `done` returns true. Panics after 100 steps.
    fn until(&mut self, done: impl Fn(&Node) -> bool, step: impl Fn(&mut Node)) {
        for _ in 0..100 {
            if done(self) {
                return;
            }
            step(self);
        }
        panic!("condition not reached after 100 steps; events: {:?}", self.machine.words());
    }

    /// Returns how many events with this name were emitted.
    fn said(&self, word: &str) -> usize {
        self.machine.words().iter().filter(|said| *said == word).count()
    }

    /// Drains the send queues and returns the number of vote requests in them.
    fn asked(&self) -> usize {
        let sent = self.driver.peers.iter().flat_map(|peer| peer.link.take_queue());
        sent.filter(|e| e.message.get_msg_type() == MessageType::MsgRequestVote).count()
    }

    /// Makes both peers acknowledge the whole log.
    fn peers_write(&mut self) {
        let index = self.driver.groups[0].raw.raft.raft_log.last_index();
        for peer in [2, 3] {
            let held = Message { index, ..Message::default() };
            self.hears(MessageType::MsgAppendResponse, peer, held);
        }
    }

    /// Advances the clock by 50 ms and delivers a heartbeat response from both peers.
    fn beats(&mut self) {
        self.after(50 * MS);
        for peer in [2, 3] {
            self.hears(MessageType::MsgHeartbeatResponse, peer, Message::default());
        }
    }

    /// Makes this node the leader, with an entry of its term replicated to all nodes and applied.
    fn leads(&mut self) {
        self.until(|node| node.said("candidate") > 0, |node| node.after(10 * MS));
        self.writes();
        self.hears(MessageType::MsgRequestVoteResponse, 2, Message::default());
        self.writes();
        self.peers_write();
        let index = self.driver.groups[0].committed;
        self.gets(vec![Input::Applied { group: 1, index }]);
        assert!(self.driver.groups[0].is_leader() && index > 0);
    }

    fn reads(&mut self) -> Receiver<Result<(), ProposeError>> {
        let (told, outcome) = channel();
        let reply = Answer::new(move |outcome| {
            let _ = told.send(outcome);
        });
        self.gets(vec![Input::Read { group: 1, reply }]);
        outcome
    }
}

#[test]
fn node_suspended_for_days_campaigns_a_bounded_number_of_times() {
    for (pre_vote, word) in [("on", "pre_candidate"), ("off", "candidate")] {
        let mut node = Node::new(&[("pre_vote", pre_vote)]);
        // After a pause of a few seconds, all missed ticks are delivered.
        node.after(3000 * MS);
        let held = node.said(word);
        assert!(
            (9..=20).contains(&held),
            "{held} campaigns in 3 s with election timeouts of 150 to 300 ms"
        );
        node.after(Duration::from_secs(60 * 3600));
        let slept = node.said(word) - held;
        assert!((1..=2 * TIMEOUTS_MAX as usize + 1).contains(&slept), "{slept} campaigns");
        // The excess ticks are discarded, not delivered later.
        node.after(MS);
        assert!(node.said(word) - held - slept <= 1);
    }
}

#[test]
fn leader_suspended_for_days_sends_a_bounded_number_of_heartbeats() {
    let mut node = Node::new(&[("pre_vote", "off"), ("check_quorum", "off")]);
    node.leads();
    node.driver.peers.iter().for_each(|peer| drop(peer.link.take_queue()));
    node.after(Duration::from_secs(60 * 3600));
    let sent = node.driver.peers[0].link.take_queue().len();
    assert!((1..=100).contains(&sent), "{sent} messages");
}

#[test]
fn read_during_disk_stall_transfer_does_not_wait_for_the_disk() {
    for successor in [false, true] {
        let mut node = Node::new(&[("pre_vote", "off")]);
        node.leads();
        let context = crate::chain::seal(b"", crc32fast::hash(b""));
        let data = Bytes::new();
        let reply = Answer::new(|_| {});
        node.gets(vec![Input::Propose { group: 1, context, data, reply }]);
        node.peers_write();
        node.until(|node| node.said("disk_hangs") > 0, Node::beats);
        let outcome = node.reads();
        let context = Bytes::from(1u64.to_le_bytes().to_vec());
        let confirms = Message { context, ..Message::default() };
        node.hears(MessageType::MsgHeartbeatResponse, 2, confirms);
        assert!(node.driver.groups[0].has_readers() && outcome.try_recv().is_err());
        if successor {
            let log = &node.driver.groups[0].raw.raft.raft_log;
            let index = log.last_index();
            let log_term = log.last_term();
            let context = Bytes::from_static(CAMPAIGN_TRANSFER);
            let asks = Message { term: 9, index, log_term, context, ..Message::default() };
            node.hears(MessageType::MsgRequestVote, 2, asks);
        }
        node.until(|node| !node.driver.groups[0].is_leader(), Node::beats);
        assert_eq!(outcome.try_recv(), Ok(Err(ProposeError::Stopped)));
    }
}

#[test]
fn candidate_requests_votes_before_fsync_unless_its_disk_is_stalled() {
    let mut node = Node::new(&[("pre_vote", "off"), ("vote_request", "at_once")]);
    let asked = |node: &mut Node, steps: u32| {
        (0..steps).for_each(|_| node.after(10 * MS));
        node.asked()
    };
    assert!(asked(&mut node, 70) > 0);
    assert_eq!(asked(&mut node, 300), 0, "the disk has been stalled for at least 400 ms");
    node.writes();
    assert!(node.asked() > 0);
    assert!(asked(&mut node, 31) > 0);
}

#[test]
fn a_leader_bounds_the_number_and_the_bytes_of_waiting_proposals() {
    // The default limits are 2,048 requests and 64 MiB. The last proposal may exceed the byte
    // limit.
    for (size, admitted) in [(10, 2048), (2_000_000, 34)] {
        let mut node = Node::new(&[("pre_vote", "off")]);
        node.leads();
        let data = Bytes::from(vec![7; size]);
        let context = crate::chain::seal(b"", crc32fast::hash(&data));
        let (refusals, refused) = channel();
        let propose = || {
            let refusals = refusals.clone();
            let reply = Answer::new(move |outcome| {
                if matches!(outcome, Err(ProposeError::Dropped)) {
                    refusals.send(()).unwrap();
                }
            });
            Input::Propose { group: 1, context: context.clone(), data: data.clone(), reply }
        };
        node.gets((0..admitted + 5).map(|_| propose()).collect());
        assert_eq!(refused.try_iter().count(), 5, "{size} bytes");

        node.writes();
        node.peers_write();
        node.gets(vec![propose()]);
        assert_eq!(refused.try_iter().count(), 1, "committed, but not applied");

        let index = node.driver.groups[0].committed;
        node.gets(vec![Input::Applied { group: 1, index }]);
        node.gets((0..admitted).map(|_| propose()).collect());
        assert_eq!(refused.try_iter().count(), 0, "the full capacity is available again");
    }
}

/// Returns a vote request from a node whose log ends at `index`.
fn vote_request(term: u64, index: u64) -> Message {
    Message { term, index, log_term: u64::from(index > 0), ..Message::default() }
}

#[test]
fn a_stale_member_defers_once_per_term_to_an_unknown_candidate_with_a_longer_log() {
    // n4 is not a voter in this node's configuration.
    let campaigning = |from, index| {
        let mut node = Node::new(&[("pre_vote", "off")]);
        node.until(|node| node.said("candidate") == 1, |node| node.after(10 * MS));
        node.writes();
        node.hears(MessageType::MsgRequestVote, from, vote_request(1, index));
        (0..31).for_each(|_| node.after(10 * MS));
        node
    };
    assert!(campaigning(2, 9).said("candidate") > 1, "a voter sees this node's terms");
    assert!(campaigning(4, 0).said("candidate") > 1, "the candidate's log is not longer");

    let mut node = campaigning(4, 9);
    node.hears(MessageType::MsgRequestVote, 4, vote_request(2, 9));
    assert_eq!((node.said("candidate"), node.driver.groups[0].raw.raft.vote), (1, 4));

    // The candidate never receives the response and repeats its request.
    let mut node = campaigning(4, 9);
    for _ in 0..31 {
        node.hears(MessageType::MsgRequestVote, 4, vote_request(1, 9));
        node.after(10 * MS);
    }
    assert_eq!(node.said("candidate"), 2);
}

#[test]
fn a_deferring_member_keeps_its_vote_from_candidates_with_shorter_logs() {
    let mut node = Node::new(&[("pre_vote", "off")]);
    node.until(|node| node.said("candidate") == 1, |node| node.after(10 * MS));
    node.writes();
    node.hears(MessageType::MsgRequestVote, 4, vote_request(1, 9));
    node.hears(MessageType::MsgRequestVote, 2, vote_request(2, 3));
    node.hears(MessageType::MsgRequestVote, 4, vote_request(2, 9));
    assert_eq!(node.driver.groups[0].raw.raft.vote, 4);
}

#[test]
fn a_removed_member_does_not_restart_a_voters_election_timer() {
    let mut node = Node::new(&[("pre_vote", "off"), ("check_quorum", "off")]);
    node.leads();
    node.hears(MessageType::MsgRequestVote, 2, vote_request(5, 0));
    for term in 2..6 {
        node.hears(MessageType::MsgRequestVote, 4, vote_request(term * 10, 0));
        node.writes();
        node.after(140 * MS);
    }
    assert!(node.said("candidate") > 1);
}
