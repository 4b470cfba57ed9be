//! Tests for each verdict that the engine itself can give, and for the determinism of a seed.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use host::{IoClass as Traffic, OpenMode, Work};
use record::event::{KernelEvent, Phase};

use super::{parse_scenario, registry_with_node, run_scenario_text};
use crate::check::{
    Check, CheckView, Conclusion, EventFilter, Finding, LivenessStatus, ObservedEvent,
};
use crate::history::Trace;
use crate::outcome::{FailureClass, Verdict};
use crate::registry::{CheckDefinition, MakeCheck, PropertyKind, Registry};
use crate::run::{Hooks, Options, leak, run_seed};

const BASE_SCENARIO: &str = "duration = \"5s\"\nsettle = \"1s\"\n[cluster]\nnode = \"subject\"\nhosts = 3\n\
                    [[workload]]\nkind = \"waits\"\n";

#[test]
#[ignore = "slow tier"]
fn self_waking_task_is_a_livelock() {
    let node = |host: host::Host, _| async move {
        let thread = host.thread("main");
        host.thread("spin").spawn("spinner", async move {
            loop {
                thread.yield_now().await;
            }
        });
        std::future::pending().await
    };
    let outcome = run_scenario_text(registry_with_node(node), BASE_SCENARIO, 0);
    assert_eq!(outcome.class, Some(FailureClass::Livelock), "{:?}", outcome.violations);
    assert!(outcome.violations[0].text.contains("`spinner`"), "{:?}", outcome.violations);
    assert_eq!(outcome.exit_code(), 7);
}

#[test]
fn deadlock_names_the_blocked_tasks() {
    let node = |host: host::Host, _| async move {
        let listener = host.net().listen(&format!("{}:1", host.name()).as_str().into()).await?;
        listener.accept().await.map(drop)
    };
    let outcome = run_scenario_text(registry_with_node(node), BASE_SCENARIO, 0);
    assert_eq!(outcome.class, Some(FailureClass::Deadlock), "{:?}", outcome.violations);
    let text = &outcome.violations[0].text;
    assert!(text.contains("n2/main waits for an incoming connection"), "{text}");
}

#[test]
fn many_short_sleeps_all_complete() {
    let slept = Arc::new(AtomicU64::new(0));
    let count = slept.clone();
    let registry = leak(registry_with_node(move |host: host::Host, _| {
        let count = count.clone();
        async move {
            // Wait until the clients have started.
            host.clock().sleep(Duration::from_secs(2)).await;
            for n in 0..1_000 {
                host.clock().sleep(Duration::from_nanos(5_000 + n * 37 % 10_000)).await;
                count.fetch_add(1, Relaxed);
            }
            std::future::pending().await
        }
    }));
    let scenario = parse_scenario(registry, &BASE_SCENARIO.replace("hosts = 3", "hosts = 1"));
    for seed in 0..10 {
        run_seed(&scenario, registry, &Options::seed(seed), Hooks::default()).unwrap();
        assert_eq!(slept.swap(0, Relaxed), 1_000, "seed {seed}");
    }
}

#[test]
fn node_panic_fails_the_run_even_if_drop_panics() {
    struct PanicsOnDrop;
    impl Drop for PanicsOnDrop {
        fn drop(&mut self) {
            panic!("in drop");
        }
    }
    let node = |host: host::Host, _| async move {
        // Not on n2: a second panic during unwinding would abort the process.
        let _guard = (host.name() != "n2").then(|| PanicsOnDrop);
        host.clock().sleep(Duration::from_secs(2)).await;
        assert!(host.name() != "n2", "n2 has had enough");
        std::future::pending().await
    };
    let outcome = run_scenario_text(registry_with_node(node), BASE_SCENARIO, 0);
    assert_eq!((outcome.class, outcome.exit_code()), (Some(FailureClass::Panic), 3));
    assert!(outcome.violations[0].text.contains("n2 has had enough"), "{:?}", outcome.violations);
}

