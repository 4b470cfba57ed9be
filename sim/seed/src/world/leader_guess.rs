//! Guesses the leader of a cluster of programs. Faults aim at the guess; no check sees it. It draws
//! nothing.
//!
//! Most servers log that they have won an election, in one of a few phrases. Until one does, the traffic
//! decides. A follower mostly sends in response to something: a message, or the fsync of what it has received.
//! A leader or a candidate takes the *initiative*: it sends when a timer fires, or to several peers
//! together, and gets an answer. Followers do that too when they ping or greet each other, so the
//! guess moves only on one of two patterns:
//!
//! - Heartbeats: a node takes the initiative several times, and no other does in between.
//! - An election: a node takes the initiative, and twice sends to a peer again as soon as that has
//!   answered. These are a pre-vote, a vote and an append, or a vote, an append and its commit.

use std::sync::LazyLock;

use host::LinePattern;
use host::settings::Setting;

use crate::Time;

/// What a winner says of itself. "Elected leader" is what etcd's followers say of another host.
static VICTORY: LazyLock<LinePattern> = LazyLock::new(|| {
    let verbs =
        "bec[ao]me|becoming|entering|i am( now)?|elected as|promoted to|transition(ed|ing)? to";
    let pattern =
        format!(r"(?i)\b(({verbs}) (the |a )?(new )?leader|election won|won (the )?election)\b");
    LinePattern::parse(&pattern, "").expect("the pattern is valid")
});

/// A node that sends after this long without any input has been woken by a timer.
const QUIET_NS: Time = 5_000_000;
/// Messages to different peers within this time are one broadcast.
const BROADCAST_NS: Time = 200_000;
/// A message that comes later than this is no answer, and no reaction to one.
const ANSWER_NS: Time = 100_000_000;
/// The number of initiatives in a row that are taken for heartbeats.
const HEARTBEATS_MIN: u32 = 3;
/// The number of immediate reactions to answers that are taken for an election.
const ELECTION_ROUNDS_MIN: u32 = 2;

host::events! {
    /// What the logs or the traffic suggest.
    pub enum GuessEvent: "guess" {
        /// The node seems to have become the leader.
        LeaderGuessed = "leader_guessed" => Story, "seems to be the leader";
    }
}

#[derive(Clone, Copy, Default)]
struct NodeTraffic {
    last_input_at: Time,
    /// The time and the receiver of its last message to a peer.
    last_send: Option<(Time, usize)>,
    /// The peers that it has addressed in its latest initiative, until one answers.
    awaited_peers: u64,
    initiative_at: Time,
    /// When its last initiative was answered.
    answered_at: Option<Time>,
    /// The peer that gave that answer, until the node has sent to it again.
    possible_voter: Option<usize>,
    /// How often it has done that since it took the initiative.
    round_count: u32,
}

/// The guess of one run. Clients are beyond `nodes`.
pub(crate) struct LeaderGuess {
    nodes: Vec<NodeTraffic>,
    leader: Option<usize>,
    /// The node with the last answered initiative, and how many it has had in a row.
    streak: (usize, u32),
    /// When a node last announced its victory.
    announced_at: Option<Time>,
}

impl LeaderGuess {
    pub fn new(node_count: usize) -> LeaderGuess {
        assert!(node_count <= u64::BITS as usize, "a set of peers is a bit mask");
        LeaderGuess {
            nodes: vec![NodeTraffic::default(); node_count],
            leader: None,
            streak: (0, 0),
            announced_at: None,
        }
    }

    pub fn leader(&self) -> Option<usize> {
        self.leader
    }

    /// Reports anything that `host` may respond to, such as a finished fsync or the end of a pause.
    pub(crate) fn on_input(&mut self, now: Time, host: usize) {
        if let Some(node) = self.nodes.get_mut(host) {
            node.last_input_at = now;
        }
    }

    /// A new process awaits no answers.
    pub(crate) fn on_process_start(&mut self, now: Time, host: usize) {
        if let Some(node) = self.nodes.get_mut(host) {
            *node = NodeTraffic { last_input_at: now, ..NodeTraffic::default() };
        }
    }

    fn was_just_answered(&self, now: Time, node: usize) -> bool {
        self.nodes[node].answered_at.is_some_and(|at| now - at <= ANSWER_NS)
    }

    /// Returns whether the guess has moved to the sender.
    pub fn on_send(&mut self, now: Time, from: usize, to: usize) -> bool {
        if from == to || from.max(to) >= self.nodes.len() {
            return false;
        }
        let is_follow_up = self.was_just_answered(now, from);
        let node = &mut self.nodes[from];
        let is_prompted = now - node.last_input_at < QUIET_NS;
        let other = node.last_send.filter(|(at, peer)| *peer != to && now - at <= BROADCAST_NS);
        let is_voter = node.possible_voter.take_if(|peer| *peer == to).is_some();
        let is_next_round = is_voter && is_prompted && is_follow_up;
        node.round_count =
            if is_prompted { node.round_count + u32::from(is_next_round) } else { 0 };
        if is_next_round || other.is_some() || !is_prompted {
            node.awaited_peers = 1 << to | other.map_or(0, |(_, peer)| 1 << peer);
            node.initiative_at = now;
        }
        node.last_send = Some((now, to));
        let is_elected = is_next_round && node.round_count >= ELECTION_ROUNDS_MIN;
        is_elected && self.follow_traffic(from)
    }

