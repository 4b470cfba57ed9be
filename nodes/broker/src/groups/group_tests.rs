//! Drives a group with member requests and a manual clock, against a log that commits either
//! immediately or on demand. A property test checks that every request gets a response in bounded
//! time.

use proptest::prelude::*;

use super::super::store::GroupStore;
use super::*;

const SESSION_TIMEOUT_MS: u32 = 10_000;
const REBALANCE_TIMEOUT_MS: u32 = 60_000;

fn at(ms: u64) -> Mono {
    Mono((1_000_000 + ms) * 1_000_000)
}

fn member_metadata(id: &str, protocols: &[(&str, &str)]) -> MemberMetadata {
    let protocols = protocols
        .iter()
        .map(|(name, metadata)| (Label::from(*name), Bytes::copy_from_slice(metadata.as_bytes())));
    MemberMetadata {
        id: id.into(),
        session_timeout_ms: SESSION_TIMEOUT_MS,
        rebalance_timeout_ms: REBALANCE_TIMEOUT_MS,
        protocols: List(protocols.collect()),
        ..MemberMetadata::default()
    }
}

/// A group and the store that its log entries are applied to.
struct Fixture {
    group: Group,
    store: GroupStore,
    now: u64,
    ticket: Ticket,
    responses: BTreeMap<Ticket, GroupResponse>,
    /// Entries that are not committed yet, when `slow_log` is set.
    pending: Vec<Entry>,
    slow_log: bool,
}

impl Fixture {
    fn new(initial_delay_ms: u64) -> Fixture {
        let settings = (Duration::from_millis(initial_delay_ms), Plants::default());
        let group = Group::new(&"g".into(), None, at(0), settings);
        let store = GroupStore::default();
        let responses = BTreeMap::new();
        let pending = Vec::new();
        Fixture { group, store, now: 0, ticket: 0, responses, pending, slow_log: false }
    }

    fn apply_effects(&mut self, effects: Effects) {
        for (ticket, response) in effects.responses {
            assert!(
                self.responses.insert(ticket, response).is_none(),
                "request {ticket} got two responses"
            );
        }
        self.pending.extend(effects.log);
        if !self.slow_log {
            self.commit_pending();
        }
    }

    /// Commits all pending log entries.
    fn commit_pending(&mut self) {
        while !self.pending.is_empty() {
            let entry = self.pending.remove(0);
            self.store
                .apply(&entry, Plants::default())
                .expect("the store should accept the coordinator's entry");
            let effects = self.group.on_logged(at(self.now), &entry);
            self.apply_effects(effects);
        }
    }

    fn join(&mut self, id: &str, protocols: &[(&str, &str)]) -> Ticket {
        self.join_as(member_metadata(id, protocols), id)
    }

    fn join_as(&mut self, metadata: MemberMetadata, new_id: &str) -> Ticket {
        self.ticket += 1;
        let fresh = !self.group.members.contains_key(&metadata.id);
        let metadata =
            if fresh { MemberMetadata { id: Label::default(), ..metadata } } else { metadata };
        let protocol_type = "consumer".into();
        let effects = self.group.join(
            at(self.now),
            self.ticket,
            (&protocol_type, metadata),
            (new_id.into(), false),
        );
        self.apply_effects(effects);
        self.ticket
    }

    fn sync(&mut self, id: &str, generation: i32, assignments: &[(&str, &str)]) -> Ticket {
        self.ticket += 1;
        let assignments = assignments.iter().map(|(id, assignment)| {
            (Label::from(*id), Bytes::copy_from_slice(assignment.as_bytes()))
        });
        let identity = dynamic_member(id);
        let effects = self.group.sync(
            at(self.now),
            self.ticket,
            (&identity, generation),
            assignments.collect(),
        );
        self.apply_effects(effects);
        self.ticket
    }

    /// Advances the clock by `ms`, handling each deadline at its due time.
    fn advance(&mut self, ms: u64) {
        let end = self.now + ms;
        while self.group.next_deadline() <= at(end) {
            self.now =
                self.now.max((self.group.next_deadline().0 / 1_000_000).saturating_sub(1_000_000));
            let effects = self.group.tick(at(self.now));
            self.apply_effects(effects);
            assert!(self.group.next_deadline() > at(self.now), "`tick` left an expired deadline");
        }
        self.now = end;
    }

