//! Tests of network faults, observed through the timing, count, order and integrity of received
//! messages. Each fault must have effects, leave other hosts unaffected, and end cleanly, even if
//! two of a kind overlap. A saved plan with all kinds must replay to the same digest.

use std::collections::{BTreeMap, BTreeSet};

use host::DeliveryMode;
use proptest::prelude::*;
use seed::run::Options;

use crate::bench::{self, IDLE_SCENARIO, faults_toml, replay_saved_plan, run_expecting_pass};
use crate::chatter::{
    DATAGRAM_PATTERN, ECHO_PATTERN, MAX_NORMAL_LATENCY_US, RECONNECTING_PATTERN, ReceivedMessage,
    STREAM_PATTERN,
};
use crate::chatter::{
    copies_by_message, first_fault_window_us, longest_arrival_gap_us, messages_sent_during,
    n1_fault_toml, registry_with_traffic_node, run_traffic, total_effects,
};

/// Without faults, no message is late, corrupt or duplicated.
#[test]
fn messages_arrive_normally_without_faults() {
    for traffic in [STREAM_PATTERN, RECONNECTING_PATTERN, DATAGRAM_PATTERN] {
        let (received, _) = run_traffic(traffic, 3, "", 1);
        assert!(received.len() > 1_000, "{}", received.len());
        assert!(received.iter().all(|h| h.is_intact && h.latency_us() < MAX_NORMAL_LATENCY_US));
        assert!(copies_by_message(&received).values().all(|c| c.len() == 1));
    }
}

#[test]
fn datagrams_are_duplicated_during_the_fault() {
    let line = n1_fault_toml("frames_duplicated", "share=30% within=5ms");
    let (received, outcome) = run_traffic(DATAGRAM_PATTERN, 3, &line, 1);
    let (begin, end) = first_fault_window_us(&outcome);
    let twice: Vec<ReceivedMessage> =
        copies_by_message(&received).into_values().filter(|c| c.len() == 2).map(|c| c[1]).collect();
    assert_eq!(twice.len() as u64, total_effects(&outcome));
    assert!(twice.len() > 50, "{}", twice.len());
    assert!(twice.iter().all(|h| h.from == 1 || h.to == 1), "other hosts must be unaffected");
    let during = |h: &ReceivedMessage| h.sent_us + 1_000 > begin && h.sent_us < end + 1_000;
    assert!(twice.iter().all(|h| during(h) && h.latency_us() < 5_000 + MAX_NORMAL_LATENCY_US));
}

#[test]
fn start_of_a_stream_is_replayed_as_a_new_connection() {
    let line = n1_fault_toml("frames_duplicated", "share=50% within=60ms");
    let (received, outcome) = run_traffic(RECONNECTING_PATTERN, 3, &line, 1);
    let mut replayed_messages = 0;
    for copies in copies_by_message(&received).into_values() {
        assert!(copies.len() <= 2, "{copies:?}");
        if let [first, again] = copies[..] {
            assert_ne!(
                first.receiver_connection, again.receiver_connection,
                "a stream must not contain duplicates"
            );
            replayed_messages += 1;
        }
    }
    assert!(replayed_messages > 50, "{replayed_messages}");
    assert_eq!(replayed_messages, total_effects(&outcome));
    // Each accepted connection delivers its messages in order, starting with the first.
    let mut next = BTreeMap::new();
    for h in &received {
        let expected = next.entry((h.to, h.receiver_connection)).or_insert(0);
        assert_eq!(h.sequence, *expected);
        *expected += 1;
    }
}

/// Regression test for seed 304821 of `swarm`: a client's put was reported as not applied, and a
/// replayed connection then applied it.
#[test]
fn connection_with_a_response_is_not_replayed() {
    let line = n1_fault_toml("frames_duplicated", "share=100% within=60ms");
    let (received, outcome) = run_traffic(ECHO_PATTERN, 3, &line, 1);
    assert!(received.len() > 500);
    assert_eq!(total_effects(&outcome), 0);
    assert!(copies_by_message(&received).values().all(|copies| copies.len() == 1));
}

