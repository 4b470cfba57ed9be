//! Tests the consensus loop of one node in a three-node cluster, without spawning tasks. Output for
//! the disk and the peers stays queued. Each test controls when writes complete, how peers respond,
//! and the clock. Nothing is random, so the election timeout is the same on every run.

use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;

use host::settings::Settings;
use host::{Addr, Member, Members};
use raft::CAMPAIGN_TRANSFER;

use super::ticks::MAX_TICK_BACKLOG_TIMEOUTS;
use super::*;
use crate::apply::Stateless;
use crate::boot::recover_driver;
use crate::responder::Responder;
use test_machine::{TestMachine, poll_once};

const MILLISECOND: Duration = Duration::from_millis(1);

struct DriverFixture {
    test_machine: TestMachine,
    driver: Driver,
}

impl DriverFixture {
    fn new(settings: &[(&str, &str)]) -> DriverFixture {
        let mut config = Config::default();
        settings.iter().for_each(|(key, value)| config.set(key, value).unwrap());
        let member = |id: u64| {
            let addr = |port: &str| Addr(format!("n{id}:{port}"));
            Member::new(id, addr("peer"), addr("client"))
        };
        let members = Members { me: 1, all: (1..=3).map(member).collect() };
        let test_machine = TestMachine::new();
        test_machine.freeze_clock();
        test_machine.set_now(1_000_000_000);
        let host = test_machine.boot();
        let recovery = recover_driver(&host, &config, &members, &[1], |_| Box::new(Stateless));
        let (driver, _) =
            poll_once(recovery).expect("recovery completes without blocking").unwrap();
        let mut node = DriverFixture { test_machine, driver };
        node.step_with_inputs(vec![]);
        node.persist_all();
        node
    }

    fn step_with_inputs(&mut self, mut inputs: Vec<DriverInput>) {
        assert!(self.driver.step(&mut inputs).is_none());
    }

    fn receive_message(&mut self, kind: MessageType, from: u64, message: Message) {
        let term =
            if message.term == 0 { self.driver.groups[0].raw_node.raft.term } else { message.term };
        let mut message = Message { from, to: 1, term, ..message };
        message.set_msg_type(kind);
        self.step_with_inputs(vec![DriverInput::PeerMessage(GroupMessage { group: 1, message })]);
    }

    fn advance_clock(&mut self, time: Duration) {
        self.test_machine.set_now((self.driver.host.now() + time).0);
        self.step_with_inputs(vec![]);
    }

    /// Completes all pending WAL writes.
    fn persist_all(&mut self) {
        while let Some(last) = self.driver.pending_writes.back() {
            let seq = last.seq;
            self.step_with_inputs(vec![DriverInput::WalPersisted(seq)]);
        }
    }

    /// Calls `step` until `done` returns true. Panics after 100 steps.
    fn step_until(
        &mut self,
        done: impl Fn(&DriverFixture) -> bool,
        step: impl Fn(&mut DriverFixture),
    ) {
        for _ in 0..100 {
            if done(self) {
                return;
            }
            step(self);
        }
        panic!(
            "condition not reached after 100 steps; events: {:?}",
            self.test_machine.event_names()
        );
    }

    /// Returns how many events with this name were emitted.
    fn event_count(&self, name: &str) -> usize {
        self.test_machine.event_names().iter().filter(|emitted| *emitted == name).count()
    }

    /// Drains the send queues and returns the number of vote requests in them.
    fn drain_vote_request_count(&self) -> usize {
        let sent = self.driver.peers.iter().flat_map(|peer| peer.link.take_queue());
        sent.filter(|e| e.message.get_msg_type() == MessageType::MsgRequestVote).count()
    }

    /// Makes both peers acknowledge the whole log.
    fn ack_from_peers(&mut self) {
        let index = self.driver.groups[0].raw_node.raft.raft_log.last_index();
        for peer in [2, 3] {
            let ack = Message { index, ..Message::default() };
            self.receive_message(MessageType::MsgAppendResponse, peer, ack);
        }
    }

    /// Advances the clock by 50 ms and delivers a heartbeat response from both peers.
    fn heartbeat_round(&mut self) {
        self.advance_clock(50 * MILLISECOND);
        for peer in [2, 3] {
            self.receive_message(MessageType::MsgHeartbeatResponse, peer, Message::default());
        }
    }

