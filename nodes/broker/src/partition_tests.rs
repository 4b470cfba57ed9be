//! Unit tests and property tests for the partition state machine.

use proptest::prelude::*;

use std::time::Duration;

use super::*;
use crate::rules::InjectedBugs;

pub(super) fn default_rules() -> ReplicationRules {
    ReplicationRules {
        broker_id: 1,
        min_isr: 2,
        follower_lag_max: Duration::from_secs(10),
        strict_min_isr: false,
        watermark_from_metadata: false,
        exposes_logged_watermark: false,
        needs_two_followers: false,
        registers_waiter_late: false,
        injected_bugs: InjectedBugs::default(),
    }
}

const ALL_REPLICAS: &[i32] = &[1, 2, 3];

pub(super) fn partition_state(
    leader: i32,
    leader_epoch: i32,
    partition_epoch: i32,
    isr: &[i32],
) -> PartitionState {
    let replicas = ALL_REPLICAS.to_vec();
    let isr = isr.to_vec();
    let none = PartitionState::default();
    PartitionState { replicas, isr, leader, leader_epoch, partition_epoch, ..none }
}

fn mono_from_ms(ms: u64) -> Mono {
    Mono(ms * 1_000_000)
}

fn leader_with_rules(rules: ReplicationRules, isr: &[i32], log_end: i64) -> Partition {
    let mut partition = Partition::new(PartitionId::new("t", 0), rules, 0);
    partition.apply_metadata(
        (&partition_state(1, 5, 7, isr), &[]),
        EndOffsets { log_end, durable_end: log_end },
        mono_from_ms(0),
    );
    partition
}

fn leader_partition(isr: &[i32], end: i64) -> Partition {
    leader_with_rules(default_rules(), isr, end)
}

/// Appends up to `end` and makes it durable.
fn append_durably(partition: &mut Partition, end: i64) {
    partition.on_append(end);
    partition.on_fsync(end);
}

fn event_names(effects: &PartitionEffects) -> Vec<&'static str> {
    effects.events.iter().map(host::Event::word).collect()
}

#[test]
fn watermark_waits_for_a_replica_that_a_new_min_isr_makes_eligible() {
    let rules = ReplicationRules { strict_min_isr: true, ..default_rules() };
    let mut partition = leader_with_rules(rules, ALL_REPLICAS, 0);
    append_durably(&mut partition, 10);
    partition.on_follower_fetch((2, 1), 10, mono_from_ms(1)).unwrap();
    // The controller's response overtakes the metadata, in which the minimum is already 3.
    partition.on_isr_confirmed(5, vec![1, 2], 8);
    partition.set_min_isr(3);
    let ends = EndOffsets { log_end: 10, durable_end: 10 };
    partition.apply_metadata((&partition_state(1, 5, 8, &[1, 2]), &[]), ends, mono_from_ms(2));
    assert_eq!(partition.high_watermark(), 0);
    partition.set_min_isr(2);
    assert_eq!(partition.high_watermark(), 10);
}

#[test]
fn watermark_is_minimum_end_offset_of_isr() {
    let mut partition = leader_partition(ALL_REPLICAS, 0);
    append_durably(&mut partition, 10);
    partition.on_follower_fetch((2, 1), 10, mono_from_ms(1)).unwrap();
    assert_eq!(partition.consumer_fetch_limit(), Ok(0));
    let effects = partition.on_follower_fetch((3, 1), 4, mono_from_ms(1)).unwrap();
    assert_eq!(event_names(&effects), ["watermark"]);
    assert_eq!((partition.consumer_fetch_limit(), partition.acks_all_offset()), (Ok(4), 4));
    assert_eq!(effects.received_follower_ack, Some((-1, 4, true)));
}

#[test]
fn leader_log_counts_only_up_to_durable_offset() {
    let mut partition = leader_partition(ALL_REPLICAS, 0);
    partition.on_append(10);
    partition.on_follower_fetch((2, 1), 10, mono_from_ms(1)).unwrap();
    partition.on_follower_fetch((3, 1), 10, mono_from_ms(1)).unwrap();
    assert_eq!(partition.consumer_fetch_limit(), Ok(0));
    partition.on_fsync(7);
    assert_eq!((partition.consumer_fetch_limit(), partition.durable_offset()), (Ok(7), 7));
}