#[test]
fn memory_limit_fails_the_run() {
    let node = |host: host::Host, _| async move {
        let file = host.disk().open("f", OpenMode::Fresh).await?;
        loop {
            file.append(Traffic("wal"), vec![0; 1 << 20].into()).await?;
        }
    };
    let text = format!("{BASE_SCENARIO}[limits]\nmemory = \"64MiB\"\n");
    let outcome = run_scenario_text(registry_with_node(node), &text, 0);
    assert_eq!((outcome.class, outcome.exit_code()), (Some(FailureClass::Memory), 8));
}

#[test]
fn poll_limit_fails_the_run() {
    let node = |host: host::Host, _| async move {
        loop {
            host.clock().sleep(Duration::from_micros(10)).await;
        }
    };
    let text = format!("{BASE_SCENARIO}[limits]\npolls = 10000\n");
    let outcome = run_scenario_text(registry_with_node(node), &text, 0);
    assert_eq!((outcome.class, outcome.exit_code()), (Some(FailureClass::Time), 8));
}

#[test]
fn a_run_without_acknowledgements_is_vacuous() {
    let node = |_, _| std::future::pending();
    let text = BASE_SCENARIO.replace("waits", "idle") + "[check]\nmin_acks = 2\n";
    let outcome = run_scenario_text(registry_with_node(node), &text, 0);
    assert_eq!((outcome.verdict, outcome.exit_code()), (Verdict::Vacuous, 6));
}

