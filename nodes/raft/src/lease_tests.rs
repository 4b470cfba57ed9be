//! Tests the lease in isolation, and the stamp encoding. A model of voters with drifting clocks
//! checks that no majority can vote while the lease is valid.

use super::*;
use proptest::prelude::*;

const TICK_INTERVAL: Duration = Duration::from_millis(10);

fn new_leader_lease(voters: u64, drift_ppm: u32) -> LeaderLease {
    let voters: Vec<u64> = (1..=voters).collect();
    let mut lease = LeaderLease::new(1, LeasePromise::new(TICK_INTERVAL, 15), Ratio(drift_ppm));
    lease.set_voters(&voters, &[]);
    lease.reset_for_new_term();
    lease
}

fn mono_from_ms(n: u64) -> Mono {
    Mono(n * 1_000_000)
}

#[test]
fn lease_starts_at_the_stamp_that_a_quorum_echoed() {
    let mut lease = new_leader_lease(5, 10_000);
    lease.record_echoed_stamp(2, mono_from_ms(100), mono_from_ms(101));
    assert!(!lease.is_valid(mono_from_ms(101)), "two of five are not a majority");
    lease.record_echoed_stamp(3, mono_from_ms(50), mono_from_ms(102));
    // The promise is 15 ticks minus one (140 ms), less 1% for drift.
    assert_eq!(lease.expires_at(), Mono(50_000_000 + 138_600_000));
    lease.record_echoed_stamp(4, mono_from_ms(90), mono_from_ms(103));
    assert_eq!(lease.expires_at(), Mono(90_000_000 + 138_600_000));
    lease.record_echoed_stamp(5, mono_from_ms(95), mono_from_ms(103));
    lease.record_echoed_stamp(5, mono_from_ms(95), mono_from_ms(104));
    assert_eq!(lease.expires_at(), Mono(95_000_000 + 138_600_000));
    lease.record_echoed_stamp(4, mono_from_ms(200), mono_from_ms(199));
    lease.record_echoed_stamp(9, mono_from_ms(150), mono_from_ms(199));
    assert_eq!(
        lease.expires_at(),
        Mono(95_000_000 + 138_600_000),
        "stamps from the future or from a non-member are ignored"
    );
}

#[test]
fn even_clusters_need_more_than_half() {
    let mut lease = new_leader_lease(4, 0);
    lease.record_echoed_stamp(2, mono_from_ms(100), mono_from_ms(101));
    assert!(!lease.is_valid(mono_from_ms(101)));
    lease.record_echoed_stamp(3, mono_from_ms(60), mono_from_ms(101));
    assert_eq!(lease.expires_at(), mono_from_ms(200));
}

#[test]
fn released_lease_is_reacquired_only_in_a_new_term() {
    let mut lease = new_leader_lease(3, 0);
    lease.record_echoed_stamp(2, mono_from_ms(100), mono_from_ms(101));
    assert!(lease.is_valid(mono_from_ms(239)) && !lease.is_valid(mono_from_ms(240)));
    assert!(lease.release(mono_from_ms(150)) && !lease.release(mono_from_ms(150)));
    lease.record_echoed_stamp(2, mono_from_ms(200), mono_from_ms(201));
    assert!(!lease.is_valid(mono_from_ms(201)));
    lease.reset_for_new_term();
    assert!(!lease.is_valid(mono_from_ms(201)), "stamps from the previous term do not count");
    lease.record_echoed_stamp(3, mono_from_ms(210), mono_from_ms(211));
    assert!(lease.is_valid(mono_from_ms(211)));
}

#[test]
fn sole_voter_needs_no_stamps() {
    let mut lease = new_leader_lease(1, 0);
    assert!(!lease.is_valid(mono_from_ms(5)));
    lease.renew_if_sole_voter(mono_from_ms(5));
    assert_eq!(lease.expires_at(), mono_from_ms(145));
    lease.renew_if_sole_voter(mono_from_ms(100));
    assert_eq!(lease.expires_at(), mono_from_ms(145), "the lease is not renewed before it expires");
    let mut three = super::tests::new_leader_lease(3, 0);
    three.renew_if_sole_voter(mono_from_ms(5));
    assert!(!three.is_valid(mono_from_ms(5)));
}

#[test]
fn joint_configuration_needs_a_majority_of_both_halves() {
    let mut lease = new_leader_lease(3, 0);
    lease.record_echoed_stamp(2, mono_from_ms(100), mono_from_ms(101));
    assert_eq!(lease.expires_at(), mono_from_ms(240));
    // 4 and 5 have not promised anything, and are a majority of the new voters 1, 4 and 5.
    assert!(lease.set_voters(&[1, 4, 5], &[1, 2, 3]), "the lease ends early");
    assert!(!lease.is_valid(mono_from_ms(102)));
    lease.record_echoed_stamp(4, mono_from_ms(110), mono_from_ms(111));
    assert_eq!(lease.expires_at(), mono_from_ms(240), "old voter 2 promised from 100 ms");
    lease.record_echoed_stamp(2, mono_from_ms(120), mono_from_ms(121));
    assert_eq!(lease.expires_at(), mono_from_ms(250), "new voter 4 promised from 110 ms");
    assert!(!lease.set_voters(&[1, 4, 5], &[]));
    assert_eq!(lease.expires_at(), mono_from_ms(250));
    lease.record_echoed_stamp(2, mono_from_ms(130), mono_from_ms(131));
    lease.record_echoed_stamp(5, mono_from_ms(130), mono_from_ms(131));
    assert_eq!(lease.expires_at(), mono_from_ms(270));
}

