//! Drives a group with member requests and a manual clock, against a log that commits either
//! immediately or on demand. A property test checks that every request gets a response in bounded
//! time.

use proptest::prelude::*;

use super::super::ledger::Ledger;
use super::*;

const SESSION: u32 = 10_000;
const REBALANCE: u32 = 60_000;

fn at(ms: u64) -> Mono {
    Mono((1_000_000 + ms) * 1_000_000)
}

fn seat(id: &str, protocols: &[(&str, &str)]) -> Seat {
    let protocols = protocols
        .iter()
        .map(|(name, said)| (Label::from(*name), Bytes::copy_from_slice(said.as_bytes())));
    Seat {
        id: id.into(),
        session_ms: SESSION,
        rebalance_ms: REBALANCE,
        protocols: List(protocols.collect()),
        ..Seat::default()
    }
}

/// A group and the store that its log entries are applied to.
struct Hall {
    group: Group,
    ledger: Ledger,
    now: u64,
    ticket: Ticket,
    told: BTreeMap<Ticket, Told>,
    /// Entries that are not committed yet, when `slow_log` is set.
    pending: Vec<Entry>,
    slow: bool,
}

impl Hall {
    fn new(rest_ms: u64) -> Hall {
        let customs = (Duration::from_millis(rest_ms), Plants::default());
        let group = Group::new(&"g".into(), None, at(0), customs);
        let ledger = Ledger::default();
        let told = BTreeMap::new();
        let pending = Vec::new();
        Hall { group, ledger, now: 0, ticket: 0, told, pending, slow: false }
    }

    fn follows(&mut self, effects: Effects) {
        for (ticket, told) in effects.told {
            assert!(self.told.insert(ticket, told).is_none(), "request {ticket} got two responses");
        }
        self.pending.extend(effects.log);
        if !self.slow {
            self.log();
        }
    }

    /// Commits all pending log entries.
    fn log(&mut self) {
        while !self.pending.is_empty() {
            let entry = self.pending.remove(0);
            self.ledger
                .apply(&entry, Plants::default())
                .expect("the store should accept the coordinator's entry");
            let effects = self.group.logged(at(self.now), &entry);
            self.follows(effects);
        }
    }

    fn join(&mut self, id: &str, protocols: &[(&str, &str)]) -> Ticket {
        self.join_as(seat(id, protocols), id)
    }

    fn join_as(&mut self, seat: Seat, new: &str) -> Ticket {
        self.ticket += 1;
        let fresh = !self.group.members.contains_key(&seat.id);
        let seat = if fresh { Seat { id: Label::default(), ..seat } } else { seat };
        let kind = "consumer".into();
        let effects =
            self.group.join(at(self.now), self.ticket, (&kind, seat), (new.into(), false));
        self.follows(effects);
        self.ticket
    }

    fn sync(&mut self, id: &str, generation: i32, parts: &[(&str, &str)]) -> Ticket {
        self.ticket += 1;
        let parts = parts
            .iter()
            .map(|(id, part)| (Label::from(*id), Bytes::copy_from_slice(part.as_bytes())));
        let who = who(id);
        let effects =
            self.group.sync(at(self.now), self.ticket, (&who, generation), parts.collect());
        self.follows(effects);
        self.ticket
    }

    /// Advances the clock by `ms`, handling each deadline at its due time.
    fn pass(&mut self, ms: u64) {
        let end = self.now + ms;
        while self.group.due() <= at(end) {
            self.now = self.now.max((self.group.due().0 / 1_000_000).saturating_sub(1_000_000));
            let effects = self.group.tick(at(self.now));
            self.follows(effects);
            assert!(self.group.due() > at(self.now), "`tick` left an expired deadline");
        }
        self.now = end;
    }

    fn joined(&self, ticket: Ticket) -> &Joined {
        match &self.told[&ticket] {
            Told::Joined(joined) => joined,
            other => panic!("{other:?}"),
        }
    }

    fn part(&self, ticket: Ticket) -> &[u8] {
        match &self.told[&ticket] {
            Told::Given(part) => part,
            other => panic!("{other:?}"),
        }
    }

    fn refusal(&self, ticket: Ticket) -> Kafka {
        match &self.told[&ticket] {
            Told::Refused(why) => *why,
            other => panic!("{other:?}"),
        }
    }

    fn beats(&mut self, id: &str, generation: i32) -> Result<(), Kafka> {
        self.group.heartbeat(at(self.now), &who(id), generation)
    }

    /// Returns a stable group in generation 2, with leader `a` and member `b`.
    fn two() -> Hall {
        let mut hall = Hall::new(0);
        let first = hall.join("a", &[("range", "")]);
        assert_eq!(hall.joined(first).generation, 1);
        let second = hall.join("b", &[("range", "")]);
        assert_eq!(hall.beats("a", 1), Err(Kafka::RebalanceInProgress));
        let first = hall.join("a", &[("range", "")]);
        assert_eq!((hall.joined(first).generation, hall.joined(second).generation), (2, 2));
        assert_eq!(hall.joined(first).members.len(), 2);
        assert!(hall.joined(second).members.is_empty() && &*hall.joined(second).leader == "a");
        let waits = hall.sync("b", 2, &[]);
        assert!(!hall.told.contains_key(&waits));
        let leads = hall.sync("a", 2, &[("a", "0"), ("b", "1")]);
        assert_eq!((hall.part(leads), hall.part(waits)), (&b"0"[..], &b"1"[..]));
        hall
    }
}

