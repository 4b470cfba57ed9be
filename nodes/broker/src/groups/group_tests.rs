//! Drives a group with member requests and a manual clock, against a log that commits either
//! immediately or on demand. A property test checks that every request gets a response in bounded
//! time.

use proptest::prelude::*;

use super::super::store::GroupStore;
use super::*;

const SESSION_TIMEOUT_MS: u32 = 10_000;
const REBALANCE_TIMEOUT_MS: u32 = 60_000;

fn time_at_ms(ms: u64) -> Mono {
    Mono((1_000_000 + ms) * 1_000_000)
}

fn member_metadata(id: &str, protocols: &[(&str, &str)]) -> MemberMetadata {
    let protocols = protocols.iter().map(|(name, metadata)| {
        (PrefixedString::from(*name), Bytes::copy_from_slice(metadata.as_bytes()))
    });
    MemberMetadata {
        id: id.into(),
        session_timeout_ms: SESSION_TIMEOUT_MS,
        rebalance_timeout_ms: REBALANCE_TIMEOUT_MS,
        protocols: CountedList(protocols.collect()),
        ..MemberMetadata::default()
    }
}

/// A group and the store that its log entries are applied to.
struct GroupFixture {
    group: ConsumerGroup,
    store: GroupStore,
    now_ms: u64,
    last_ticket: RequestTicket,
    responses: BTreeMap<RequestTicket, GroupResponse>,
    /// Entries that are not committed yet, when `defers_commits` is set.
    uncommitted_entries: Vec<GroupLogEntry>,
    defers_commits: bool,
}

impl GroupFixture {
    fn new(initial_delay_ms: u64) -> GroupFixture {
        let settings = (Duration::from_millis(initial_delay_ms), InjectedBugs::default());
        let group = ConsumerGroup::new(&"g".into(), None, time_at_ms(0), settings);
        let store = GroupStore::default();
        let responses = BTreeMap::new();
        let uncommitted_entries = Vec::new();
        GroupFixture {
            group,
            store,
            now_ms: 0,
            last_ticket: 0,
            responses,
            uncommitted_entries,
            defers_commits: false,
        }
    }

    fn apply_effects(&mut self, effects: GroupEffects) {
        for (ticket, response) in effects.responses {
            assert!(
                self.responses.insert(ticket, response).is_none(),
                "request {ticket} got two responses"
            );
        }
        self.uncommitted_entries.extend(effects.entry_to_append);
        if !self.defers_commits {
            self.commit_pending();
        }
    }

    /// Commits all pending log entries.
    fn commit_pending(&mut self) {
        while !self.uncommitted_entries.is_empty() {
            let entry = self.uncommitted_entries.remove(0);
            self.store
                .apply(&entry, InjectedBugs::default())
                .expect("the store should accept the coordinator's entry");
            let effects = self.group.on_entry_committed(time_at_ms(self.now_ms), &entry);
            self.apply_effects(effects);
        }
    }

    fn join(&mut self, id: &str, protocols: &[(&str, &str)]) -> RequestTicket {
        self.join_with_metadata(member_metadata(id, protocols), id)
    }

    fn join_with_metadata(&mut self, metadata: MemberMetadata, new_id: &str) -> RequestTicket {
        self.last_ticket += 1;
        let fresh = !self.group.members.contains_key(&metadata.id);
        let metadata = if fresh {
            MemberMetadata { id: PrefixedString::default(), ..metadata }
        } else {
            metadata
        };
        let protocol_type = "consumer".into();
        let effects = self.group.handle_join(
            time_at_ms(self.now_ms),
            self.last_ticket,
            (&protocol_type, metadata),
            (new_id.into(), false),
        );
        self.apply_effects(effects);
        self.last_ticket
    }

    fn sync_group(
        &mut self,
        id: &str,
        generation: i32,
        assignments: &[(&str, &str)],
    ) -> RequestTicket {
        self.last_ticket += 1;
        let assignments = assignments.iter().map(|(id, assignment)| {
            (PrefixedString::from(*id), Bytes::copy_from_slice(assignment.as_bytes()))
        });
        let identity = dynamic_member_identity(id);
        let effects = self.group.handle_sync(
            time_at_ms(self.now_ms),
            self.last_ticket,
            (&identity, generation),
            assignments.collect(),
        );
        self.apply_effects(effects);
        self.last_ticket
    }

