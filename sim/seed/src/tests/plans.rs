//! Tests of the reasons reported for faults that had no effect, and of faults that fire at every
//! occurrence of an event.

use std::collections::BTreeSet;
use std::time::Duration;

use host::Event;
use host::unit::Ratio;
use record::event::KernelEvent;

use super::{idle_scenario_text, parse_scenario, registry_with_node};
use crate::fault::{Fault, FaultControl};
use crate::outcome::{FailureClass, NoEffectReason};
use crate::plan::Plan;
use crate::registry::{NoParams, Registry, define_fault};
use crate::run::{Hooks, Options, leak, run_seed};

/// A test fault: a process crash, a power loss with torn writes, or a disk wipe (which
/// `[tolerates]` must allow).
enum TestFault {
    Crash,
    TornPowerLoss,
    WipeDisk,
}

impl Fault for TestFault {
    fn begin(&self, control: &mut FaultControl<'_>, hosts: &[usize]) -> String {
        for host in hosts {
            match self {
                TestFault::Crash => control.crash(*host),
                TestFault::WipeDisk => drop(control.wipe_disk(*host)),
                TestFault::TornPowerLoss => control.torn_power_loss(*host, 512, Ratio(0), Ratio(0)),
            }
        }
        String::new()
    }

    fn end(&self, control: &mut FaultControl<'_>, hosts: &[usize]) {
        for host in hosts {
            match self {
                TestFault::WipeDisk => control.boot_after_wipe(*host),
                TestFault::Crash | TestFault::TornPowerLoss => control.boot(*host),
            }
        }
    }
}

fn test_registry() -> Registry {
    let node = |host: host::Host, _| async move {
        loop {
            host.clock().sleep(Duration::from_millis(100)).await;
        }
    };
    let faults = vec![
        define_fault("crash", "For tests.", |_: NoParams| TestFault::Crash),
        define_fault("wipe", "For tests.", |_: NoParams| TestFault::WipeDisk),
        define_fault("tear", "For tests.", |_: NoParams| TestFault::TornPowerLoss),
    ];
    Registry { faults, ..registry_with_node(node) }
}

/// Returns a scenario with three hosts, one second of load and the given faults.
fn scenario_text(faults: &[&str]) -> String {
    idle_scenario_text("1s", 3) + &faults.concat()
}

fn fault_toml(kind: &str, rest: &str) -> String {
    format!("[[fault]]\nkind = \"{kind}\"\n{rest}\n")
}

