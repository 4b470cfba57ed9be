//! Property tests of a link. Streams stay in order, no time window exceeds the bandwidth, no
//! message beats the minimum latency, partitions nest, and consecutive losses follow the loss rate.

use host::unit::{Quantiles, Rate, Ratio, parse_quantiles};
use proptest::prelude::*;

use super::link::{Link, LinkParams, TransmitOutcome};

const MIN_LATENCY_NS: u64 = 60_000;

fn link_params(bandwidth: u64, loss: u32) -> LinkParams {
    LinkParams {
        latency: parse_quantiles("p0 60us, p50 90us, p99 400us, p100 2ms").unwrap(),
        bandwidth: Rate(bandwidth),
        loss: Ratio(loss),
        retransmit_ns: 200_000_000,
        retransmit_max_ns: 2_000_000_000,
    }
}

fn any_messages() -> impl Strategy<Value = Vec<(u64, u64, u64, u64)>> {
    prop::collection::vec((0u64..500_000, 0u64..2_000_000, any::<u64>(), any::<u64>()), 1..50)
}

proptest! {
    #[test]
    fn stream_preserves_order(
        bandwidth in prop_oneof![Just(0), 1u64..1 << 32], loss in 0u32..500_000, messages in any_messages(),
    ) {
        let mut link = Link::new(link_params(bandwidth, loss));
        let mut now = 0;
        let mut last = 0;
        for (dt, bytes, latency, lost) in messages {
            now += dt;
            let outcome = link.transmit(now, bytes, latency, lost);
            let TransmitOutcome::Arrives(alone) = outcome else { continue };
            let at = Link::in_order(alone, 0, last);
            prop_assert!(at >= last);
            prop_assert!(at >= now + MIN_LATENCY_NS);
            last = at;
        }
    }

    #[test]
    fn constant_extra_delay_does_not_accumulate_on_a_stream(
        late in 0u64..1 << 30, loss in 0u32..500_000, messages in any_messages(),
    ) {
        let mut link = Link::new(link_params(0, loss));
        let mut now = 0;
        let mut last = 0;
        let mut alone = 0;
        for (dt, bytes, latency, lost) in messages {
            now += dt;
            let outcome = link.transmit(now, bytes, latency, lost);
            let TransmitOutcome::Arrives(at) = outcome else { continue };
            last = Link::in_order(at, late, last);
            alone = Link::in_order(at, 0, alone);
            prop_assert_eq!(last, alone + late);
        }
    }

    #[test]
    fn throughput_never_exceeds_bandwidth(bandwidth in 1u64..1 << 34, messages in any_messages()) {
        let mut params = link_params(bandwidth, 0);
        params.latency = Quantiles::default();
        let mut link = Link::new(params);
        let mut now = 0;
        // (arrival time, cumulative bytes). With zero latency, a message arrives as soon as it has
        // been transmitted.
        let mut sent: Vec<(u64, u64)> = Vec::new();
        for (dt, bytes, latency, lost) in messages {
            now += dt;
            let TransmitOutcome::Arrives(at) = link.transmit_datagram(now, bytes, latency, lost) else {
                panic!("a datagram was lost although the loss rate is zero");
            };
            prop_assert_eq!(link.backlog_ns(now), at - now);
            sent.push((at, sent.last().map_or(0, |s| s.1) + bytes));
        }
        for (i, first) in sent.iter().enumerate() {
            for later in &sent[i..] {
                let allowed = u128::from(later.0 - first.0) * u128::from(bandwidth) / 1_000_000_000;
                prop_assert!(u128::from(later.1 - first.1) <= allowed);
            }
        }
    }

    #[test]
    fn unlimited_link_adds_only_latency(bytes in any::<u64>(), draw in any::<u64>()) {
        let mut link = Link::new(link_params(0, 0));
        link.extra_latency_ns = 5;
        let expected = 1_000 + link.law.latency.sample_ns(draw) + 5;
        prop_assert_eq!(link.transmit(1_000, bytes, draw, 0), TransmitOutcome::Arrives(expected));
        prop_assert_eq!(Link::in_order(expected, 8, expected + 9), expected + 9);
        prop_assert_eq!(Link::in_order(expected, 10, expected + 9), expected + 10);
    }

    #[test]
    fn partition_holds_stream_messages_and_drops_datagrams(cuts in 1u32..5, messages in any_messages()) {
        let mut link = Link::new(link_params(1 << 20, 0));
        (0..cuts).for_each(|_| link.cut());
        for _ in 0..cuts {
            for (now, bytes, latency, lost) in &messages {
                let stream = link.transmit(*now, *bytes, *latency, *lost);
                let datagram = link.transmit_datagram(*now, *bytes, *latency, *lost);
                prop_assert_eq!((stream, datagram), (TransmitOutcome::Held, TransmitOutcome::Lost));
                prop_assert_eq!(link.backlog_ns(*now), 0);
            }
            link.heal();
        }
        prop_assert!(!link.is_cut());
        prop_assert!(matches!(link.transmit(0, 1, 0, 0), TransmitOutcome::Arrives(_)));
    }

    #[test]
    fn higher_loss_rate_never_reduces_delay(a in 0u32..1_000_000, b in 0u32..1_000_000, draw in any::<u64>()) {
        let arrival = |loss| match Link::new(link_params(0, loss)).transmit(0, 1, 0, draw) {
            TransmitOutcome::Arrives(at) => at,
            _ => u64::MAX,
        };
        prop_assert!(arrival(a.min(b)) <= arrival(a.max(b)));
    }
}

