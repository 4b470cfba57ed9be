//! Ending a fault undoes its effect on the models, however the faults overlap and in whatever order
//! they end.

use std::time::Duration;

use host::Host;
use host::unit::{Rate, Ratio, Size};
use proptest::prelude::*;

use super::run_and_collect_reports;
use crate::fault::FaultControl;
use crate::shared::MadsimPlugin;
use crate::workload::{RetryOverride, RetryOverrides};
use crate::world::World;

/// Defines the faults under test: for each, a strategy for its parameter and the calls that begin
/// and end it.
macro_rules! fault_actions {
    (|$control:ident| $(
        $name:ident $(($value:ident: $kind:ty = $drawn:expr))? => $begin:expr, $end:expr;
    )*) => {
        #[derive(Clone, Copy, Debug)]
        enum FaultAction {
            $( $name $(($kind))?, )*
        }

        impl FaultAction {
            fn begin(self, world: &mut World, line: usize) {
                let mut $control = FaultControl::new(world, line, line as u64, 0);
                match self { $( FaultAction::$name $(($value))? => { $begin; } )* }
            }

            fn end(self, world: &mut World, line: usize) {
                let mut $control = FaultControl::new(world, line, line as u64, 0);
                match self { $( FaultAction::$name { .. } => { $end; } )* }
            }
        }

        fn act() -> impl Strategy<Value = FaultAction> {
            prop_oneof![$( fault_actions!(@drawn $name $($drawn)?) ),*]
        }
    };
    (@drawn $name:ident) => { Just(FaultAction::$name) };
    (@drawn $name:ident $drawn:expr) => { ($drawn).prop_map(FaultAction::$name) };
}

fault_actions! { |control|
    SlowLink(slow: (u64, u64) = (0u64..1_000_000, 0u64..3_000_000_000)) =>
        control.slow_link(0, 1, slow.0, Rate(slow.1)), control.unslow_link(0, 1);
    PacketLoss(ppm: u32 = 0u32..=1_000_000) =>
        control.lose_frames(0, 1, Ratio(ppm)), control.undo_lose_frames(0, 1);
    Partition => control.cut(0, 1), control.heal(0, 1);
    HoldLink => control.hold_link(0, 1), control.release_link(0, 1);
    ForgetConnections => control.blackhole_connections(0, 1), control.unblackhole_connections(0, 1);
    DuplicateMessages(ppm: u32 = 0u32..=1_000_000) =>
        control.duplicate_frames(0, 1, Ratio(ppm), 5), control.end_message_fault(0, 1);
    SlowReader(rate: u64 = 0u64..1_000_000) =>
        control.slow_reader(0, Rate(rate)), control.unslow_reader(0);
    SlowDisk(factor: u64 = 2u64..2_000_000) => control.slow_disk(0, factor), control.unslow_disk(0);
    FullDisk(leaves: u64 = 0u64..1_000_000) =>
        control.fill_disk(0, Size(leaves)), control.unfill_disk(0);
    // Twelve drifts add up to less than 50%, so the node's sleeps finish within the load phase.
    ClockDrift(ppm: i64 = -40_000i64..40_000) => control.drift_clock(0, ppm), control.undrift_clock(0);
    ClockStep(ns: i64 = -1i64 << 45..1 << 45) => control.step_clock(0, ns), control.unstep_clock(0);
    ClockStrobe(ns: i64 = -1i64 << 45..1 << 45) => control.strobe_clock(0, ns), control.unstep_clock(0);
    // Applied to the other host, because the node on host 0 needs its timers.
    StopClock => control.stop_clock(1), control.unstop_clock(1);
    SuspendHost => control.stop_timers(1), control.start_timers(1);
    CoarseClock(ns: u64 = 1u64..2_000_000) => control.coarsen_clock(0, ns), control.uncoarsen_clock(0);
    LateTimers(ns: u64 = 0u64..2_000_000) => control.delay_timers(0, ns), control.undelay_timers(0);
    CpuSteal(ppm: u32 = 0u32..900_000) =>
        control.steal_cores(0, Ratio(ppm), 1_000), control.return_cores(0);
    RetryHint(ns: u64 = 1u64..1_000_000) =>
        control.set_retry_override(CLIENT_HOST_INDEX, RetryOverride::Hurry { within: Duration::from_nanos(ns) }), control.clear_retry_overrides();
}

/// The index of the only client host, which follows the two nodes.
const CLIENT_HOST_INDEX: usize = 2;

/// The model parameters that faults can change.
#[derive(Debug, PartialEq)]
struct FaultAffectedState {
    link_params: (u64, Ratio, Option<Rate>),
    /// (partitioned, partitioned or held, some node is unreachable from another, number of
    /// per-message faults).
    network_fault_state: (bool, bool, bool, usize),
    reads_slowly: bool,
    disk_speed: u32,
    free_space: u64,
    clock_drift_ppm: i64,
    wall_minus_mono: u64,
    peer_clock_runs: bool,
    peer_is_suspended: bool,
    clock_is_precise: bool,
    cpu_speed: u32,
    timer_delivery_time: u64,
    client_retry_overrides: RetryOverrides,
}