    /// Advances the clock by `ms`, handling each deadline at its due time.
    fn advance_ms(&mut self, ms: u64) {
        let end = self.now_ms + ms;
        while self.group.next_deadline() <= time_at_ms(end) {
            self.now_ms = self
                .now_ms
                .max((self.group.next_deadline().0 / 1_000_000).saturating_sub(1_000_000));
            let effects = self.group.handle_deadlines(time_at_ms(self.now_ms));
            self.apply_effects(effects);
            assert!(
                self.group.next_deadline() > time_at_ms(self.now_ms),
                "`tick` left an expired deadline"
            );
        }
        self.now_ms = end;
    }

    fn expect_joined(&self, ticket: RequestTicket) -> &JoinGroupResult {
        match &self.responses[&ticket] {
            GroupResponse::Joined(join_result) => join_result,
            other => panic!("{other:?}"),
        }
    }

    fn expect_assignment(&self, ticket: RequestTicket) -> &[u8] {
        match &self.responses[&ticket] {
            GroupResponse::Assignment(assignment) => assignment,
            other => panic!("{other:?}"),
        }
    }

    fn expect_error(&self, ticket: RequestTicket) -> ResponseError {
        match &self.responses[&ticket] {
            GroupResponse::Rejected(why) => *why,
            other => panic!("{other:?}"),
        }
    }

    fn heartbeat(&mut self, id: &str, generation: i32) -> Result<(), ResponseError> {
        self.group.handle_heartbeat(
            time_at_ms(self.now_ms),
            &dynamic_member_identity(id),
            generation,
        )
    }

    /// Returns a stable group in generation 2, with leader `a` and member `b`.
    fn with_two_members() -> GroupFixture {
        let mut fixture = GroupFixture::new(0);
        let first = fixture.join("a", &[("range", "")]);
        assert_eq!(fixture.expect_joined(first).generation, 1);
        let second = fixture.join("b", &[("range", "")]);
        assert_eq!(fixture.heartbeat("a", 1), Err(ResponseError::RebalanceInProgress));
        let first = fixture.join("a", &[("range", "")]);
        assert_eq!(
            (fixture.expect_joined(first).generation, fixture.expect_joined(second).generation),
            (2, 2)
        );
        assert_eq!(fixture.expect_joined(first).members.len(), 2);
        assert!(
            fixture.expect_joined(second).members.is_empty()
                && &*fixture.expect_joined(second).leader == "a"
        );
        let follower_sync = fixture.sync_group("b", 2, &[]);
        assert!(!fixture.responses.contains_key(&follower_sync));
        let leader_sync = fixture.sync_group("a", 2, &[("a", "0"), ("b", "1")]);
        assert_eq!(
            (fixture.expect_assignment(leader_sync), fixture.expect_assignment(follower_sync)),
            (&b"0"[..], &b"1"[..])
        );
        fixture
    }
}

fn dynamic_member_identity(id: &str) -> GroupMemberIdentity {
    GroupMemberIdentity { member_id: id.into(), instance_id: None }
}

#[test]
fn members_join_and_receive_assignments() {
    let mut fixture = GroupFixture::with_two_members();
    assert_eq!((fixture.group.state_name(), fixture.heartbeat("b", 2)), ("Stable", Ok(())));
    assert_eq!(fixture.heartbeat("b", 1), Err(ResponseError::IllegalGeneration));
    assert_eq!(fixture.heartbeat("c", 2), Err(ResponseError::UnknownMemberId));
    // A member that missed the response gets it again, without a rebalance.
    let again = fixture.join("b", &[("range", "")]);
    assert_eq!(fixture.expect_joined(again).generation, 2);
    let again = fixture.sync_group("b", 2, &[]);
    assert_eq!(fixture.expect_assignment(again), b"1");
    assert!(fixture.store.get("g").unwrap().has_assignments);
}