    fn joined(&self, ticket: Ticket) -> &JoinResult {
        match &self.responses[&ticket] {
            GroupResponse::Joined(joined) => joined,
            other => panic!("{other:?}"),
        }
    }

    fn assignment(&self, ticket: Ticket) -> &[u8] {
        match &self.responses[&ticket] {
            GroupResponse::Assignment(assignment) => assignment,
            other => panic!("{other:?}"),
        }
    }

    fn error(&self, ticket: Ticket) -> ResponseError {
        match &self.responses[&ticket] {
            GroupResponse::Rejected(why) => *why,
            other => panic!("{other:?}"),
        }
    }

    fn heartbeat(&mut self, id: &str, generation: i32) -> Result<(), ResponseError> {
        self.group.heartbeat(at(self.now), &dynamic_member(id), generation)
    }

    /// Returns a stable group in generation 2, with leader `a` and member `b`.
    fn with_two_members() -> Fixture {
        let mut fixture = Fixture::new(0);
        let first = fixture.join("a", &[("range", "")]);
        assert_eq!(fixture.joined(first).generation, 1);
        let second = fixture.join("b", &[("range", "")]);
        assert_eq!(fixture.heartbeat("a", 1), Err(ResponseError::RebalanceInProgress));
        let first = fixture.join("a", &[("range", "")]);
        assert_eq!((fixture.joined(first).generation, fixture.joined(second).generation), (2, 2));
        assert_eq!(fixture.joined(first).members.len(), 2);
        assert!(
            fixture.joined(second).members.is_empty() && &*fixture.joined(second).leader == "a"
        );
        let follower_sync = fixture.sync("b", 2, &[]);
        assert!(!fixture.responses.contains_key(&follower_sync));
        let leader_sync = fixture.sync("a", 2, &[("a", "0"), ("b", "1")]);
        assert_eq!(
            (fixture.assignment(leader_sync), fixture.assignment(follower_sync)),
            (&b"0"[..], &b"1"[..])
        );
        fixture
    }
}

fn dynamic_member(id: &str) -> GroupMemberIdentity {
    GroupMemberIdentity { id: id.into(), instance_id: None }
}

#[test]
fn members_join_and_receive_assignments() {
    let mut fixture = Fixture::with_two_members();
    assert_eq!((fixture.group.state(), fixture.heartbeat("b", 2)), ("Stable", Ok(())));
    assert_eq!(fixture.heartbeat("b", 1), Err(ResponseError::IllegalGeneration));
    assert_eq!(fixture.heartbeat("c", 2), Err(ResponseError::UnknownMemberId));
    // A member that missed the response gets it again, without a rebalance.
    let again = fixture.join("b", &[("range", "")]);
    assert_eq!(fixture.joined(again).generation, 2);
    let again = fixture.sync("b", 2, &[]);
    assert_eq!(fixture.assignment(again), b"1");
    assert!(fixture.store.get("g").unwrap().assigned);
}

#[test]
fn expired_member_is_removed() {
    let mut fixture = Fixture::with_two_members();
    for _ in 0..3 {
        fixture.advance(4000);
        let _ = fixture.heartbeat("a", 2);
    }
    assert_eq!(fixture.heartbeat("a", 2), Err(ResponseError::RebalanceInProgress));
    assert_eq!(fixture.heartbeat("b", 2), Err(ResponseError::UnknownMemberId));
    let alone = fixture.join("a", &[("range", "")]);
    assert_eq!((fixture.joined(alone).generation, fixture.joined(alone).members.len()), (3, 1));
}

#[test]
fn member_that_does_not_rejoin_is_removed_at_rebalance_timeout() {
    let mut fixture = Fixture::with_two_members();
    let new_join = fixture.join("c", &[("range", "")]);
    for _ in 0..14 {
        // `a` sends heartbeats but is too busy to rejoin.
        fixture.advance(4000);
        assert_eq!(fixture.heartbeat("a", 2), Err(ResponseError::RebalanceInProgress));
    }
    assert!(!fixture.responses.contains_key(&new_join));
    fixture.advance(4000);
    assert_eq!(
        (fixture.joined(new_join).generation, fixture.joined(new_join).members.len()),
        (3, 1)
    );
    assert_eq!(fixture.heartbeat("a", 3), Err(ResponseError::UnknownMemberId));
}

