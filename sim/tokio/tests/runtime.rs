//! Tasks, clocks, blocking work and signals. `tokio` is the real crate here, as a dependency sees it.

use std::cell::Cell;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use tokio::sync::{Mutex, Notify};
use tokio::time::{Instant, sleep, timeout};
use wavetank_tokio::net::TcpStream;
use wavetank_tokio::sim::{Fault, Sim};
use wavetank_tokio::task::spawn_blocking;

use crate::support::{assert_fails, echo, ms, on_host};

thread_local! {
    static COUNT: Cell<u64> = const { Cell::new(0) };
}

#[test]
fn timers_of_dependencies_fire_on_time() {
    on_host(|| async {
        let sleeps = [0, 1, 63, 64, 1_000, 5_000].map(|span| {
            tokio::spawn(async move {
                let start = Instant::now();
                sleep(ms(span)).await;
                assert!((ms(span)..ms(span + 5)).contains(&start.elapsed()));
            })
        });
        for sleep in sleeps {
            sleep.await.unwrap();
        }
    })
    .run();
}

#[test]
fn task_is_woken_from_another_host_while_a_timer_is_pending() {
    thread_local!(static NOTIFY: Arc<Notify> = Arc::default());
    let main = |_| async {
        timeout(ms(60_000), NOTIFY.with(Arc::clone).notified()).await.map(|()| COUNT.set(1))
    };
    let sim = Sim::new().host("server", main).script(|_| async {
        NOTIFY.with(|notify| notify.notify_one());
        sleep(ms(5)).await;
        assert_eq!(COUNT.get(), 1);
        Ok(())
    });
    sim.run();
}

#[test]
fn race_between_two_uncontended_locks_is_found() {
    let sim = on_host(|| async {
        let counter = Arc::new(Mutex::new(0));
        let increment = |counter: Arc<Mutex<u64>>| async move {
            let value = *counter.lock().await;
            *counter.lock().await = value + 1;
        };
        let tasks: tokio::task::JoinSet<()> = (0..20).map(|_| increment(counter.clone())).collect();
        tasks.join_all().await;
        assert_eq!(*counter.lock().await, 20, "lost update");
    });
    assert_fails(sim, &["lost update"]);
}

#[test]
fn task_that_waits_by_yielding_does_not_stop_time() {
    on_host(|| async {
        let flag = Arc::new(AtomicBool::new(false));
        let setter = flag.clone();
        tokio::spawn(async move {
            sleep(ms(300)).await;
            setter.store(true, Ordering::Relaxed);
        });
        while !flag.load(Ordering::Relaxed) {
            tokio::task::yield_now().await;
        }
    })
    .run();
}

#[test]
fn blocking_work_runs_outside_the_runtime() {
    on_host(|| async {
        let (sender, mut receiver) = tokio::sync::mpsc::channel(1);
        drop(spawn_blocking(move || sender.blocking_send(5)));
        assert_eq!(receiver.recv().await, Some(5));
    })
    .run();
}

#[test]
fn tasks_that_end_with_their_runtime_keep_a_seed_deterministic() {
    let sim = Sim::new().host("server", |_| echo()).seeds(0..20).client(|_| async {
        for _ in 0..5 {
            let mut halves = TcpStream::connect("server:7").await?.into_split();
            tokio::spawn(async move { tokio::io::copy(&mut halves.0, &mut halves.1).await });
        }
        Ok(())
    });
    sim.run();
}

#[test]
fn first_panic_is_reported_and_not_those_that_it_causes() {
    struct PanicsOnDrop;

    impl Drop for PanicsOnDrop {
        fn drop(&mut self) {
            panic!("the effect");
        }
    }

    let sim = on_host(|| async {
        let _guard = PanicsOnDrop;
        tokio::spawn(async { panic!("the cause") });
        std::future::pending().await
    });
    assert_fails(sim, &["n1: the cause"]);
}

#[test]
fn panic_in_a_task_fails_unless_it_is_allowed() {
    let sim = || on_host(|| async { drop(tokio::spawn(async { panic!("bad request") })) });
    assert_fails(sim(), &["n1: bad request", "runtime.rs"]);
    sim().allow_task_panics().run();
    assert_fails(on_host(|| async { panic!("in main") }).allow_task_panics(), &["in main"]);
    assert_fails(on_host(|| async { drop(spawn_blocking(|| panic!("in a job"))) }), &["in a job"]);
}

#[test]
fn stop_delivers_a_signal_or_kills() {
    let graceful = |_| async {
        wavetank_tokio::signal::ctrl_c().await.unwrap();
        sleep(ms(100)).await;
        COUNT.set(COUNT.get() + 1);
    };
    let unprepared = |_| async {
        sleep(ms(1_100)).await;
        COUNT.set(COUNT.get() + 10);
    };
    let sim = Sim::new().host("a", graceful).host("b", unprepared).script(|cluster| async move {
        cluster.fault(Fault::new("stop").on("a").on("b"));
        sleep(ms(500)).await;
        assert_eq!(COUNT.get(), 1);
        Ok(())
    });
    sim.run();
}