#[test]
fn new_leader_hides_watermark_until_epoch_start_offset() {
    let mut partition = leader_partition(ALL_REPLICAS, 10);
    assert_eq!(partition.consumer_fetch_limit(), Err(ResponseError::OffsetNotAvailable));
    partition.on_follower_fetch((2, 1), 10, mono_from_ms(1)).unwrap();
    assert!(partition.on_follower_fetch((3, 1), 9, mono_from_ms(1)).unwrap().events.is_empty());
    assert_eq!(partition.consumer_fetch_limit(), Err(ResponseError::OffsetNotAvailable));
    assert_eq!(
        event_names(&partition.on_follower_fetch((3, 1), 10, mono_from_ms(2)).unwrap()),
        ["watermark"]
    );
    assert_eq!(partition.consumer_fetch_limit(), Ok(10));
}

#[test]
fn watermark_from_metadata_is_exposed_immediately() {
    let rules = ReplicationRules { watermark_from_metadata: true, ..default_rules() };
    let mut partition = leader_with_rules(rules, &[1], 10);
    assert_eq!(
        partition.consumer_fetch_limit(),
        Ok(0),
        "records past the metadata's watermark are hidden from consumers"
    );
    partition.on_fsync(10);
    assert_eq!(partition.consumer_fetch_limit(), Ok(0));
    append_durably(&mut partition, 11);
    assert_eq!(partition.consumer_fetch_limit(), Ok(11));
}

#[test]
fn logged_watermark_is_hidden_until_the_metadata_log_commits_it() {
    let rules = ReplicationRules {
        watermark_from_metadata: true,
        exposes_logged_watermark: true,
        ..default_rules()
    };
    let mut partition = leader_with_rules(rules, &[1], 0);
    partition.on_append(3);
    let effects = partition.on_fsync(3);
    assert_eq!(effects.watermark_to_log, Some(3));
    assert!(effects.events.is_empty());
    assert_eq!(partition.acks_all_offset(), 3);
    assert_eq!(partition.consumer_fetch_limit(), Ok(0));

    partition.on_watermark_logged(6, 3);
    assert_eq!(partition.reported_watermark(), 0, "a successor was elected before the commit");

    assert_eq!(event_names(&partition.on_watermark_logged(5, 3)), ["watermark"]);
    assert_eq!(partition.consumer_fetch_limit(), Ok(3));
}

#[test]
fn requests_with_wrong_leader_epoch_are_rejected() {
    let mut partition = leader_partition(ALL_REPLICAS, 0);
    assert_eq!(partition.check_leader_epoch(-1), Ok(()));
    assert_eq!(partition.check_leader_epoch(5), Ok(()));
    assert_eq!(partition.check_leader_epoch(4), Err(ResponseError::FencedLeaderEpoch));
    assert_eq!(partition.check_leader_epoch(6), Err(ResponseError::UnknownLeaderEpoch));
    let effects = partition.apply_metadata(
        (&partition_state(2, 6, 8, ALL_REPLICAS), &[]),
        EndOffsets { log_end: 0, durable_end: 0 },
        mono_from_ms(1),
    );
    assert_eq!(event_names(&effects), ["leader_ends", "follower_begins"]);
    assert!(
        effects.leader_epoch_ended
            && partition.accepts_fetch_response(2, 6)
            && !partition.accepts_fetch_response(2, 5)
    );
    assert_eq!(partition.check_leader_epoch(6), Err(ResponseError::NotLeaderOrFollower));
    let late = partition.apply_metadata(
        (&partition_state(1, 5, 7, ALL_REPLICAS), &[]),
        EndOffsets { log_end: 0, durable_end: 0 },
        mono_from_ms(2),
    );
    assert!(late.events.is_empty() && !partition.is_leader(), "stale metadata is ignored");
}

