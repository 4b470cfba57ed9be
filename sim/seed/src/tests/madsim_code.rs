//! Node code that uses madsim's own tasks, timers and random numbers.

use std::future::pending;
use std::io;
use std::time::{Duration, Instant};

use host::{Host, Work};
use madsim::task::{spawn, yield_now};
use madsim::time::{interval, sleep, timeout};

use super::{
    NodeReports, idle_scenario_text, parse_scenario, reboot, registry_with_node,
    run_and_collect_reports, run_scenario_text, with_world,
};
use crate::outcome::{FailureClass, Outcome};
use crate::run::{Hooks, Options, leak, run_seed};

const MS: Duration = Duration::from_millis(1);

fn world_now() -> Duration {
    Duration::from_nanos(with_world(|world| world.now()))
}

/// Runs `node` on two hosts, with a client that waits forever.
fn try_run<F>(node: fn(Host) -> F) -> Result<Outcome, String>
where
    F: Future<Output = io::Result<()>> + Send + 'static,
{
    let registry = leak(registry_with_node(move |host, _| node(host)));
    run_seed(
        &parse_scenario(registry, &idle_scenario_text("2s", 2)),
        registry,
        &Options::seed(1),
        Hooks::default(),
    )
    .map_err(|error| error.to_string())
}

/// Reports every 10 ms from a madsim task.
fn report_ticks(name: String, reports: NodeReports<(String, Duration)>) {
    spawn(async move {
        let mut ticks = interval(10 * MS);
        loop {
            ticks.tick().await;
            reports.lock().unwrap().push((name.clone(), world_now()));
        }
    });
}

/// Counts the reports from `name` between two times in milliseconds.
fn count_ticks_between(ticks: &[(String, Duration)], name: &str, (from, to): (u32, u32)) -> usize {
    ticks.iter().filter(|(source, at)| source == name && (from * MS..to * MS).contains(at)).count()
}

#[test]
fn sleep_follows_madsim_rules_and_clocks_agree() {
    for spawned in [false, true] {
        let slept = run_and_collect_reports(("1s", 2, 0, ""), move |host, reports| async move {
            let sleeper = async move {
                for requested in [5 * MS, Duration::ZERO, 300 * MS] {
                    // Keeps the engine busy, so that the executor has other timers close by.
                    let busy = async {
                        loop {
                            host.clock().sleep(Duration::from_micros(70)).await;
                        }
                    };
                    let before = (Instant::now(), world_now());
                    assert!(timeout(requested, busy).await.is_err());
                    reports.lock().unwrap().push((
                        requested,
                        before.0.elapsed(),
                        world_now() - before.1,
                    ));
                }
            };
            if spawned {
                spawn(sleeper).await?
            } else {
                sleeper.await
            }
            pending().await
        });
        assert_eq!(slept.len(), 6);
        for (number, (requested, by_madsim, by_world)) in slept.into_iter().enumerate() {
            assert_eq!(by_madsim, by_world);
            let late = by_world.checked_sub(requested.max(MS)).expect("never early");
            let allowed = if number == 0 && !spawned { MS } else { Duration::from_micros(2) };
            assert!(late < allowed, "sleep {number} of {requested:?} was {late:?} late");
        }
    }
}

#[test]
fn pausing_a_host_pauses_only_its_tasks() {
    let ticks = run_and_collect_reports(("1s", 2, 0, ""), |host, reports| async move {
        report_ticks(host.name().to_string(), reports);
        if host.name() == "n1" {
            host.clock().sleep(300 * MS).await;
            with_world(|world| world.pause_process(1, 0));
            host.clock().sleep(300 * MS).await;
            with_world(|world| world.resume_process(1));
        }
        pending().await
    });
    assert_eq!(
        (
            count_ticks_between(&ticks, "n1", (350, 550)),
            count_ticks_between(&ticks, "n2", (350, 550))
        ),
        (20, 0)
    );
    assert_eq!(
        (
            count_ticks_between(&ticks, "n2", (50, 250)),
            count_ticks_between(&ticks, "n2", (700, 900))
        ),
        (20, 20)
    );
}

/// Starts a ticker when it is dropped.
struct SpawnOnDrop(NodeReports<(String, Duration)>);

impl Drop for SpawnOnDrop {
    fn drop(&mut self) {
        report_ticks("spawned by Drop".to_string(), self.0.clone());
    }
}

#[test]
fn crash_kills_tasks_even_on_a_paused_host() {
    for (seed, paused) in (0..8).map(|seed| (seed, seed % 2 == 0)) {
        let ticks = run_and_collect_reports(("1s", 2, seed, ""), move |host, reports| async move {
            let boot = with_world(|world| world.env.hosts[1].boot_number());
            if host.name() == "n2" {
                let in_task = SpawnOnDrop(reports.clone());
                let _in_root = SpawnOnDrop(reports.clone());
                report_ticks(format!("boot {boot}"), reports);
                spawn(async move {
                    let _in_task = in_task;
                    sleep(320 * MS).await;
                    pending::<()>().await;
                });
                return pending().await;
            }
            host.clock().sleep(300 * MS).await;
            with_world(|world| paused.then(|| world.pause_process(1, 0)));
            host.clock().sleep(100 * MS).await;
            with_world(|world| reboot(world, 1));
            pending().await
        });
        assert_eq!(count_ticks_between(&ticks, "boot 1", (50, 250)), 20);
        assert_eq!(count_ticks_between(&ticks, "boot 1", (450, 9000)), 0);
        assert_eq!(count_ticks_between(&ticks, "boot 2", (1500, 1700)), 20);
        assert_eq!(count_ticks_between(&ticks, "spawned by Drop", (0, 9000)), 0);
    }
}