#[test]
fn leader_that_never_assigns_is_removed() {
    let mut fixture = Fixture::with_two_members();
    let b = fixture.join("b", &[("range", "other")]);
    let a = fixture.join("a", &[("range", "")]);
    assert_eq!((fixture.joined(a).generation, fixture.joined(b).generation), (3, 3));
    let pending_sync = fixture.sync("b", 3, &[]);
    for _ in 0..15 {
        fixture.advance(4000);
        let _ = fixture.heartbeat("a", 3);
    }
    assert_eq!(fixture.error(pending_sync), ResponseError::RebalanceInProgress);
    let b = fixture.join("b", &[("range", "")]);
    assert_eq!((fixture.joined(b).generation, &*fixture.joined(b).leader), (4, "b"));
}

#[test]
fn first_members_wait_for_the_initial_delay() {
    let mut fixture = Fixture::new(3000);
    let a = fixture.join("a", &[("range", ""), ("sticky", "")]);
    fixture.advance(2000);
    let b = fixture.join("b", &[("sticky", ""), ("range", "")]);
    let c = fixture.join("c", &[("sticky", "")]);
    fixture.advance(2999);
    assert!(fixture.responses.is_empty());
    fixture.advance(1);
    for ticket in [a, b, c] {
        assert_eq!(
            (fixture.joined(ticket).generation, &*fixture.joined(ticket).protocol),
            (1, "sticky")
        );
    }
    let other = fixture.join("d", &[("range", "")]);
    assert_eq!(fixture.error(other), ResponseError::InconsistentGroupProtocol);
}

#[test]
fn generation_is_announced_only_after_it_is_logged() {
    let mut fixture = Fixture::new(0);
    fixture.slow_log = true;
    let a = fixture.join("a", &[("range", "")]);
    let b = fixture.join("b", &[("range", "")]);
    assert!(fixture.responses.is_empty(), "nothing is logged yet");
    fixture.commit_pending();
    // `b` joined too late for the first generation.
    assert_eq!(fixture.joined(a).generation, 1);
    assert!(!fixture.responses.contains_key(&b));
    assert_eq!(fixture.group.state(), "PreparingRebalance");
    let a = fixture.join("a", &[("range", "")]);
    fixture.commit_pending();
    assert_eq!((fixture.joined(a).generation, fixture.joined(b).generation), (2, 2));
}

#[test]
fn static_member_rejoins_without_rebalance() {
    let mut fixture = Fixture::new(0);
    let static_member = |id: &str, name: &str| MemberMetadata {
        instance_id: Some(name.into()),
        ..member_metadata(id, &[("range", "")])
    };
    let a = fixture.join_as(static_member("a", "one"), "a");
    assert_eq!(fixture.joined(a).generation, 1);
    fixture.sync("a", 1, &[("a", "all")]);
    let again = fixture.join_as(static_member("", "one"), "a2");
    let JoinResult { generation, member_id, leader, members, .. } = fixture.joined(again).clone();
    assert_eq!((generation, &*member_id, &*leader, members.len()), (1, "a2", "a", 0));
    let identity =
        |id: &str| GroupMemberIdentity { id: id.into(), instance_id: Some("one".into()) };
    let heartbeat =
        |fixture: &mut Fixture, id| fixture.group.heartbeat(at(fixture.now), &identity(id), 1);
    assert_eq!(heartbeat(&mut fixture, "a"), Err(ResponseError::FencedInstanceId));
    assert_eq!(heartbeat(&mut fixture, "a2"), Ok(()));
    let sync = fixture.sync("a2", 1, &[]);
    assert_eq!(fixture.assignment(sync), b"all");
    assert_eq!(&*fixture.store.get("g").unwrap().metadata.leader, "a2");
}

#[test]
fn new_member_is_issued_an_id_before_joining() {
    let mut fixture = Fixture::new(0);
    let protocol_type = "consumer".into();
    let new_id = Label::from("m");
    let first = fixture.group.join(
        at(0),
        1,
        (&protocol_type, member_metadata("", &[("range", "")])),
        (new_id.clone(), true),
    );
    assert_eq!(first.responses, [(1, GroupResponse::MemberIdRequired(new_id.clone()))]);
    let second = fixture.group.join(
        at(1),
        2,
        (&protocol_type, member_metadata("m", &[("range", "")])),
        (new_id, true),
    );
    fixture.apply_effects(second);
    assert_eq!(fixture.joined(2).generation, 1);
    let unknown = member_metadata("x", &[("range", "")]);
    let unknown = fixture.group.join(at(2), 3, (&protocol_type, unknown), (Label::default(), true));
    assert_eq!(unknown.responses, [(3, GroupResponse::Rejected(ResponseError::UnknownMemberId))]);
}