#[test]
fn datagrams_and_whole_streams_are_reordered() {
    let line = n1_fault_toml("frames_reordered", "share=40% by=60ms");
    let (received, outcome) = run_traffic(DATAGRAM_PATTERN, 3, &line, 1);
    let back = |a: &ReceivedMessage, b: &ReceivedMessage| b.sequence < a.sequence;
    let pairs = |received: &[ReceivedMessage],
                 from,
                 to,
                 back: &dyn Fn(&ReceivedMessage, &ReceivedMessage) -> bool| {
        let of: Vec<ReceivedMessage> =
            received.iter().filter(|h| (h.from, h.to) == (from, to)).copied().collect();
        of.windows(2).filter(|w| back(&w[0], &w[1])).count()
    };
    assert!(total_effects(&outcome) > 50);
    assert!(pairs(&received, 1, 2, &back) > 10);
    assert!(pairs(&received, 2, 3, &back) < 4, "other hosts must be unaffected");
    assert!(copies_by_message(&received).values().all(|c| c.len() == 1));

    let (received, outcome) = run_traffic(RECONNECTING_PATTERN, 3, &line, 1);
    assert!(total_effects(&outcome) > 50);
    let older =
        |a: &ReceivedMessage, b: &ReceivedMessage| b.sender_connection < a.sender_connection;
    assert!(pairs(&received, 1, 2, &older) + pairs(&received, 2, 1, &older) > 5);
    assert!(pairs(&received, 2, 3, &older) < 2);
    // All messages of a connection are delayed, but the delays do not accumulate.
    assert!(received.iter().all(|h| h.latency_us() <= 60_000 + MAX_NORMAL_LATENCY_US));
    let mut last = BTreeMap::new();
    for h in &received {
        let before = last.insert((h.to, h.receiver_connection), h.sequence);
        assert!(before.is_none_or(|before| before < h.sequence), "a stream is out of order: {h:?}");
    }
}

#[test]
fn corruption_is_delivered_unless_a_checksum_catches_it() {
    for (caught, traffic) in [
        ("0%", STREAM_PATTERN),
        ("0%", DATAGRAM_PATTERN),
        ("100%", STREAM_PATTERN),
        ("100%", DATAGRAM_PATTERN),
    ] {
        let line =
            n1_fault_toml("frames_corrupted", &format!("share=20% caught={caught} direction=out"));
        let (received, outcome) = run_traffic(traffic, 3, &line, 3);
        let (begin, end) = first_fault_window_us(&outcome);
        let damaged = received.iter().filter(|h| !h.is_intact).count() as u64;
        let hit = total_effects(&outcome);
        assert!(hit > 20, "{hit}");
        if caught == "100%" {
            assert_eq!(damaged, 0);
            let late = received.iter().filter(|h| h.latency_us() > 150_000).count();
            assert_eq!(
                late > 0,
                traffic.transport == DeliveryMode::Stream,
                "only streams retransmit"
            );
        } else {
            assert_eq!(damaged, hit);
            let hit = |h: &ReceivedMessage| {
                h.from == 1 && h.received_us >= begin && h.received_us < end + MAX_NORMAL_LATENCY_US
            };
            assert!(received.iter().all(|h| h.is_intact || hit(h)));
        }
    }
}