    /// Makes this node the leader, with an entry of its term replicated to all nodes and applied.
    fn become_leader(&mut self) {
        self.step_until(
            |node| node.event_count("candidate") > 0,
            |node| node.advance_clock(10 * MILLISECOND),
        );
        self.persist_all();
        self.receive_message(MessageType::MsgRequestVoteResponse, 2, Message::default());
        self.persist_all();
        self.ack_from_peers();
        let index = self.driver.groups[0].commit_index;
        self.step_with_inputs(vec![DriverInput::Applied { group: 1, index }]);
        assert!(self.driver.groups[0].is_leader() && index > 0);
    }

    fn start_read(&mut self) -> Receiver<Result<(), ProposeError>> {
        let (sender, outcome) = channel();
        let reply = Responder::new(move |outcome| {
            let _ = sender.send(outcome);
        });
        self.step_with_inputs(vec![DriverInput::ReadBarrier { group: 1, reply }]);
        outcome
    }
}

#[test]
fn node_suspended_for_days_campaigns_a_bounded_number_of_times() {
    for (pre_vote, event) in [("on", "pre_candidate"), ("off", "candidate")] {
        let mut node = DriverFixture::new(&[("pre_vote", pre_vote)]);
        // After a pause of a few seconds, all missed ticks are delivered.
        node.advance_clock(3000 * MILLISECOND);
        let after_pause = node.event_count(event);
        assert!(
            (9..=20).contains(&after_pause),
            "{after_pause} campaigns in 3 s with election timeouts of 150 to 300 ms"
        );
        node.advance_clock(Duration::from_secs(60 * 3600));
        let after_suspend = node.event_count(event) - after_pause;
        assert!(
            (1..=2 * MAX_TICK_BACKLOG_TIMEOUTS as usize + 1).contains(&after_suspend),
            "{after_suspend} campaigns"
        );
        // The excess ticks are discarded, not delivered later.
        node.advance_clock(MILLISECOND);
        assert!(node.event_count(event) - after_pause - after_suspend <= 1);
    }
}

#[test]
fn leader_suspended_for_days_sends_a_bounded_number_of_heartbeats() {
    let mut node = DriverFixture::new(&[("pre_vote", "off"), ("check_quorum", "off")]);
    node.become_leader();
    node.driver.peers.iter().for_each(|peer| drop(peer.link.take_queue()));
    node.advance_clock(Duration::from_secs(60 * 3600));
    let sent = node.driver.peers[0].link.take_queue().len();
    assert!((1..=100).contains(&sent), "{sent} messages");
}

#[test]
fn read_during_disk_stall_transfer_does_not_wait_for_the_disk() {
    for successor in [false, true] {
        let mut node = DriverFixture::new(&[("pre_vote", "off")]);
        node.become_leader();
        let context = crate::chain::prefix_with_crc(b"", crc32fast::hash(b""));
        let data = Bytes::new();
        let reply = Responder::new(|_| {});
        node.step_with_inputs(vec![DriverInput::Propose { group: 1, context, data, reply }]);
        node.ack_from_peers();
        node.step_until(|node| node.event_count("disk_hangs") > 0, DriverFixture::heartbeat_round);
        let outcome = node.start_read();
        let context = Bytes::from(1u64.to_le_bytes().to_vec());
        let confirmation = Message { context, ..Message::default() };
        node.receive_message(MessageType::MsgHeartbeatResponse, 2, confirmation);
        assert!(node.driver.groups[0].has_confirmed_reads() && outcome.try_recv().is_err());
        if successor {
            let log = &node.driver.groups[0].raw_node.raft.raft_log;
            let index = log.last_index();
            let log_term = log.last_term();
            let context = Bytes::from_static(CAMPAIGN_TRANSFER);
            let request = Message { term: 9, index, log_term, context, ..Message::default() };
            node.receive_message(MessageType::MsgRequestVote, 2, request);
        }
        node.step_until(|node| !node.driver.groups[0].is_leader(), DriverFixture::heartbeat_round);
        assert_eq!(outcome.try_recv(), Ok(Err(ProposeError::Stopped)));
    }
}