#[test]
fn lagging_follower_counts_until_controller_confirms_shrink() {
    let mut partition = leader_partition(ALL_REPLICAS, 0);
    partition.on_follower_fetch((2, 1), 0, mono_from_ms(0)).unwrap();
    partition.on_follower_fetch((3, 1), 0, mono_from_ms(0)).unwrap();
    assert!(
        partition.maybe_shrink_isr(mono_from_ms(20_000)).isr_proposal.is_none(),
        "a caught-up follower is not lagging"
    );
    append_durably(&mut partition, 10);
    partition.on_follower_fetch((2, 1), 10, mono_from_ms(9_000)).unwrap();
    assert!(partition.maybe_shrink_isr(mono_from_ms(9_000)).isr_proposal.is_none());
    let proposal = partition.maybe_shrink_isr(mono_from_ms(10_001)).isr_proposal.unwrap();
    assert_eq!(proposal, IsrProposal { leader_epoch: 5, partition_epoch: 7, isr: vec![1, 2] });
    assert_eq!(partition.consumer_fetch_limit(), Ok(0), "the ISR shrink is not confirmed yet");
    assert!(
        partition.maybe_shrink_isr(mono_from_ms(11_000)).isr_proposal.is_none(),
        "only one ISR proposal is in flight"
    );
    let effects = partition.on_isr_confirmed(5, vec![1, 2], 8);
    assert_eq!(event_names(&effects), ["isr_changed", "watermark"]);
    assert_eq!((partition.consumer_fetch_limit(), partition.isr_size_and_min()), (Ok(10), (2, 2)));
}

#[test]
fn joining_follower_counts_once_proposed() {
    let mut partition = leader_partition(&[1, 2], 0);
    append_durably(&mut partition, 10);
    partition.on_follower_fetch((2, 1), 8, mono_from_ms(1)).unwrap();
    assert!(
        partition.on_follower_fetch((3, 1), 7, mono_from_ms(1)).unwrap().isr_proposal.is_none(),
        "broker 3 is below the high watermark of 8"
    );
    let proposal =
        partition.on_follower_fetch((3, 1), 8, mono_from_ms(2)).unwrap().isr_proposal.unwrap();
    assert_eq!(proposal.isr, ALL_REPLICAS);
    partition.on_follower_fetch((2, 1), 10, mono_from_ms(3)).unwrap();
    assert_eq!(
        partition.consumer_fetch_limit(),
        Ok(8),
        "broker 3 already counts towards the high watermark"
    );
    partition.on_isr_confirmed(5, vec![1, 2], 8);
    assert_eq!(
        partition.consumer_fetch_limit(),
        Ok(10),
        "broker 3 stops counting once a newer ISR excludes it"
    );
    assert!(
        partition.on_follower_fetch((3, 1), 9, mono_from_ms(4)).unwrap().isr_proposal.is_none()
    );
    partition.apply_metadata(
        (&partition_state(1, 5, 7, &[1, 2]), &[3]),
        EndOffsets { log_end: 10, durable_end: 10 },
        mono_from_ms(5),
    );
    assert!(
        partition.on_follower_fetch((3, 1), 10, mono_from_ms(6)).unwrap().isr_proposal.is_none(),
        "a fenced broker cannot join the ISR"
    );
}

#[test]
fn acks_all_requires_min_isr() {
    assert!(leader_partition(&[1, 2], 0).has_min_isr());
    assert!(!leader_partition(&[1], 0).has_min_isr());
    let mut alone = Partition::new(PartitionId::new("t", 0), default_rules(), 0);
    let reported_state = PartitionState { replicas: vec![1], ..partition_state(1, 0, 0, &[1]) };
    alone.apply_metadata(
        (&reported_state, &[]),
        EndOffsets { log_end: 0, durable_end: 0 },
        mono_from_ms(0),
    );
    assert!(alone.has_min_isr(), "the minimum ISR size is capped at the replica count");
}

#[test]
fn two_without_self_waits_for_two_followers() {
    let mut partition = leader_with_rules(
        ReplicationRules { needs_two_followers: true, ..default_rules() },
        &[1, 2],
        0,
    );
    append_durably(&mut partition, 10);
    partition.on_follower_fetch((2, 1), 10, mono_from_ms(1)).unwrap();
    assert_eq!((partition.acks_all_offset(), partition.consumer_fetch_limit()), (-1, Ok(10)));
    partition.on_follower_fetch((3, 1), 6, mono_from_ms(1)).unwrap();
    assert_eq!(partition.acks_all_offset(), 6);
}