fn who(id: &str) -> Who {
    Who { id: id.into(), instance: None }
}

#[test]
fn members_join_and_receive_assignments() {
    let mut hall = Hall::two();
    assert_eq!((hall.group.state(), hall.beats("b", 2)), ("Stable", Ok(())));
    assert_eq!(hall.beats("b", 1), Err(Kafka::IllegalGeneration));
    assert_eq!(hall.beats("c", 2), Err(Kafka::UnknownMemberId));
    // A member that missed the response gets it again, without a rebalance.
    let again = hall.join("b", &[("range", "")]);
    assert_eq!(hall.joined(again).generation, 2);
    let again = hall.sync("b", 2, &[]);
    assert_eq!(hall.part(again), b"1");
    assert!(hall.ledger.get("g").unwrap().assigned);
}

#[test]
fn expired_member_is_removed() {
    let mut hall = Hall::two();
    for _ in 0..3 {
        hall.pass(4000);
        let _ = hall.beats("a", 2);
    }
    assert_eq!(hall.beats("a", 2), Err(Kafka::RebalanceInProgress));
    assert_eq!(hall.beats("b", 2), Err(Kafka::UnknownMemberId));
    let alone = hall.join("a", &[("range", "")]);
    assert_eq!((hall.joined(alone).generation, hall.joined(alone).members.len()), (3, 1));
}

#[test]
fn member_that_does_not_rejoin_is_removed_at_rebalance_timeout() {
    let mut hall = Hall::two();
    let new = hall.join("c", &[("range", "")]);
    for _ in 0..14 {
        // `a` sends heartbeats but is too busy to rejoin.
        hall.pass(4000);
        assert_eq!(hall.beats("a", 2), Err(Kafka::RebalanceInProgress));
    }
    assert!(!hall.told.contains_key(&new));
    hall.pass(4000);
    assert_eq!((hall.joined(new).generation, hall.joined(new).members.len()), (3, 1));
    assert_eq!(hall.beats("a", 3), Err(Kafka::UnknownMemberId));
}

#[test]
fn leader_that_never_assigns_is_removed() {
    let mut hall = Hall::two();
    let b = hall.join("b", &[("range", "other")]);
    let a = hall.join("a", &[("range", "")]);
    assert_eq!((hall.joined(a).generation, hall.joined(b).generation), (3, 3));
    let waits = hall.sync("b", 3, &[]);
    for _ in 0..15 {
        hall.pass(4000);
        let _ = hall.beats("a", 3);
    }
    assert_eq!(hall.refusal(waits), Kafka::RebalanceInProgress);
    let b = hall.join("b", &[("range", "")]);
    assert_eq!((hall.joined(b).generation, &*hall.joined(b).leader), (4, "b"));
}

#[test]
fn first_members_wait_for_the_initial_delay() {
    let mut hall = Hall::new(3000);
    let a = hall.join("a", &[("range", ""), ("sticky", "")]);
    hall.pass(2000);
    let b = hall.join("b", &[("sticky", ""), ("range", "")]);
    let c = hall.join("c", &[("sticky", "")]);
    hall.pass(2999);
    assert!(hall.told.is_empty());
    hall.pass(1);
    for ticket in [a, b, c] {
        assert_eq!((hall.joined(ticket).generation, &*hall.joined(ticket).protocol), (1, "sticky"));
    }
    let other = hall.join("d", &[("range", "")]);
    assert_eq!(hall.refusal(other), Kafka::InconsistentGroupProtocol);
}

#[test]
fn generation_is_announced_only_after_it_is_logged() {
    let mut hall = Hall::new(0);
    hall.slow = true;
    let a = hall.join("a", &[("range", "")]);
    let b = hall.join("b", &[("range", "")]);
    assert!(hall.told.is_empty(), "nothing is logged yet");
    hall.log();
    // `b` joined too late for the first generation.
    assert_eq!(hall.joined(a).generation, 1);
    assert!(!hall.told.contains_key(&b));
    assert_eq!(hall.group.state(), "PreparingRebalance");
    let a = hall.join("a", &[("range", "")]);
    hall.log();
    assert_eq!((hall.joined(a).generation, hall.joined(b).generation), (2, 2));
}

