//! Tests of the reasons reported for faults that had no effect, and of faults that fire at every
//! occurrence of an event.

use std::collections::BTreeSet;
use std::time::Duration;

use host::Event;
use host::unit::Ratio;

use super::{registry, scenario, waits};
use crate::event::KernelEvent;
use crate::fault::{Control, Fault};
use crate::outcome::{Class, Why};
use crate::plan::Plan;
use crate::registry::{NoParams, Registry, fault};
use crate::run::{Options, leak, run};

/// A test fault: a process crash, a power loss with torn writes, or a disk wipe (which
/// `[tolerates]` must allow).
enum Harm {
    Crash,
    Tear,
    Wipe,
}

impl Fault for Harm {
    fn begin(&self, control: &mut Control<'_>, hosts: &[usize]) -> String {
        for host in hosts {
            match self {
                Harm::Crash => control.crash(*host),
                Harm::Wipe => drop(control.wipe_disk(*host)),
                Harm::Tear => control.torn_power_loss(*host, 512, Ratio(0), Ratio(0)),
            }
        }
        String::new()
    }

    fn end(&self, control: &mut Control<'_>, hosts: &[usize]) {
        for host in hosts {
            match self {
                Harm::Wipe => control.unwipe(*host),
                Harm::Crash | Harm::Tear => control.boot(*host),
            }
        }
    }
}

fn vocabulary() -> Registry {
    let node = |host: host::Host, _| async move {
        loop {
            host.clock().sleep(Duration::from_millis(100)).await;
        }
    };
    let faults = vec![
        fault("crash", "For tests.", |_: NoParams| Harm::Crash),
        fault("wipe", "For tests.", |_: NoParams| Harm::Wipe),
        fault("tear", "For tests.", |_: NoParams| Harm::Tear),
    ];
    Registry { faults, ..registry(node) }
}

/// Returns a scenario with three hosts, one second of load and the given faults.
fn text(faults: &[&str]) -> String {
    waits("1s", 3) + &faults.concat()
}

fn one(kind: &str, rest: &str) -> String {
    format!("[[fault]]\nkind = \"{kind}\"\n{rest}\n")
}

#[test]
fn ineffective_fault_reports_its_reason() {
    let registry = leak(vocabulary());
    let idle = |faults: &[String]| {
        let scenario = scenario(registry, &text(&[&faults.concat()]));
        let outcome = run(&scenario, registry, &Options::seed(5)).unwrap();
        let told = outcome.idle.iter().map(|idle| (idle.kind.clone(), idle.why, idle.text.clone()));
        told.collect::<Vec<_>>()
    };
    let told = |kind: &str, why, text: &str| vec![(kind.to_string(), why, text.to_string())];
    let crash = one("crash", "on = \"n2\"\nwhen = \"100ms\"");
    assert_eq!(idle(std::slice::from_ref(&crash)), []);
    assert_eq!(
        idle(&[one("wipe", "on = \"n2\"")]),
        told("wipe", Why::Spared, "skipped n2: over the [tolerates] limit (forgets = 0)")
    );
    assert_eq!(
        idle(&[one("wipe", "on = \"n2\""), "[tolerates]\nforgets = 1\n".to_string()]),
        [],
        "wiping an empty disk has an effect, because it stops the node"
    );
    assert_eq!(
        idle(&[one("tear", "on = \"n2\"")]),
        [],
        "a power loss has an effect even with nothing to tear"
    );
    assert_eq!(
        idle(&[crash.clone(), one("tear", "on = \"n2\"\nwhen = \"200ms\"")]),
        told("tear", Why::Down, "n2 was down")
    );
    assert_eq!(
        idle(&[crash.clone(), one("crash", "on = \"n2\"\nwhen = \"200ms\"")]),
        told("crash", Why::Down, "n2 was down")
    );
    assert_eq!(
        idle(&[one("crash", "on = \"leader\"")]),
        told("crash", Why::Nobody, "`leader` matched no host at that time")
    );
    assert_eq!(
        idle(&[one("crash", "when = \"2s\"")]),
        told("crash", Why::Late, "the load phase ended before it was due")
    );
    let after = |event: &str, nth: u64| {
        one("crash", &format!("on = \"n1\"\nwhen = {{ event = \"{event}\", nth = {nth} }}"))
    };
    assert_eq!(
        idle(&[after("renamed", 1)]),
        told("crash", Why::NoEvent, "no renamed event occurred")
    );
    let died = KernelEvent::Crashed { tasks: 1 }.word();
    assert_eq!(
        idle(&[crash, after(died, 4)]),
        told("crash", Why::NoEvent, &format!("{died} #4 never occurred (only 1 seen)"))
    );
}

/// Every boot triggers another crash of that host, each with a separately sampled delay.
#[test]
fn each_trigger_fires_at_every_occurrence_and_replays() {
    let registry = leak(vocabulary());
    let first = one("crash", "on = \"n2\"\nwhen = \"50ms\"\nlasts = \"20ms\"");
    let ran = |when: &str, rest: &str, plan: Option<Plan>| {
        let each = one("crash", &format!("on = \"there\"\nwhen = {{ {when} }}\n{rest}"));
        let scenario = scenario(registry, &text(&[&first, &each]));
        run(&scenario, registry, &Options { plan, ..Options::seed(5) }).unwrap()
    };
    let booted = "event = \"booted\", nth = \"each\", after = \"0ms..30ms\"";
    let lasts = "lasts = \"20ms\"";
    let seen = ran(booted, lasts, None);
    let strikes = &seen.fired[1..];
    assert!(strikes.len() > 12, "{}", strikes.len());
    assert!(strikes.iter().all(|line| line.hosts == ["n2"] && line.lasts == 20_000_000));
    let apart: BTreeSet<u64> = strikes.windows(2).map(|pair| pair[1].at - pair[0].at).collect();
    assert!(apart.len() > 8, "each has its own delay: {apart:?}");
    assert!(strikes[2].trigger.starts_with("booted #3 + "), "{}", strikes[2].trigger);
    let struck = strikes.len() as u64 + 1;
    // The last repeat may have been due after the load phase ended.
    assert!(seen.faults[0].fired == struck && seen.faults[0].drawn <= struck + 1);
    let file = Plan::parse("plan.toml", &seen.plan().artifact(), registry, 3).unwrap();
    assert_eq!(ran(booted, lasts, Some(file)).digest, seen.digest);

    assert_eq!(ran(booted, &format!("times = 3\n{lasts}"), None).fired.len(), 4);
    let overlap = ran("event = \"crashed\", nth = \"each\"", "", None);
    assert_eq!(
        overlap.fired.len(),
        2,
        "a host that is down is not crashed again: {:?}",
        overlap.fired
    );
    let itself = ran("event = \"fault\", nth = \"each\"", "", None);
    assert_eq!(itself.class, Some(Class::Livelock), "{:?}", itself.violations);
}