#[test]
fn links_flap_and_stay_up_afterwards() {
    let line = n1_fault_toml("link_flaps", "period=60ms down=50%");
    let (received, outcome) = run_traffic(DATAGRAM_PATTERN, 3, &line, 1);
    assert!(total_effects(&outcome) > 100, "{}", total_effects(&outcome));
    let at: Vec<u64> =
        received.iter().filter(|h| (h.from, h.to) == (1, 2)).map(|h| h.received_us).collect();
    let gaps = at.windows(2).filter(|w| w[1] - w[0] > 25_000).count();
    assert_eq!(gaps, 5);
    assert!(longest_arrival_gap_us(&received, 1, 2) < 40_000);
    assert!(longest_arrival_gap_us(&received, 2, 3) < 8_000);
    let (_, end) = first_fault_window_us(&outcome);
    assert!(at.iter().any(|at| *at > end + 50_000));
}

#[test]
fn only_the_bridge_reaches_both_halves() {
    let (received, outcome) =
        run_traffic(DATAGRAM_PATTERN, 5, &n1_fault_toml("network_bridge", ""), 1);
    assert!(total_effects(&outcome) > 100);
    let span = first_fault_window_us(&outcome);
    let delivers = |a, b| messages_sent_during(&received, (a, b), span).next().is_some();
    let reach = |a: u64| (1..=5).filter(|b| a != *b && delivers(a, *b)).collect::<Vec<u64>>();
    assert_eq!(reach(1), [2, 3, 4, 5]);
    for other in 2..=5 {
        let near = reach(other);
        assert!(near.len() == 2 && near[0] == 1, "{other}: {near:?}");
        assert!(reach(near[1]).contains(&other));
    }
    assert!((2..5).all(|b| longest_arrival_gap_us(&received, b, b + 1) < 310_000), "it heals");
}

#[test]
fn each_node_in_the_ring_reaches_two_neighbours() {
    let (received, outcome) =
        run_traffic(DATAGRAM_PATTERN, 5, &n1_fault_toml("network_ring", ""), 1);
    let span = first_fault_window_us(&outcome);
    let delivers = |a, b| messages_sent_during(&received, (a, b), span).next().is_some();
    let reach = |a: u64| (1..=5).filter(|b| a != *b && delivers(a, *b)).collect::<Vec<u64>>();
    let all: Vec<Vec<u64>> = (1..=5).map(reach).collect();
    assert!(all.iter().all(|near| near.len() == 2), "{all:?}");
    assert!(all.iter().enumerate().all(|(i, near)| all.iter().skip(i + 1).all(|n| n != near)));
    assert!((1..5).all(|b| longest_arrival_gap_us(&received, b, b + 1) < 310_000), "it heals");
}

#[test]
fn held_messages_arrive_together_and_none_is_lost() {
    for traffic in [STREAM_PATTERN, RECONNECTING_PATTERN, DATAGRAM_PATTERN] {
        let (received, outcome) =
            run_traffic(traffic, 3, &n1_fault_toml("link_holds", "direction=out"), 1);
        let (begin, end) = first_fault_window_us(&outcome);
        let during = messages_sent_during(&received, (1, 2), (begin, end - 1_000));
        let held: Vec<u64> = during.map(|h| h.received_us).collect();
        assert!(held.iter().all(|at| *at >= end && *at < end + 5_000), "{held:?}");
        assert!(total_effects(&outcome) >= 2 * held.len() as u64);
        // No connection can be opened during the fault, so only the first short connection is held.
        assert!(
            held.len() > if traffic.messages_per_connection == 10 { 0 } else { 100 },
            "{}",
            held.len()
        );
        let one_way = traffic.messages_per_connection < u64::MAX
            || longest_arrival_gap_us(&received, 2, 1) < 8_000;
        assert!(one_way, "the other direction must be unaffected");
        for copies in copies_by_message(&received).values() {
            assert_eq!(copies.len(), 1);
        }
        let numbers = |of: &ReceivedMessage| {
            (of.from, of.to, of.sender_connection) == (1, 2, received[0].sender_connection)
        };
        let mut seen: Vec<u64> =
            received.iter().filter(|h| numbers(h)).map(|h| h.sequence).collect();
        seen.sort_unstable();
        assert!(seen.windows(2).all(|w| w[1] == w[0] + 1), "a message was lost");
    }
}