#[test]
fn expired_member_is_removed() {
    let mut fixture = GroupFixture::with_two_members();
    for _ in 0..3 {
        fixture.advance_ms(4000);
        let _ = fixture.heartbeat("a", 2);
    }
    assert_eq!(fixture.heartbeat("a", 2), Err(ResponseError::RebalanceInProgress));
    assert_eq!(fixture.heartbeat("b", 2), Err(ResponseError::UnknownMemberId));
    let alone = fixture.join("a", &[("range", "")]);
    assert_eq!(
        (fixture.expect_joined(alone).generation, fixture.expect_joined(alone).members.len()),
        (3, 1)
    );
}

#[test]
fn member_that_does_not_rejoin_is_removed_at_rebalance_timeout() {
    let mut fixture = GroupFixture::with_two_members();
    let new_join = fixture.join("c", &[("range", "")]);
    for _ in 0..14 {
        // `a` sends heartbeats but is too busy to rejoin.
        fixture.advance_ms(4000);
        assert_eq!(fixture.heartbeat("a", 2), Err(ResponseError::RebalanceInProgress));
    }
    assert!(!fixture.responses.contains_key(&new_join));
    fixture.advance_ms(4000);
    assert_eq!(
        (fixture.expect_joined(new_join).generation, fixture.expect_joined(new_join).members.len()),
        (3, 1)
    );
    assert_eq!(fixture.heartbeat("a", 3), Err(ResponseError::UnknownMemberId));
}

#[test]
fn leader_that_never_assigns_is_removed() {
    let mut fixture = GroupFixture::with_two_members();
    let b = fixture.join("b", &[("range", "other")]);
    let a = fixture.join("a", &[("range", "")]);
    assert_eq!((fixture.expect_joined(a).generation, fixture.expect_joined(b).generation), (3, 3));
    let pending_sync = fixture.sync_group("b", 3, &[]);
    for _ in 0..15 {
        fixture.advance_ms(4000);
        let _ = fixture.heartbeat("a", 3);
    }
    assert_eq!(fixture.expect_error(pending_sync), ResponseError::RebalanceInProgress);
    let b = fixture.join("b", &[("range", "")]);
    assert_eq!((fixture.expect_joined(b).generation, &*fixture.expect_joined(b).leader), (4, "b"));
}

#[test]
fn first_members_wait_for_the_initial_delay() {
    let mut fixture = GroupFixture::new(3000);
    let a = fixture.join("a", &[("range", ""), ("sticky", "")]);
    fixture.advance_ms(2000);
    let b = fixture.join("b", &[("sticky", ""), ("range", "")]);
    let c = fixture.join("c", &[("sticky", "")]);
    fixture.advance_ms(2999);
    assert!(fixture.responses.is_empty());
    fixture.advance_ms(1);
    for ticket in [a, b, c] {
        assert_eq!(
            (fixture.expect_joined(ticket).generation, &*fixture.expect_joined(ticket).protocol),
            (1, "sticky")
        );
    }
    let other = fixture.join("d", &[("range", "")]);
    assert_eq!(fixture.expect_error(other), ResponseError::InconsistentGroupProtocol);
}

#[test]
fn generation_is_announced_only_after_it_is_logged() {
    let mut fixture = GroupFixture::new(0);
    fixture.defers_commits = true;
    let a = fixture.join("a", &[("range", "")]);
    let b = fixture.join("b", &[("range", "")]);
    assert!(fixture.responses.is_empty(), "nothing is logged yet");
    fixture.commit_pending();
    // `b` joined too late for the first generation.
    assert_eq!(fixture.expect_joined(a).generation, 1);
    assert!(!fixture.responses.contains_key(&b));
    assert_eq!(fixture.group.state_name(), "PreparingRebalance");
    let a = fixture.join("a", &[("range", "")]);
    fixture.commit_pending();
    assert_eq!((fixture.expect_joined(a).generation, fixture.expect_joined(b).generation), (2, 2));
}