#[test]
fn static_member_rejoins_without_rebalance() {
    let mut hall = Hall::new(0);
    let named =
        |id: &str, name: &str| Seat { instance: Some(name.into()), ..seat(id, &[("range", "")]) };
    let a = hall.join_as(named("a", "one"), "a");
    assert_eq!(hall.joined(a).generation, 1);
    hall.sync("a", 1, &[("a", "all")]);
    let again = hall.join_as(named("", "one"), "a2");
    let Joined { generation, member, leader, members, .. } = hall.joined(again).clone();
    assert_eq!((generation, &*member, &*leader, members.len()), (1, "a2", "a", 0));
    let who = |id: &str| Who { id: id.into(), instance: Some("one".into()) };
    let beats = |hall: &mut Hall, id| hall.group.heartbeat(at(hall.now), &who(id), 1);
    assert_eq!(beats(&mut hall, "a"), Err(Kafka::FencedInstanceId));
    assert_eq!(beats(&mut hall, "a2"), Ok(()));
    let part = hall.sync("a2", 1, &[]);
    assert_eq!(hall.part(part), b"all");
    assert_eq!(&*hall.ledger.get("g").unwrap().roster.leader, "a2");
}

#[test]
fn new_member_is_issued_an_id_before_joining() {
    let mut hall = Hall::new(0);
    let kind = "consumer".into();
    let new = Label::from("m");
    let first = hall.group.join(at(0), 1, (&kind, seat("", &[("range", "")])), (new.clone(), true));
    assert_eq!(first.told, [(1, Told::Named(new.clone()))]);
    let then = hall.group.join(at(1), 2, (&kind, seat("m", &[("range", "")])), (new, true));
    hall.follows(then);
    assert_eq!(hall.joined(2).generation, 1);
    let stranger = seat("x", &[("range", "")]);
    let stranger = hall.group.join(at(2), 3, (&kind, stranger), (Label::default(), true));
    assert_eq!(stranger.told, [(3, Told::Refused(Kafka::UnknownMemberId))]);
}

#[test]
fn new_coordinator_resumes_from_the_log() {
    let hall = Hall::two();
    let kept = hall.ledger.get("g").cloned();
    let customs = (Duration::ZERO, Plants::default());
    let mut next = Group::new(&"g".into(), kept.as_ref(), at(90_000), customs);
    assert_eq!(next.heartbeat(at(99_000), &who("a"), 2), Ok(()));
    assert_eq!(
        next.sync(at(99_000), 1, (&who("b"), 2), vec![]).told,
        [(1, Told::Given("1".into()))]
    );
    assert_eq!((next.state(), next.due()), ("Stable", at(109_000)));
}

/// One step of a randomly generated test.
#[derive(Clone, Debug)]
enum Step {
    Join(u8),
    Sync(u8),
    Beat(u8),
    Leave(u8),
    HangUp(u8),
    Log,
    Pass(u16),
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let member = || 0..4u8;
    let step = prop_oneof![
        3 => member().prop_map(Step::Join),
        3 => member().prop_map(Step::Sync),
        2 => member().prop_map(Step::Beat),
        1 => member().prop_map(Step::Leave),
        1 => member().prop_map(Step::HangUp),
        3 => Just(Step::Log),
        2 => (0..20_000u16).prop_map(Step::Pass),
    ];
    prop::collection::vec(step, 1..60)
}

proptest! {
    /// For any sequence of steps, every request gets a response within two maximum-length
    /// rebalances, and each assignment goes only to its own member.
    #[test]
    fn every_request_gets_a_response(steps in steps(), rest in 0..3000u64) {
        let mut hall = Hall::new(rest);
        hall.slow = true;
        let mut last: BTreeMap<u8, Ticket> = BTreeMap::new();
        let id = |m: u8| format!("m{m}");
        for step in steps {
            match step {
                Step::Join(m) => {
                    let ticket = hall.join(&id(m), &[("range", "")]);
                    last.insert(m, ticket);
                }
                Step::Sync(m) => {
                    let generation = hall.group.generation;
                    let parts: Vec<String> = (0..4).map(id).collect();
                    let parts: Vec<(&str, &str)> = parts.iter().map(|p| (&**p, &**p)).collect();
                    let ticket = hall.sync(&id(m), generation, &parts);
                    last.insert(m, ticket);
                }
                Step::Beat(m) => {
                    let generation = hall.group.generation;
                    let _ = hall.beats(&id(m), generation);
                }
                Step::Leave(m) => {
                    if let Ok(effects) = hall.group.leave(at(hall.now), &who(&id(m))) {
                        hall.follows(effects);
                    }
                }
                Step::HangUp(m) => {
                    if let Some(ticket) = last.get(&m) {
                        hall.group.hang_up(at(hall.now), *ticket);
                        hall.told.entry(*ticket).or_insert(Told::Refused(Kafka::NetworkException));
                    }
                }
                Step::Log => hall.log(),
                Step::Pass(ms) => hall.pass(u64::from(ms)),
            }
        }
        hall.slow = false;
        hall.log();
        hall.pass(u64::from(2 * REBALANCE + SESSION) + 10_000);
        for ticket in 1..=hall.ticket {
            let told = hall.told.contains_key(&ticket);
            prop_assert!(told, "request {ticket} of {} got no response: {:?}", hall.ticket, hall.group);
        }
        for (ticket, told) in &hall.told {
            if let Told::Given(part) = told && !part.is_empty() {
                let owner = last.iter().find(|(_, t)| **t == *ticket).map(|(m, _)| id(*m));
                prop_assert!(owner.is_none_or(|owner| part[..] == *owner.as_bytes()));
            }
        }
    }
}