#[test]
fn injected_bugs_behave_as_described() {
    let with_bugs = |injected_bugs| {
        leader_with_rules(ReplicationRules { injected_bugs, ..default_rules() }, ALL_REPLICAS, 0)
    };
    let grown = |mut partition: Partition| {
        partition.on_append(10);
        partition.on_fsync(9);
        partition.on_follower_fetch((2, 1), 8, mono_from_ms(1)).unwrap();
        partition
    };
    let none = InjectedBugs::default();
    let partition = grown(with_bugs(InjectedBugs { all_means_min_isr: true, ..none }));
    assert_eq!((partition.acks_all_offset(), partition.consumer_fetch_limit()), (8, Ok(0)));
    let partition = grown(with_bugs(InjectedBugs { watermark_is_furthest: true, ..none }));
    assert_eq!(partition.consumer_fetch_limit(), Ok(9));
    let partition = grown(with_bugs(InjectedBugs { fetch_beyond_watermark: true, ..none }));
    assert_eq!(partition.consumer_fetch_limit(), Ok(10));
    let mut partition = grown(with_bugs(InjectedBugs { isr_shrunk_locally: true, ..none }));
    assert!(partition.maybe_shrink_isr(mono_from_ms(30_000)).isr_proposal.is_some());
    assert_eq!(partition.consumer_fetch_limit(), Ok(9));
    let partition = with_bugs(InjectedBugs { epoch_unchecked: true, ..none });
    assert_eq!(
        (partition.check_leader_epoch(4), partition.check_leader_epoch(6)),
        (Ok(()), Ok(()))
    );
    let early = ReplicationRules {
        injected_bugs: InjectedBugs { joins_isr_early: true, ..none },
        ..default_rules()
    };
    let mut partition = leader_with_rules(early, &[1], 0);
    append_durably(&mut partition, 10);
    assert!(
        partition.on_follower_fetch((3, 1), 2, mono_from_ms(1)).unwrap().isr_proposal.is_some()
    );
    let few = ReplicationRules {
        injected_bugs: InjectedBugs { min_isr_ignored: true, ..none },
        ..default_rules()
    };
    assert!(leader_with_rules(few, &[1], 0).has_min_isr());
}

#[derive(Clone, Debug)]
enum PartitionTestStep {
    Append(i64),
    Fsync(i64),
    FollowerFetch(i32, i64),
    CheckLag,
    /// The controller accepts (`true`) or rejects the pending ISR proposal.
    ControllerResponse(bool),
    /// The broker with this id is elected leader.
    ElectLeader(i32),
}

fn arbitrary_steps() -> impl Strategy<Value = Vec<PartitionTestStep>> {
    let step = prop_oneof![
        4 => (1i64..5).prop_map(PartitionTestStep::Append),
        4 => (0i64..5).prop_map(PartitionTestStep::Fsync),
        8 => (2i32..4, 0i64..6).prop_map(|(follower, back)| PartitionTestStep::FollowerFetch(follower, back)),
        1 => Just(PartitionTestStep::CheckLag),
        2 => Just(PartitionTestStep::ControllerResponse(true)),
        1 => Just(PartitionTestStep::ControllerResponse(false)),
        2 => (1i32..3).prop_map(PartitionTestStep::ElectLeader),
    ];
    prop::collection::vec(step, 1..80)
}