#[test]
fn added_voter_starts_without_a_promise() {
    let mut lease = new_leader_lease(3, 0);
    lease.record_echoed_stamp(2, mono_from_ms(100), mono_from_ms(101));
    assert!(
        lease.set_voters(&[1, 2, 3, 4], &[]),
        "the leader and one voter are not a majority of four"
    );
    lease.record_echoed_stamp(4, mono_from_ms(90), mono_from_ms(102));
    assert_eq!(lease.expires_at(), mono_from_ms(230));
    // A promise made before a member was removed does not count after it is added again.
    assert!(!lease.set_voters(&[1, 2], &[]));
    assert!(lease.set_voters(&[1, 2, 3, 4], &[]));
    assert!(!lease.is_valid(mono_from_ms(103)));
}

#[test]
fn former_sole_voter_needs_stamps_from_new_voters() {
    let mut lease = new_leader_lease(1, 0);
    lease.renew_if_sole_voter(mono_from_ms(5));
    assert!(lease.set_voters(&[1, 2], &[1]));
    lease.renew_if_sole_voter(mono_from_ms(6));
    assert!(!lease.is_valid(mono_from_ms(6)));
    lease.record_echoed_stamp(2, mono_from_ms(7), mono_from_ms(8));
    assert_eq!(lease.expires_at(), mono_from_ms(147));
}

#[test]
fn voter_with_a_shorter_promise_does_not_count() {
    let stamp = new_leader_lease(3, 0).heartbeat_stamp(mono_from_ms(1));
    assert!(
        LeasePromise::new(TICK_INTERVAL, 15).is_long_enough_for(stamp)
            && LeasePromise::new(TICK_INTERVAL, 16).is_long_enough_for(stamp)
    );
    assert!(!LeasePromise::new(TICK_INTERVAL, 14).is_long_enough_for(stamp));
}

/// The latencies of a heartbeat to one voter and of its response, in real nanoseconds. `None` if it
/// was lost.
type HeartbeatLatencies = Option<(u64, u64)>;

/// Generates mostly fast round trips, because only then does a lease expire close to the end of a
/// promise.
fn arb_heartbeat_latencies() -> impl Strategy<Value = HeartbeatLatencies> {
    let quick = (0u64..2_000_000, 0u64..20_000_000);
    let slow = (0u64..400_000_000, 0u64..400_000_000);
    prop_oneof![2 => quick.prop_map(Some), 1 => slow.prop_map(Some), 1 => Just(None)]
}

proptest! {
    #[test]
    fn stamp_round_trips(
        numbers in prop::collection::vec(any::<u64>(), 0..3), sent: u64, required_promise_ns: u64,
    ) {
        let context: Vec<u8> = numbers.iter().flat_map(|n| n.to_le_bytes()).collect();
        let stamp = LeaseStamp { sent_at: Mono(sent), required_promise_ns };
        let mut sealed = stamp.append_to(&context);
        prop_assert_eq!(LeaseStamp::strip_from(&mut sealed), Some(stamp));
        prop_assert_eq!(&sealed[..], &context[..]);
        prop_assert_eq!(LeaseStamp::strip_from(&mut sealed), None);
        prop_assert_eq!(&sealed[..], &context[..]);
    }

    #[test]
    fn arbitrary_bytes_do_not_panic(bytes in prop::collection::vec(any::<u8>(), 0..40)) {
        let _ = LeaseStamp::strip_from(&mut Bytes::from(bytes));
    }

    /// Clocks run at different rates, within the drift bound. Heartbeats have arbitrary latency,
    /// and some are lost. At the last moment of the lease, fewer than a majority may vote.
    #[test]
    fn no_majority_can_vote_while_the_lease_is_valid(
        voters in 2u64..8,
        drift_ppm in 0u32..100_000,
        rates in prop::collection::vec(
            prop_oneof![Just(0u64), Just(1_000_000), 0u64..=1_000_000], 8),
        beats in prop::collection::vec(prop::collection::vec(arb_heartbeat_latencies(), 8), 1..12),
    ) {
        // Each clock reads real time multiplied by (1 + its fraction of the drift).
        let rate = |node: u64| {
            1_000_000_000_000u128
                + u128::from(drift_ppm) * u128::from(rates[node as usize - 1])
        };
        let clock = |node: u64, t: u64| (u128::from(t) * rate(node) / 1_000_000_000_000) as u64;
        let mut lease = new_leader_lease(voters, drift_ppm);
        let mut heard: Vec<Vec<u64>> = vec![Vec::new(); 9];
        let mut returns = Vec::new();
        for (k, beat) in beats.iter().enumerate() {
            let sent = (k as u64 + 1) * 50_000_000;
            for voter in 2..=voters {
                if let Some((there, back)) = beat[voter as usize - 1] {
                    let at = sent + there;
                    returns.push((at + back, voter, sent, at));
                }
            }
        }
        returns.sort();
        let promise = LeasePromise::new(TICK_INTERVAL, 15);
        for (_, voter, _, at) in &returns {
            heard[*voter as usize].push(*at);
        }
        for (back, voter, sent, _) in returns {
            lease.record_echoed_stamp(voter, Mono(clock(1, sent)), Mono(clock(1, back)));
            if !lease.is_valid(Mono(clock(1, back))) {
                continue;
            }
            // The last real time at which the leader considers the lease valid.
            let until = lease.expires_at().0;
            let mut end = (u128::from(until) * 1_000_000_000_000 / rate(1)) as u64;
            while clock(1, end) >= until {
                end -= 1;
            }
            let least = nanos(promise.min_duration);
            let may_vote = (2..=voters).filter(|v| {
                let last = heard[*v as usize].iter().filter(|at| **at <= end).max();
                last.is_none_or(|at| clock(*v, end) - clock(*v, *at) >= least)
            });
            prop_assert!(may_vote.count() as u64 + voters / 2 < voters);
        }
    }
}