    fn follow_traffic(&mut self, node: usize) -> bool {
        self.announced_at.is_none() && self.leader.replace(node) != Some(node)
    }

    /// Returns whether the line announces that `host` has won an election, perhaps not its first.
    pub fn on_line(&mut self, now: Time, host: usize, line: &str) -> bool {
        // Of the hosts that print the same news, the winner is the first.
        let is_echo = self.announced_at.is_some_and(|at| now - at <= ANSWER_NS);
        // Few lines get as far as the regular expression.
        let may_match = ["eader", "EADER", "lection"].iter().any(|part| line.contains(part));
        if host >= self.nodes.len() || is_echo || !may_match || !VICTORY.matches(line) {
            return false;
        }
        self.announced_at = Some(now);
        self.leader = Some(host);
        true
    }

    /// Returns whether the guess has moved to the receiver.
    pub fn on_arrival(&mut self, now: Time, from: usize, to: usize) -> bool {
        self.on_input(now, to);
        if from.max(to) >= self.nodes.len() {
            return false;
        }
        // Whatever a working leader sends next would look like an answer to a follower's ping.
        let is_from_leader = self.leader == Some(from) && self.was_just_answered(now, from);
        let awaits = |node: &NodeTraffic, peer: usize| {
            node.awaited_peers & (1 << peer) != 0 && now - node.initiative_at <= ANSWER_NS
        };
        if !awaits(&self.nodes[to], from) || is_from_leader {
            return false;
        }
        // Two pings that cross do not answer each other.
        if awaits(&self.nodes[from], to) {
            self.nodes[from].awaited_peers &= !(1 << to);
            self.nodes[to].awaited_peers &= !(1 << from);
            return false;
        }
        let node = &mut self.nodes[to];
        node.awaited_peers = 0;
        node.answered_at = Some(now);
        node.possible_voter = Some(from);
        self.streak = (to, if self.streak.0 == to { self.streak.1 + 1 } else { 1 });
        self.streak.1 >= HEARTBEATS_MIN && self.follow_traffic(to)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Time = 1_000_000;
    const CLIENT: usize = 3;

    /// `from` sends at `at_ms`, and `to` answers after an fsync of 20 ms.
    fn exchange(guess: &mut LeaderGuess, at_ms: u64, from: usize, to: usize) {
        let at = at_ms * MS;
        guess.on_send(at, from, to);
        guess.on_arrival(at + MS, from, to);
        guess.on_input(at + 20 * MS, to);
        guess.on_send(at + 20 * MS, to, from);
        guess.on_arrival(at + 21 * MS, to, from);
    }

    fn led_by_first_node() -> LeaderGuess {
        let mut guess = LeaderGuess::new(3);
        for at_ms in [100, 200, 300] {
            assert_eq!(guess.leader(), None);
            exchange(&mut guess, at_ms, 0, 1);
        }
        assert_eq!(guess.leader(), Some(0));
        guess
    }

    #[test]
    fn an_election_moves_the_guess_and_a_leader_that_is_cut_off_does_not() {
        let mut guess = led_by_first_node();
        exchange(&mut guess, 600, 2, 1);
        exchange(&mut guess, 622, 2, 1);
        assert_eq!(guess.leader(), Some(0));
        assert!(guess.on_send(644 * MS, 2, 1));
        for at_ms in [700, 800, 900] {
            guess.on_send(at_ms * MS, 0, 1);
            guess.on_send(at_ms * MS, 0, 2);
        }
        assert_eq!(guess.leader(), Some(2));
    }

    #[test]
    fn pings_and_forwarded_requests_do_not_move_the_guess() {
        let mut guess = led_by_first_node();
        for at_ms in [1_000, 2_000, 3_000] {
            exchange(&mut guess, at_ms, 1, 2);
            exchange(&mut guess, at_ms + 200, 2, 1);
            guess.on_arrival((at_ms + 400) * MS, CLIENT, 1);
            exchange(&mut guess, at_ms + 400, 1, 0);
            let crossing_at = (at_ms + 600) * MS;
            guess.on_send(crossing_at, 1, 2);
            guess.on_send(crossing_at, 2, 1);
            guess.on_arrival(crossing_at + MS, 2, 1);
            guess.on_send(crossing_at + MS, 1, 2);
            assert_eq!(guess.leader(), Some(0));
        }
    }

    #[test]
    fn logs_overrule_the_traffic() {
        let mut guess = led_by_first_node();
        assert!(!guess.on_line(400 * MS, 1, "raft.node: 8e9e elected leader 91bc at term 2"));
        assert!(guess.on_line(400 * MS, 2, "[INFO] raft: entering leader state"));
        assert!(!guess.on_line(401 * MS, 1, "n3 became leader"));
        for at_ms in [500, 600, 700] {
            exchange(&mut guess, at_ms, 0, 1);
        }
        assert_eq!(guess.leader(), Some(2));
        assert!(guess.on_line(900 * MS, 2, "91bc became leader at term 3"));
    }
}