proptest! {
    /// The high watermark never exceeds the minimum durable end offset of the controller's ISR,
    /// regardless of pending proposals, and never decreases within an epoch. The offset visible to
    /// consumers does not decrease across epochs either, provided that every leader is elected from
    /// the ISR, as it is here.
    #[test]
    fn watermark_never_exceeds_isr_minimum(steps in arbitrary_steps()) {
        let mut partition = leader_partition(ALL_REPLICAS, 0);
        let mut isr = ALL_REPLICAS.to_vec();
        let mut epoch = 5;
        let mut version = 7;
        let mut log_end = 0i64;
        let mut durable_end = 0i64;
        let mut ends = [0i64; 4];
        let mut proposal = None::<IsrProposal>;
        let mut shown = 0i64;
        let mut now = 0u64;
        for step in steps {
            now += 3_000;
            let before = (partition.leader_epoch(), partition.high_watermark());
            let effects = match step {
                PartitionTestStep::Append(n) if partition.is_leader() => {
                    log_end += n;
                    partition.on_append(log_end);
                    PartitionEffects::default()
                }
                PartitionTestStep::Append(_) => PartitionEffects::default(),
                PartitionTestStep::Fsync(back) => {
                    durable_end = durable_end.max(log_end - back);
                    partition.on_fsync(durable_end)
                }
                PartitionTestStep::FollowerFetch(follower, back) if partition.is_leader() => {
                    let at_least = ends[follower as usize];
                    let offset = at_least.max(log_end - back);
                    ends[follower as usize] = offset;
                    partition.on_follower_fetch((follower, 1), offset, mono_from_ms(now)).unwrap()
                }
                PartitionTestStep::FollowerFetch(..) => PartitionEffects::default(),
                PartitionTestStep::CheckLag => partition.maybe_shrink_isr(mono_from_ms(now)),
                PartitionTestStep::ControllerResponse(agrees) => match proposal.take() {
                    Some(ask) => {
                        version += 1;
                        isr = if agrees { ask.isr } else { isr };
                        partition.on_isr_confirmed(ask.leader_epoch, isr.clone(), version)
                    }
                    None => PartitionEffects::default(),
                },
                PartitionTestStep::ElectLeader(leader) => {
                    (epoch, version, proposal) = (epoch + 1, version + 1, None);
                    let ends = EndOffsets { log_end, durable_end };
                    partition.apply_metadata((&partition_state(leader, epoch, version, &isr), &[]), ends, mono_from_ms(now))
                }
            };
            if let Some(ask) = effects.isr_proposal {
                prop_assert!(ask.isr.contains(&1) && proposal.is_none());
                proposal = Some(ask);
            }
            let least = isr.iter().map(|id| if *id == 1 { durable_end } else { ends[*id as usize] });
            prop_assert!(partition.high_watermark() <= least.min().unwrap());
            if before.0 == partition.leader_epoch() {
                prop_assert!(partition.high_watermark() >= before.1);
            }
            if let Ok(visible) = partition.consumer_fetch_limit() {
                prop_assert!(visible >= shown, "visible offset went back to {visible} from {shown}");
                shown = visible;
            }
        }
    }
}

#[test]
fn delayed_fetch_is_ignored_unless_follower_restarted() {
    let mut partition = leader_partition(&[1, 2], 0);
    append_durably(&mut partition, 10);
    partition.on_follower_fetch((2, 1), 10, mono_from_ms(1)).unwrap();
    assert_eq!(partition.acks_all_offset(), 10);
    let effects = partition.on_follower_fetch((2, 1), 4, mono_from_ms(2)).unwrap();
    assert!(effects.received_follower_ack.is_none() && effects.isr_proposal.is_none());
    let effects = partition.on_follower_fetch((2, 5), 4, mono_from_ms(3)).unwrap();
    assert_eq!(
        effects.received_follower_ack,
        Some((10, 4, true)),
        "the restarted follower lost records"
    );
    let effects = partition.on_follower_fetch((2, 1), 10, mono_from_ms(4)).unwrap();
    assert!(
        effects.received_follower_ack.is_none() && effects.isr_proposal.is_none(),
        "a fetch from before the restart is ignored"
    );
}

#[test]
fn follower_accepts_watermark_only_from_current_leader_and_epoch() {
    let mut partition = leader_partition(ALL_REPLICAS, 0);
    partition.apply_metadata(
        (&partition_state(2, 6, 8, ALL_REPLICAS), &[]),
        EndOffsets { log_end: 10, durable_end: 10 },
        mono_from_ms(1),
    );
    for sender in [(2, 5), (3, 6)] {
        partition.on_leader_watermark(sender, 9, 10);
        assert_eq!(partition.high_watermark(), 0);
    }
    partition.on_leader_watermark((2, 6), 9, 10);
    assert_eq!(partition.high_watermark(), 9);
}