fn capture_affected_state(world: &mut World) -> FaultAffectedState {
    let World { env, network, storage, cpus, clocks, .. } = world;
    let now = env.now();
    let timer_delivery_time = clocks[0].sample_timer_delivery(env, 7);
    let link = network.link_model((0, 1));
    let clock = clocks[0].full_resolution();
    let other = clocks[1].full_resolution();
    FaultAffectedState {
        link_params: (link.extra_latency_ns, link.loss_at(now), link.bandwidth),
        network_fault_state: (
            link.is_cut(),
            network.is_blocked((0, 1)),
            network.any_node_is_unreachable(env),
            network.active_message_fault_count(),
        ),
        reads_slowly: network.reads_slowly(0),
        disk_speed: storage.first_device_mut(0).speed_ppm(),
        free_space: storage.disk(0).files().free_bytes(),
        clock_drift_ppm: clock.drift_ppm(),
        wall_minus_mono: clock.wall(now).0 - clock.mono(now).0,
        peer_clock_runs: other.mono(now + 1_000_000) > other.mono(now),
        peer_is_suspended: other.is_suspended(),
        clock_is_precise: clocks[0].read_mono(env) == clock.mono(now),
        cpu_speed: cpus.speed_ppm(0),
        timer_delivery_time,
        client_retry_overrides: env.faults.observe_retry_hints(CLIENT_HOST_INDEX),
    }
}

/// Begins and ends every fault in `faults`, interleaved according to `order`. Returns the model
/// state before the first begins, after the last begins, and after all have ended.
fn model_states_around_faults(
    faults: Vec<FaultAction>,
    order: Vec<usize>,
) -> Vec<FaultAffectedState> {
    run_and_collect_reports(("500ms", 2, 1, ""), move |host: Host, reports| {
        let faults = faults.clone();
        let order = order.clone();
        async move {
            let shared = *madsim::plugin::simulator::<MadsimPlugin>().shared;
            if host.name() == "n1" {
                let mut active: Vec<usize> = Vec::new();
                let report =
                    || reports.lock().unwrap().push(capture_affected_state(&mut shared.world()));
                shared.world().env.faults.set_plan_len(faults.len());
                report();
                for (index, act) in faults.iter().enumerate() {
                    act.begin(&mut shared.world(), index);
                    active.push(index);
                    host.clock().sleep(Duration::from_micros(700)).await;
                    if order[index].is_multiple_of(3) {
                        let index = active.remove(order[index] % active.len());
                        faults[index].end(&mut shared.world(), index);
                    }
                }
                report();
                for pick in order {
                    if active.is_empty() {
                        break;
                    }
                    let index = active.remove(pick % active.len());
                    faults[index].end(&mut shared.world(), index);
                    host.clock().sleep(Duration::from_micros(300)).await;
                }
                report();
            }
            std::future::pending().await
        }
    })
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 48, ..ProptestConfig::default() })]

    #[test]
    fn models_are_restored_after_overlapping_faults(
        acts in prop::collection::vec(act(), 1..12), order in prop::collection::vec(0usize..64, 12),
    ) {
        let found = model_states_around_faults(acts, order);
        prop_assert_eq!(found.len(), 3, "the node did not finish");
        prop_assert_eq!(&found[2], &found[0]);
    }
}

#[test]
fn overlapping_faults_add_up_or_the_worst_applies() {
    let acts = vec![
        FaultAction::SlowLink((5, 900)),
        FaultAction::SlowLink((7, 0)),
        FaultAction::SlowLink((1, 800)),
        FaultAction::PacketLoss(10),
        FaultAction::PacketLoss(30),
        FaultAction::PacketLoss(20),
        FaultAction::SlowDisk(4),
        FaultAction::SlowDisk(8),
        FaultAction::FullDisk(500),
        FaultAction::FullDisk(100),
        FaultAction::ClockDrift(3_000),
        FaultAction::ClockDrift(-1_000),
    ];
    let found = model_states_around_faults(acts, vec![1; 12]);
    let middle = &found[1];
    assert_eq!(middle.link_params, (13, Ratio(30), Some(Rate(800))));
    assert_eq!((middle.disk_speed, middle.free_space), (125_000, 100));
    assert_eq!(middle.clock_drift_ppm - found[0].clock_drift_ppm, 2_000);
}

#[test]
fn change_of_a_clock_rate_has_exactly_one_event() {
    let counts = run_and_collect_reports(("500ms", 1, 1, ""), |_, reports| async move {
        let mut world = madsim::plugin::simulator::<MadsimPlugin>().shared.world();
        world.env.faults.set_plan_len(1);
        for has_own_event in [false, true] {
            world.env.event_outbox.take_all();
            let mut control = FaultControl::new(&mut world, 0, 0, 0);
            control.drift_clock(0, -1_000);
            control.emit_fault_ended("drift", if has_own_event { &[0] } else { &[] });
            control.announce_clock_changes("drift");
            reports.lock().unwrap().push(world.env.event_outbox.take_all().len());
        }
        Ok(())
    });
    // The node returns, and so runs again after the heal phase restarts it.
    assert_eq!(counts, [1; 4]);
}