#[test]
fn ineffective_fault_reports_its_reason() {
    let registry = leak(test_registry());
    let ineffective = |faults: &[String]| {
        let scenario = parse_scenario(registry, &scenario_text(&[&faults.concat()]));
        let outcome = run_seed(&scenario, registry, &Options::seed(5), Hooks::default()).unwrap();
        let reason = outcome.idle.iter().map(|ineffective| {
            (ineffective.kind.clone(), ineffective.why, ineffective.text.clone())
        });
        reason.collect::<Vec<_>>()
    };
    let reason = |kind: &str, why, text: &str| vec![(kind.to_string(), why, text.to_string())];
    let crash = fault_toml("crash", "on = \"n2\"\nwhen = \"100ms\"");
    assert_eq!(ineffective(std::slice::from_ref(&crash)), []);
    assert_eq!(
        ineffective(&[fault_toml("wipe", "on = \"n2\"")]),
        reason(
            "wipe",
            NoEffectReason::Spared,
            "skipped n2: over the [tolerates] limit (forgets = 0)"
        )
    );
    assert_eq!(
        ineffective(&[fault_toml("wipe", "on = \"n2\""), "[tolerates]\nforgets = 1\n".to_string()]),
        [],
        "wiping an empty disk has an effect, because it stops the node"
    );
    assert_eq!(
        ineffective(&[fault_toml("tear", "on = \"n2\"")]),
        [],
        "a power loss has an effect even with nothing to tear"
    );
    assert_eq!(
        ineffective(&[crash.clone(), fault_toml("tear", "on = \"n2\"\nwhen = \"200ms\"")]),
        reason("tear", NoEffectReason::Down, "n2 was down")
    );
    assert_eq!(
        ineffective(&[crash.clone(), fault_toml("crash", "on = \"n2\"\nwhen = \"200ms\"")]),
        reason("crash", NoEffectReason::Down, "n2 was down")
    );
    assert_eq!(
        ineffective(&[fault_toml("crash", "on = \"leader\"")]),
        reason("crash", NoEffectReason::Nobody, "`leader` matched no host at that time")
    );
    assert_eq!(
        ineffective(&[fault_toml("crash", "when = \"2s\"")]),
        reason("crash", NoEffectReason::Late, "the load phase ended before it was due")
    );
    let after = |event: &str, nth: u64| {
        fault_toml("crash", &format!("on = \"n1\"\nwhen = {{ event = \"{event}\", nth = {nth} }}"))
    };
    assert_eq!(
        ineffective(&[after("renamed", 1)]),
        reason("crash", NoEffectReason::NoEvent, "no renamed event occurred")
    );
    let died = KernelEvent::Crashed { tasks: 1 }.word();
    assert_eq!(
        ineffective(&[crash, after(died, 4)]),
        reason(
            "crash",
            NoEffectReason::NoEvent,
            &format!("{died} #4 never occurred (only 1 seen)")
        )
    );
}

/// Every boot triggers another crash of that host, each with a separately sampled delay.
#[test]
fn each_trigger_fires_at_every_occurrence_and_replays() {
    let registry = leak(test_registry());
    let first = fault_toml("crash", "on = \"n2\"\nwhen = \"50ms\"\nlasts = \"20ms\"");
    let run_with = |when: &str, rest: &str, plan: Option<Plan>| {
        let each = fault_toml("crash", &format!("on = \"there\"\nwhen = {{ {when} }}\n{rest}"));
        let scenario = parse_scenario(registry, &scenario_text(&[&first, &each]));
        run_seed(&scenario, registry, &Options { plan, ..Options::seed(5) }, Hooks::default())
            .unwrap()
    };
    let booted = "event = \"booted\", nth = \"each\", after = \"0ms..30ms\"";
    let lasts = "lasts = \"20ms\"";
    let outcome = run_with(booted, lasts, None);
    let repeats = &outcome.fired[1..];
    assert!(repeats.len() > 12, "{}", repeats.len());
    assert!(repeats.iter().all(|fault| fault.hosts == ["n2"] && fault.lasts == 20_000_000));
    let intervals: BTreeSet<u64> = repeats.windows(2).map(|pair| pair[1].at - pair[0].at).collect();
    assert!(intervals.len() > 8, "each has its own delay: {intervals:?}");
    assert!(repeats[2].trigger.starts_with("booted #3 + "), "{}", repeats[2].trigger);
    let fired_count = repeats.len() as u64 + 1;
    // The last repeat may have been due after the load phase ended.
    assert!(outcome.faults[0].fired == fired_count && outcome.faults[0].drawn <= fired_count + 1);
    let file = Plan::parse("plan.toml", &outcome.plan().to_toml(), registry, 3).unwrap();
    assert_eq!(run_with(booted, lasts, Some(file)).digest, outcome.digest);

    assert_eq!(run_with(booted, &format!("times = 3\n{lasts}"), None).fired.len(), 4);
    let overlap = run_with("event = \"crashed\", nth = \"each\"", "", None);
    assert_eq!(
        overlap.fired.len(),
        2,
        "a host that is down is not crashed again: {:?}",
        overlap.fired
    );
    let self_triggering = run_with("event = \"fault\", nth = \"each\"", "", None);
    assert_eq!(
        self_triggering.class,
        Some(FailureClass::Livelock),
        "{:?}",
        self_triggering.violations
    );
}
