//! What faults put on models comes off again: whatever overlaps, in whatever order it ends.

use std::time::Duration;

use host::Host;
use host::unit::{Rate, Ratio, Size};
use proptest::prelude::*;

use super::told;
use crate::Time;
use crate::shared::Plugin;
use crate::workload::Urge;
use crate::world::{Slow, Steal, Trick, What, World};

/// Faults at work under a line of the plan: what each is drawn from, how it begins, and how it ends.
macro_rules! acts {
    (|$world:ident, $line:ident| $(
        $name:ident $(($value:ident: $kind:ty = $drawn:expr))? => $begin:expr, $end:expr;
    )*) => {
        #[derive(Clone, Copy, Debug)]
        enum Act {
            $( $name $(($kind))?, )*
        }

        impl Act {
            fn begin(self, $world: &mut World, $line: usize) {
                match self { $( Act::$name $(($value))? => { $begin; } )* }
            }

            fn end(self, $world: &mut World, $line: usize) {
                match self { $( Act::$name { .. } => { $end; } )* }
            }
        }

        fn act() -> impl Strategy<Value = Act> {
            prop_oneof![$( acts!(@drawn $name $($drawn)?) ),*]
        }
    };
    (@drawn $name:ident) => { Just(Act::$name) };
    (@drawn $name:ident $drawn:expr) => { ($drawn).prop_map(Act::$name) };
}

acts! { |world, line|
    SlowLink(slow: (u64, u64) = (0u64..1_000_000, 0u64..3_000_000_000)) =>
        world.slow_link(0, 1, line, Slow { adds_ns: slow.0, bandwidth: Rate(slow.1) }),
        world.unslow_link(0, 1, line);
    Loss(ppm: u32 = 0u32..=1_000_000) =>
        world.lose_frames(0, 1, line, (Ratio(ppm), Time::MAX)), world.keep_frames(0, 1, line);
    Cut => world.cut(0, 1, line), world.heal(0, 1, line);
    Hold => world.hold_link(0, 1, line), world.release_link(0, 1, line);
    Forget => world.forget_connections(0, 1, line), world.know_connections(0, 1, line);
    Duplicate(ppm: u32 = 0u32..=1_000_000) =>
        world.put_trick(0, 1, Trick {
            line,
            key: 7,
            what: What::Duplicate { share: Ratio(ppm), within_ns: 5 },
        }),
        world.spare_frames(0, 1, line);
    SlowReader(rate: u64 = 0u64..1_000_000) =>
        world.slow_reader(0, line, Rate(rate)), world.unslow_reader(0, line);
    SlowDisk(factor: u64 = 2u64..2_000_000) =>
        world.slow_disk(0, line, factor), world.unslow_disk(0, line);
    FullDisk(leaves: u64 = 0u64..1_000_000) =>
        world.fill_disk(0, line, Size(leaves)), world.unfill_disk(0, line);
    // Twelve of them add up to less than half, so that the node's sleeps end within the load.
    Drift(ppm: i64 = -40_000i64..40_000) =>
        world.drift_clock(0, line, ppm), world.undrift_clock(0, line);
    Step(ns: i64 = -1i64 << 45..1 << 45) =>
        world.step_clock(0, line, ns), world.unstep_clock(0, line);
    Strobe(ns: i64 = -1i64 << 45..1 << 45) =>
        world.strobe_clock(0, line, ns), world.unstep_clock(0, line);
    // On the other host, for the node of this one sleeps.
    Stop => world.stop_clock(1, line), world.unstop_clock(1, line);
    Sleep => world.stop_timers(1, line), world.start_timers(1, line);
    Coarse(ns: u64 = 1u64..2_000_000) =>
        world.coarsen_clock(0, line, ns), world.uncoarsen_clock(0, line);
    Late(ns: u64 = 0u64..2_000_000) =>
        world.delay_timers(0, line, ns), world.undelay_timers(0, line);
    Steal(ppm: u32 = 0u32..900_000) =>
        world.steal_cores(0, line, Steal { share: Ratio(ppm), quantum_ns: 1_000, key: line as u64 }),
        world.return_cores(0, line);
    Urge(ns: u64 = 1u64..1_000_000) =>
        world.hosts[0].strain.urges.put(line, Urge::Hurry { within: Duration::from_nanos(ns) }),
        world.hosts[0].strain.urges.take(line);
}