#[test]
fn static_member_rejoins_without_rebalance() {
    let mut fixture = GroupFixture::new(0);
    let static_member = |id: &str, name: &str| MemberMetadata {
        instance_id: Some(name.into()),
        ..member_metadata(id, &[("range", "")])
    };
    let a = fixture.join_with_metadata(static_member("a", "one"), "a");
    assert_eq!(fixture.expect_joined(a).generation, 1);
    fixture.sync_group("a", 1, &[("a", "all")]);
    let again = fixture.join_with_metadata(static_member("", "one"), "a2");
    let JoinGroupResult { generation, member_id, leader, members, .. } =
        fixture.expect_joined(again).clone();
    assert_eq!((generation, &*member_id, &*leader, members.len()), (1, "a2", "a", 0));
    let identity =
        |id: &str| GroupMemberIdentity { member_id: id.into(), instance_id: Some("one".into()) };
    let heartbeat = |fixture: &mut GroupFixture, id| {
        fixture.group.handle_heartbeat(time_at_ms(fixture.now_ms), &identity(id), 1)
    };
    assert_eq!(heartbeat(&mut fixture, "a"), Err(ResponseError::FencedInstanceId));
    assert_eq!(heartbeat(&mut fixture, "a2"), Ok(()));
    let sync = fixture.sync_group("a2", 1, &[]);
    assert_eq!(fixture.expect_assignment(sync), b"all");
    assert_eq!(&*fixture.store.get("g").unwrap().metadata.leader, "a2");
}

#[test]
fn only_later_rebalances_wait_for_an_unused_member_id() {
    let mut fixture = GroupFixture::new(0);
    let request = (&"consumer".into(), member_metadata("", &[("range", "")]));
    fixture.group.handle_join(time_at_ms(0), 99, request, ("unused".into(), true));
    let first = fixture.join("a", &[("range", "")]);
    assert_eq!(fixture.expect_joined(first).generation, 1);
    fixture.join("b", &[("range", "")]);
    let second = fixture.join("a", &[("range", "")]);
    assert!(!fixture.responses.contains_key(&second));
}

#[test]
fn new_member_is_issued_an_id_before_joining() {
    let mut fixture = GroupFixture::new(0);
    let protocol_type = "consumer".into();
    let new_id = PrefixedString::from("m");
    let first = fixture.group.handle_join(
        time_at_ms(0),
        1,
        (&protocol_type, member_metadata("", &[("range", "")])),
        (new_id.clone(), true),
    );
    assert_eq!(first.responses, [(1, GroupResponse::MemberIdRequired(new_id.clone()))]);
    let second = fixture.group.handle_join(
        time_at_ms(1),
        2,
        (&protocol_type, member_metadata("m", &[("range", "")])),
        (new_id, true),
    );
    fixture.apply_effects(second);
    assert_eq!(fixture.expect_joined(2).generation, 1);
    let unknown = member_metadata("x", &[("range", "")]);
    let unknown = fixture.group.handle_join(
        time_at_ms(2),
        3,
        (&protocol_type, unknown),
        (PrefixedString::default(), true),
    );
    assert_eq!(unknown.responses, [(3, GroupResponse::Rejected(ResponseError::UnknownMemberId))]);
}

#[test]
fn new_coordinator_resumes_from_the_log() {
    let fixture = GroupFixture::with_two_members();
    let stored = fixture.store.get("g").cloned();
    let settings = (Duration::ZERO, InjectedBugs::default());
    let mut next = ConsumerGroup::new(&"g".into(), stored.as_ref(), time_at_ms(90_000), settings);
    assert_eq!(next.handle_heartbeat(time_at_ms(99_000), &dynamic_member_identity("a"), 2), Ok(()));
    assert_eq!(
        next.handle_sync(time_at_ms(99_000), 1, (&dynamic_member_identity("b"), 2), vec![])
            .responses,
        [(1, GroupResponse::Assignment("1".into()))]
    );
    assert_eq!((next.state_name(), next.next_deadline()), ("Stable", time_at_ms(109_000)));
}

/// One step of a randomly generated test.
#[derive(Clone, Debug)]
enum GroupTestStep {
    Join(u8),
    Sync(u8),
    Heartbeat(u8),
    Leave(u8),
    Disconnect(u8),
    CommitLog,
    AdvanceClock(u16),
}

