//! Property tests of a host's clocks. The monotonic clock never goes backwards when the drift
//! changes, a timer computed with `true_time` fires at exactly the first nanosecond at or after its
//! deadline, and a wall clock step does not affect the monotonic clock.

use host::Mono;
use proptest::prelude::*;

use super::clock::HostClock;

fn drift_schedule_strategy() -> impl Strategy<Value = Vec<(u64, i64)>> {
    prop::collection::vec((0u64..10_000_000_000, -1_200_000i64..2_000_000), 0..10)
}

proptest! {
    #[test]
    fn monotonic_clock_never_goes_backwards(
        origin in 0u64..1 << 60, drifts in drift_schedule_strategy(),
        offsets in prop::collection::vec(0u64..5_000, 0..5),
    ) {
        let mut clock = HostClock::new(origin, 0, 0);
        let mut now = 0;
        let mut last = clock.mono(0);
        prop_assert_eq!(last, Mono(origin));
        for (dt, ppm) in drifts {
            for offset in &offsets {
                let reading = clock.mono(now + (*offset).min(dt));
                prop_assert!(reading >= clock.mono(now));
            }
            now += dt;
            let before = clock.mono(now);
            prop_assert!(before >= last);
            clock.set_drift(now, ppm);
            prop_assert_eq!(clock.mono(now), before);
            last = before;
        }
    }

    #[test]
    fn timer_fires_exactly_at_its_deadline(
        origin in 0u64..1 << 60, drifts in drift_schedule_strategy(), ahead in 0u64..1 << 40,
    ) {
        let mut clock = HostClock::new(origin, 0, 0);
        let mut now = 0;
        for (dt, ppm) in drifts {
            now += dt;
            clock.set_drift(now, ppm);
        }
        let wanted = Mono(clock.mono(now).0 + ahead);
        let at = clock.true_time(wanted);
        prop_assert!(at >= now);
        prop_assert!(clock.mono(at) >= wanted);
        prop_assert!(at == now || clock.mono(at - 1) < wanted);
        prop_assert_eq!(clock.true_time(Mono::NEVER), u64::MAX);
    }

    #[test]
    fn stopped_clock_resumes_from_the_value_it_stopped_at(
        origin in 0u64..1 << 60, ppm in -900_000i64..900_000, before in 0u64..1 << 40,
        stopped_ns in 0u64..1 << 40, after in 0u64..1 << 40, ahead in 1u64..1 << 40,
    ) {
        let mut clock = HostClock::new(origin, 0, 0);
        clock.set_drift(0, ppm);
        let reference = clock.clone();
        clock.stop(before);
        let at_stop = clock.mono(before);
        let wall = clock.wall(before);
        prop_assert_eq!(at_stop, reference.mono(before));
        prop_assert_eq!((clock.mono(before + stopped_ns), clock.wall(before + stopped_ns)), (at_stop, wall));
        prop_assert_eq!(clock.true_time(Mono(at_stop.0 + ahead)), u64::MAX);
        prop_assert!(clock.true_time(at_stop) <= before);
        clock.unstop(before + stopped_ns);
        prop_assert_eq!(clock.mono(before + stopped_ns + after), reference.mono(before + after));
        let at = clock.true_time(Mono(at_stop.0 + ahead));
        prop_assert!(at >= before + stopped_ns && clock.mono(at).0 >= at_stop.0 + ahead);
    }

    #[test]
    fn suspend_advances_the_clocks_but_not_timers(
        ppm in -900_000i64..900_000, before in 0u64..1 << 40, sleeps in 0u64..1 << 40,
        after in 0u64..1 << 40,
    ) {
        let mut clock = HostClock::new(5, 1 << 50, 0);
        clock.set_drift(0, ppm);
        let reference = clock.clone();
        clock.suspend(before);
        clock.suspend(before + sleeps / 2);
        clock.resume_from_suspend(before + sleeps);
        let now = before + sleeps + after;
        prop_assert_eq!((clock.mono(now), clock.wall(now)), (reference.mono(now), reference.wall(now)));
        let slept = reference.mono(before + sleeps).0 - reference.mono(before).0;
        prop_assert_eq!((clock.total_suspended_ns(now), clock.total_suspended_ns(now + 99)), (slept, slept));
    }

    #[test]
    fn setting_the_same_drift_again_has_no_effect(
        ppm in -900_000i64..900_000, times in prop::collection::vec(0u64..1_000_000, 1..50),
    ) {
        let mut often = HostClock::new(5, 0, 0);
        often.set_drift(0, ppm);
        let once = often.clone();
        let mut now = 0;
        for dt in times {
            now += dt;
            often.set_drift(now, ppm);
            prop_assert_eq!(often.mono(now + 77), once.mono(now + 77));
        }
    }

    #[test]
    fn wall_clock_step_does_not_affect_monotonic_clock(
        at in 0u64..1 << 50, step in -(1i64 << 40)..1 << 40, offset in -999i64..999,
    ) {
        let mut clock = HostClock::new(1 << 33, 1 << 60, offset);
        let mono = clock.mono(at);
        let wall = clock.wall(at);
        prop_assert_eq!(wall.0, ((1u64 << 60) + at).checked_add_signed(offset).unwrap());
        clock.step_wall(step);
        prop_assert_eq!(clock.mono(at), mono);
        prop_assert_eq!(clock.wall(at).0, wall.0.checked_add_signed(step).unwrap());
    }
}