/// What the models are set to.
#[derive(Debug, PartialEq)]
struct Setting {
    link: (u64, Ratio, Option<Rate>),
    /// Cut, held, somebody not heard; entries for single frames.
    silent: (bool, bool, bool, usize),
    reads_slowly: bool,
    speed: u32,
    room: u64,
    drift: i64,
    wall_less_mono: u64,
    other_goes: bool,
    other_sleeps: bool,
    reads_finely: bool,
    cores: u32,
    timer: u64,
    urged: bool,
}

fn setting(world: &mut World) -> Setting {
    let timer = world.timer_late(0, 7);
    let now = world.now();
    let reads_finely = world.read_mono(0) == world.hosts[0].clock.mono(now);
    let link = &world.links.links[world.links.index(0, 1)];
    let host = &world.hosts[0];
    let now = world.now();
    Setting {
        link: (link.extra_latency_ns, link.loss_at(now), link.bandwidth),
        silent: (
            world.links.is_cut(0, 1),
            world.links.is_held(0, 1),
            world.links.any_silent(),
            world.links.tricky,
        ),
        reads_slowly: host.strain.reader_is_slow(),
        speed: world.devices[host.device].share.speed(),
        room: host.files.space_left(),
        drift: host.clock.drift_ppm(),
        wall_less_mono: host.clock.wall(now).0 - host.clock.mono(now).0,
        other_goes: world.hosts[1].clock.mono(now + 1_000_000) > world.hosts[1].clock.mono(now),
        other_sleeps: world.hosts[1].clock.is_asleep(),
        reads_finely,
        cores: host.cpu.speed(),
        timer,
        urged: !host.strain.urges.is_empty(),
    }
}

/// Runs `acts`, each from its begin to its end, `order` deciding what comes next; returns what the
/// models were set to before, in the middle and after.
fn settings(acts: Vec<Act>, order: Vec<usize>) -> Vec<Setting> {
    told(("500ms", 2, 1, ""), move |host: Host, told| {
        let acts = acts.clone();
        let order = order.clone();
        async move {
            let shared = *madsim::plugin::simulator::<Plugin>().shared;
            if host.name() == "n1" {
                let mut open: Vec<usize> = Vec::new();
                let tell = || told.lock().unwrap().push(setting(&mut shared.world()));
                shared.world().effects = vec![0; acts.len() + 1];
                tell();
                for (line, act) in acts.iter().enumerate() {
                    act.begin(&mut shared.world(), line);
                    open.push(line);
                    host.clock().sleep(Duration::from_micros(700)).await;
                    if order[line].is_multiple_of(3) {
                        let line = open.remove(order[line] % open.len());
                        acts[line].end(&mut shared.world(), line);
                    }
                }
                tell();
                for pick in order {
                    if open.is_empty() {
                        break;
                    }
                    let line = open.remove(pick % open.len());
                    acts[line].end(&mut shared.world(), line);
                    host.clock().sleep(Duration::from_micros(300)).await;
                }
                tell();
            }
            std::future::pending().await
        }
    })
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 48, ..ProptestConfig::default() })]

    #[test]
    fn overlapping_faults_leave_the_models_as_they_were(
        acts in prop::collection::vec(act(), 1..12), order in prop::collection::vec(0usize..64, 12),
    ) {
        let found = settings(acts, order);
        prop_assert_eq!(found.len(), 3, "the node did not come to its end");
        prop_assert_eq!(&found[2], &found[0]);
    }
}

#[test]
fn what_overlaps_adds_up_or_the_worst_counts() {
    let acts = vec![
        Act::SlowLink((5, 900)),
        Act::SlowLink((7, 0)),
        Act::SlowLink((1, 800)),
        Act::Loss(10),
        Act::Loss(30),
        Act::Loss(20),
        Act::SlowDisk(4),
        Act::SlowDisk(8),
        Act::FullDisk(500),
        Act::FullDisk(100),
        Act::Drift(3_000),
        Act::Drift(-1_000),
    ];
    let found = settings(acts, vec![1; 12]);
    let middle = &found[1];
    assert_eq!(middle.link, (13, Ratio(30), Some(Rate(800))));
    assert_eq!((middle.speed, middle.room), (125_000, 100));
    assert_eq!(middle.drift - found[0].drift, 2_000);
}