#[test]
fn consecutive_losses_follow_the_loss_rate() {
    let params = link_params(0, 250_000);
    let mut counts = [0u32; 4];
    let samples = 1u64 << 16;
    for i in 0..samples {
        let TransmitOutcome::Arrives(at) = Link::new(params.clone()).transmit(0, 1, 0, i << 48)
        else {
            continue;
        };
        let delay = (at - MIN_LATENCY_NS) / 200_000_000;
        // 0, 1, 1 + 2, 1 + 2 + 4 timeouts.
        if let Some(n) = [0, 1, 3, 7].iter().position(|d| *d == delay) {
            counts[n] += 1;
        }
    }
    // 3/4 of the messages are never lost. Each further count is a quarter of the previous one.
    assert_eq!(counts, [49_152, 12_288, 3_072, 768]);
}

#[test]
fn total_loss_behaves_like_a_partition() {
    let mut link = Link::new(link_params(0, 0));
    link.lossy = vec![(Ratio(1_000_000), u64::MAX)];
    assert_eq!(link.transmit(0, 1, 0, u64::MAX), TransmitOutcome::Held);
    assert_eq!(link.transmit_datagram(0, 1, 0, u64::MAX), TransmitOutcome::Lost);
}

#[test]
fn retransmission_after_the_fault_ends_is_not_lost() {
    let mut link = Link::new(link_params(0, 0));
    // Attempts come 0, 200, 600 and 1,400 ms after the first.
    for (until, delivered_ms) in [(0, 0), (1, 200), (201, 600), (600, 600), (601, 1_400)] {
        link.lossy = vec![(Ratio(0), u64::MAX), (Ratio(1_000_000), until * 1_000_000)];
        let arrives = TransmitOutcome::Arrives(delivered_ms * 1_000_000 + MIN_LATENCY_NS);
        assert_eq!(link.transmit(0, 1, 0, 0), arrives, "{until}");
    }
}

#[test]
fn retransmission_timeout_doubles_up_to_the_maximum() {
    let params = link_params(0, 0);
    let delays: Vec<u64> = (0..6).map(|n| params.retry_delay(n) / 1_000_000).collect();
    assert_eq!(delays, [200, 400, 800, 1_600, 2_000, 2_000]);
    assert_eq!(params.retry_delay(u32::MAX), 2_000_000_000);
}