#[test]
fn no_task_outlives_its_run() {
    let guards = run_and_collect_reports(("10ms", 2, 0, ""), |_, reports| async move {
        let guard = std::sync::Arc::new(());
        reports.lock().unwrap().push(std::sync::Arc::downgrade(&guard));
        spawn(async move {
            let _guard = guard;
            sleep(Duration::from_secs(3600)).await;
        });
        pending().await
    });
    assert_eq!(guards.iter().map(std::sync::Weak::strong_count).collect::<Vec<_>>(), [0, 0]);
}

#[test]
fn task_panic_is_attributed_to_its_host() {
    let outcome = try_run(|host| async move {
        spawn(async move {
            sleep(5 * MS).await;
            assert!(host.name() != "n2", "boom");
        });
        pending().await
    });
    let outcome = outcome.unwrap();
    assert_eq!(outcome.class, Some(FailureClass::Panic));
    let text = &outcome.violations[0].text;
    assert!(text.starts_with("n2: boom (") && text.contains("madsim_code.rs"), "{text}");
}

#[test]
fn task_that_never_waits_is_a_livelock() {
    let spins = try_run(|_| async {
        spawn(async {
            loop {
                yield_now().await;
            }
        });
        pending().await
    });
    assert_eq!(spins.unwrap().class, Some(FailureClass::Livelock));
    let waits = try_run(|_| async {
        spawn(async {
            loop {
                yield_now().await;
                sleep(MS).await;
            }
        });
        pending().await
    });
    assert_eq!(waits.unwrap().class, None);
}

#[test]
fn waiting_for_a_madsim_timer_is_not_a_deadlock() {
    let class = |outcome: Result<Outcome, String>| outcome.unwrap().class;
    assert_eq!(class(try_run(|_| pending())), Some(FailureClass::Deadlock));
    // This sleep outlasts the run.
    let sleeper = |_| async {
        sleep(Duration::from_secs(3600)).await;
        Ok(())
    };
    assert_eq!(class(try_run(sleeper)), None);
    let spawner = |_| async { Ok(spawn(sleep(Duration::from_secs(3600))).await?) };
    assert_eq!(class(try_run(spawner)), None);
}

#[test]
fn unsupported_apis_end_the_run_with_an_error_that_names_them() {
    async fn call_unsupported_api(host: Host, api: &str) -> io::Result<()> {
        match api {
            "Unix sockets" => _ = madsim::net::UnixDatagram::bind("socket")?,
            "create_node" => {
                let ticker = || async {
                    let mut ticks = interval(10 * MS);
                    loop {
                        ticks.tick().await;
                    }
                };
                let handle = madsim::runtime::Handle::current();
                // This is also the address of n1.
                handle.create_node().ip([10, 0, 0, 1].into()).init(ticker).build();
            }
            "Thread::run_job" => {
                host.thread("main").run_job(Work { kind: "any", bytes: 1 }, || ()).await
            }
            "std::thread" => drop(std::thread::spawn(|| ())),
            _ => drop(tokio_real::spawn(async {})),
        }
        pending().await
    }
    let everywhere = ["Unix sockets", "create_node", "std::thread", "tokio::spawn"];
    let cases = everywhere.iter().flat_map(|api| [(*api, false), (*api, true)]);
    for (api, spawned) in cases.chain([("Thread::run_job", true)]) {
        let registry = leak(registry_with_node(move |host, _| async move {
            if spawned {
                spawn(call_unsupported_api(host, api)).await?
            } else {
                call_unsupported_api(host, api).await
            }
        }));
        let error = run_seed(
            &parse_scenario(registry, &idle_scenario_text("2s", 2)),
            registry,
            &Options::seed(1),
            Hooks::default(),
        )
        .map_err(|error| error.to_string())
        .err();
        let error = error.unwrap_or_else(|| panic!("{api} did not cause an error"));
        assert!(error.contains(api) && error.contains("not supported"), "{api}: {error}");
    }
}

#[test]
fn seed_determines_random_numbers_task_order_and_select() {
    let choices = |seed| {
        run_and_collect_reports(
            ("10ms", 3, seed, ""),
            |_, reports: NodeReports<(u64, bool)>| async move {
                for _ in 0..10 {
                    let reports = reports.clone();
                    spawn(async move {
                        let first =
                            tokio_real::select! { () = async {} => true, () = async {} => false };
                        reports.lock().unwrap().push((madsim::rand::random(), first));
                    });
                }
                pending().await
            },
        )
    };
    let first = choices(1);
    let other = choices(2);
    let again = choices(1);
    assert_eq!((first.len(), &first), (30, &again));
    assert_ne!(first, other);
}

#[test]
fn using_madsim_rng_does_not_change_the_schedule() {
    let digest = |draw_count: u32| {
        let node = move |host: Host, _| async move {
            loop {
                (0..draw_count).for_each(|_| _ = madsim::rand::random::<u64>());
                host.clock().sleep(7 * MS).await;
                host.disk().sync_dir().await?;
            }
        };
        run_scenario_text(registry_with_node(node), &idle_scenario_text("1s", 3), 5).digest
    };
    assert_eq!(digest(0), digest(3));
}