fn arb_group_steps() -> impl Strategy<Value = Vec<GroupTestStep>> {
    let member = || 0..4u8;
    let step = prop_oneof![
        3 => member().prop_map(GroupTestStep::Join),
        3 => member().prop_map(GroupTestStep::Sync),
        2 => member().prop_map(GroupTestStep::Heartbeat),
        1 => member().prop_map(GroupTestStep::Leave),
        1 => member().prop_map(GroupTestStep::Disconnect),
        3 => Just(GroupTestStep::CommitLog),
        2 => (0..20_000u16).prop_map(GroupTestStep::AdvanceClock),
    ];
    prop::collection::vec(step, 1..60)
}

proptest! {
    /// For any sequence of steps, every request gets a response within two maximum-length
    /// rebalances, and each assignment goes only to its own member.
    #[test]
    fn every_request_gets_a_response(steps in arb_group_steps(), initial_delay_ms in 0..3000u64) {
        let mut fixture = GroupFixture::new(initial_delay_ms);
        fixture.defers_commits = true;
        let mut last: BTreeMap<u8, RequestTicket> = BTreeMap::new();
        let id = |m: u8| format!("m{m}");
        for step in steps {
            match step {
                GroupTestStep::Join(m) => {
                    let ticket = fixture.join(&id(m), &[("range", "")]);
                    last.insert(m, ticket);
                }
                GroupTestStep::Sync(m) => {
                    let generation = fixture.group.generation;
                    let assignments: Vec<String> = (0..4).map(id).collect();
                    let assignments: Vec<(&str, &str)> = assignments.iter().map(|p| (&**p, &**p)).collect();
                    let ticket = fixture.sync_group(&id(m), generation, &assignments);
                    last.insert(m, ticket);
                }
                GroupTestStep::Heartbeat(m) => {
                    let generation = fixture.group.generation;
                    let _ = fixture.heartbeat(&id(m), generation);
                }
                GroupTestStep::Leave(m) => {
                    if let Ok(effects) = fixture.group.handle_leave(time_at_ms(fixture.now_ms), &dynamic_member_identity(&id(m))) {
                        fixture.apply_effects(effects);
                    }
                }
                GroupTestStep::Disconnect(m) => {
                    if let Some(ticket) = last.get(&m) {
                        fixture.group.cancel_waiter(time_at_ms(fixture.now_ms), *ticket);
                        fixture.responses.entry(*ticket).or_insert(GroupResponse::Rejected(ResponseError::NetworkException));
                    }
                }
                GroupTestStep::CommitLog => fixture.commit_pending(),
                GroupTestStep::AdvanceClock(ms) => fixture.advance_ms(u64::from(ms)),
            }
        }
        fixture.defers_commits = false;
        fixture.commit_pending();
        fixture.advance_ms(u64::from(2 * REBALANCE_TIMEOUT_MS + SESSION_TIMEOUT_MS) + 10_000);
        for ticket in 1..=fixture.last_ticket {
            let response = fixture.responses.contains_key(&ticket);
            prop_assert!(response, "request {ticket} of {} got no response: {:?}", fixture.last_ticket, fixture.group);
        }
        for (ticket, response) in &fixture.responses {
            if let GroupResponse::Assignment(assignment) = response && !assignment.is_empty() {
                let owner = last.iter().find(|(_, t)| **t == *ticket).map(|(m, _)| id(*m));
                prop_assert!(owner.is_none_or(|owner| assignment[..] == *owner.as_bytes()));
            }
        }
    }
}

#[test]
fn member_that_leaves_while_its_generation_is_logged_is_not_stored() {
    let mut fixture = GroupFixture::new(0);
    fixture.defers_commits = true;
    fixture.join("a", &[("range", "")]);
    let identity = GroupMemberIdentity { member_id: "a".into(), instance_id: None };
    let effects = fixture.group.handle_leave(time_at_ms(0), &identity).unwrap();
    fixture.apply_effects(effects);
    assert!(fixture.group.is_becoming_empty());
    fixture.commit_pending();
    assert!(fixture.group.is_empty() && fixture.store.get("g").unwrap().is_empty());
}