#[test]
fn candidate_requests_votes_before_fsync_unless_its_disk_is_stalled() {
    let mut node = DriverFixture::new(&[("pre_vote", "off"), ("vote_request", "at_once")]);
    let requests_sent = |node: &mut DriverFixture, steps: u32| {
        (0..steps).for_each(|_| node.advance_clock(10 * MILLISECOND));
        node.drain_vote_request_count()
    };
    assert!(requests_sent(&mut node, 70) > 0);
    assert_eq!(requests_sent(&mut node, 300), 0, "the disk has been stalled for at least 400 ms");
    node.persist_all();
    assert!(node.drain_vote_request_count() > 0);
    assert!(requests_sent(&mut node, 31) > 0);
}

#[test]
fn a_leader_bounds_the_number_and_the_bytes_of_waiting_proposals() {
    // The default limits are 2,048 requests and 64 MiB. The last proposal may exceed the byte
    // limit.
    for (size, admitted) in [(10, 2048), (2_000_000, 34)] {
        let mut node = DriverFixture::new(&[("pre_vote", "off")]);
        node.become_leader();
        let data = Bytes::from(vec![7; size]);
        let context = crate::chain::prefix_with_crc(b"", crc32fast::hash(&data));
        let (refusals, refused) = channel();
        let propose = || {
            let refusals = refusals.clone();
            let reply = Responder::new(move |outcome| {
                if matches!(outcome, Err(ProposeError::Dropped)) {
                    refusals.send(()).unwrap();
                }
            });
            DriverInput::Propose { group: 1, context: context.clone(), data: data.clone(), reply }
        };
        node.step_with_inputs((0..admitted + 5).map(|_| propose()).collect());
        assert_eq!(refused.try_iter().count(), 5, "{size} bytes");

        node.persist_all();
        node.ack_from_peers();
        node.step_with_inputs(vec![propose()]);
        assert_eq!(refused.try_iter().count(), 1, "committed, but not applied");

        let index = node.driver.groups[0].commit_index;
        node.step_with_inputs(vec![DriverInput::Applied { group: 1, index }]);
        node.step_with_inputs((0..admitted).map(|_| propose()).collect());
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
        let mut node = DriverFixture::new(&[("pre_vote", "off")]);
        node.step_until(
            |node| node.event_count("candidate") == 1,
            |node| node.advance_clock(10 * MILLISECOND),
        );
        node.persist_all();
        node.receive_message(MessageType::MsgRequestVote, from, vote_request(1, index));
        (0..31).for_each(|_| node.advance_clock(10 * MILLISECOND));
        node
    };
    assert!(campaigning(2, 9).event_count("candidate") > 1, "a voter sees this node's terms");
    assert!(campaigning(4, 0).event_count("candidate") > 1, "the candidate's log is not longer");

    let mut node = campaigning(4, 9);
    node.receive_message(MessageType::MsgRequestVote, 4, vote_request(2, 9));
    assert_eq!((node.event_count("candidate"), node.driver.groups[0].raw_node.raft.vote), (1, 4));

    // The candidate never receives the response and repeats its request.
    let mut node = campaigning(4, 9);
    for _ in 0..31 {
        node.receive_message(MessageType::MsgRequestVote, 4, vote_request(1, 9));
        node.advance_clock(10 * MILLISECOND);
    }
    assert_eq!(node.event_count("candidate"), 2);
}

#[test]
fn a_deferring_member_keeps_its_vote_from_candidates_with_shorter_logs() {
    let mut node = DriverFixture::new(&[("pre_vote", "off")]);
    node.step_until(
        |node| node.event_count("candidate") == 1,
        |node| node.advance_clock(10 * MILLISECOND),
    );
    node.persist_all();
    node.receive_message(MessageType::MsgRequestVote, 4, vote_request(1, 9));
    node.receive_message(MessageType::MsgRequestVote, 2, vote_request(2, 3));
    node.receive_message(MessageType::MsgRequestVote, 4, vote_request(2, 9));
    assert_eq!(node.driver.groups[0].raw_node.raft.vote, 4);
}

#[test]
fn a_removed_member_does_not_restart_a_voters_election_timer() {
    let mut node = DriverFixture::new(&[("pre_vote", "off"), ("check_quorum", "off")]);
    node.become_leader();
    node.receive_message(MessageType::MsgRequestVote, 2, vote_request(5, 0));
    for term in 2..6 {
        node.receive_message(MessageType::MsgRequestVote, 4, vote_request(term * 10, 0));
        node.persist_all();
        node.advance_clock(140 * MILLISECOND);
    }
    assert!(node.event_count("candidate") > 1);
}