#[test]
fn half_open_blocks_existing_connections_but_not_new_ones() {
    let (received, outcome) =
        run_traffic(STREAM_PATTERN, 3, &n1_fault_toml("link_half_open", ""), 1);
    let (begin, end) = first_fault_window_us(&outcome);
    assert!(total_effects(&outcome) > 100);
    let quiet = |h: &&ReceivedMessage| {
        h.received_us > begin + MAX_NORMAL_LATENCY_US
            && h.received_us < end
            && (h.from == 1 || h.to == 1)
    };
    assert_eq!(received.iter().find(quiet), None);
    assert!(
        received.iter().any(|h| h.from == 1 && h.received_us > end),
        "the connection must recover"
    );
    let (received, outcome) =
        run_traffic(RECONNECTING_PATTERN, 3, &n1_fault_toml("link_half_open", ""), 1);
    let (begin, end) = first_fault_window_us(&outcome);
    let during = messages_sent_during(&received, (1, 2), (begin + 60_000, end));
    assert!(
        during.filter(|h| h.received_us < end).count() > 50,
        "new connections must deliver messages"
    );
}

#[test]
fn a_grey_link_is_slow_one_way() {
    let line = n1_fault_toml("link_grey", "factor=200 loss=10% direction=out");
    let (received, outcome) = run_traffic(DATAGRAM_PATTERN, 3, &line, 1);
    let span = first_fault_window_us(&outcome);
    let mut reverse: Vec<u64> =
        messages_sent_during(&received, (2, 1), span).map(ReceivedMessage::latency_us).collect();
    reverse.sort_unstable();
    let usual = reverse[reverse.len() / 2];
    let grey: Vec<u64> =
        messages_sent_during(&received, (1, 2), span).map(ReceivedMessage::latency_us).collect();
    assert!(grey.iter().all(|us| *us > 100 * usual), "{usual} {grey:?}");
    let sent = messages_sent_during(&received, (2, 1), span).count();
    assert!(grey.len() < sent && grey.len() > sent / 2, "{} of {sent}", grey.len());
    assert!(total_effects(&outcome) > grey.len() as u64);
    let after = received.iter().filter(|h| h.sent_us > span.1 + 1_000);
    assert!(
        after.map(ReceivedMessage::latency_us).max().unwrap() < MAX_NORMAL_LATENCY_US,
        "latency must return to normal"
    );
}

#[test]
fn only_messages_of_one_class_are_dropped() {
    for traffic in [STREAM_PATTERN, DATAGRAM_PATTERN] {
        let line = n1_fault_toml("class_lossy", "class=odd direction=in");
        let (received, outcome) = run_traffic(traffic, 3, &line, 1);
        let span = first_fault_window_us(&outcome);
        assert_eq!(
            messages_sent_during(&received, (2, 1), span).find(|h| h.sequence % 2 == 1),
            None
        );
        let even = messages_sent_during(&received, (2, 1), span).count();
        assert!(even > 50, "{even}");
        assert!(
            messages_sent_during(&received, (1, 2), span).any(|h| h.sequence % 2 == 1),
            "the other direction must be unaffected"
        );
        assert!(
            total_effects(&outcome).abs_diff(2 * even as u64) < 10,
            "{}",
            total_effects(&outcome)
        );
        assert!(
            received
                .iter()
                .any(|h| (h.from, h.to) == (2, 1) && h.sequence % 2 == 1 && h.sent_us > span.1)
        );
    }
    let unused_class = n1_fault_toml("class_lossy", "class=nobody");
    assert_eq!(total_effects(&run_traffic(STREAM_PATTERN, 3, &unused_class, 1).1), 0);
}