/// Returns a registry with the given checks and one node that does nothing.
fn registry_with_checks(checks: &[(&'static str, PropertyKind, MakeCheck)]) -> Registry {
    let name = |(name, property, make): &(&'static str, PropertyKind, MakeCheck)| CheckDefinition {
        word: name,
        about: "For tests.",
        claim: *property,
        make: *make,
    };
    let checks = checks.iter().map(name).collect();
    Registry { checks, ..registry_with_node(|_, _| std::future::pending()) }
}

#[test]
fn undecided_check_gives_unknown_not_fail() {
    let registry = leak(registry_with_checks(&[("doubts", PropertyKind::Always, |_| {
        Ok(Box::new(StubCheck {
            undecided_reason: "there is too much of it",
            ..StubCheck::default()
        }))
    })]));
    let text =
        BASE_SCENARIO.replace("waits", "idle") + "[check]\nalways = [\"doubts\"]\nmin_acks = 0\n";
    let scenario = parse_scenario(registry, &text);
    let outcome = run_seed(&scenario, registry, &Options::seed(0), Hooks::default()).unwrap();
    assert_eq!((outcome.verdict, outcome.class, outcome.exit_code()), (Verdict::Unknown, None, 6));
    assert!(outcome.violations.is_empty(), "{:?}", outcome.violations);
    assert_eq!(outcome.undecided, ["doubts: there is too much of it"]);
    let muted = Options { mute: vec!["doubts".to_string()], ..Options::seed(0) };
    let outcome = run_seed(&scenario, registry, &muted, Hooks::default()).unwrap();
    assert_eq!((outcome.verdict, outcome.exit_code()), (Verdict::Pass, 0));
}

/// Computes a check's result at the start of the read-back phase.
type ReadBackCheckFn = fn(&CheckView<'_>) -> Result<(), Finding>;

/// A check with preset results. By default it passes.
#[derive(Default)]
struct StubCheck {
    /// If set, the check uses the read-back phase and returns this function's result.
    on_read_back: Option<ReadBackCheckFn>,
    /// The check's liveness condition never holds.
    liveness_never_holds: bool,
    cluster_recovered: Option<bool>,
    undecided_reason: &'static str,
}

impl Check for StubCheck {
    fn observe(&mut self, event: &ObservedEvent<'_>, view: &CheckView<'_>) -> Result<(), Finding> {
        match (event.get(), self.on_read_back) {
            (Some(KernelEvent::Phase(Phase::ReadBack)), Some(on_read_back)) => on_read_back(view),
            _ => Ok(()),
        }
    }

    fn conclude(&mut self, _: &CheckView<'_>) -> Conclusion {
        match self.undecided_reason {
            "" => Conclusion::Holds,
            why => Conclusion::Undecided(why.to_string()),
        }
    }

    fn standing(&self, _: &CheckView<'_>) -> LivenessStatus {
        if self.liveness_never_holds {
            LivenessStatus::Awaits("better times".into())
        } else {
            LivenessStatus::Holds
        }
    }

    fn is_back(&self, _: &CheckView<'_>) -> Option<bool> {
        self.cluster_recovered
    }

    fn reads_back(&self) -> bool {
        self.on_read_back.is_some()
    }
}

/// Returns a check whose liveness condition never holds. `recovered` is the check's report on
/// whether the cluster has recovered.
fn failing_liveness_check(recovered: Option<bool>) -> StubCheck {
    StubCheck { liveness_never_holds: true, cluster_recovered: recovered, ..StubCheck::default() }
}

/// A liveness check that fails first, and a safety check that then finds acknowledged data lost.
const FAILING_TEST_CHECKS: [(&str, PropertyKind, MakeCheck); 2] = [
    ("kept", PropertyKind::Always, |_| {
        let gone = |view: &CheckView<'_>| {
            assert!(view.is_recovery_overdue(), "the liveness check should have failed first");
            Err(Finding::on_host(0, "it is gone"))
        };
        Ok(Box::new(StubCheck { on_read_back: Some(gone), ..StubCheck::default() }))
    }),
    ("soon", PropertyKind::Eventually, |_| Ok(Box::new(failing_liveness_check(None)))),
];

#[test]
fn safety_violation_outranks_liveness_violation() {
    let text = BASE_SCENARIO.replace("waits", "idle") + "[check]\neventually = [\"soon\"]\n";
    let both = text.clone() + "always = [\"kept\"]\n";
    let registry = leak(registry_with_checks(&FAILING_TEST_CHECKS));
    let run_of = |text: &str| {
        let scenario = parse_scenario(registry, text);
        run_seed(&scenario, registry, &Options::seed(3), Hooks::default()).unwrap()
    };
    let late = run_of(&text);
    assert_eq!((late.class, late.exit_code()), (Some(FailureClass::Liveness), 2));
    let lost = run_of(&both);
    assert_eq!((lost.class, lost.exit_code()), (Some(FailureClass::Safety), 1));
    let found: Vec<&str> = lost.violations.iter().map(|v| v.check.as_str()).collect();
    assert_eq!(
        found,
        ["kept", "soon"],
        "the deciding violation should come first, and each should appear once"
    );
    assert!(lost.violations[0].at_ns > lost.violations[1].at_ns);
    assert_eq!((late.watched, lost.watched), (1, 2));
}

#[test]
fn liveness_violation_does_not_hide_data_loss_after_recovery() {
    let registry = leak(registry_with_checks(&[
        ("kept", PropertyKind::Always, |_| {
            // Unreadable data counts as lost only if the cluster has recovered.
            let lost = |view: &CheckView<'_>| match view.is_recovery_overdue() {
                true => Ok(()),
                false => Err(Finding::on_host(0, "it cannot be read")),
            };
            Ok(Box::new(StubCheck { on_read_back: Some(lost), ..StubCheck::default() }))
        }),
        ("soon", PropertyKind::Eventually, |_| Ok(Box::new(failing_liveness_check(None)))),
        ("back", PropertyKind::Eventually, |_| Ok(Box::new(failing_liveness_check(Some(true))))),
        ("away", PropertyKind::Eventually, |_| Ok(Box::new(failing_liveness_check(Some(false))))),
    ]));
    let class = |liveness_check: &str, expected: bool| {
        let checks = format!("[check]\nalways = [\"kept\"]\neventually = [\"{liveness_check}\"]\n");
        let shows = format!("[shows]\nsymptoms = [\"violates({liveness_check})\"]\n");
        let text =
            BASE_SCENARIO.replace("waits", "idle") + &checks + if expected { &shows } else { "" };
        let outcome = run_seed(
            &parse_scenario(registry, &text),
            registry,
            &Options::seed(3),
            Hooks::default(),
        )
        .unwrap();
        assert!(
            outcome.violations.iter().any(|v| v.check == liveness_check),
            "{:?}",
            outcome.violations
        );
        outcome.class
    };
    assert_eq!(
        class("back", false),
        Some(FailureClass::Safety),
        "the cluster recovered, although late"
    );
    assert_eq!(class("back", true), Some(FailureClass::Safety));
    assert_eq!(
        class("soon", true),
        Some(FailureClass::Safety),
        "an expected symptom should not excuse data loss"
    );
    assert_eq!(class("soon", false), Some(FailureClass::Liveness));
    assert_eq!(class("away", false), Some(FailureClass::Liveness));
    assert_eq!(class("away", true), None, "the failure to recover is an expected symptom");
}

#[test]
fn scenario_without_checks_uses_the_nodes_default_checks() {
    let registry = registry_with_checks(&FAILING_TEST_CHECKS);
    let nodes = registry
        .nodes
        .into_iter()
        .map(|node| node.with_default_checks(&["soon", "kept"]))
        .collect();
    let registry = leak(Registry { nodes, ..registry });
    let listed = |check: &str| {
        let scenario = parse_scenario(registry, &format!("{BASE_SCENARIO}{check}"));
        let check_settings = scenario.effective.iter().filter(|e| e.key.starts_with("check."));
        let from_node = check_settings.filter(|e| e.origin == "default of subject").count();
        (scenario.checks.iter().map(|c| c.word.clone()).collect::<Vec<_>>(), from_node)
    };
    let both = vec!["kept".to_string(), "soon".to_string()];
    assert_eq!(listed(""), (both.clone(), 2));
    assert_eq!(listed("[check]\nmin_acks = 3\n"), (both, 2));
    assert_eq!(listed("[check]\nalways = []\n"), (Vec::new(), 0));
    assert_eq!(listed("[check]\neventually = [\"soon\"]\n"), (vec!["soon".to_string()], 0));
}

#[test]
fn check_receives_only_the_events_it_subscribes_to() {
    /// Counts the events that it receives.
    struct EventCounter(EventFilter, u64);
    impl Check for EventCounter {
        fn hears(&self) -> EventFilter {
            self.0
        }

        fn observe(
            &mut self,
            observed: &ObservedEvent<'_>,
            _: &CheckView<'_>,
        ) -> Result<(), Finding> {
            let kernel = observed.get::<KernelEvent>().is_some();
            assert!(kernel || self.0 == EventFilter::Everything, "{:?}", observed.event);
            self.1 += 1;
            Ok(())
        }

        fn count(&self) -> u64 {
            self.1
        }
    }
    const SIM_KERNEL_EVENTS_ONLY: EventFilter =
        EventFilter::Only(&[std::any::TypeId::of::<KernelEvent>()]);
    let registry = registry_with_checks(&[
        ("all", PropertyKind::Sometimes, |_| {
            Ok(Box::new(EventCounter(EventFilter::Everything, 0)))
        }),
        ("kernels", PropertyKind::Sometimes, |_| {
            Ok(Box::new(EventCounter(SIM_KERNEL_EVENTS_ONLY, 0)))
        }),
        ("nothing", PropertyKind::Sometimes, |_| {
            Ok(Box::new(EventCounter(EventFilter::Only(&[]), 0)))
        }),
    ]);
    let node = |host: host::Host, _: host::Members| async move {
        host.emit(TestNodeEvent::Started);
        std::future::pending().await
    };
    let nodes = super::registry_with_node(node).nodes;
    let text = BASE_SCENARIO.replace("waits", "idle")
        + "[check]\nsometimes = [\"all\", \"kernels\", \"nothing\"]\nmin_acks = 0\n";
    let outcome = run_scenario_text(Registry { nodes, ..registry }, &text, 0);
    let counts: Vec<u64> = outcome.sometimes.iter().map(|(_, count)| *count).collect();
    let [all, kernels, nothing] = counts[..] else { panic!("{counts:?}") };
    assert!(kernels > 3, "expected three boots and the phase events, got {kernels}");
    assert_eq!(
        (all - kernels, nothing),
        (5, 0),
        "each node emits one event and the client emits two"
    );
}

host::events! {
    /// Events of the test node.
    pub enum TestNodeEvent: "subject" {
        /// Emitted once by each node.
        Started = "said" => Detail, "said";
    }
}

/// A node that uses the network, disk, CPU and clock, so that all of them affect the digest.
async fn node_using_all_resources(host: host::Host, members: host::Members) -> std::io::Result<()> {
    let me = members.get(members.me).expect("a member").clone();
    let listener = host.net().listen(&me.peer_addr).await?;
    let inner = host.clone();
    host.thread("in").spawn("accept", async move {
        while let Ok(conn) = listener.accept().await {
            let (_tx, mut rx) = conn.split();
            let clock = inner.clock();
            inner.thread("in").spawn("read", async move {
                while let Ok(Some(_)) = rx.recv().await {
                    clock.sleep(Duration::from_micros(300)).await;
                }
            });
        }
    });
    let mut rng = host.rng("busy", 0);
    let file = host.disk().open("wal", OpenMode::CreateIfMissing).await?;
    loop {
        let to = &members.all[rng.below(members.all.len() as u64) as usize];
        let timeout = Duration::from_millis(50);
        if let Ok(conn) = host.net().dial(&to.peer_addr, timeout, host::DeliveryMode::Stream).await
        {
            let (mut tx, _rx) = conn.split();
            for n in 0..rng.below(5) {
                tx.send(Traffic("x"), vec![n as u8; 100].into()).await?;
            }
        }
        host.thread("main").run_job(Work { kind: "conformance_hold", bytes: 0 }, || ()).await;
        file.append(Traffic("wal"), vec![1; 5000].into()).await?;
        file.sync(Traffic("wal")).await?;
    }
}

#[test]
fn seed_gives_the_same_digest_on_any_thread() {
    let registry = leak(registry_with_node(node_using_all_resources));
    let scenario = parse_scenario(registry, BASE_SCENARIO);
    let digest = |seed, interleaving, perturbed| {
        let options = Options {
            weave: interleaving,
            perturbed,
            other_wall: perturbed,
            ..Options::seed(seed)
        };
        let outcome = run_seed(&scenario, registry, &options, Hooks::default()).unwrap();
        assert!(outcome.events > 1_000, "{}", outcome.events);
        (outcome.digest, outcome.canary)
    };
    let first = digest(7, 0, false);
    assert_ne!(digest(8, 0, false).0, first.0);
    assert_ne!(digest(7, 1, false).0, first.0);
    assert_eq!(digest(7, 0, false), first);
    let perturbed = digest(7, 0, true);
    assert_eq!(perturbed.0, first.0);
    assert_ne!(perturbed.1, first.1, "the perturbation should change the hash keys");
    let parallel: Vec<_> = std::thread::scope(|scope| {
        let runs: Vec<_> = (0..4).map(|_| scope.spawn(|| digest(7, 0, false))).collect();
        runs.into_iter().map(|r| r.join().unwrap()).collect()
    });
    assert!(parallel.iter().all(|p| *p == first));
}

/// A workload that continues after the heal stops when `recovery` has elapsed or its clients
/// finish.
#[test]
fn workload_continues_only_for_the_recovery_period() {
    let phases = |workload: &str, recovery: &str| {
        // Keep a timer pending, or the run would end as a deadlock.
        let node = |host: host::Host, _| async move {
            loop {
                host.clock().sleep(Duration::from_millis(100)).await;
            }
        };
        let text = BASE_SCENARIO
            .replace("waits", workload)
            .replace("duration", &format!("{recovery}duration"));
        let registry = leak(registry_with_node(node));
        let options = Options { trace: Trace::Full, ..Options::seed(1) };
        let outcome =
            run_seed(&parse_scenario(registry, &text), registry, &options, Hooks::default())
                .unwrap();
        let phases = outcome.trace.iter().filter(|line| line.source == "phase");
        phases.map(|line| (line.word, line.at / 1_000_000)).collect::<Vec<_>>()
    };
    let without = phases("waits", "");
    assert_eq!(without.iter().map(|p| p.0).collect::<Vec<_>>(), ["load", "heal"]);
    let with = phases("waits", "recovery = \"700ms\"\n");
    assert_eq!(with.iter().map(|p| p.0).collect::<Vec<_>>(), ["load", "heal", "settle"]);
    assert_eq!((with[1].1, with[2].1 - with[1].1), (without[1].1, 700));
    let done = phases("idle", "recovery = \"700ms\"\n");
    assert_eq!(
        done[2].1, done[1].1,
        "the recovery period should end as soon as the clients are done"
    );
}