#[test]
fn new_coordinator_resumes_from_the_log() {
    let fixture = Fixture::with_two_members();
    let stored = fixture.store.get("g").cloned();
    let settings = (Duration::ZERO, Plants::default());
    let mut next = Group::new(&"g".into(), stored.as_ref(), at(90_000), settings);
    assert_eq!(next.heartbeat(at(99_000), &dynamic_member("a"), 2), Ok(()));
    assert_eq!(
        next.sync(at(99_000), 1, (&dynamic_member("b"), 2), vec![]).responses,
        [(1, GroupResponse::Assignment("1".into()))]
    );
    assert_eq!((next.state(), next.next_deadline()), ("Stable", at(109_000)));
}

/// One step of a randomly generated test.
#[derive(Clone, Debug)]
enum Step {
    Join(u8),
    Sync(u8),
    Heartbeat(u8),
    Leave(u8),
    Disconnect(u8),
    CommitLog,
    Advance(u16),
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let member = || 0..4u8;
    let step = prop_oneof![
        3 => member().prop_map(Step::Join),
        3 => member().prop_map(Step::Sync),
        2 => member().prop_map(Step::Heartbeat),
        1 => member().prop_map(Step::Leave),
        1 => member().prop_map(Step::Disconnect),
        3 => Just(Step::CommitLog),
        2 => (0..20_000u16).prop_map(Step::Advance),
    ];
    prop::collection::vec(step, 1..60)
}

proptest! {
    /// For any sequence of steps, every request gets a response within two maximum-length
    /// rebalances, and each assignment goes only to its own member.
    #[test]
    fn every_request_gets_a_response(steps in steps(), initial_delay_ms in 0..3000u64) {
        let mut fixture = Fixture::new(initial_delay_ms);
        fixture.slow_log = true;
        let mut last: BTreeMap<u8, Ticket> = BTreeMap::new();
        let id = |m: u8| format!("m{m}");
        for step in steps {
            match step {
                Step::Join(m) => {
                    let ticket = fixture.join(&id(m), &[("range", "")]);
                    last.insert(m, ticket);
                }
                Step::Sync(m) => {
                    let generation = fixture.group.generation;
                    let assignments: Vec<String> = (0..4).map(id).collect();
                    let assignments: Vec<(&str, &str)> = assignments.iter().map(|p| (&**p, &**p)).collect();
                    let ticket = fixture.sync(&id(m), generation, &assignments);
                    last.insert(m, ticket);
                }
                Step::Heartbeat(m) => {
                    let generation = fixture.group.generation;
                    let _ = fixture.heartbeat(&id(m), generation);
                }
                Step::Leave(m) => {
                    if let Ok(effects) = fixture.group.leave(at(fixture.now), &dynamic_member(&id(m))) {
                        fixture.apply_effects(effects);
                    }
                }
                Step::Disconnect(m) => {
                    if let Some(ticket) = last.get(&m) {
                        fixture.group.cancel_waiter(at(fixture.now), *ticket);
                        fixture.responses.entry(*ticket).or_insert(GroupResponse::Rejected(ResponseError::NetworkException));
                    }
                }
                Step::CommitLog => fixture.commit_pending(),
                Step::Advance(ms) => fixture.advance(u64::from(ms)),
            }
        }
        fixture.slow_log = false;
        fixture.commit_pending();
        fixture.advance(u64::from(2 * REBALANCE_TIMEOUT_MS + SESSION_TIMEOUT_MS) + 10_000);
        for ticket in 1..=fixture.ticket {
            let response = fixture.responses.contains_key(&ticket);
            prop_assert!(response, "request {ticket} of {} got no response: {:?}", fixture.ticket, fixture.group);
        }
        for (ticket, response) in &fixture.responses {
            if let GroupResponse::Assignment(assignment) = response && !assignment.is_empty() {
                let owner = last.iter().find(|(_, t)| **t == *ticket).map(|(m, _)| id(*m));
                prop_assert!(owner.is_none_or(|owner| assignment[..] == *owner.as_bytes()));
            }
        }
    }
}