#[test]
fn held_requests_arrive_once_when_the_fault_ends() {
    let line = n1_fault_toml("requests_late", "class=odd share=100% direction=in");
    let (received, outcome) = run_traffic(STREAM_PATTERN, 3, &line, 1);
    let span = first_fault_window_us(&outcome);
    let sent =
        || [2, 3].into_iter().flat_map(|from| messages_sent_during(&received, (from, 1), span));
    let held: Vec<_> = sent().filter(|it| it.sequence % 2 == 1).collect();
    assert!(held.len() > 2, "{held:?}");
    assert!(held.iter().all(|it| it.sent_us + it.latency_us() >= span.1), "{held:?}");
    assert!(sent().all(|it| it.sequence % 2 == 1 || it.latency_us() < MAX_NORMAL_LATENCY_US));
    assert!(copies_by_message(&received).values().all(|copies| copies.len() == 1));
}

#[test]
fn connections_are_reset_once_or_repeatedly() {
    let connections = |received: &[ReceivedMessage]| -> BTreeSet<(u64, u64, u64)> {
        let here = received.iter().filter(|h| h.from == 1 || h.to == 1);
        here.map(|h| (h.from, h.to, h.sender_connection)).collect()
    };
    let (received, outcome) =
        run_traffic(STREAM_PATTERN, 3, &n1_fault_toml("connection_reset", ""), 1);
    assert_eq!((connections(&received).len(), total_effects(&outcome)), (8, 4));
    let line = n1_fault_toml("connection_reset", "every=100ms direction=out");
    let (received, outcome) = run_traffic(STREAM_PATTERN, 3, &line, 1);
    assert_eq!((connections(&received).len(), total_effects(&outcome)), (2 + 8, 6));
    let (received, outcome) =
        run_traffic(STREAM_PATTERN, 3, &n1_fault_toml("connection_reset", "share=0%"), 1);
    assert_eq!((connections(&received).len(), total_effects(&outcome)), (4, 0));
}

#[test]
fn slow_reader_delays_messages_and_eventually_reads_all() {
    let (received, outcome) =
        run_traffic(STREAM_PATTERN, 3, &n1_fault_toml("reader_slow", "rate=0B/s"), 1);
    let (begin, end) = first_fault_window_us(&outcome);
    let quiet = |h: &&ReceivedMessage| {
        h.to == 1 && h.received_us > begin + MAX_NORMAL_LATENCY_US && h.received_us < end
    };
    assert_eq!(received.iter().find(quiet), None);
    assert!(
        messages_sent_during(&received, (2, 1), (begin, end)).count() > 100,
        "delayed messages must be read"
    );
    assert!(longest_arrival_gap_us(&received, 1, 2) < 8_000, "the slow reader must keep sending");
    assert!(total_effects(&outcome) > 200);
    // Two senders, each sending 64 bytes every 2 ms, total 64 KB/s.
    let (received, outcome) =
        run_traffic(STREAM_PATTERN, 3, &n1_fault_toml("reader_slow", "rate=32KB/s"), 1);
    let (begin, end) = first_fault_window_us(&outcome);
    let read = received
        .iter()
        .filter(|h| h.to == 1 && h.received_us > begin && h.received_us < end)
        .count();
    assert!((130..=160).contains(&read), "{read} frames of 64 bytes in 300 ms");
    assert!(copies_by_message(&received).values().all(|c| c.len() == 1));
}

#[test]
fn a_held_stream_stays_in_order_under_other_faults() {
    let line = |kind, when_ms, lasts_ms| {
        bench::fault_toml(kind, &format!("on=n1 when={when_ms}ms lasts={lasts_ms}ms"))
    };
    for kind in ["link_half_open", "network_partition", "link_flaps"] {
        for (when_ms, lasts_ms) in [(20, 60), (80, 40), (100, 100), (20, 200)] {
            let faults = line("link_holds", 50, 100) + &line(kind, when_ms, lasts_ms);
            let (received, _) = run_traffic(STREAM_PATTERN, 3, &faults, 1);
            let mut next = BTreeMap::new();
            for message in &received {
                let expected = next.entry((message.to, message.receiver_connection)).or_insert(0);
                assert_eq!(message.sequence, *expected, "{kind} at {when_ms} ms");
                *expected += 1;
            }
            assert!(received.iter().any(|it| it.from == 1 && it.sent_us > 100_000));
        }
    }
}

/// After two nested or partly overlapping faults of one kind have ended, the network is back to
/// normal.
#[test]
fn network_recovers_after_overlapping_faults() {
    let kinds = [
        "frames_duplicated",
        "frames_reordered",
        "frames_corrupted",
        "link_flaps",
        "network_bridge",
        "network_ring",
        "link_holds",
        "link_half_open",
        "link_grey",
        "class_lossy",
        "connection_reset",
        "reader_slow",
    ];
    for kind in kinds {
        let line = |when, lasts| {
            let rest = if kind == "frames_corrupted" { "caught=100%" } else { "" };
            bench::fault_toml(kind, &format!("on=n1 when={when}ms lasts={lasts}ms {rest}"))
        };
        for (a, b) in [((50, 200), (100, 50)), ((50, 100), (100, 150))] {
            let faults = format!("{}{}", line(a.0, a.1), line(b.0, b.1));
            let (received, outcome) = run_traffic(DATAGRAM_PATTERN, 3, &faults, 2);
            let over = first_fault_window_us(&outcome).0 + 200_000;
            let after: Vec<&ReceivedMessage> =
                received.iter().filter(|h| h.sent_us > over + MAX_NORMAL_LATENCY_US).collect();
            assert!(after.len() > 500, "{kind}: {}", after.len());
            assert!(
                after.iter().all(|h| h.is_intact && h.latency_us() < MAX_NORMAL_LATENCY_US),
                "{kind}"
            );
            let mut of: BTreeMap<(u64, u64), Vec<u64>> = BTreeMap::new();
            after.iter().for_each(|h| of.entry((h.from, h.to)).or_default().push(h.sequence));
            assert_eq!(of.len(), 6, "{kind}: a link delivers nothing");
            for numbers in of.values_mut() {
                numbers.sort_unstable();
                assert!(numbers.windows(2).all(|w| w[1] == w[0] + 1), "{kind}: {numbers:?}");
            }
        }
    }
}

/// All kinds together, with random parameters. All corruption is caught, because the test node
/// would trust corrupt data.
const ALL_LINK_FAULTS_TOML: &str = r#"
frames_duplicated share=1%..60% within=1ms..100ms direction=both|out|in
frames_reordered share=1%..60% by=1ms..100ms
frames_corrupted share=1%..20% caught=100%
link_flaps period=10ms..100ms down=10%..90%
network_bridge
network_ring
link_holds direction=both|out|in
link_half_open direction=both|out|in
link_grey factor=10..1000 loss=0%..20%
class_lossy class=odd|even share=50%..100%
requests_late class=odd|even
connection_reset share=10%..100% every=0ns|30ms
reader_slow rate=0B/s|10KB/s|100KB/s
crash
"#;

proptest! {
    #![proptest_config(ProptestConfig { cases: 16, ..ProptestConfig::default() })]

    #[test]
    fn saved_plan_replays_to_the_same_digest(seed in 0u64..10_000) {
        let lines = faults_toml("when=0ms..500ms lasts=10ms..200ms times=1..2", ALL_LINK_FAULTS_TOML);
        let (registry, _) = registry_with_traffic_node(RECONNECTING_PATTERN);
        let scenario = IDLE_SCENARIO.build(registry, &lines);
        let sampled = run_expecting_pass(&scenario, registry, &Options::seed(seed));
        let again = replay_saved_plan(&scenario, registry, (&sampled, seed), 12);
        prop_assert_eq!(total_effects(&again), total_effects(&sampled));
        prop_assert_eq!(again.digest, sampled.digest);
    }
}
